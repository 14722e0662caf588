"""Every action of a person or a reviewer is refused after its subject has changed, and after nothing else."""

import importlib
import pkgutil
from collections.abc import Callable
from typing import NamedTuple
from unittest.mock import AsyncMock, Mock

import pytest

from chaos.workload.solo import Solo, the_chart
from chaos.workload.steer import drive
from cluster.agents import actions
from cluster.agents.actions import goals, messages, project, tasks, verdicts
from cluster.agents.actions.base import ActionError, ActionSender, BoardAction, ForgeOrigin, require_step_accepted
from cluster.agents.actions.council import CouncilVerdict, RecordCouncilVerdicts
from cluster.agents.actions.relaying import relay_steering_action
from cluster.agents.issues.policy.facts import IssueFacts
from cluster.agents.issues.policy.steps import JudgeBrief
from cluster.agents.issues.proposer import propose_issue_step
from cluster.agents.page.actions import ACTIONS_BY_NAME
from cluster.agents.revert.reverter import TaskReverter
from cluster.cli.agents.council_tasks import fetch_council_tasks
from cluster.runtime.randomness import SystemEntropy
from swoosh.client import Accepted, Board, Client, Key, mark_rules, mark_task
from swoosh.outcome import Accepted as Applied
from swoosh.state import BoardTask, ForgeKind, SteeringAction
from tests.helpers.agents.worker_world import World, sdk
from tests.helpers.core.board_council import SoloCouncil
from tests.helpers.core.charts import released_chart
from tests.helpers.node.council_node import CouncilNode
from tests.helpers.node.terminal import listening
from tests.helpers.node.unreplicated_node import KEYS

TASK = "parser"
WORK = "https://wiki.example/parser"
COMMIT = "c" * 40


def step(by, transition, task=TASK, **inputs):
    return ((by, transition, {"task": task, **inputs} if task else inputs),)


CLAIM = step("alice", "TASK_CLAIMED", agent="ada", lease_ms=60_000)
HEARTBEAT = step("alice", "TASK_RENEWED", lease_ms=60_000, note="half way", usage={"input_tokens": 5})
RELEASE = step("alice", "TASK_RETURNED", reason="no time")
STOP = step("op", "TASK_STOPPED", reason="wait")
RETRY = step("op", "TASK_REOPENED", reason="again")
MESSAGE = step("op", "TASK_MESSAGED", text="Be brief.")
PRIORITY = step("op", "TASKS_REVISED", None, tasks=[{"id": TASK, "priority": 0}])
OTHER_TASK = step("op", "TASKS_ADDED", None, tasks=[{"id": "lexer", "title": "Lexer"}])
SUBMIT = CLAIM + step("alice", "TASK_DONE", evidence=WORK)
PLAN = CLAIM + step("alice", "TASK_DONE", evidence=WORK, proposal=[{"id": "cart", "title": "Cart"}])
REJECT = step("op", "TASK_JUDGED", commit=WORK, verdict="reject", reason="no")
UNPUSHED = {"machine": "laptop", "cause": "withheld", "reason": "a secret"}
WITHHOLD = CLAIM + step("alice", "TASK_DONE", commit=COMMIT, holds=["a secret"], unpushed=UNPUSHED)
HOLD = step("op", "TASK_HELD", commit=COMMIT, holds=["it changes the CI"])
MERGE = (
    CLAIM
    + step("alice", "TASK_DONE", commit=COMMIT)
    + step("op", "TASK_JUDGED", commit=COMMIT, verdict="approve")
    + step("op", "TASK_MERGED", commit=COMMIT, merged="d" * 40)
)
PAUSE = step("op", "AGENTS_PAUSED", None)
BUDGET = step("op", "BUDGETS_SET", None, day={"tokens": 7_000})
README = "May I add a README section?"
DELETE = "May I delete the old customer table?"


def ask(question):
    return CLAIM + step("alice", "TASK_RETURNED", outcome="question", reason=question)


def request(question):
    return step("alice", "TASK_REQUEST_MADE", kind="question", text=question)


def plan_and_verify(attempt, commit, *more):
    names = ("reads", "writes", *more)
    criteria = [{"id": name, "text": f"It {name}", "quote": "Parse it."} for name in names]
    planned = CLAIM + step("alice", "BRIEF_PLANNED", revision=1, criteria=criteria)
    planned += step("op", "TASK_JUDGED", commit=f"plan:{attempt}", verdict="approve")
    results = [{"id": name, "verdict": "met", "evidence": "I tried it."} for name in names]
    claim = step("bob", "TASK_CLAIMED", f"verify-{TASK}", agent="bo", lease_ms=60_000)
    return planned + claim + step("bob", "BRIEF_VERIFIED", f"verify-{TASK}", revision=1, commit=commit, results=results)


