"""Shadow projects beside the simulated WHOOSH: agreement where there is some, and each planted difference."""

from typing import Any

import pytest

from cluster.from_whoosh.batches import MirroredRequestBatch
from cluster.from_whoosh.event import MirroredEvent
from cluster.from_whoosh.fields import FieldDifference
from cluster.from_whoosh.legacy import WhooshReadError
from cluster.from_whoosh.simulated import InjectedFault, WhooshFaultSettings
from tests.from_whoosh.conftest import ATLAS, Pair, issue

PROJECTS = "/api/v1/projects"
CLAIMS = "/api/v1/councils/atlas/claims"
INGEST = "/api/v1/tasks/ingest"
ISSUE = {"number": 7, "title": "Write it", "url": "https://git.example/atlas/issues/7"}


def claim(agent: str, role: str) -> dict[str, Any]:
    return {"agent_id": agent, "role_name": role}


def seen(found: list[FieldDifference]) -> list[tuple[str, str, str]]:
    return [(each.field, each.item, each.kind) for each in found]


async def begin(pair: Pair) -> None:
    """A project with one claimed role and one open task, on which both sides agree."""
    pair.post(PROJECTS, ATLAS)
    pair.post(CLAIMS, claim("ada", "lead"))
    pair.post(INGEST, {"repository": ATLAS["repository"], "issue": ISSUE})
    assert await pair.rounds() == []


async def test_a_project_from_its_council_to_its_submission_has_no_difference(pair: Pair) -> None:
    await begin(pair)
    pair.post(CLAIMS, claim("bob", "lead"))  # refused on both sides
    pair.post("/api/v1/tasks/atlas.7/claim", {"agent_id": "ada"})
    pair.post("/api/v1/tasks/atlas.7/complete", {"agent_id": "ada", "result": "I wrote it."})
    pair.post("/api/v1/teams/atlas/submissions", {"agent_id": "ada", "artifacts": ["ucxl://a:b@c:d/*^/"]})
    assert await pair.rounds() == []
    summary = pair.record.summary
    assert (summary["council"].compared, summary["ingestion"].compared, summary["execution"].compared) == (3, 1, 3)
    assert (
        0 < summary["execution"].clean_since_ms < summary["execution"].last_event_ms
        and not summary["execution"].incomplete
    )


async def test_tasks_without_a_project_are_compared_also_after_their_repository_has_got_one(pair):
    pair.post(INGEST, {"repository": ATLAS["repository"], "issue": ISSUE})
    assert await pair.rounds() == [] and pair.record.summary["ingestion"].compared == 1
    [task] = pair.whoosh.records.read_tasks("")
    assert task["project_id"] is None
    pair.post(PROJECTS, ATLAS)
    pair.post(f"/api/v1/tasks/{task['id']}/claim", {"agent_id": "ada"})
    assert await pair.rounds() == [] and pair.record.summary["execution"].compared == 1
    pair.post(f"/api/v1/tasks/{task['id']}/complete", {"agent_id": "ada"}, copied=False)
    assert [each.there for each in await pair.rounds(15)] == ["DONE"]


async def test_an_unknown_status_is_a_gap_until_its_meaning_is_configured(pair):
    pair.post(INGEST, {"repository": ATLAS["repository"], "issue": ISSUE})
    pair.whoosh.records.database.execute("UPDATE tasks SET status = 'pending'")
    await pair.rounds(20)
    assert "'pending' is unknown" in pair.record.gap and not pair.record.summary["execution"].clean_since_ms
    await pair.comparison.run_comparison_round(pair.read, pair.now_ms, {"pending": "open"})
    assert pair.record.summary["execution"].clean_since_ms


async def test_tasks_of_a_project_with_spaces_in_its_name_are_compared(pair: Pair) -> None:
    pair.post(PROJECTS, {**ATLAS, "project_id": "Atlas Three"})
    pair.post("/api/v1/councils/Atlas Three/claims", claim("ada", "lead"))
    pair.post(INGEST, {"project_id": "Atlas Three", "issue": ISSUE})
    assert await pair.rounds() == []
    pair.post("/api/v1/tasks/Atlas Three.7/claim", {"agent_id": "ada"})
    pair.post("/api/v1/tasks/Atlas Three.7/complete", {"agent_id": "ada", "result": "I wrote it."})
    assert await pair.rounds() == [] and pair.record.summary["execution"].compared == 2


