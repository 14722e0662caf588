"""What tests/scenarios/task_removal.txt cannot tell: what stays of a task, and that no step changes a removed one."""

from functools import cache

import msgspec
import pytest

from chaos.workload.solo import the_chart
from swoosh import canonical, limits, removed_tasks
from swoosh.catalog import INPUTS
from swoosh.hashing import hash_collection_entries
from swoosh.outcome import Accepted, Code, Refused
from swoosh.principal import WHOOSH_CALLER_PREFIX
from swoosh.regions.board.removal import iter_removable_tasks
from swoosh.state import BoardTask, Goal, IssueVersion, PlanOrigin
from tests.helpers.core.removal import expire, remove_finished
from tests.helpers.core.solo_board import SoloBoard

WORK, MERGE, OTHER = (digit * 40 for digit in "123")
TEXT = "PLANTED"
ENDED = ["completed", "dropped", "merged"]
URL = "https://forge.example/pulls/1"


def does(story, transition, signer="op", **inputs):
    outcome = story.solo.propose(transition, inputs, signer=signer)
    assert isinstance(outcome, Accepted), outcome


def submit(story, name, **work):
    story.does("alice", "TASK_CLAIMED", task=name, agent=TEXT, lease_ms=60_000)
    story.does("alice", "TASK_DONE", task=name, note=TEXT, **work)


def accept(story, name, **work):
    submit(story, name, **work)
    reviewed = work.get("commit") or work["evidence"]
    story.does("op", "TASK_JUDGED", task=name, commit=reviewed, verdict="approve", reason=TEXT)


def complete_as_caller(story, name, **work):
    for transition, inputs in ("TASK_CLAIMED", {"agent": TEXT, "lease_ms": 60_000}), ("TASK_DONE", work):
        outcome = story.solo.propose(
            transition, {"task": name, **inputs}, signer="n1", behalf=WHOOSH_CALLER_PREFIX + TEXT
        )
        assert isinstance(outcome, Accepted), outcome


@cache
def _ended():
    story = SoloBoard(the_chart(), ["other"])
    texts = dict.fromkeys(("title", "text", "source", "acceptance"), TEXT) | {"labels": [TEXT], "files": [TEXT]}
    more = {"outside": True, "issue": {"labels": [TEXT]}, "origin": {"file": "PLAN.md", "phase": TEXT}}
    does(story, "TASKS_ADDED", tasks=[{"id": name, **texts, **more} for name in ENDED])
    for name in ENDED:
        story.does("op", "TASK_MESSAGED", task=name, text=TEXT)
    complete_as_caller(story, "completed", evidence=TEXT, note=TEXT)
    accept(story, "merged", commit=WORK, branch=TEXT)
    story.does("pam", "TASK_MERGED", task="merged", commit=WORK, merged=MERGE)
    submit(story, "dropped", commit=WORK)
    story.does("op", "TASK_DROPPED", task="dropped", reason=TEXT)
    return story


@pytest.fixture
def story():
    """A board with the open task `other`, and a task for each way to end. All their texts are ``TEXT``."""
    return _ended().fork()


def left(story):
    return sorted(name for name, _ in iter_removable_tasks(story.solo.regions().tasks))


def test_no_text_stays_and_the_record_has_the_hash_of_what_has_left(story):
    before = {name: story.tasks[name] for name in ENDED}
    expire(story.solo)
    outcome = story.solo.propose("TASKS_REMOVED", {"tasks": ENDED}, head=hash_collection_entries(before))
    assert isinstance(outcome, Accepted) and not left(story)
    after = {name: story.tasks[name] for name in ENDED}
    assert TEXT.encode() in canonical.encode(before) and TEXT.encode() not in canonical.encode(after)
    assert [removed_tasks.outcome(task) for task in after.values()] == ENDED
    assert all((task.number, task.since_ms) == (before[n].number, before[n].since_ms) for n, task in after.items())
    assert all(task.is_finished and removed_tasks.strip_task_after_retention(task) == task for task in after.values())
    assert hash_collection_entries(before).encode() in story.solo.source.records["default"][-1]


def test_only_known_members_of_a_task_stay():
    """A new member is left out, unless somebody decides that it is needed and holds no text."""
    texts = dict.fromkeys(BoardTask.__struct_fields__, TEXT)
    texts["ingested"] = IssueVersion("key", "repository", title=TEXT, text=TEXT, labels=TEXT, priority=TEXT)
    full = BoardTask(**texts | {"attempts": (), "origin": PlanOrigin("f"), "goal": Goal(), "removed": msgspec.UNSET})
    assert removed_tasks.strip_task_after_retention(full).ingested == IssueVersion("key", "repository")
    kept = {
        name
        for name, value in msgspec.structs.asdict(removed_tasks.strip_task_after_retention(full)).items()
        if value == TEXT
    }
    assert kept == {
        *("number", "state", "since_ms", "after", "part_of", "outside", "added_by"),
        *("commit", "base", "merged", "carried_from", "taken"),
    }