OTHER_CRITERION = step("op", "BRIEF_CRITERION_UNMET", criterion="writes", reason="It does not.")
NEXT_QUESTION = step("op", "TASK_ANSWERED", answer="No") + ask(DELETE)


class View(NamedTuple):
    """What a person has looked at, and the boards with which they and a reviewing agent act."""

    task: BoardTask
    seen: str
    rules_seen: str
    board: Board
    reviewer: Board


class Row(NamedTuple):
    """An action, the steps ``before`` the person looks, and two kinds of steps that may come between look and action.

    ``act`` builds a ``BoardAction``, or acts itself. ``says`` is a part of the refusal after ``change``. A row without
    ``change`` is about nothing that exists already.
    """

    name: str
    act: Callable
    before: tuple
    unrelated: tuple
    change: tuple = ()
    says: str = ""


def comment(action):
    async def act(view):
        origin = ForgeOrigin("gitea:grace", {"comment-1": 1}, view.task)
        require_step_accepted(await relay_steering_action(view.board, origin, TASK, action, "Yes"))

    return act


async def object_at_forge(view):
    facts = IssueFacts(None, TASK, Mock(tasks={TASK: view.task}), Mock())
    objection = JudgeBrief("unmet", "reads", {"comment-1": 1}, "grace", "It does not.")
    if why := await propose_issue_step(view.board, ForgeKind.GITEA, facts, objection):
        raise ActionError(why)


async def review_as_agent(view):
    require_step_accepted(await view.reviewer.judge(TASK, WORK, "approve", seen=view.seen))


async def revert(view):
    reverter = TaskReverter(view.board, "", None, Mock())
    reverter._submit_revert = AsyncMock()  # the rest needs git
    await reverter.revert_merged_task(TASK, "", print, view.seen)
    reverter._submit_revert.assert_awaited_once()


