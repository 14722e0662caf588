"""Sends every Decision Record of every project to the outside system BUBBLE (Brief §9), with links to related
records.
"""

from collections.abc import Iterable, Iterator
from typing import Any, ClassVar

from cluster.providers.outbox import RecordSource
from cluster.providers.sinks import SinkSettings
from swoosh import addresses, decision, submission
from swoosh.decision import DecisionRecord
from swoosh.machine import Applied


class DecisionRecordSource(RecordSource):
    """Reads Decision Records for the outbox. Every node derives the same records, and ``dr_id`` is a record's hash."""

    name = "bubble"
    id_field = "dr_id"
    field_names = DecisionRecord.__struct_fields__
    text_fields = ("evidence", "guards", "idem_key", "justification", "on_behalf_of", "window_id")

    def count_records_after(self, project: str, after: int) -> int:
        head = self.store.read_project_head(project)
        return 0 if head is None else max(0, head.seq - after)

    def read_encoded_records(self, project: str, after: int, limit: int) -> Iterable[tuple[int, bytes]]:
        return enumerate(self.store.iterate_decision_records(project, after + 1, limit), after + 1)

    def list_projects_of_new_records(self, applied: Applied) -> Iterator[str]:
        return (record.project for record, _ in applied.records)

    def build_record_links(self, document: dict[str, Any], seq: int) -> dict[str, list[str]]:
        """Return the links of the Decision Record ``document``.

        The links point to the record itself, the project's previous record, the evidence and the submission. Each link
        is included only if its target exists.
        """
        links = {"self": [decision.format_bubble_address(document["dr_id"]), document["ucxl_address"]]}
        if document["prev_dr"]:
            previous = decision.format_ucxl_address(document["project"], seq - 1)
            links["previous"] = [decision.format_bubble_address(document["prev_dr"]), previous]
        evidence = [
            text for text in document["evidence"] if text.startswith((addresses.UCXL_SCHEME, addresses.BUBBLE_SCHEME))
        ]
        if evidence:
            links["evidence"] = evidence
        if document["transition"] in submission.SUBMITTING_TRANSITIONS:
            links["submission"] = [submission.format_submission_address(document["project"], seq)]
        return links


class BubbleSettings(SinkSettings, frozen=True):
    """Says where to send Decision Records, which describe accepted transitions: to a file, or to a URL such as
    BUBBLE's.
    """

    record_source: ClassVar[type[RecordSource]] = DecisionRecordSource
