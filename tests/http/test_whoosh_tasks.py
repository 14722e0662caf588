"""Issues and tasks on WHOOSH's routes, in the numbers and with the endings of real traffic."""

import asyncio

import pytest

from cluster.http.whoosh.outcomes import parse_task_outcome
from cluster.node.task_index import ANY_STATUS, TaskFilter, TaskStatusIndex
from cluster.providers.whoosh_settings import WhooshSettings
from cluster.storage.kv import ColumnFamily
from swoosh import limits
from swoosh.hashing import digest
from tests.helpers.core.charts import released_chart
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.http.whoosh_callers import COUNCIL, FLEET, SERVICE, WHOOSH, bearer, regions, working
from tests.http.whoosh_tasks import REPOSITORY, TASK, claimed, ingest, node, shown, step, steps

__all__ = ["claimed", "node", "steps"]

SECRET = "ghp_" + "aB3dE5fG7hJ9kL1mN2pQ4rS6tU8vW0xYz1A3"


# --- issues -----------------------------------------------------------------------------------------------------------


@pytest.mark.slow
async def test_300_issues_that_arrive_together_are_each_proposed_once(node, ask, steps, monkeypatch):
    refusals = []
    monkeypatch.setattr(node.store, "record_refusal", lambda refused, *_: refusals.append(refused))
    replies = []
    for first in range(0, 300, 50):
        replies += await asyncio.gather(*(ingest(ask, number) for number in range(first, first + 50)))
    assert {(reply.status, *reply.body["sources"]) for reply in replies} == {(200, REPOSITORY)}
    assert steps == ["INGESTION_SOURCES_RESOLVED", *["TASKS_ADDED"] * 300]
    assert refusals == []


@pytest.mark.slow
async def test_issues_with_sources_of_their_own_arrive_together(node, ask):
    replies = await asyncio.gather(*(ingest(ask, n, body={"sources": [f"ucxl://{n}"]}) for n in range(40)))
    assert {reply.status for reply in replies} == {200}
    assert len(regions(node, "atlas").ingestion.source_set) == len(regions(node, "atlas").tasks.entries) == 40


async def test_one_issue_that_arrives_in_several_forms_at_once_is_one_task(ask):
    await ingest(ask, 2)
    replies = await asyncio.gather(*(ingest(ask, comments=count) for count in range(8)))
    assert {(reply.status, reply.body["task_id"]) for reply in replies} == {(200, TASK)}
    assert sum(not reply.body["duplicate"] for reply in replies) == 1


async def test_a_project_whose_sources_are_full_takes_issues_and_keeps_its_sources(node, ask):
    stored = sorted(f"{REPOSITORY}/issues/{number}" for number in range(limits.SOURCES_MAX))
    node.does("atlas", "INGESTION_SOURCES_RESOLVED", {"sources": stored})
    assert (await ingest(ask, 300)).status == 200
    assert list(regions(node, "atlas").ingestion.source_set) == stored


async def test_another_spelling_of_the_repository_does_not_restart_the_ingestion(ask, steps):
    await ingest(ask, 1)
    await ingest(ask, 2, body={"repository": f"{REPOSITORY}.git"})
    assert steps == ["INGESTION_SOURCES_RESOLVED", "TASKS_ADDED", "TASKS_ADDED"]


async def test_issues_without_a_number_differ_by_their_address(ask):
    ids = [(await ingest(ask, None, title="Crash", html_url=f"ucxl://{n}")).body["task_id"] for n in "abab"]
    assert ids[0] == ids[2] == "atlas.crash" != ids[1] == ids[3]


async def test_issues_with_one_number_and_no_repository_differ_by_their_address(ask):
    body = {"project_id": "atlas", "repository": None}
    ids = [(await ingest(ask, body=body, html_url=f"ucxl://{n}")).body["task_id"] for n in "abab"]
    assert ids[0] == ids[2] == TASK != ids[1] == ids[3]


async def test_an_address_or_a_title_is_enough_for_a_task(ask):
    for said, name in (({"issue_url": f"{REPOSITORY}/issues/1"}, TASK), ({"title": "Crash"}, "atlas.crash")):
        reply = await ask.post("/api/v1/tasks/ingest", {"project_id": "atlas", **said}, **bearer(SERVICE))
        assert (reply.status, reply.body["task_id"], reply.body["sources"]) == (200, name, [])


@pytest.mark.parametrize("labels", [["Bug", "a, b"], [{"name": "Bug"}, {"title": "a, b"}]])
async def test_labels_and_priority_come_back_and_choose_no_agent(node, ask, labels):
    assert "warnings" not in (await ingest(ask, labels=labels, priority="P1")).body
    task = await shown(ask)
    assert (task["labels"], task["priority"]) == (["Bug", "a, b"], "P1")
    assert not regions(node, "atlas").tasks.entries["issue-1"].labels