def test_a_callers_result_with_a_commit_awaits_its_merge(story):
    complete_as_caller(story, "other", commit=WORK)
    assert left(story) == ENDED
    story.does("op", "TASK_JUDGED", task="other", commit=WORK, verdict="approve")
    assert left(story) == ENDED
    story.does("pam", "TASK_MERGED", task="other", commit=WORK, merged=MERGE)
    assert "other" in left(story)


def test_an_agents_result_awaits_its_review(story):
    submit(story, "other", evidence="a report")
    assert left(story) == ENDED


def stays(story, name, why):
    expire(story.solo)
    outcome = story.solo.propose("TASKS_REMOVED", {"tasks": [name]})
    assert isinstance(outcome, Refused) and why in outcome.reasons[0] and name not in left(story)


def test_a_task_stays_while_its_pull_request_is_open(story):
    story.does("pam", "TASK_DELIVERED", task="dropped", number=1, url=URL, commit=WORK)
    stays(story, "dropped", "its pull request is open")
    story.does("pam", "TASK_DELIVERED", task="dropped", number=1, url=URL, commit=WORK, closed=True)
    assert "dropped" in remove_finished(story.solo)


def test_a_task_stays_until_a_persons_answer_about_it_is_carried_out(story):
    does(story, "TARGET_REBUILD_REQUESTED", answers=[{"task": "merged", "commit": MERGE, "choice": "redo"}])
    stays(story, "merged", "is to be rebuilt")


def test_a_goal_stays_until_its_tasks_are_finished(story):
    does(story, "TASKS_ADDED", tasks=[{"id": "goal", "title": TEXT, "goal": True}])
    accept(story, "goal", evidence="plan", proposal=[{"id": "part", "title": TEXT}])
    stays(story, "goal", "the goal of unfinished tasks")
    story.does("op", "TASK_DROPPED", task="part", reason=TEXT)
    assert {"goal", "part"} <= set(remove_finished(story.solo))


@pytest.mark.parametrize(
    "names", [[], ["merged", "merged"], ["No id"], [f"t{each}" for each in range(limits.REMOVED_TASKS_MAX + 1)]]
)
def test_a_step_names_a_few_distinct_tasks(story, names):
    assert story.solo.propose("TASKS_REMOVED", {"tasks": names}).code is Code.INPUTS_INVALID


# --- removed tasks stay removed ---------------------------------------------------------------------------------------

_VALUES = {
    **dict.fromkeys(("reason", "title", "text", "answer", "agent", "by", "branch", "evidence"), TEXT),
    **{"lease_ms": 60_000, "number": 1, "url": URL, "merged": OTHER, "verdict": "approve", "kind": "question"},
    **{"events": {"comment-1": 1}, "action": "retry", "role": "review", "outcome": "failed", "started_ms": 1},
    **{"revision": 1, "results": [], "criterion": "c1", "subject": "plan:1", "version": {}},
}
_ABOUT_ONE_TASK = [
    row.name
    for row in the_chart().project.transitions.values()
    if row.region == "tasks" and "task" in row.logged and "WARNING" not in row.name
]


def _inputs(transition, name, commit):
    fields = msgspec.structs.fields(INPUTS[the_chart().project.transitions[transition].inputs])
    attempt = {"number": 1} if transition == "TASK_ATTEMPT_RECORDED" else 1
    values = _VALUES | {"task": name, "commit": commit, "attempt": attempt}
    return {each.name: values[each.name] for each in fields if each.required or each.name in ("reason", "evidence")}


@pytest.mark.parametrize("transition", _ABOUT_ONE_TASK)
def test_every_step_about_a_removed_task_is_refused(story, transition):
    remove_finished(story.solo)
    outcomes = [
        story.solo.propose(transition, _inputs(transition, name, commit), signer=signer)
        for name in ENDED
        for commit in (WORK, "")
        for signer in ("op", "alice")
    ]
    assert {getattr(each, "code", None) for each in outcomes} - {Code.INPUTS_INVALID} == {Code.GUARD_REJECTED}


def test_steps_about_other_things_give_a_removed_task_no_text(story):
    remove_finished(story.solo)
    before = story.tasks["merged"]
    accept(story, "other", commit=OTHER)
    story.does("pam", "TASK_REOPENED", task="other", reason=TEXT, failed=True, fails_with="merged")
    assert story.tasks["merged"] == before and story.tasks["other"].fails_with == ("merged",)

    answered = story.fork()
    does(answered, "TARGET_REBUILD_REQUESTED", answers=[{"task": "merged", "commit": MERGE, "choice": "redo"}])
    does(answered, "TARGET_REBUILT", branch="target", commit=OTHER, base=OTHER, version=1)
    does(story, "TARGET_RESET", branch="target", commit=OTHER, discarded=MERGE, reason=TEXT, tasks=ENDED)
    for each in (story, answered):
        task = each.tasks["merged"]
        assert task == msgspec.structs.replace(before, state="DROPPED", merged="", since_ms=task.since_ms)
