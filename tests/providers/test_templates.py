"""Templates: what a sink gets, and what is refused before anything is sent."""

import msgspec
import pytest

from cluster.providers.bubble import DecisionRecordSource
from cluster.providers.outbox import RecordSource
from cluster.providers.slurp import SubmissionRecordSource
from cluster.providers.templates import DELIVERY_FIELDS, RecordTemplate

RECORD = {"dr_id": "sha256-1", "signer": "alice", "guards": {"authorised": {"ok": True}}}
SENT = {"seq": 7, "timestamp": 5, "links": {"self": ["bubble://dr/1"]}, "redacted": []}


def rendered(fields: dict[str, str]) -> object:
    return msgspec.json.decode(RecordTemplate(fields, RECORD).render_record(RECORD, SENT))


def test_without_a_table_the_record_is_sent_with_a_delivery_member() -> None:
    assert rendered({}) == {**RECORD, "delivery": SENT}


def test_members_are_renamed_and_put_into_objects() -> None:
    fields = {"id": "dr_id", "who.name": "signer", "who.kind": "=agent", "n": "delivery.seq", "all": "record"}
    assert rendered(fields) == {
        "id": "sha256-1",
        "who": {"name": "alice", "kind": "agent"},
        "n": 7,
        "all": RECORD,
    }


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"id": "drid"}, "'drid' is not a member; known: .*dr_id"),
        ({"id": "delivery.when"}, "not a member"),
        ({"id": "guards.authorised"}, "not a member"),
        ({"a": "dr_id", "a.b": "signer"}, "a is both a value and an object"),
        ({"a.": "dr_id"}, "empty part"),
        ({"": "dr_id"}, "empty part"),
    ],
)
def test_a_template_that_cannot_be_filled_in_is_refused(fields: dict[str, str], reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        RecordTemplate(fields, RECORD)


@pytest.mark.parametrize("records", [DecisionRecordSource, SubmissionRecordSource])
def test_added_members_do_not_replace_members_of_the_record(records: type[RecordSource]) -> None:
    members = records.field_names
    assert not {"record", "delivery"} & set(members) and {*records.text_fields} <= {*members}
    RecordTemplate(
        {name: name for name in members} | {f"x.{name}": f"delivery.{name}" for name in DELIVERY_FIELDS}, members
    )
