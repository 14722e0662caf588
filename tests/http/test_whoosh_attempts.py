"""A result, a failure or a review that names its attempt never counts for another one."""

import pytest

from tests.http.whoosh_callers import COUNCIL, FLEET, bearer, working
from tests.http.whoosh_tasks import TASK, ingest, node, shown, step

__all__ = ["node"]

FAILURE = {"status": "failed", "error": "It broke."}
REJECTION = {"verdict": "reject", "reason": "It is wrong."}


@pytest.fixture
async def first(ask):
    await ingest(ask)
    assert (await shown(ask))["attempt"] is None
    attempt = (await step(ask, "claim")).body["attempt"]
    assert (await shown(ask))["attempt"] == attempt
    return attempt


@pytest.mark.parametrize("late", [FAILURE, {"result": "old"}])
async def test_a_delayed_report_does_not_end_a_newer_attempt_of_the_same_agent(node, ask, first, late):
    node.does("atlas", "TASK_RETURNED", {"task": "issue-1", "reason": "too slow"})
    second = (await step(ask, "claim")).body["attempt"]
    reply = await step(ask, "complete", attempt=first, **late)
    assert (reply.status, reply.body["retryable"]) == (409, False)
    assert f"the latest is {second}" in str(reply.body)
    assert (await shown(ask))["status"] == "claimed"
    assert (await step(ask, "complete", attempt=second, **late)).status == 200


async def test_a_delayed_approval_does_not_approve_another_agents_result(ask, first):
    await step(ask, "complete", attempt=first, result="mine")
    assert (await step(ask, "review", "cy", attempt=first, **REJECTION)).status == 200
    await step(ask, "claim", "bo")
    await step(ask, "complete", "bo", result="theirs")
    assert (await step(ask, "review", "di", attempt=first, verdict="approve")).status == 409
    task = await shown(ask)
    assert task["reviews"] == []
    assert (await step(ask, "review", "di", attempt=task["attempt"], verdict="approve")).status == 200


@pytest.mark.parametrize("repeats_rejected_result", [False, True])
async def test_a_review_tells_apart_two_results_of_one_claim(ask, first, repeats_rejected_result):
    await step(ask, "complete", result="one")
    read = await shown(ask)
    await step(ask, "review", "cy", **REJECTION)
    if repeats_rejected_result:
        await step(ask, "claim")
        await step(ask, "complete", result="one")
        read = await shown(ask)
    assert (await step(ask, "complete", result="two")).status == 200
    assert (await step(ask, "review", "di", attempt=read["attempt"], verdict="approve")).status == 409
    assert (await step(ask, "review", "di", attempt=(await shown(ask))["attempt"], verdict="approve")).status == 200


async def test_copies_get_their_first_response_in_a_later_attempt(ask, first):
    requests = [("complete", "ada", {"result": "one"}), ("review", "cy", REJECTION)]
    replies = [await step(ask, verb, agent, attempt=first, **said) for verb, agent, said in requests]
    await step(ask, "claim")
    await step(ask, "complete", result="two")
    before = await shown(ask)
    for (verb, agent, said), reply in zip(requests, replies, strict=True):
        again = await step(ask, verb, agent, attempt=first, **said)
        assert (again.status, again.body["duplicate"], again.body["seq"]) == (200, True, reply.body["seq"])
    assert await shown(ask) == before


async def test_a_copy_of_a_claim_names_the_attempt_that_it_has_begun(ask):
    await ingest(ask)

    async def claim():
        path = f"/api/v1/tasks/{TASK}/claim"
        headers = bearer(FLEET)["headers"] | {"Idempotency-Key": "one"}
        return (await ask.post(path, {"agent_id": "ada"}, headers=headers)).body["attempt"]

    attempt = await claim()
    assert await claim() == attempt
    await step(ask, "complete", attempt=attempt, **FAILURE)
    assert await claim() == attempt


@pytest.mark.parametrize(("has_failed", "status"), [(False, 200), (True, 409)])
async def test_a_result_counts_after_its_claim_only_if_that_was_interrupted(node, ask, first, has_failed, status):
    if has_failed:
        await step(ask, "complete", attempt=first, **FAILURE)
    else:
        node.does("atlas", "TASK_RETURNED", {"task": "issue-1", "reason": "silent", "outcome": "interrupted"})
    assert (await step(ask, "complete", attempt=first, result="done")).status == status


@pytest.mark.parametrize("attempt", ["", True, ["1"], "x" * 1000])
async def test_an_attempt_that_is_no_name_is_refused(ask, first, attempt):
    assert (await step(ask, "complete", attempt=attempt, result="done")).status == 400


async def test_the_attempt_is_no_part_of_the_result(ask, first):
    await step(ask, "complete", attempt=first, findings="none")
    assert "attempt" not in (await shown(ask))["result"]


@pytest.mark.slow
async def test_a_task_of_a_councils_plan_has_attempts_too(node, ask):
    await working(node, ask)
    task = (await ask.get(f"/api/v1/tasks?project={COUNCIL}", **bearer(FLEET))).body["tasks"][0]["id"]
    first = (await step(ask, "claim", "chorus-7", task)).body["attempt"]
    assert (await step(ask, "complete", "chorus-7", task, attempt=first, **FAILURE)).status == 200
    assert (await step(ask, "complete", "chorus-7", task, attempt=first, result="old")).status == 409
    second = (await step(ask, "claim", "chorus-7", task)).body["attempt"]
    assert (await step(ask, "complete", "chorus-7", task, attempt=first, **FAILURE)).body["duplicate"]
    assert (await step(ask, "complete", "chorus-7", task, attempt=first, result="old")).status == 409
    assert (await step(ask, "complete", "chorus-7", task, attempt=second, result="new")).status == 200
    assert (await shown(ask, task))["attempt"] == second
    late = await step(ask, "review", "chorus-8", task, attempt=first, verdict="approve")
    assert f"the latest is {second}" in str(late.body)
