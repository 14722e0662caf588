"""A member's result is kept whenever it comes, and is submitted only if it passes the review."""

import pytest

from cluster.common.derived_ids import derive_artifact_hash
from swoosh import limits
from tests.helpers.node.council_node import CouncilNode, requests_never_wait  # noqa: F401


@pytest.fixture
def node():
    return CouncilNode.seated(council_review="optional", council_plan="brief")


async def submit(ask, address="ucxl://map", agent="ada"):
    return await ask.post("/api/v1/teams/atlas/submissions", {"agent_id": agent, "ucxl_address": address})


def accept(node):
    node.clock.move_to("work")
    node.step("EXECUTION_APPROVED")


def forward_and_end_cycle(node):
    node.step("EXECUTION_SUBMISSION_FORWARDED", by="node")
    node.step("EXECUTION_NEXT_WINDOW")
    return [(each.submitter, *each.artifacts) for each in node.regions.execution.submissions]


@pytest.mark.slow
@pytest.mark.parametrize("first", range(3), ids=["PLAN", "WORK", "REVIEW"])
async def test_a_result_is_submitted_once_however_often_it_is_repeated(node, ask, first):
    duplicates = []
    for phase, go_on in enumerate(
        (lambda: node.lock("index"), lambda: (node.work(), node.open_review()), lambda: accept(node))
    ):
        if phase >= first:
            duplicates.append((await submit(ask)).body["duplicate"])
        go_on()
    assert duplicates == [False, True, True][: 3 - first] and (await submit(ask)).body["status"] == "accepted"
    assert forward_and_end_cycle(node) == [("whoosh:ada", derive_artifact_hash("ucxl://map"))]
    assert (await submit(ask)).body["status"] == "submitted" and not node.regions.execution.member_submissions


@pytest.mark.parametrize("second", ["ucxl://map", "ucxl://better-map"])
async def test_a_result_completes_its_roles_task_and_a_rejected_one_is_replaced(node, ask, second):
    node.lock("role-architect")
    assert (await ask.get("/api/v1/tasks/atlas.role-architect")).body["description"].endswith("\n\na brief")
    await submit(ask)
    node.open_review()
    node.step(
        "EXECUTION_APPROVAL_RECORDED", {"verdict": "reject", "tasks": ["role-architect"], "reason": "no"}, agent="bo"
    )
    node.step("EXECUTION_REVIEW_REJECTED")
    assert (await submit(ask, second)).body["duplicate"] is False
    node.open_review()
    accept(node)
    assert forward_and_end_cycle(node) == [("whoosh:ada", derive_artifact_hash(second))]


async def test_in_reverb_a_result_is_submitted_at_once_or_kept_if_the_window_is_closed(node, ask):
    node.lock("index")
    node.work()
    node.open_review()
    accept(node)
    assert (await submit(ask)).body["status"] == "submitted"
    node.clock.move_to("review")
    assert (await submit(ask, "ucxl://late")).body["status"] == "accepted"
    node.step("EXECUTION_NEXT_WINDOW")
    node.lock("role-architect")
    assert node.regions.execution.tasks["role-architect"].evidence == "ucxl://late"


async def test_strangers_and_too_many_results_are_refused(ask, monkeypatch):
    monkeypatch.setattr(limits, "MEMBER_SUBMISSIONS_MAX", 1)
    assert [(await submit(ask, agent=agent)).status for agent in ("eve", "ada")] == [409, 200]
    assert "no room" in (await submit(ask, agent="bo")).text
