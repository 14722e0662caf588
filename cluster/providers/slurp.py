"""SLURP: sends the record of every accepted submission. It holds references only, never the content of artifacts."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any, ClassVar

from cluster.providers.outbox import Records
from cluster.providers.sinks import Copies
from swoosh import decision
from swoosh.machine import Applied
from swoosh.submission import SubmissionRecord

COUNTED_MAX = 1_000
"""The count of a project's backlog stops here: after months without a sink, a full count would block the node for
seconds."""


class Submissions(Records):
    """The submission records. Each has the number of the WAL record that accepted it."""

    name = "slurp"
    id = "submission_id"
    members = SubmissionRecord.__struct_fields__
    texts = ("evidence", "window_id")

    def waiting(self, project: str, after: int) -> int:
        return sum(1 for _ in islice(self.store.submissions(project, after), COUNTED_MAX))

    def rows(self, project: str, after: int, limit: int) -> Iterable[tuple[int, bytes]]:
        return islice(self.store.submissions(project, after), limit)

    def new(self, applied: Applied) -> Iterator[str]:
        return (submitted.project for _, submitted in applied.submissions)

    def links(self, document: dict[str, Any], seq: int) -> dict[str, list[str]]:
        justified_by = [decision.address(document["decision"]), decision.ucxl_address(document["project"], seq)]
        return {"self": [document["ucxl_address"]], "decision": justified_by}


class Slurp(Copies, frozen=True):
    """Where to send the records of submissions: to a file, or to a URL such as SLURP's."""

    records: ClassVar[type[Records]] = Submissions