async def test_long_names_of_projects_and_tasks_are_compared_whole(pair: Pair) -> None:
    name = "x" * 300
    pair.post(PROJECTS, {**ATLAS, "project_id": name})
    pair.post(f"/api/v1/councils/{name}/claims", claim("ada", "lead"))
    for number in (7, 8):
        pair.post(INGEST, {"project_id": name, "issue": {"number": number, "url": f"https://git.example/{number}"}})
    assert await pair.rounds() == []
    pair.post(f"/api/v1/tasks/{name}.7/claim", {"agent_id": "ada"})
    assert await pair.rounds() == [] and pair.record.summary["execution"].compared == 1


CLAIM = (CLAIMS, claim("bob", "builder"))
TASK = ("/api/v1/tasks/atlas.7/claim", {"agent_id": "ada"})
SOURCE = (INGEST, {"project_id": "atlas", "issue": {"number": 8, "url": "https://git.example/8"}})
HOLDER = "Council.Claims.Agent"
OWNER = "Execution.Tasks.Owner"
SOURCES = "Tasks.Source"


@pytest.mark.parametrize(
    ("fault", "sent", "differences"),
    [
        ("lost", CLAIM, [(HOLDER, "builder", "missing_there")]),
        ("changed", CLAIM, [(HOLDER, "builder", "other_value")]),
        ("late", CLAIM, [(HOLDER, "builder", "missing_there")]),
        ("lost", TASK, [(OWNER, "atlas.7", "missing_there"), ("Execution.Tasks.State", "atlas.7", "other_value")]),
        ("changed", TASK, [(OWNER, "atlas.7", "other_value")]),
        ("lost", SOURCE, [(SOURCES, "https://git.example/8", "missing_there")]),
        ("extra", SOURCE, [(SOURCES, "https://git.example/extra", "missing_here")]),
    ],
)
async def test_a_planted_difference_is_found_once_and_in_its_class(
    pair: Pair, fault: InjectedFault, sent: tuple[str, dict[str, Any]], differences: list[tuple[str, str, str]]
) -> None:
    await begin(pair)
    pair.whoosh.behaviour = WhooshFaultSettings((fault,), late_seconds=60.0)
    pair.post(*sent)
    assert seen(await pair.rounds()) == differences
    assert seen(await pair.rounds()) == differences, "it counts once"
    part = pair.record.summary[pair.record.examples[0].part]
    assert (
        part.differences == len(differences)
        and part.clean_since_ms == part.differed_ms == pair.record.examples[-1].at_ms
    )


async def test_a_late_event_is_missing_there_and_then_here(pair: Pair) -> None:
    await begin(pair)
    pair.whoosh.behaviour = WhooshFaultSettings(("late",), late_seconds=10.0)
    pair.post(*CLAIM)
    assert seen(await pair.rounds(15)) == [(HOLDER, "builder", kind) for kind in ("missing_there", "missing_here")]


async def test_a_claim_that_nobody_mirrored_is_missing_here(pair: Pair) -> None:
    await begin(pair)
    pair.whoosh.behaviour = WhooshFaultSettings(("extra",))
    pair.post(CLAIMS, claim("ada", "lead"))
    assert seen(await pair.rounds()) == [(HOLDER, "builder", "missing_here")]


async def test_a_project_that_only_one_side_has_is_one_difference(pair: Pair) -> None:
    pair.whoosh.behaviour = WhooshFaultSettings(("lost",))
    pair.post(PROJECTS, ATLAS)
    pair.post(PROJECTS, {**ATLAS, "project_id": "borea"}, copied=False)
    found = await pair.rounds()
    assert {(each.project, each.field, each.kind) for each in found} == {
        ("atlas", "Meta", "missing_there"),
        ("borea", "Meta", "missing_here"),
    }


async def test_the_order_matters_only_for_requests_that_did_not_overlap(pair: Pair) -> None:
    for name, seconds in (("atlas", 0.1), ("borea", 1.0)):
        pair.post(PROJECTS, {**ATLAS, "project_id": name})
        pair.whoosh.behaviour = WhooshFaultSettings(("reordered",))
        for agent in ("ada", "bob"):
            pair.post(f"/api/v1/councils/{name}/claims", claim(agent, "lead"), seconds=seconds)
    [found] = await pair.rounds()
    assert (found.project, found.kind, found.here, found.there) == ("borea", "other_value", "ada", "bob")


