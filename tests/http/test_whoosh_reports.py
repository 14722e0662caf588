"""Long results and reasons, and many artifacts, read back whole, and stay out of the state."""

import json

import pytest

from swoosh import canonical, limits, report_references, reports
from swoosh.proposal import inputs_hash
from tests.helpers.core.charts import released_chart
from tests.helpers.node.council_node import CouncilNode, requests_never_wait  # noqa: F401

PLANNED, ON_BOARD = "atlas.index", "atlas.issue-1"
LONG = "  " + "𝔐🗺" * 32_766 + "!\n"
"""Has 65,536 characters, most of which take four bytes of UTF-8, and twelve as JSON's escapes."""
ARTIFACTS = [*(f"ucxl://atlas/{number},{'x' * 490}" for number in range(99)), {"größe": 0.5, "parts": [None]}]
each_task = pytest.mark.parametrize("task", [PLANNED, ON_BOARD])


@pytest.fixture
def node():
    node = CouncilNode.seated(council_review="optional")
    node.lock("index")
    node.step("TASKS_ADDED", {"tasks": [{"id": "issue-1", "title": "Draw the map"}]}, by="operator")
    return node


async def send(ask, task, what, agent="ada", **said):
    return await ask.post(f"/api/v1/tasks/{task}/{what}", json.dumps({"agent_id": agent, **said}).encode())


async def report(ask, task, **said):
    assert (await send(ask, task, "claim")).status == 200
    return await send(ask, task, "complete", **said)


async def read(ask, task):
    return (await ask.get(f"/api/v1/tasks/{task}")).body


async def submit(ask, **said):
    return await ask.post("/api/v1/teams/atlas/submissions", {"agent_id": "ada", **said})


async def read_submissions(ask):
    listed = (await ask.get("/api/v1/councils/atlas/artifacts")).body["submissions"]
    return [(each["status"], each["result"], each["artifacts"]) for each in listed]


def measure_state_bytes(node):
    return sum(len(data) for _, data in node.store.read_project_rows("atlas"))


@each_task
async def test_the_longest_result_reads_back_and_stays_out_of_the_state(node, ask, task):
    before = measure_state_bytes(node)
    reply = await report(ask, task, result=LONG, artifacts=ARTIFACTS, summary="In short.")
    assert (reply.status, len(LONG)) == (200, 65_536) and "warnings" not in reply.body
    shown = await read(ask, task)
    assert (shown["result"], shown["artifacts"], shown["details"]) == (LONG, ARTIFACTS, {"summary": "In short."})
    assert (await ask.get("/api/v1/tasks?status=completed")).body["tasks"] == [shown]
    assert measure_state_bytes(node) - before < 12_000


@each_task
@pytest.mark.parametrize("artifacts", [[], ["ucxl://map"]])
async def test_a_short_result_needs_no_report(node, ask, task, artifacts):
    await report(ask, task, result="Drawn.\n", artifacts=artifacts)
    shown = await read(ask, task)
    assert (shown["result"], shown["artifacts"]) == ("Drawn.\n", artifacts)
    assert report_references.collect_references(node.regions) == set()


@each_task
async def test_a_failure_keeps_its_reason_and_its_partial_work_until_the_next_one(ask, task):
    await report(ask, task, status="failed", error=LONG, result="Half of it.", artifacts=["ucxl://half"])
    shown = await read(ask, task)
    assert (shown["reason"], shown["details"], shown["artifacts"]) == (LONG, {"result": "Half of it."}, ["ucxl://half"])
    await report(ask, task, status="released", reason="No ink.")
    shown = await read(ask, task)
    assert (shown["reason"], shown["details"], shown["artifacts"]) == ("No ink.", {}, [])


@each_task
async def test_a_long_rejection_reads_back_and_the_next_result_replaces_the_first(node, ask, task):
    await report(ask, task, result="Drawn.", artifacts=ARTIFACTS)
    if task == PLANNED:
        node.open_review()
    assert (await send(ask, task, "review", "bo", verdict="reject", reason=LONG)).status == 200
    assert (await read(ask, task))["reviews"] == [
        {"agent_id": "bo", "verdict": "reject", "reason": LONG, "details": {}}
    ]
    if task == PLANNED:
        node.step("EXECUTION_REVIEW_REJECTED")
        node.clock.move_to("work")
    assert (await read(ask, task))["reason"] == LONG
    await report(ask, task, result="Drawn.")
    shown = await read(ask, task)
    assert (shown["result"], shown["artifacts"], shown["reason"]) == ("Drawn.", [], None)


async def test_a_persons_reason_replaces_a_long_one(node, ask):
    await report(ask, ON_BOARD, status="failed", error=LONG)
    await send(ask, ON_BOARD, "claim")
    node.step("TASK_RETURNED", {"task": "issue-1", "reason": "Too slow."}, by="operator")
    assert (await read(ask, ON_BOARD))["reason"] == "Too slow."