async def test_a_secret_in_a_label_is_redacted_in_place(ask):
    reply = await ingest(ask, labels=[f"key {SECRET}", "bug"], priority=SECRET)
    assert reply.body["warnings"] == ["labels[0]: a secret is redacted", "priority: a secret is redacted"]
    task = await shown(ask)
    assert (task["labels"], task["priority"]) == (["key [REDACTED]", "bug"], "[REDACTED]")


# --- results ----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("result", "kept"), [("é" * 4_096,) * 2, ({"passed": 3}, '{"passed": 3}')], ids=type)
async def test_a_result_comes_back(ask, claimed, result, kept):
    assert "warnings" not in (await step(ask, "complete", result=result, artifacts=["ucxl://it"])).body
    task = await shown(ask)
    assert (task["status"], task["result"], task["evidence"]) == ("completed", kept, "ucxl://it")


@pytest.mark.parametrize("result", ["x" * 4_097, f"I used {SECRET}"], ids=["long", "secret"])
@pytest.mark.parametrize(("status", "field"), [("completed", "result"), ("failed", "reason")])
async def test_before_the_activation_such_a_text_is_kept_as_a_hash(node, serve, monkeypatch, result, status, field):
    monkeypatch.setattr("tests.helpers.node.unreplicated_node.CHART", released_chart(12))
    old = UnreplicatedNode(whoosh=node.whoosh, settings=node.settings)
    old.begins("atlas", REPOSITORY)
    ask = await serve(old)
    await ingest(ask)
    await step(ask, "claim")
    reply = await step(ask, "complete", result=result, status=status)
    assert (reply.status, len(reply.body["warnings"])) == (200, 1)
    assert (await shown(ask))[field] == digest("legacy-result", result)


@pytest.mark.parametrize(
    "said",
    [
        {"result": {"log": f"line\n{SECRET}"}},
        {"result": [f"a\t{SECRET}"]},
        {"result": f"done\r{SECRET}"},
        {"result": f"\x1b[32m{SECRET}"},
        {"result": f'{{"log": "line\\n{SECRET}"}}'},
        {"result": f"\u05d0 {SECRET[:9]}\u200b{SECRET[9:]}"},
        {"result": f"{'long ' * 2_000}{SECRET}"},
        {"result": {SECRET: 1}},
        {"result": "done", "summary": SECRET},
        {"artifacts": [f"https://files.example/?t={SECRET}"]},
        {"artifacts": ["ucxl://map", {"token": SECRET}]},
    ],
)
async def test_a_secret_in_the_output_of_a_program_is_not_stored(node, ask, claimed, said):
    reply = await step(ask, "complete", **said)
    assert (reply.status, len(reply.body["warnings"])) == (200, 1)
    assert "[REDACTED]" in str(await shown(ask))
    assert SECRET[9:] not in repr([list(node.store.kv.iterate(family)) for family in ColumnFamily])


async def test_another_object_is_another_result(ask, claimed):
    assert [(await step(ask, "complete", result={"a": n})).status for n in (1, 1, 2)] == [200, 200, 409]


async def test_a_second_result_is_told_that_the_first_stays(ask, claimed):
    await step(ask, "complete", result=" \n")
    assert (await shown(ask))["result"] is None
    assert "already completed" in (await step(ask, "complete", result="Drawn.")).body["error"]


async def test_a_reported_error_never_passes_silently(ask, claimed):
    assert (await step(ask, "complete", status="completed", success=False)).body["status"] == "open"
    await step(ask, "claim")
    reply = await step(ask, "complete", status="done", error="boom")
    assert (reply.body["status"], (await shown(ask))["details"]) == ("completed", {"error": "boom"})


@pytest.mark.parametrize(
    "report",
    [
        {"error": "boom"},
        {"error": "boom", "result": "half of it"},
        {"status": "aborted", "message": "boom"},
        {"status": "Timed-Out", "message": "boom"},
        {"status": "splendid", "success": False, "message": "boom"},
        {"success": 0, "message": "boom"},
        {"Status": "failed", "Error": "boom"},
        {"state": "failed", "reason": "boom"},
        {"ok": False, "message": "boom"},
        {"exit_code": 1, "output": "boom"},
        {"errors": "boom"},
    ],
)
async def test_an_error_or_a_word_for_failure_fails_the_attempt(node, ask, claimed, report):
    assert (await step(ask, "complete", **report)).body["status"] == "open"
    assert (await shown(ask))["reason"] == "boom"
    assert regions(node, "atlas").tasks.entries["issue-1"].failures == 1


