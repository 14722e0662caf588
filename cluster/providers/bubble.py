"""BUBBLE: sends every Decision Record of every project (Brief §9), with links to related records."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, ClassVar

from cluster.providers.outbox import Records
from cluster.providers.sinks import Copies
from swoosh import addresses, decision, submission
from swoosh.decision import DecisionRecord
from swoosh.machine import Applied


class Decisions(Records):
    """The Decision Records, as every node derived and hashed them; ``dr_id`` covers all of it."""

    name = "bubble"
    id = "dr_id"
    members = DecisionRecord.__struct_fields__
    texts = ("evidence", "guards", "idem_key", "justification", "on_behalf_of", "window_id")

    def waiting(self, project: str, after: int) -> int:
        head = self.store.head(project)
        return 0 if head is None else max(0, head.seq - after)

    def rows(self, project: str, after: int, limit: int) -> Iterable[tuple[int, bytes]]:
        return enumerate(self.store.decisions(project, after + 1, limit), after + 1)

    def new(self, applied: Applied) -> Iterator[str]:
        return (record.project for record, _ in applied.records)

    def links(self, document: dict[str, Any], seq: int) -> dict[str, list[str]]:
        """To itself, the project's previous record, the evidence offered, and the accepted submission. Each link is
        included only if its target exists."""
        found = {"self": [decision.address(document["dr_id"]), document["ucxl_address"]]}
        if document["prev_dr"]:
            before = decision.ucxl_address(document["project"], seq - 1)
            found["previous"] = [decision.address(document["prev_dr"]), before]
        evidence = [text for text in document["evidence"] if text.startswith((addresses.UCXL, addresses.BUBBLE))]
        if evidence:
            found["evidence"] = evidence
        if document["transition"] == submission.SUBMITTED:
            found["submission"] = [submission.ucxl_address(document["project"], seq)]
        return found


class Bubble(Copies, frozen=True):
    """Where to send Decision Records, which describe accepted transitions: to a file, or to a URL such as BUBBLE's."""

    records: ClassVar[type[Records]] = Decisions
