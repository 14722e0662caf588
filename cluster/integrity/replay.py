"""Rebuilds a state machine from a stored state and the log entries after that state.

All replays use this module: `swoosh verify`, the check of new snapshots, the reconstruction of earlier states, and the
restore of a cluster. The starting state may be a genesis, a store, a snapshot or a part of the history. It is never
modified.
"""

from swoosh.chart import Chart
from swoosh.idempotency import LedgerEntry
from swoosh.machine import Applied, Machine, StateSource


class LogReplay:
    """Applies log entries on top of the state ``base``, and keeps all changes and idempotency keys in memory."""

    def __init__(self, chart: Chart, cluster_id: str, base: StateSource) -> None:
        self._ledger: dict[tuple[str, str], LedgerEntry] = {}
        self._base_ledger = base.ledger
        self.position = base.position
        self.projects = base.projects
        self.project = base.project
        self.facts = base.facts
        self.machine = Machine(chart, cluster_id, self)

    def ledger(self, project_id: str, idem_key: str) -> LedgerEntry | None:
        """Return the outcome stored for an idempotency key as of the last applied entry, or None."""
        return self._ledger.get((project_id, idem_key)) or self._base_ledger(project_id, idem_key)

    def apply(self, index: int, term: int, data: bytes | None) -> Applied:
        """Apply the next log entry, and return what it has changed.

        Raise ``ChartError`` if this build lacks the statechart version with which the entry must be applied.
        """
        applied = self.machine.apply(index, term, data)
        self._ledger.update({(project_id, key): entry for project_id, key, entry in applied.ledger})
        return applied