@pytest.mark.parametrize(
    "report",
    [
        {},
        {"status": ""},
        {"status": None, "error": ""},
        {"success": True, "error": "a"},
        {"state": "Bavaria", "ok": True, "errors": [], "exit_code": 0},
    ],
)
async def test_a_result_needs_no_status(ask, claimed, report):
    assert (await step(ask, "complete", result="42 maps", **report)).body["status"] == "completed"


@pytest.mark.parametrize("status", ["in_progress", "splendid", False, True, 1, {"done": True}])
async def test_an_unknown_status_is_refused_and_the_claim_stays(node, ask, claimed, status):
    before = regions(node, "atlas").tasks
    reply = await step(ask, "complete", status=status, result="42 maps")
    assert reply.status == 400 and "whoosh.result_statuses" in reply.text
    assert regions(node, "atlas").tasks == before


@pytest.mark.parametrize(("word", "outcome"), [("Shipped", "COMPLETED"), ("broke", "FAILED"), ("aborted", "RELEASED")])
def test_a_setting_maps_further_statuses(word, outcome):
    settings = WhooshSettings(result_statuses=("SHIPPED=completed", "broke=failed", "aborted=released"))
    assert not list(settings.faults())
    assert parse_task_outcome({"status": word}, settings.result_meanings).name == outcome
    assert list(WhooshSettings(result_statuses=(f"{word}=claimed",)).faults())


async def test_until_the_activation_an_unknown_status_completes_as_in_the_last_release(request, serve, monkeypatch):
    monkeypatch.setattr("tests.helpers.node.unreplicated_node.CHART", released_chart(12))
    ask = await serve(request.getfixturevalue("node"))
    await ingest(ask)
    await step(ask, "claim")
    reply = await step(ask, "complete", status="splendid")
    assert (reply.body["status"], reply.body["warnings"][0][:7]) == ("completed", "status:")


async def test_a_task_that_fails_three_times_is_blocked(ask):
    await ingest(ask)
    for status in ("open", "open", "blocked"):
        await step(ask, "claim")
        first, again = [await step(ask, "complete", status="FAILED", error="no compiler") for _ in range(2)]
        task = await shown(ask)
        assert first.body["status"] == again.body["status"] == task["status"] == status
        assert (again.body["duplicate"], task["reason"], task["result"]) == (True, "no compiler", None)


async def test_giving_a_task_back_costs_no_try_and_its_repeat_leaves_the_next_claim_alone(node, ask, claimed):
    assert (await step(ask, "complete", "eve", status="released")).status == 409
    assert (await step(ask, "complete", status="released")).body["status"] == "open"
    await step(ask, "claim", "bo")
    assert (await step(ask, "complete", status="released")).body["claimed_by"] == "bo"
    task = regions(node, "atlas").tasks.entries["issue-1"]
    assert (task.state, task.agent, task.failures) == ("CLAIMED", "bo", 0)


async def test_a_late_result_counts_only_from_the_last_claimant(node, ask, claimed):
    node.does("atlas", "TASK_RETURNED", {"task": "issue-1", "reason": "silent"})
    await step(ask, "claim", "bo")
    assert (await step(ask, "complete", result="mine")).status == 409
    node.does("atlas", "TASK_RETURNED", {"task": "issue-1", "reason": "silent"})
    assert (await step(ask, "complete", result="mine")).status == 409
    replies = [await step(ask, "complete", "bo", result="late") for _ in range(2)]
    assert [reply.body["duplicate"] for reply in replies] == [False, True]
    task = await shown(ask)
    assert (task["status"], task["claimed_by"], task["result"]) == ("completed", "bo", "late")
    assert (await step(ask, "review", "bo", verdict="approve")).status == 409


async def test_a_rejected_result_that_is_sent_again_does_not_complete_the_task(ask, claimed):
    await step(ask, "complete", result="wrong")
    assert (await step(ask, "review", "bo", verdict="reject", reason="it is wrong")).body["status"] == "open"
    assert (await step(ask, "complete", result="wrong")).body["duplicate"]
    assert (await step(ask, "complete", result="wrong", sent_at=2)).status == 409
    assert (await shown(ask))["status"] == "open"


async def test_the_task_of_a_council_can_fail_and_be_completed_late(serve):
    node = UnreplicatedNode(whoosh=WHOOSH, settings={"window_source": "always_open"})
    ask = await serve(node)
    await working(node, ask)
    task = f"{COUNCIL}.{min(regions(node).execution.tasks)}"
    await step(ask, "claim", "chorus-7", task)
    for _ in range(2):
        assert (await step(ask, "complete", "chorus-7", task, success=False)).body["status"] == "open"
    assert (await step(ask, "complete", "chorus-8", task, result="not mine")).status == 409
    assert (await step(ask, "complete", "chorus-7", task, result="after all")).status == 200
    assert (await shown(ask, task))["result"] == "after all"


# --- lists ------------------------------------------------------------------------------------------------------------