TABLE = [
    Row("add", lambda _: tasks.AddTaskAction("Write it"), (), OTHER_TASK),
    Row("add-goal", lambda _: goals.AddGoal("Build a shop"), (), OTHER_TASK),
    Row("pause", lambda _: project.PauseAgents(), (), CLAIM),
    Row("message", lambda _: messages.SendMessageToAgent(TASK, "Hi"), (), CLAIM, SUBMIT, "already submitted"),
    Row(
        "answer",
        lambda it: messages.AnswerQuestion(TASK, "Yes", seen=it.seen),
        *(ask(README), MESSAGE + PRIORITY, NEXT_QUESTION, DELETE),
    ),
    Row(
        "answer-request",
        lambda it: messages.AnswerAgentRequest(TASK, 1, 1, "Yes", seen=it.seen),
        *(CLAIM + request(README), HEARTBEAT, request(DELETE), DELETE),
    ),
    Row(
        "edit",
        lambda it: tasks.ModifyTask(TASK, text="Mine", seen=it.seen),
        *((), CLAIM + RELEASE, step("op", "TASK_EDITED", title="Parser", text="Theirs"), "Theirs"),
    ),
    Row("edit", lambda it: tasks.ModifyTask(TASK, priority=4, seen=it.seen), CLAIM, HEARTBEAT, PRIORITY, "was edited"),
    Row(
        "stop",
        lambda it: tasks.StopTaskAction(TASK, seen=it.seen),
        *(CLAIM, HEARTBEAT + request(README), RELEASE + CLAIM, "attempt 2"),
    ),
    Row("release", lambda it: tasks.ReleaseTaskAction(TASK, seen=it.seen), CLAIM, HEARTBEAT, RELEASE + CLAIM, "pt 2"),
    Row("retry", lambda it: tasks.RetryTaskAction(TASK, seen=it.seen), STOP, MESSAGE, RETRY + MERGE, "now merged"),
    Row("retry", lambda it: tasks.RetryTaskAction(TASK, seen=it.seen), STOP, PRIORITY, RETRY + STOP, "now stuck"),
    Row("drop", lambda it: tasks.DropTaskAction(TASK, seen=it.seen), STOP, MESSAGE, RETRY + SUBMIT, WORK),
    Row(
        "drop",
        lambda it: tasks.DropTaskAction(TASK, "", tasks.DependentTaskHandling.DROP, ("docs",), seen=it.seen),
        step("op", "TASKS_ADDED", None, tasks=[{"id": "docs", "title": "Docs", "after": [TASK]}]),
        *(OTHER_TASK, CLAIM, "attempt 1"),
    ),
    Row(
        "drop",
        lambda it: tasks.DropTaskAction(TASK, "", tasks.DependentTaskHandling.DROP, (), seen=it.seen),
        *((), OTHER_TASK),
        step("op", "TASKS_ADDED", None, tasks=[{"id": "docs", "title": "Docs", "after": [TASK]}]),
        "now wait for parser: docs",
    ),
    Row(
        "approve",
        lambda it: verdicts.ApproveSubmission(TASK, WORK, seen=it.seen),
        *(SUBMIT, PRIORITY, REJECT + SUBMIT, "attempt 2"),
    ),
    Row("approve", lambda it: verdicts.ApproveSubmission(TASK, COMMIT, seen=it.seen), WITHHOLD, PRIORITY, HOLD, "CI"),
    Row(
        "reject",
        lambda it: verdicts.RejectSubmission(TASK, WORK, "No", seen=it.seen),
        *(SUBMIT, PRIORITY, REJECT + SUBMIT, "attempt 2"),
    ),
    Row("allow-push", lambda it: verdicts.AllowPush(TASK, COMMIT, seen=it.seen), WITHHOLD, PRIORITY, HOLD, "the CI"),
    Row("accept-plan", lambda it: goals.AcceptPlan(TASK, WORK, seen=it.seen), PLAN, OTHER_TASK, REJECT + PLAN, "pt 2"),
    Row(
        "unmet",
        lambda it: goals.MarkCriterionUnmet(TASK, "reads", "It does not.", seen=it.seen),
        *(plan_and_verify(1, "a" * 40), OTHER_CRITERION),
        OTHER_CRITERION + plan_and_verify(2, "b" * 40, "logs"),
        "b" * 40,
    ),
    Row("follow-up", lambda it: tasks.AddFollowUpTask(TASK, "More", seen=it.seen), MERGE, PRIORITY, RETRY + MERGE),
    Row("revert", revert, MERGE, PRIORITY, RETRY + MERGE, "now merged"),
    Row("resume", lambda it: project.ResumeAgents(seen=it.rules_seen), PAUSE, BUDGET, PAUSE, "has paused"),
    Row("budgets", lambda it: project.ChangeBudgets(day="2M", seen=it.rules_seen), (), PAUSE, BUDGET, "7,000 tokens"),
    Row("review by an agent", review_as_agent, SUBMIT, PRIORITY, REJECT + SUBMIT, "attempt 2"),
    Row("answer at a forge", comment(SteeringAction.ANSWER), ask(README), MESSAGE, NEXT_QUESTION, DELETE),
    Row("answer at a forge", comment(SteeringAction.ANSWER), CLAIM + request(README), HEARTBEAT, request(DELETE)),
    Row("retry at a forge", comment(SteeringAction.RETRY), STOP, MESSAGE, RETRY + ask(DELETE), DELETE),
    Row("retry at a forge", comment(SteeringAction.RETRY), STOP, PRIORITY, RETRY + STOP, "now stuck"),
    Row(
        "unmet at a forge",
        object_at_forge,
        *(plan_and_verify(1, "a" * 40), OTHER_CRITERION),
        OTHER_CRITERION + plan_and_verify(2, "b" * 40, "logs"),
        "b" * 40,
    ),
]
ACTIONS = {**ACTIONS_BY_NAME, "release": tasks.ReleaseTaskAction}
ABOUT_NOTHING = {tasks.AddTaskAction, goals.AddGoal, project.PauseAgents}