async def test_what_only_swoosh_refuses_is_a_difference_with_its_reason(pair: Pair) -> None:
    await begin(pair)
    assert pair.post(CLAIMS, claim("ada", "builder")) == 201, "WHOOSH lets an agent hold two roles"
    [found] = await pair.rounds()
    assert found.field == HOLDER and found.cause.startswith(f"SWOOSH refuses POST {CLAIMS}: ")


async def test_the_reason_for_a_difference_names_the_task_as_whoosh_does(pair: Pair) -> None:
    await begin(pair)
    pair.post(*TASK, seconds=2)
    pair.post("/api/v1/tasks/atlas.7/complete", {"agent_id": "ada"}, copied=False)
    pair.copy("/api/v1/tasks/atlas.7/complete", {"agent_id": "bob"})
    found = await pair.rounds()
    assert "task atlas.7 is CLAIMED by ada" in found[0].cause


@pytest.mark.slow
async def test_300_issues_are_compared_with_their_labels_priorities_and_results(pair: Pair) -> None:
    pair.post(PROJECTS, ATLAS)
    for number in range(300):
        pair.post(INGEST, {"project_id": "atlas", "issue": issue(number)}, seconds=0.01)
    for number in range(0, 300, 10):  # by an agent without a role, which is enough for an issue
        pair.post(f"/api/v1/tasks/atlas.{number}/claim", {"agent_id": "eve"})
        pair.post(f"/api/v1/tasks/atlas.{number}/complete", {"agent_id": "eve", "result": f"Did {number}."})
    assert await pair.rounds() == []
    assert [pair.record.summary[part].compared for part in ("ingestion", "execution")] == [300, 60]

    pair.post(INGEST, {"project_id": "atlas", "issue": issue(300)}, copied=False)
    pair.copy(INGEST, {"project_id": "atlas", "issue": issue(300) | {"labels": ["ux"], "priority": "urgent"}})
    pair.post(*TASK)
    done = {"agent_id": "ada", "artifacts": ["ucxl://a:b@c:d/*^/"]}
    pair.post("/api/v1/tasks/atlas.7/complete", done | {"result": "Yes."}, copied=False)
    pair.copy("/api/v1/tasks/atlas.7/complete", done | {"result": "No."})
    assert seen(await pair.rounds()) == [
        ("Execution.Tasks.Result", "atlas.7", "other_value"),
        ("Tasks.Issue.Labels", "atlas.300", "other_value"),
        ("Tasks.Issue.Priority", "atlas.300", "other_value"),
    ]


async def test_one_issue_that_whoosh_loses_in_a_burst_is_the_only_difference(pair: Pair) -> None:
    pair.post(PROJECTS, ATLAS)
    for number in range(100):
        pair.whoosh.behaviour = WhooshFaultSettings(("lost",) if number == 70 else ())
        pair.post(INGEST, {"project_id": "atlas", "issue": issue(number)}, seconds=0)
    assert seen(await pair.rounds()) == [(SOURCES, issue(70)["html_url"], "missing_there")]


async def test_labels_that_change_later_are_no_difference(pair: Pair) -> None:
    pair.post(PROJECTS, ATLAS)
    pair.post(INGEST, {"project_id": "atlas", "issue": issue(1)})
    await pair.rounds(1)
    pair.whoosh.records.database.execute("""UPDATE issues SET labels = '["later"]'""")
    assert await pair.rounds(15) == []


async def test_a_task_that_fails_and_is_done_by_another_agent_is_no_difference(pair: Pair) -> None:
    await begin(pair)
    pair.post(*TASK, seconds=2)
    for step, agent, status in (("complete", "ada", "failed"), ("claim", "bob", ""), ("complete", "bob", "")):
        assert pair.post(f"/api/v1/tasks/atlas.7/{step}", {"agent_id": agent, "status": status}, seconds=0) == 200
    pair.copy(*SOURCE)  # WHOOSH has not applied it when it is read
    await pair.rounds(1)
    pair.post(*SOURCE, copied=False)
    assert await pair.rounds() == [] and pair.record.summary["execution"].compared == 4