@each_task
@pytest.mark.parametrize(
    ("said", "status", "limit"),
    [
        ({"result": "x" * limits.REPORT_BYTES_MAX}, 413, limits.REPORT_BYTES_MAX),
        ({"error": "x" * limits.REPORT_BYTES_MAX}, 413, limits.REPORT_BYTES_MAX),
        ({"result": "x" * limits.WHOOSH_BODY_BYTES_MAX}, 413, limits.WHOOSH_BODY_BYTES_MAX),
        ({"artifacts": [*ARTIFACTS, "ucxl://more"]}, 400, limits.ARTIFACTS_MAX),
    ],
    ids=["result", "error", "body", "artifacts"],
)
async def test_more_is_refused_with_its_limit_and_the_claim_stays(ask, task, said, status, limit):
    reply = await report(ask, task, **said)
    assert reply.status == status and f"at most {limit} " in reply.body["error"]
    assert (await send(ask, task, "complete", result="Shorter.")).body["duplicate"] is False


async def test_the_largest_proposal_fits_into_a_log_entry(node, ask):
    sizes = []
    node.instead = lambda items: sizes.append(len(items[0].sent)) or node._judge(items[0], False)
    said = {"result": "🗺" * limits.TEXT_CHARS_MAX, "artifacts": [f"{n:03}{'🗺' * 509}" for n in range(100)]}
    used = len(canonical.encode({"text": said["result"], "artifacts": said["artifacts"], "details": {"summary": ""}}))
    assert (await submit(ask, **said, summary="x" * (limits.REPORT_BYTES_MAX - used))).status == 200
    assert limits.REPORT_BYTES_MAX < max(sizes) < limits.ENTRY_BYTES_MAX


@each_task
@pytest.mark.parametrize(
    "changed", [{"result": f"{LONG}?"}, {"artifacts": ARTIFACTS[:2]}, {"status": "failed"}], ids=list
)
async def test_only_the_same_result_is_a_duplicate(ask, task, changed):
    said = {"result": LONG, "artifacts": ARTIFACTS}
    await report(ask, task, **said)
    assert (await send(ask, task, "complete", **said, request_id="another body")).body["duplicate"] is True
    assert (await send(ask, task, "complete", **said | changed)).status == 409


@each_task
async def test_a_reason_that_comes_after_the_claim_has_ended_is_refused(ask, task):
    await report(ask, task, error="No ink.")
    for same in ({"error": "No ink."}, {"error": "No ink.", "request_id": "2"}, {"status": "failed"}):
        assert (await send(ask, task, "complete", **same)).body["duplicate"] is True
    assert (await send(ask, task, "complete", error="No paper.")).status == 409


async def test_a_teams_submission_reads_back_at_every_stage(node, ask):
    said = {"result": LONG, "artifacts": [*ARTIFACTS[:99], {"cid": "bafy", "size": 0.5}]}
    node.work()
    assert (await submit(ask, **said)).status == 200
    assert await read_submissions(ask) == [("accepted", *said.values())]
    assert (await submit(ask, **said | {"result": "Another."})).status == 409
    node.open_review()
    node.clock.move_to("work")
    node.step("EXECUTION_APPROVED")
    node.step("EXECUTION_SUBMISSION_FORWARDED", by="node")
    at_once = {"result": "In REVERB.", "artifacts": [f"ucxl://{number}" for number in range(100)]}
    assert (await submit(ask, **at_once)).body["status"] == "submitted"
    node.step("EXECUTION_NEXT_WINDOW")
    assert await read_submissions(ask) == [("submitted", *said.values()), ("submitted", *at_once.values())]
    [finished] = [name for name in node.regions.results.entries if name != "index"]
    assert (await read(ask, f"atlas.{finished}"))["result"] == LONG


async def test_a_teams_submission_that_reports_a_failure_is_refused(node, ask):
    node.work()
    assert (await submit(ask, status="failed", artifacts=["ucxl://half"])).status == 400
    assert await read_submissions(ask) == []
    assert (await submit(ask, status="submitted", artifacts=["ucxl://whole"])).status == 200


async def test_a_report_is_served_by_its_record_after_another_has_replaced_it(node, ask):
    await report(ask, ON_BOARD, error=LONG)
    seq = node.regions.tasks.entries["issue-1"].reason_report.seq
    await report(ask, ON_BOARD, error="No ink.")
    served = await ask.get(f"/reports/{seq}?project=atlas")
    assert served.body == {"text": LONG, "artifacts": [], "details": {}}
    record = json.loads(node.store.read_wal_record("atlas", seq))
    assert record["report_hash"] == reports.compute_report_hash(served.text.encode())
    assert [(await ask.get(f"/reports/{each}?project=atlas")).status for each in (1, "x", "9" * 30)] == [404, 400, 400]


@pytest.mark.parametrize(("version", "code"), [(12, "INPUTS_INVALID"), (13, "GUARD_REJECTED")])
async def test_only_statechart_13_takes_a_report(serve, monkeypatch, version, code):
    if version == 12:
        monkeypatch.setattr("tests.helpers.node.unreplicated_node.CHART", released_chart(12))
    node = CouncilNode.seated()
    inputs = {"task": "unknown", "evidence": "ucxl://map", "report": {"text": "Drawn."}}
    draft = node.draft("TASK_DONE", "key", "agent", project="atlas", inputs=inputs, inputs_hash=inputs_hash(inputs))
    assert (await (await serve(node)).post("/transition", node.signed(draft))).body["code"] == code