class Project:
    """A board with one task, which is a goal or a council's brief if the row needs that."""

    def __init__(self, row, version=None):
        self.world = World()
        self.world.busy = False
        if "unmet" in row.name:
            self.world.solo = SoloCouncil().solo
            self.take(step("op", "BRIEF_ADDED", title="Parse it."))
        else:
            self.world.solo = Solo(released_chart(version) if version else the_chart())
            drive(self.world.solo, lambda regions: regions.lifecycle.phase == "PROJECT_LIFECYCLE")
            self.take(step("op", "TASKS_ADDED", None, tasks=[{"id": TASK, "title": "P", "goal": "plan" in row.name}]))
        self.take(row.before)
        board = self.world.regions.tasks
        boards = (Board(sdk(self.world, each, SystemEntropy()), self.world.solo.project) for each in ("op", "bob"))
        self.view = View(board.entries[TASK], mark_task(board.entries[TASK]), mark_rules(board.rules), *boards)
        self.row = row

    def take(self, steps):
        for by, transition, inputs in steps:
            self.world.solo.tick(10)
            outcome = self.world.solo.propose(transition, inputs, signer=by)
            assert isinstance(outcome, Applied), outcome

    async def act(self, idem_key=None):
        action = self.row.act(self.view)
        if isinstance(action, BoardAction):
            assert type(action) is ACTIONS[self.row.name]
            action = action.redact_and_perform(ActionSender(self.view.board, idem_key))
        await action


def list_subclasses(base):
    return [found for each in base.__subclasses__() for found in (each, *list_subclasses(each))]


def test_every_action_has_a_row():
    for module in pkgutil.iter_modules(actions.__path__):  # a command's action need not be one of the page's
        importlib.import_module(f"{actions.__name__}.{module.name}")
    defined = {each for each in list_subclasses(BoardAction) if not each.__subclasses__()}
    tried = {ACTIONS[row.name] for row in TABLE if row.name in ACTIONS}
    assert defined == {*tried, RecordCouncilVerdicts}, "add a row to TABLE"
    tried_after_change = {ACTIONS[row.name] for row in TABLE if row.name in ACTIONS and row.change}
    assert tried - tried_after_change == ABOUT_NOTHING, "give the row a change of its subject"


@pytest.mark.parametrize("row", TABLE, ids=lambda row: row.name)
async def test_an_unrelated_change_refuses_nothing(row):
    it = Project(row)
    it.take(row.unrelated)
    before = it.world.regions.tasks
    await it.act()
    assert it.world.regions.tasks != before or row.name == "revert"


@pytest.mark.parametrize("row", [row for row in TABLE if row.change], ids=lambda row: row.name)
@pytest.mark.parametrize("version", [None, pytest.param(12, marks=pytest.mark.slow)])
async def test_a_changed_subject_refuses_the_action_and_says_what_is_there_now(row, version):
    it = Project(row, version)
    it.take(row.change)
    before = it.world.regions.tasks
    with pytest.raises((ActionError, ValueError), match=row.says or "has changed since you saw it"):
        await it.act()
    assert it.world.regions.tasks == before


@pytest.mark.parametrize("version", [None, 12])
async def test_a_repeated_action_is_applied_once_although_it_has_changed_its_subject(version):
    it = Project(next(row for row in TABLE if row.name == "answer"), version)
    await it.act("click")
    it.take(ask(DELETE))
    await it.act("click")
    assert [each.question for each in it.world.regions.tasks.entries[TASK].answers] == [README]


async def test_an_action_that_names_nothing_applies_to_the_present_state():
    it = Project(next(row for row in TABLE if row.name == "answer"))
    it.take(NEXT_QUESTION)
    assert isinstance(await it.view.board.answer(TASK, "No"), Accepted)


def test_a_client_in_any_language_can_read_the_marks():
    it = Project(TABLE[0])
    _, excerpt = it.world.answer("GET", f"http://solo/board/excerpt?project=default&each=0&tasks={TASK}", None)
    assert (excerpt["seen"], excerpt["rules_seen"]) == ({TASK: it.view.seen}, it.view.rules_seen)


@pytest.mark.slow
@pytest.mark.parametrize("changed", ["ast", "lexer"])
async def test_a_verdict_on_a_task_of_a_councils_plan_names_its_result(changed):
    node = CouncilNode.seated()
    node.lock("ast", "lexer")
    node.work()
    node.open_review()
    async with listening(node) as url, Client(url, key=Key(KEYS["operator"].private)) as client:
        [read] = (await fetch_council_tasks(client, "atlas", task="ast")).tasks
        node.step(
            "EXECUTION_APPROVAL_RECORDED", {"verdict": "reject", "tasks": [changed], "reason": "No"}, by="operator"
        )
        node.step("EXECUTION_REVIEW_REJECTED")
        node.work("Use LR.")
        node.open_review()
        approval = RecordCouncilVerdicts("atlas", (CouncilVerdict("ast", read.result_id, "approve"),))
        try:
            told = (await approval.redact_and_perform(ActionSender(Board(client, "atlas")))).message
        except ActionError as error:
            told = str(error)
    assert ("has another result" if changed == "ast" else "Approved: ast") in told