async def test_a_claim_that_was_taken_over_can_be_completed(pair: Pair) -> None:
    await begin(pair)
    pair.post(*TASK)
    pair.begin_anew()
    await pair.rounds(1)
    pair.post("/api/v1/tasks/atlas.7/complete", {"agent_id": "ada", "result": "x" * 5000})
    assert await pair.rounds() == [] and pair.record.summary["execution"].compared == 1


async def test_an_issue_that_a_node_of_an_earlier_release_reports_is_no_difference(pair: Pair) -> None:
    pair.post(PROJECTS, ATLAS)
    pair.post(INGEST, {"project_id": "atlas", "issue": issue(1)}, copied=False)
    inputs = {"sources": [issue(1)["html_url"]]}
    event = MirroredEvent("INGESTION_SOURCES_RESOLVED", inputs, project="atlas", part="ingestion", at_ms=pair.now_ms)
    batch = MirroredRequestBatch((event,))
    pair.comparison.enqueue_events(pair.comparison.ledger.receive_batch("n2", batch, is_own=False))
    assert await pair.rounds() == []


async def test_projects_that_were_there_before_are_taken_over(pair: Pair) -> None:
    pair.post(PROJECTS, ATLAS, copied=False)
    pair.begin_anew()
    pair.post(CLAIMS, claim("ada", "lead"))
    assert await pair.rounds() == []
    assert pair.record.summary["council"].compared == 1


async def test_a_request_for_an_unknown_task_is_counted_with_its_cause(pair: Pair) -> None:
    pair.post("/api/v1/tasks/nowhere.1/claim", {"agent_id": "ada"})
    await pair.rounds()
    [(cause, unmapped)] = pair.record.unmapped.items()
    assert (cause, unmapped.count) == ("WHOOSH lists no such task", 1)


async def test_a_whoosh_that_cannot_be_read_leaves_a_gap_after_a_while(pair: Pair) -> None:
    async def silent(_: str) -> Any:
        raise WhooshReadError("no answer")

    before = pair.record.summary["council"]
    assert before.clean_since_ms and not before.incomplete
    pair.post(PROJECTS, ATLAS)
    for seconds in (10, 10):
        assert not pair.record.summary["council"].incomplete, "a moment is no gap"
        pair.clock.advance(seconds)
        await pair.comparison.run_comparison_round(silent, pair.now_ms)
    council = pair.record.summary["council"]
    assert council.incomplete and council.clean_since_ms == 0 and pair.record.gap == "no answer"
    await pair.rounds(1)
    assert pair.record.summary["council"].incomplete, "it stays visible for a while"
    assert await pair.rounds(15) == [] and pair.record.summary["council"].compared == 0, "the project was taken over"
    pair.post(CLAIMS, claim("ada", "lead"))
    assert await pair.rounds() == [] and pair.record.summary["council"].compared == 1
    council = pair.record.summary["council"]
    assert not council.incomplete and council.clean_since_ms > before.clean_since_ms


async def test_events_are_not_kept_while_whoosh_cannot_be_read(pair: Pair) -> None:
    async def refused(_: str) -> Any:
        raise WhooshReadError("401")

    for _ in range(10):
        pair.post(PROJECTS, ATLAS)
        pair.clock.advance(10)
        await pair.comparison.run_comparison_round(refused, pair.now_ms)
    assert pair.comparison.has_nothing_left_to_compare


async def test_a_project_is_found_under_the_id_that_whoosh_gave_it(pair: Pair) -> None:
    pair.post(PROJECTS, {**ATLAS, "project_id": "3f0c6d1e"}, copied=False)
    pair.copy(PROJECTS, {**ATLAS, "project_id": "", "name": "Atlas"})
    pair.post("/api/v1/councils/3f0c6d1e/claims", claim("ada", "lead"))
    assert await pair.rounds() == []
    assert pair.record.summary["council"].compared == 2


async def test_a_copy_that_comes_before_the_one_it_needs_waits_for_it(pair: Pair) -> None:
    """Copies reach the leader from several nodes."""
    pair.post(PROJECTS, ATLAS, copied=False, seconds=0)
    pair.post(INGEST, {"project_id": "atlas", "issue": ISSUE}, seconds=0)
    await pair.rounds(1)
    pair.copy(PROJECTS, ATLAS, late_ms=1_000)
    assert await pair.rounds() == []
    assert (pair.record.summary["council"].compared, pair.record.summary["ingestion"].compared) == (1, 1)