async def listed(ask, status):
    reply = await ask.get(f"/api/v1/tasks?status={status}", **bearer(FLEET))
    return [task["id"].removeprefix("atlas.") for task in reply.body["tasks"]]


async def test_the_open_tasks_follow_claims_dependencies_and_holds(node, ask):
    tasks = [{"id": "c", "title": "C", "after": ["a", "b"]}, {"id": "b", "title": "B"}, {"id": "a", "title": "A"}]
    why = {"reason": "so"}
    for transition, inputs, claimable in (
        ("TASKS_ADDED", {"tasks": tasks}, "ab"),
        ("TASK_CLAIMED", {"task": "a", "agent": "ada", "lease_ms": 60_000}, "b"),
        ("TASK_DROPPED", {"task": "a", **why}, "b"),
        ("TASK_DROPPED", {"task": "b", **why}, "c"),
        ("CONTROL_PAUSED", why, ""),
        ("CONTROL_RESUMED", why, "c"),
        ("TASK_REOPENED", {"task": "a", **why}, "a"),
        ("TASKS_REVISED", {"tasks": [{"id": "c", "after": []}]}, "ac"),
    ):
        node.does("atlas", transition, inputs)
        assert await listed(ask, "open") == list(claimable), transition
    assert [await listed(ask, status) for status in ("", "claimed", "cancelled")] == [["a", "b", "c"], [], ["b"]]


async def test_requests_read_only_the_projects_that_have_changed(node, ask, monkeypatch):
    for number in range(20):
        node.does(f"other-{number}", "PROJECT_CREATED", {"brief": "idle"}, "proposer")

    async def requests(number):
        await ingest(ask, number)
        await step(ask, "claim", task=f"atlas.issue-{number}")
        for path in ("tasks", "tasks?status=open", "projects?limit=1", "topology", "assignments/ada"):
            assert (await ask.get(f"/api/v1/{path}", **bearer(FLEET))).status == 200

    await requests(1)
    read = set()
    project = node.machine.project
    monkeypatch.setattr(node.machine, "project", lambda name: read.add(name) or project(name))
    monkeypatch.setattr(node.machine, "project_ids", None)
    await requests(2)
    assert read <= {"atlas", "default"}


async def test_a_reader_that_hangs_up_leaves_the_index_whole(node):
    node.does("atlas", "TASKS_ADDED", {"tasks": [{"id": f"t-{number}", "title": "T"} for number in range(200)]})
    index = TaskStatusIndex(node.machine, node.clock)
    node.on_applied.append(index.on_applied)
    reader = asyncio.ensure_future(index.reindex_changed_projects())
    await asyncio.sleep(0)
    reader.cancel()
    assert not reader.done()
    node.does("atlas", "TASK_DROPPED", {"task": "t-0", "reason": "so"})
    assert [(await index.read_page(TaskFilter(status), 0, 1)).total for status in (ANY_STATUS, "open")] == [200, 199]


# --- a node that lags behind ------------------------------------------------------------------------------------------


def lag(node, old, monkeypatch):
    """Let the routes see an old state of the project until their next linearizable read. The leader is current."""
    current = node.machine.project
    judge = node._judge
    reads = []

    async def read(*asked, **_):
        reads.append(asked)

    def as_leader(*item):
        with monkeypatch.context() as patch:
            patch.setattr(node.machine, "project", current)
            return judge(*item)

    monkeypatch.setattr(node.machine, "project", lambda name: old if name == old.id and not reads else current(name))
    monkeypatch.setattr(node, "read", read)
    monkeypatch.setattr(node, "_judge", as_leader)
    return reads


async def test_the_usual_step_of_a_known_agent_needs_no_linearizable_read(node, ask, claimed, monkeypatch):
    reads = lag(node, node.machine.project("atlas"), monkeypatch)
    assert (await step(ask, "complete")).status == 200
    assert reads == []


@pytest.mark.parametrize("said", [{}, {"try": 2}], ids=["the same body", "another body"])
async def test_a_lagging_node_does_not_confirm_a_claim_that_is_over(node, ask, monkeypatch, said):
    await ingest(ask)
    old = node.machine.project("atlas")
    await step(ask, "claim")
    await step(ask, "complete", status="released")
    await step(ask, "claim", "bo")
    lag(node, old, monkeypatch)
    assert (await step(ask, "claim", **said)).status == 409


async def test_a_lagging_node_does_not_take_a_new_release_for_a_repeat(node, ask, claimed, monkeypatch):
    await step(ask, "complete", status="released")
    await step(ask, "claim", "bo")
    old = node.machine.project("atlas")
    await step(ask, "complete", "bo", status="released")
    await step(ask, "claim")
    lag(node, old, monkeypatch)
    await step(ask, "complete", status="released")
    assert (await shown(ask))["status"] == "open"
