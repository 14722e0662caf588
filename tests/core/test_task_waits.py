"""One function says who must act on a task. The status, the metric and "Needs you" repeat it."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from chaos.workload.solo import Solo, the_chart
from chaos.workload.steer import drive
from cluster.agents.policy.views.needs import BoardNeedsCollector
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.http.wait_metrics import get_party_label, list_measured_waits
from swoosh import state
from swoosh.client.tasks import BoardSnapshot, FullBoardSnapshot
from swoosh.merkle import MerkleMap
from swoosh.state import AgentPool, Attempt, BoardTask, TaskRules, Wait
from swoosh.status import board_waits
from swoosh.status.problem_codes import GRACE_PERIOD_MS, ProblemCode
from swoosh.status.project_status import compute_project_status
from swoosh.status.task_waits import BoardConditions, TaskWait, find_task_wait

NOW = 10 * GRACE_PERIOD_MS
WORK = "1" * 40
POOLS = {"key-bo": AgentPool("claude", "review", NOW + 1), "key-ada": AgentPool("claude", "work", NOW + 1)}
STOP = state.HandledEvents(latest={"note-stop-0001-stopped": 1})
TEN_TOKENS = state.UsageTotal(state.Usage(10))
REFUSED_PUSH = state.Unpushed("laptop", "refused", "no rights")


def task(its_state, **members):
    begun = {} if its_state == "OPEN" else {"agent": "ada", "owner": "key-ada", "claims": 1}
    commit = WORK if its_state in ("DONE", "ACCEPTED") else ""
    return BoardTask("Do it", state=its_state, commit=commit, **(begun | members))


def reviewed(outcome, times=1):
    return task("DONE", attempts=(Attempt(1, "review", "bo", "key-bo", outcome, 0, NOW, "", "why"),) * times)


PERSON, AGENTS, HELPER, NOBODY = {"person"}, {"agents"}, {"helper"}, set()
CASES = [
    (task("OPEN"), TaskWait.CLAIM, AGENTS),
    (task("OPEN", labels=("gpu",)), TaskWait.LABELLED_WORKER, PERSON),
    (task("CLAIMED"), TaskWait.RESULT, NOBODY),
    (task("CLAIMED", request=state.AgentInputRequest(1, "question", "May I?")), TaskWait.REPLY, PERSON),
    (task("STUCK", failures=3), TaskWait.RETRY, PERSON),
    (task("DONE"), TaskWait.VERDICT, AGENTS),
    (task("DONE", owner="key-bo"), TaskWait.REVIEWER, PERSON),
    (task("DONE", holds=("a protected path",)), TaskWait.APPROVAL, PERSON),
    (task("DONE", used=TEN_TOKENS), TaskWait.TASK_BUDGET, PERSON),
    (task("DONE", unpushed=REFUSED_PUSH), TaskWait.BLOCKED_PUSH, PERSON),
    (task("DONE", unpushed=state.Unpushed("laptop", "withheld", "a key")), TaskWait.PUSH_PERMISSION, PERSON),
    (task("DONE", unpushed=state.Unpushed("laptop", "withheld", "a key", NOW, True)), TaskWait.PUSH, HELPER),
    (task("DONE", goal=state.Goal(proposal=(state.ProposedTask("part", "A part"),))), TaskWait.PLAN_APPROVAL, PERSON),
    (task("DONE", owner="whoosh:7"), TaskWait.OPTIONAL_REVIEW, NOBODY),
    (reviewed("question"), TaskWait.UNDECIDED_REVIEW, PERSON),
    (reviewed("failed", 2), TaskWait.VERDICT, AGENTS),
    (reviewed("failed", 3), TaskWait.UNDECIDED_REVIEW, PERSON),
    (reviewed("unavailable", 10), TaskWait.UNDECIDED_REVIEW, PERSON),
    (task("ACCEPTED"), TaskWait.MERGE, HELPER),
    (task("ACCEPTED", handled=STOP), TaskWait.MERGE, HELPER),
    (task("ACCEPTED", unpushed=REFUSED_PUSH), TaskWait.BLOCKED_PUSH, PERSON),
    (task("ACCEPTED", delay="why", since_ms=NOW), TaskWait.DELAYED_MERGE, HELPER),
    (task("ACCEPTED", delay="why", delay_cause=ProblemCode.OTHER_MERGER), TaskWait.BLOCKED_MERGE, PERSON),
    (
        task("ACCEPTED", pull_request=state.PullRequest(1, "https://forge.example/1", WORK)),
        TaskWait.FORGE_MERGE,
        PERSON,
    ),
    *((task(each, handled=STOP), TaskWait.FORGE, NOBODY) for each in ("OPEN", "CLAIMED", "DONE", "STUCK")),
]


@pytest.fixture(scope="module")
def solo():
    solo = Solo(the_chart())
    solo.project = "atlas"
    solo.propose("PROJECT_CREATED", {"brief": "Map it"})
    drive(solo, lambda regions: regions.boot.licensed)
    return solo


class Views:
    """Holds what each view says about a board with these tasks."""

    def __init__(self, solo, tasks, pools=POOLS, **rules):
        rules = TaskRules(task_budget=state.Budget(10), **rules)
        usage = state.ProjectUsage(days={"1970-01-01": TEN_TOKENS})
        regions = replace(
            solo.regions(), tasks=state.Tasks(rules=rules, entries=MerkleMap(tasks), usage=usage, pools=pools)
        )
        source = BoardViewInputs(
            "atlas", FullBoardSnapshot(BoardSnapshot(rules, tasks), state.MergeQueue(), usage, pools), NOW
        )
        self.waits = {name: source.find_task_wait(name) for name in tasks}
        self.reasons = compute_project_status(solo.chart, "atlas", regions, solo.machine.registry, NOW).waiting_for
        self.status = {get_party_label(each) for each in self.reasons}
        self.metric = {get_party_label(each) for each in list_measured_waits(self.reasons, regions, NOW)}
        self.needs = list(BoardNeedsCollector(source))


@pytest.mark.parametrize(("only", "wait", "parties"), CASES, ids=[each[1].name for each in CASES])
def test_all_views_name_the_same_party(solo, only, wait, parties):
    views = Views(solo, {"a": only})
    assert views.waits == {"a": wait}
    assert [each.who for each in views.reasons] == ([wait.party] if wait.party else [])
    assert views.metric == parties
    assert [each.task for each in views.needs] == (["a"] if parties == PERSON else [])


def test_a_submission_needs_a_person_once_its_reviewers_have_left(solo):
    views = Views(solo, {"a": task("DONE")}, {"key-bo": AgentPool("claude", "review", NOW)})
    assert views.status == views.metric == PERSON
    assert views.reasons[0].remedies[0].command == "swoosh review --project atlas"


@pytest.mark.parametrize(
    "problem", [{"delay": "why"}, {"unpushed": state.Unpushed("laptop", "withheld", "a key", 0, True)}]
)
def test_a_task_that_has_only_just_met_a_problem_is_not_listed_with_those_that_need_a_person(solo, problem):
    views = Views(solo, {"old": task("ACCEPTED", **problem), "new": task("ACCEPTED", since_ms=NOW, **problem)})
    assert views.status == PERSON | HELPER
    assert [each.tasks for each in views.needs] == [["old"]]


@pytest.mark.parametrize("behind", [task("OPEN", after=("a",)), task("OPEN", wait=Wait("blocked", "It lacks a", 1))])
def test_agents_are_not_blamed_for_a_task_behind_one_that_needs_a_person(solo, behind):
    views = Views(solo, {"a": reviewed("question"), "b": behind})
    assert views.waits["b"] is TaskWait.OTHER_TASKS
    assert views.status == views.metric == PERSON
    assert Views(solo, {"a": task("MERGED"), "b": behind}).metric == AGENTS


@pytest.mark.parametrize("rules", [{"paused": state.AgentPause(1)}, {"day_budget": state.Budget(10)}])
def test_agents_that_may_not_run_are_not_awaited(solo, rules):
    views = Views(solo, {"a": task("OPEN"), "b": task("DONE")}, **rules)
    assert (views.status, views.metric, len(views.needs)) == (PERSON, NOBODY, 1)


def test_the_status_names_a_spent_budget_as_soon_as_a_person_is_told(solo):
    views = Views(solo, {"a": task("CLAIMED")}, day_budget=state.Budget(10))
    assert (views.status, [each.kind for each in views.needs]) == (PERSON | AGENTS, ["day_budget"])


def test_the_tasks_of_a_stopped_brief_count_as_stopped(solo):
    parts = {each.lower(): task(each, part_of="brief") for each in ("OPEN", "CLAIMED", "DONE")}
    brief = BoardTask("Brief", state="ACCEPTED", goal=state.Goal(added=tuple(parts)))
    assert Views(solo, {"brief": brief, **parts}).status == AGENTS
    views = Views(solo, {"brief": replace(brief, handled=STOP), **parts})
    assert [views.waits[name] for name in parts] == [TaskWait.FORGE] * 3
    assert [each.what for each in views.reasons] == ["the end of a stop at the forge, for 3 tasks"]
    assert (views.metric, views.needs) == (NOBODY, [])


FROM_ISSUE = task("OPEN", source="https://forge.example/issues/1", issue=state.IssueDetails(1))
WITH_TOKEN = state.Delivery("gitea")


def test_an_issue_that_is_not_confirmed_waits_for_no_agent(solo):
    assert Views(solo, {"issue-1": FROM_ISSUE}).metric == AGENTS
    views = Views(solo, {"issue-1": FROM_ISSUE}, delivery=WITH_TOKEN)
    assert (views.waits, views.metric) == ({"issue-1": TaskWait.FORGE}, NOBODY)


@pytest.mark.slow
@given(
    st.lists(st.sampled_from([FROM_ISSUE, task("OPEN", labels=("arm",)), *(each[0] for each in CASES)]), max_size=30),
    st.builds(TaskRules, task_budget=st.sampled_from([TaskRules().task_budget, state.Budget(10)])),
    st.booleans(),
    st.sampled_from([(), [replace(POOLS["key-ada"], labels=("arm",))]]),
    st.sampled_from([{}, *({"key-bo": replace(POOLS["key-bo"], size=size)} for size in (1, 2))]),
)
def test_counting_in_groups_gives_the_same_as_asking_about_each_task(listed, rules, has_token, workers, reviewers):
    tasks = MerkleMap({f"issue-{number}" if number % 2 else f"t{number}": each for number, each in enumerate(listed)})
    rules = replace(rules, delivery=WITH_TOKEN) if has_token else rules
    board = BoardConditions(rules, tasks, None, NOW, workers=workers, reviewers=reviewers)
    expected = Counter(find_task_wait(name, each, board) for name, each in tasks.entries())
    del expected[TaskWait.OPTIONAL_REVIEW]
    assert board_waits.count_task_waits(tasks, board) == expected


def test_a_status_looks_at_one_of_many_tasks_that_are_alike(monkeypatch):
    asked = []
    monkeypatch.setattr(board_waits, "find_task_wait", lambda name, *_: asked.append(name))
    kinds = (FROM_ISSUE, *map(task, ("OPEN", "CLAIMED", "DONE", "STUCK", "ACCEPTED")))
    tasks = MerkleMap({f"t{number}": each for number, each in enumerate(kinds * 20)})
    assert board_waits.count_task_waits(tasks, BoardConditions(TaskRules(), tasks)).total() == len(tasks)
    assert len(asked) == len(kinds)
