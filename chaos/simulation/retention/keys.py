"""Gives each use of an idempotency key a name of its own, so that the history checker can judge a run with retention.

A key is forgotten when its record is removed, and a request with it is then a new one. So "c1-7" becomes "c1-7 (2)"
from that moment on. A key whose record is kept has one name, and is checked as strictly as in any other run.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from cluster.chaos.checker.history import Attempt, HistoryEvent, ProposalResponseKind, Read
from cluster.chaos.checker.project import get_observed_state_hash
from swoosh.wal import WalRecord


class KeyUses:
    """Names the uses of all keys in a run.

    ``names`` has the name of each record's key, by project and sequence number.
    """

    def __init__(self) -> None:
        self.names: defaultdict[str, dict[int, str]] = defaultdict(dict)
        self._forgotten_at: dict[tuple[str, str], list[float]] = {}

    def record_use(self, record: WalRecord) -> None:
        """Note a new record."""
        earlier = self._forgotten_at.get((record.project, record.idem_key), ())
        self.names[record.project][record.seq] = _format_key_name(record.idem_key, len(earlier))

    def record_removal(self, record: WalRecord, now: float) -> None:
        """Note that a record was removed."""
        self._forgotten_at.setdefault((record.project, record.idem_key), []).append(now)

    def rename_keys(self, history: Iterable[HistoryEvent]) -> Iterator[HistoryEvent]:
        """Yield the history with each key replaced by the name of its use."""
        for event in history:
            if isinstance(event, Attempt) and (event.project, event.key) in self._forgotten_at:
                yield from self._split_call_by_use(event, self._forgotten_at[event.project, event.key])
            else:
                yield event

    def _split_call_by_use(self, call: Attempt, forgotten_at: list[float]) -> Iterator[HistoryEvent]:
        """Yield one event for each use of the key to which this call may belong.

        The call's response belongs to one use. A copy of its request may be applied in any other use that had not ended
        when the call began, so the outcome is unknown for those uses.
        """
        possible = [
            _format_key_name(call.key, use)
            for use in range(bisect_left(forgotten_at, call.start), len(forgotten_at) + 1)
        ]
        answered = None
        if call.verdict is ProposalResponseKind.ACCEPTED:
            recorded_name = self.names[call.project].get(call.seq, "")
            answered = (
                recorded_name if recorded_name == call.key or recorded_name.startswith(f"{call.key} (") else possible[0]
            )
        elif bisect_left(forgotten_at, call.start) == bisect_left(forgotten_at, call.end):
            answered = possible[0]
        elif state := get_observed_state_hash(call):
            yield Read(call.project, call.node, call.start, call.end, state)
        if answered is not None:
            yield replace(call, key=answered)
        unknown = Attempt(
            call.project,
            call.key,
            call.transition,
            call.inputs_hash,
            call.node,
            call.start,
            call.end,
            ProposalResponseKind.UNKNOWN,
        )
        yield from (replace(unknown, key=name) for name in possible if name != answered)


def _format_key_name(key: str, earlier_uses: int) -> str:
    return f"{key} ({earlier_uses + 1})" if earlier_uses else key
