"""What tests/scenarios/issues.txt cannot tell: which tasks count against the limit, before and after an upgrade."""

import pytest

from swoosh import limits
from swoosh.outcome import Accepted
from tests.helpers.core.charts import released_chart
from tests.helpers.core.solo_board import SoloBoard


@pytest.mark.parametrize("result", [{"evidence": "ucxl://it"}, {"commit": "1" * 40}])
def test_a_task_that_a_caller_of_whoosh_has_completed_leaves_the_limit_at_the_upgrade(monkeypatch, result):
    monkeypatch.setattr(limits, "TASKS_MAX", 2)
    story = SoloBoard(released_chart(5), ("parser", "issue"))
    story.claims("alice")
    story.does("alice", "TASK_DONE", **result)
    for transition, inputs in (("TASK_CLAIMED", {"agent": "ada", "lease_ms": 60_000}), ("TASK_DONE", result)):
        outcome = story.solo.propose(transition, {"task": "issue", **inputs}, signer="n1", behalf="whoosh:ada")
        assert isinstance(outcome, Accepted), outcome

    def adds(name):
        return isinstance(story.solo.propose("TASKS_ADDED", {"tasks": [{"id": name, "title": name}]}), Accepted)

    assert not adds("third")
    story.upgrade()
    assert (adds("third"), adds("fourth")) == (True, False)
    assert story.tasks["issue"].state == "DONE"
