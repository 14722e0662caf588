"""Sends the record of every accepted submission to the outside system SLURP.

A record refers to artifacts, but never contains them.
"""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any, ClassVar

from cluster.providers.outbox import RecordSource
from cluster.providers.sinks import SinkSettings
from swoosh import decision
from swoosh.machine import Applied
from swoosh.submission import SlurpSubmissionRecord

BACKLOG_COUNT_MAX = 1_000
"""Counting a project's undelivered submission records stops at this number.

After months without a sink, a full count would block the node for seconds.
"""


class SubmissionRecordSource(RecordSource):
    """Reads submission records for the outbox.

    Each record has the sequence number of the WAL record that accepted the submission.
    """

    name = "slurp"
    id_field = "submission_id"
    field_names = SlurpSubmissionRecord.__struct_fields__
    text_fields = ("evidence", "window_id")

    def count_records_after(self, project: str, after: int) -> int:
        return sum(1 for _ in islice(self.store.iterate_submission_records(project, after), BACKLOG_COUNT_MAX))

    def read_encoded_records(self, project: str, after: int, limit: int) -> Iterable[tuple[int, bytes]]:
        return islice(self.store.iterate_submission_records(project, after), limit)

    def list_projects_of_new_records(self, applied: Applied) -> Iterator[str]:
        return (submitted.project for _, submitted in applied.submissions)

    def build_record_links(self, document: dict[str, Any], seq: int) -> dict[str, list[str]]:
        justified_by = [
            decision.format_bubble_address(document["decision"]),
            decision.format_ucxl_address(document["project"], seq),
        ]
        return {"self": [document["ucxl_address"]], "decision": justified_by}


class SlurpSettings(SinkSettings, frozen=True):
    """Says where to send the records of submissions: to a file, or to a URL such as SLURP's."""

    record_source: ClassVar[type[RecordSource]] = SubmissionRecordSource
