"""Remembers the `traceparent` header (W3C Trace Context) of recent proposals, for log lines and for sinks.

The header is in no log entry and no record. Only the node that received a proposal and the leader know it, in memory.
So a record has none if it is delivered by another leader, after a restart, or behind a long backlog.
"""

import re
from collections import OrderedDict
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice

from swoosh.entry import Item, ProposalItem, SignedBatchItem
from swoosh.hashing import compute_raw_sha256
from swoosh.machine import Applied
from swoosh.proposal import parse_proposal

TRACE_PARENT_HEADER = "traceparent"
FORWARDED_TRACES_PARAMETER = "traces"
"""A follower sends the headers in this query parameter."""
REMEMBERED_MAX = 16_384
FORWARDED_MAX = 100
"""The headers of this many proposals fit into the request line of one message to the leader."""
_HEADER_PATTERN = re.compile(r"(?!ff)[0-9a-f]{2}-((?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2})(?:-.*)?")


class TraceParents:
    """Holds the headers of the proposals that are under way, and of the newest records."""

    def __init__(self) -> None:
        self._by_proposal: OrderedDict[str, str] = OrderedDict()
        self._by_record: OrderedDict[tuple[str, int], str] = OrderedDict()

    def remember_request(self, items: Iterable[Item], headers: Mapping[str, str]) -> None:
        """Remember the header of the request that has brought ``items``. The standard says to ignore an invalid one."""
        if header := headers.get(TRACE_PARENT_HEADER):
            for proposal_id in _iter_proposal_ids(items):
                self._remember_proposal(proposal_id, header)

    def encode_for_leader(self, items: Iterable[Item]) -> str | None:
        """Return the value of ``FORWARDED_TRACES_PARAMETER`` for ``items``, or None if none of them is traced."""
        if not self._by_proposal:
            return None
        traced = (each for each in _iter_proposal_ids(items) if each in self._by_proposal)
        return "_".join(f"{each}.{self._by_proposal[each]}" for each in islice(traced, FORWARDED_MAX)) or None

    def remember_forwarded(self, query: Mapping[str, str]) -> None:
        """Remember the headers that a follower has sent in ``query``."""
        if encoded := query.get(FORWARDED_TRACES_PARAMETER):
            for pair in encoded.split("_"):
                proposal_id, _, header = pair.partition(".")
                self._remember_proposal(proposal_id, header)

    def on_applied(self, applied: Applied) -> None:
        """Give each new record the header of its proposal."""
        if not self._by_proposal:
            return
        for record, _ in applied.records:
            if header := self._by_proposal.pop(_identify_proposal(record.project, record.idem_key), None):
                self.remember_record(record.project, record.seq, header)

    def remember_record(self, project: str, seq: int, header: str) -> None:
        """Remember the header of a record, unless it has one."""
        if (project, seq) not in self._by_record:
            _put_within_limit(self._by_record, (project, seq), header)

    def find_header(self, project: str, seq: int) -> str | None:
        """Return the header of a record, if it is known."""
        return self._by_record.get((project, seq))

    def find_trace_id(self, project: str, seq: int) -> str | None:
        """Return the id of a record's trace, if it is known."""
        header = self.find_header(project, seq)
        return None if header is None else header.split("-")[1]

    def _remember_proposal(self, proposal_id: str, header: str) -> None:
        if found := _HEADER_PATTERN.fullmatch(header):
            _put_within_limit(self._by_proposal, proposal_id, f"00-{found[1]}")


def _put_within_limit[KeyT](headers: OrderedDict[KeyT, str], key: KeyT, header: str) -> None:
    headers[key] = header
    if len(headers) > REMEMBERED_MAX:
        headers.popitem(last=False)


def _iter_proposal_ids(items: Iterable[Item]) -> Iterator[str]:
    for item in items:
        for each in item.proposals if isinstance(item, SignedBatchItem) else (item,):
            if isinstance(each, ProposalItem):
                sent = parse_proposal(each.sent, each.trusted)
                yield _identify_proposal(sent.project, sent.idem_key)


def _identify_proposal(project: str, idem_key: str) -> str:
    return compute_raw_sha256(f"{project} {idem_key}".encode())[:8].hex()
