"""Limits how many projects one signer may create, so that no signer fills the disks of all nodes.

The count covers the whole life of the cluster, erased projects included. The leader applies the limit when it
gathers an entry, on committed state plus everything in flight. Replicas that replay an entry only count and never
refuse. So the limit may differ between nodes or change at any time, and all hashes stay the same.

The count is derived, never stored. The signer of a project's first WAL record counts as its creator, or the principal
that the signer acted for. The count is read from the store at the start, also after a snapshot was installed, and
updated as entries are applied. ``default`` has no creator. Nodes that create projects for themselves have no limit:
only an admin can add nodes.
"""

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

import msgspec

from cluster.common.text import format_count_with_noun
from cluster.storage.store import FirstRecordSummary
from swoosh.catalog import SharedRegistry
from swoosh.chart import Chart
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, CorruptDataError
from swoosh.machine import Applied, StateOverlay
from swoosh.wal import WalRecord


class ProjectCreator(NamedTuple):
    """Says how many projects somebody has created."""

    name: str
    projects: int


class ProjectQuota:
    """Counts the projects that each principal has created, so that the leader can limit their number.

    ``chart`` and its released versions say which transitions create a project. ``first_records`` holds the stored first
    WAL record of every project. ``limit`` is the number of projects that one signer may create, where 0 means
    unlimited, and may be changed later.

    The constructor raises ``CorruptDataError`` if a stored record does not decode.
    """

    def __init__(self, chart: Chart, first_records: Iterable[bytes], limit: int) -> None:
        self._creating = frozenset(
            row.name for each in chart.list_all_charts() for row in each.iter_transitions() if row.creates
        )
        self.limit = limit
        self._created = Counter(self.list_project_creators(map(_decode_first_record, first_records)))

    def on_applied(self, applied: Applied) -> None:
        """Count the projects that an entry created."""
        self._created.update(self.list_project_creators(record for record, _ in applied.records))

    def list_project_creators(self, records: Iterable[WalRecord | FirstRecordSummary]) -> list[str]:
        """Return the creator of each project that one of these records has created."""
        created = (record for record in records if record.seq == 1 and record.transition_name in self._creating)
        return [record.on_behalf_of or record.signer for record in created]

    def list_creators_in_trial(self, trial: StateOverlay) -> list[str]:
        """Return the creator of each project that was created in the ``trial`` state."""
        first_records = [step.record for step in trial.steps if step.record.seq == 1]
        return self.list_project_creators(first_records) if first_records else []

    def find_top_creator(self, registry: SharedRegistry) -> ProjectCreator | None:
        """Return who is nearest to the limit. Nodes have no limit, and revoked keys create nothing more."""
        for signer, count in self._created.most_common():
            identity = registry.cluster.identities.entries.get(signer)
            if identity is None or not (identity.revoked or "node" in identity.roles):
                return ProjectCreator(signer if identity is None else identity.name, count)
        return None

    def explain_exceeded_quota(self, trial: StateOverlay, in_flight: Counter[str]) -> str | None:
        """Return a message if the projects created in the ``trial`` state would exceed a signer's limit of projects.

        Otherwise, return None.

        The signer's committed projects count towards the limit, and so do its projects in ``in_flight``.
        """
        created = self.list_creators_in_trial(trial)
        for signer, more in Counter(created).items() if created else ():
            existing = self._created[signer] + in_flight[signer]
            identity = trial.registry.get_active_identity(signer)
            if 0 < self.limit < existing + more and not (identity is not None and "node" in identity.roles):
                projects = format_count_with_noun(existing, "project")
                return (
                    f"{signer[:120]} has created {projects} and would create {more} more; "
                    f"one signer may create {self.limit}"
                )
        return None


def _decode_first_record(data: bytes) -> FirstRecordSummary:
    try:
        return msgspec.json.decode(data, type=FirstRecordSummary)
    except DECODE_OR_DEPTH_ERRORS as error:
        raise CorruptDataError(f"WAL record does not decode: {error}") from None
