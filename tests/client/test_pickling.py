"""Results and errors of the SDK reach the parent of a process pool."""

import pickle

import pytest

from swoosh.client import Accepted, Event, FactAccepted, Invalid, Refused, Rejected, Unavailable, Unknown
from swoosh.client.shim import OutcomeUnknown
from swoosh.outcome import Code
from tests.helpers.core.board_council import story_with


@pytest.mark.parametrize(
    "error",
    [
        Rejected("NOT_FOUND", ("no such project",)),
        Unavailable("no node", retry_after=2.0),
        Invalid("a float", Code.TOO_LARGE),
        OutcomeUnknown("key", "a timeout"),
    ],
)
def test_an_error_keeps_its_type_message_and_fields(error):
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), str(copy), vars(copy)) == (type(error), str(error), vars(error))


def test_results_stay_equal():
    accepted = Accepted("atlas", "A", index=1, hlc="", state_pre_hash="", state_post_hash="", decision="")
    results = [
        accepted,
        Refused("PAUSED"),
        Unknown("key", "late"),
        FactAccepted("tool", "git", "", 1),
        Event("1.1", {}),
    ]
    assert pickle.loads(pickle.dumps(results)) == results


def test_a_board_keeps_its_tasks():
    snapshot = story_with("api build").snapshot
    copy = pickle.loads(pickle.dumps(snapshot))
    assert dict(copy.board.tasks) == dict(snapshot.board.tasks) and copy.board.ready == ["api"]
