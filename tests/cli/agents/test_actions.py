"""An action has the same effect on the page, as a command, in `swoosh review` and at an issue, also with a secret.

tests/agents/pull_requests/test_actions.py sends the same actions through a pull request.
"""

import json
import subprocess
from typing import NamedTuple
from unittest.mock import AsyncMock

import pytest
from aiohttp.test_utils import TestClient, TestServer

from cluster.agents.actions.base import SECRET_REDACTED_NOTICE, ActionNotAccepted, ActionSender
from cluster.agents.actions.tasks import DependentTaskHandling, DropTaskAction
from cluster.agents.issues.driver import IssueSync
from cluster.agents.page.actions import ACTIONS_BY_NAME
from cluster.agents.page.address import load_or_create_token
from cluster.agents.page.app import create_page_app
from cluster.agents.page.context import PageContext
from cluster.agents.policy.plans.goals import NewGoal
from cluster.cli.agents.choices import PromptChoice
from cluster.local_cluster.home import ClusterMembershipFile, RepositoryHome
from cluster.runtime.clock import SystemClock
from swoosh.client import Board, Key, Unknown
from tests.helpers.common.secrets import A20
from tests.helpers.node.terminal import typed
from tests.helpers.standins.forge_servers.gitlab import GitLabServer

TASK = "issue-1"
WORK = "result:1"
SECRET = f"ghp_{A20}{A20[:16]}"
TEXT = f"Use {SECRET} there"
KEPT = "Use [REDACTED] there"


class Project:
    """A repository on a node. Each way to act returns what the person is told."""

    def __init__(self, operator, home, board, monkeypatch):
        self.node = operator.node
        self.home = home
        self.board = board
        self.monkeypatch = monkeypatch
        self.forge = GitLabServer(SystemClock())
        self.node.begins("default", self.forge.remote)

    @property
    def state(self):
        return self.node.machine.project("default").regions.tasks

    @property
    def task(self):
        return self.state.entries[TASK]

    def add(self, name, *after, **more):
        self.node.does("default", "TASKS_ADDED", {"tasks": [{"id": name, "title": name, "after": [*after], **more}]})

    def takes(self, steps):
        for by, transition, inputs in steps:
            self.node.does("default", transition, inputs, by)

    def in_terminal(self):
        for module in ("review", "steering"):
            self.monkeypatch.setattr(f"cluster.cli.agents.{module}.is_interactive_terminal", lambda: True)

    async def page(self, name, body):
        app = create_page_app(PageContext(self.home, self.board, SystemClock(), pytest.fail))
        async with TestClient(
            TestServer(app), headers={"Authorization": f"Bearer {load_or_create_token(self.home)}"}
        ) as http:
            answer = await http.post(f"/local/actions/{name}", json={"idem_key": "click", **body})
            assert answer.status == 200, await answer.text()
            return (await answer.json())["message"]

    async def command(self, *words, keys=()):
        done = await typed(*words, input="".join(f"{each}\n" for each in keys))
        assert done.exit_code == 0, done.output
        return done.stderr

    async def review(self, *keys):
        self.in_terminal()
        self.monkeypatch.setattr("cluster.cli.agents.review.edit_in_git_editor", lambda draft: f"{TEXT}\n{draft}")
        return await self.command("review", keys=(*keys, "q"))

    async def issue(self, deed, *words):
        said = []
        self.forge.open_issue("grace", TASK, labels=["swoosh"])
        never = AsyncMock(return_value=False)
        sync = IssueSync(self.board, self.forge.client("ada"), SystemClock(), said.append, is_on_base_branch=never)
        await sync.sync_now()
        self.forge.pass_time(120)
        getattr(self.forge, deed)("grace", 1, *words)
        await sync.sync_now()
        return "\n".join(said)


@pytest.fixture
async def project(operator, tmp_path, monkeypatch):
    top = tmp_path / "atlas"
    subprocess.run(["git", "init", "--quiet", top], check=True)
    monkeypatch.chdir(top)
    home = RepositoryHome(top, top / ".git" / "swoosh")
    home.store_cluster_membership(ClusterMembershipFile((operator.url,), "default"), Key.load(operator.key))
    async with home.read_membership().open_client(home.load_signing_key()) as client:
        yield Project(operator, home, Board(client, "default"), monkeypatch)


def agent(transition, **inputs):
    """An agent claims the task, and takes this step."""
    claim = "agent", "TASK_CLAIMED", {"task": TASK, "agent": "ada", "lease_ms": 600_000}
    return claim, ("agent", transition, {"task": TASK, **inputs})


STOPPED = (("operator", "TASK_STOPPED", {"task": TASK, "reason": "wait"}),)
WITHHELD = {"machine": "laptop", "cause": "withheld", "reason": "a secret"}
REQUEST = {"task": TASK, "attempt": 1, "number": 1}


class Case(NamedTuple):
    """What must hold after an action, the steps ``before`` it, and how it is sent on each way that offers it."""

    holds: object
    page: tuple
    command: tuple = ()
    review: tuple = ()
    issue: tuple = ()
    before: tuple = ()


CASES = [
    Case(
        lambda it: it.state.entries["use-redacted-there"].text == KEPT,
        page=("add", {"title": TEXT, "text": TEXT}),
        command=("task", "add", TEXT, "--text", TEXT),
    ),
    Case(lambda it: it.state.entries[NewGoal.from_text(KEPT).id].goal, page=("add-goal", {"text": TEXT})),
    Case(
        lambda it: (it.task.title, it.task.text) == (TASK, KEPT),
        page=("edit", {"task": TASK, "text": TEXT}),
        command=("task", "edit", TASK, "--text", TEXT),
    ),
    Case(
        lambda it: [each.text for each in it.task.messages] == [KEPT],
        page=("message", {"task": TASK, "text": TEXT}),
        command=("task", "message", TASK, TEXT),
        issue=("comment", TEXT),
    ),
    Case(
        lambda it: (it.task.state, it.task.answers[-1].answer) == ("OPEN", KEPT),
        before=agent("TASK_RETURNED", outcome="question", reason="Which key?"),
        page=("answer", {"task": TASK, "text": TEXT}),
        command=("task", "answer", TASK, TEXT),
        review=("a", TEXT),
        issue=("comment", TEXT),
    ),
    Case(
        lambda it: (it.task.state, it.task.request.answer) == ("CLAIMED", KEPT),
        before=agent("TASK_REQUEST_MADE", kind="question", text="Which key?"),
        page=("answer-request", {**REQUEST, "answer": TEXT}),
        command=("task", "answer", TASK, TEXT),
        review=("a", TEXT),
        issue=("comment", TEXT),
    ),
    Case(
        lambda it: it.task.request.answer == "b",
        before=agent("TASK_REQUEST_MADE", kind="question", text="Tabs?", choices=[{"id": "b", "label": "Spaces"}]),
        page=("answer-request", {**REQUEST, "answer": "spaces."}),
        command=("task", "answer", TASK, "spaces."),
        review=("a", "spaces."),
        issue=("comment", "spaces."),
    ),
    Case(
        lambda it: (it.task.state, it.task.is_push_allowed) == ("DONE", True),
        before=agent("TASK_DONE", commit="1" * 40, holds=["a secret"], unpushed=WITHHELD),
        page=("allow-push", {"task": TASK, "commit": "1" * 40}),
        command=("task", "allow-push", TASK),
        review=("p",),
    ),
    Case(
        lambda it: it.task.state == "ACCEPTED",
        before=agent("TASK_DONE", evidence=WORK),
        page=("approve", {"task": TASK, "commit": WORK, "reason": TEXT}),
        command=("task", "approve", TASK, TEXT),
        review=("a",),
    ),
    Case(
        lambda it: (it.task.state, it.task.past_verdicts[-1].reason) == ("OPEN", KEPT),
        before=agent("TASK_DONE", evidence=WORK),
        page=(
            "reject",
            {"task": TASK, "commit": WORK, "comments": [{"file": "a", "line": 1, "text": TEXT}], "reason": TEXT},
        ),
        command=("task", "reject", TASK, TEXT),
        review=("r", "y"),
    ),
    Case(
        lambda it: it.state.entries["cart"].part_of == TASK,
        before=agent("TASK_DONE", evidence=WORK, proposal=[{"id": "cart", "title": "Cart"}]),
        page=("accept-plan", {"task": TASK, "commit": WORK, "tasks": [{"id": "cart", "title": TEXT}]}),
        command=("plan", TASK, "--yes"),
        review=("a",),
    ),
    Case(
        lambda it: (it.task.state, it.task.wait.reason) == ("STUCK", KEPT),
        page=("stop", {"task": TASK, "reason": TEXT}),
        command=("task", "stop", TASK, TEXT),
    ),
    Case(
        lambda it: (it.task.state, it.task.reasons[-1]) == ("OPEN", KEPT),
        before=STOPPED,
        page=("retry", {"task": TASK, "reason": TEXT}),
        command=("task", "retry", TASK, TEXT),
        review=("r", TEXT),
        issue=("comment", f"/swoosh retry {TEXT}"),
    ),
    Case(
        lambda it: it.task.state == "DROPPED",
        before=STOPPED,
        page=("drop", {"task": TASK, "reason": TEXT}),
        command=("task", "drop", TASK, TEXT),
        review=("d",),
        issue=("close",),
    ),
    Case(
        lambda it: [task.title for task in it.state.entries.values() if task.after == (TASK,)] == [KEPT],
        before=(
            *agent("TASK_DONE", commit="c" * 40),
            ("operator", "TASK_JUDGED", {"task": TASK, "commit": "c" * 40, "verdict": "approve"}),
            ("operator", "TASK_MERGED", {"task": TASK, "commit": "c" * 40, "merged": "d" * 40}),
        ),
        page=("follow-up", {"task": TASK, "text": TEXT}),
        command=("task", "follow-up", TASK, TEXT),
    ),
    Case(lambda it: it.state.rules.paused.now, page=("pause", {"now": True}), command=("pause", "--now")),
    Case(
        lambda it: not it.state.rules.paused,
        before=(("operator", "AGENTS_PAUSED", {}),),
        page=("resume", {}),
        command=("resume",),
    ),
    Case(
        lambda it: it.state.rules.day_budget.tokens == 2_000_000 and not it.state.rules.task_budget,
        page=("budgets", {"day": "2M"}),
        command=("budget", "--day", "2M"),
    ),
]
WAYS = ("page", "command", "review", "issue")


def test_every_action_of_the_page_has_a_case():
    for_councils = {"judge-council", "unmet"}  # see test_council_tasks.py and tests/system/page/test_brief.py
    assert {case.page[0] for case in CASES} == set(ACTIONS_BY_NAME) - for_councils


@pytest.mark.slow
@pytest.mark.parametrize(
    ("case", "way"),
    [pytest.param(case, way, id=f"{case.page[0]}-{way}") for case in CASES for way in WAYS if getattr(case, way)],
)
async def test_an_action_does_the_same_on_every_way(project, case, way):
    project.add(TASK, goal=case.page[0] == "accept-plan")
    project.takes(case.before)
    told = await getattr(project, way)(*getattr(case, way))
    assert case.holds(project), told
    board = str(dict(project.state.entries.items()))
    assert A20.lower() not in board.lower()
    assert way == "issue" or (SECRET_REDACTED_NOTICE in told) == ("[REDACTED]" in board)


async def test_a_goal_from_the_terminal_loses_its_secret_too(project):
    await project.command("pause")  # so that the command does not wait for an agent
    assert SECRET_REDACTED_NOTICE in (await typed("plan", TEXT)).stderr
    assert list(project.state.entries) == [NewGoal.from_text(KEPT).id]


async def test_review_does_not_retry_a_task_that_was_done_while_it_waited_for_a_key(project, monkeypatch):
    project.add(TASK)
    project.takes(STOPPED)

    def choose(subject, *choices):
        if PromptChoice.RETRY not in choices:
            return PromptChoice.SKIP
        project.takes(
            (("operator", "TASK_REOPENED", {"task": TASK, "reason": "go"}), *agent("TASK_DONE", evidence=WORK))
        )
        return PromptChoice.RETRY

    monkeypatch.setattr("cluster.cli.agents.review.prompt_for_choice", choose)
    told = await project.review("a hint")
    assert project.task.state == "DONE" and "has changed since you saw it" in told and f"Needs you:\n  {TASK}" in told


async def test_review_does_not_give_an_answer_to_the_next_question(project, monkeypatch):
    project.add(TASK)
    project.takes(agent("TASK_RETURNED", outcome="question", reason="May I add a README?"))
    choices = [PromptChoice.SKIP, PromptChoice.ANSWER]

    def choose(subject, *_):
        if choices[-1] is PromptChoice.ANSWER:
            project.takes((("operator", "TASK_ANSWERED", {"task": TASK, "answer": "No"}),))
            project.takes(agent("TASK_RETURNED", outcome="question", reason="May I delete it?"))
        return choices.pop()

    monkeypatch.setattr("cluster.cli.agents.review.prompt_for_choice", choose)
    assert 'its agent now asks "May I delete it?"' in await project.review("Yes")
    assert (project.task.state, len(project.task.answers), choices) == ("STUCK", 1, [])


async def test_an_edit_in_the_editor_does_not_undo_another(project, monkeypatch):
    project.add(TASK)

    def edit(text, **_):
        project.takes((("operator", "TASK_EDITED", {"task": TASK, "title": TASK, "text": "Theirs"}),))
        return f"{text}Mine"

    monkeypatch.setattr("click.edit", edit)
    done = await typed("task", "edit", TASK)
    assert done.exit_code == 1 and '"Theirs"' in done.stderr and "Mine" in done.stderr
    assert project.task.text == "Theirs"


async def test_a_script_can_name_what_it_has_seen(project):
    project.add(TASK)
    seen = json.loads((await typed("task", "show", TASK, "-o", "json")).stdout)["Seen"]
    await project.command("task", "stop", TASK, "--seen", seen)
    done = await typed("task", "drop", TASK, "--seen", seen)
    assert done.exit_code == 1 and "it is now stuck" in done.stderr
    for no_mark in "", "null":  # what jq prints after an error
        done = await typed("task", "drop", TASK, "--seen", no_mark)
        assert done.exit_code == 2 and "no mark" in done.stderr


async def test_the_commands_show_why_and_until_when_the_workers_have_paused(project):
    project.add(TASK)
    pause = {"reason": "the usage limit is reached", "until_ms": 4_102_444_800_000}
    pool = {"kind": "claude", "role": "work", "lease_ms": 600_000, "available": False, "pause": pause}
    project.node.does("default", "AGENTS_PRESENT", pool, "agent")
    for command in ["tasks"], ["task", "show", TASK]:
        assert "paused (until 2100-01-01 00:00 UTC: the usage limit is reached)" in (await typed(*command)).output


@pytest.mark.slow
async def test_dependencies_are_edited_by_id_or_by_title(project):
    for title in ("Add C++ support", "Add C# support", "Docs"):
        await project.command("task", "add", title)
    cpp, sharp, _ = sorted(project.state.entries, key=lambda name: project.state.entries[name].number)
    await project.command("task", "edit", "docs", "--after", "add c# support", "--after", cpp)
    assert project.state.entries["docs"].after == (sharp, cpp)
    for other, refusal in (("Add C* + support", "no task has"), ("docs", "wait for each other"), ("x", "not on the")):
        assert refusal in (await typed("task", "edit", cpp, "--after", other)).stderr
    await project.command("task", "edit", "docs", "--after", "")
    assert project.state.entries["docs"].after == ()


@pytest.mark.slow
async def test_only_the_title_of_a_dropped_task_can_be_used_again(project):
    for _ in range(3):
        name = (await project.command("task", "add", "Docs")).split()[1].rstrip(".")
        assert "with this title and description" in (await typed("task", "add", "Docs")).stderr
        await project.command("task", "drop", name)
    assert len(project.state.entries) == 3
    assert "the title may have 4,096 characters" in (await typed("task", "add", "x " * 3_000)).stderr


@pytest.mark.slow
async def test_a_persons_requests_for_changes_are_no_failed_attempts(project):
    project.add(TASK)
    for _ in range(3):
        project.takes(agent("TASK_DONE", evidence=WORK))
        await project.command("task", "reject", TASK, "Shorter")
    assert (project.task.state, project.task.failures) == ("OPEN", 0)


async def test_a_task_whose_agent_has_given_up_needs_a_person_who_can_retry_it(project):
    project.add(TASK)
    project.takes(agent("TASK_RETURNED", outcome="blocked", reason="the API key is missing", until_merges=1))
    await project.review("r", "The key is in the vault")
    assert (project.task.reasons[-1], bool(project.task.wait)) == ("The key is in the vault", False)


# --- the tasks after a dropped one ------------------------------------------------------------------------------------


@pytest.fixture
def chain(project):
    """`user` and then `docs` wait for the task. `free` does not, since the task between them is dropped."""
    for name, *after in ([TASK], ["user", TASK], ["docs", "user"], ["gone", TASK], ["free", "gone"]):
        project.add(name, *after)
    project.takes((*STOPPED, ("operator", "TASK_DROPPED", {"task": "gone", "reason": "not needed"})))
    return project


def states(project):
    return " ".join(project.state.entries[name].state for name in (TASK, "user", "docs", "free"))


@pytest.mark.slow
@pytest.mark.parametrize("way", ["page", "option", "question", "review"])
@pytest.mark.parametrize(
    ("wish", "after"), [("continue", "OPEN OPEN"), ("stop", "STUCK OPEN"), ("drop", "DROPPED DROPPED")]
)
async def test_the_person_decides_about_the_tasks_after_a_dropped_one(chain, way, wish, after):
    chain.in_terminal()
    told = await {
        "page": lambda: chain.page("drop", {"task": TASK, "dependents": wish}),
        "option": lambda: chain.command("task", "drop", TASK, "--dependents", wish),
        "question": lambda: chain.command("task", "drop", TASK, keys=wish[0]),
        "review": lambda: chain.review("d", wish[0]),
    }[way]()
    assert states(chain) == f"DROPPED {after} OPEN" and ": user" in told


@pytest.mark.slow
@pytest.mark.parametrize(("way", "words"), [("command", ("task", "drop", TASK)), ("issue", ("close",))])
async def test_where_nobody_can_be_asked_they_are_named_and_go_on(chain, way, words):
    assert "go on without that work: user, docs." in await getattr(chain, way)(*words)
    assert states(chain) == "DROPPED OPEN OPEN OPEN"
    assert way != "issue" or "work: user." in chain.forge.comments(1)[0][1]


@pytest.mark.slow
async def test_going_back_or_a_refusal_drops_nothing(chain):
    chain.in_terminal()
    assert (await typed("task", "drop", TASK, input="b\n")).exit_code == 1
    assert (await typed("task", "drop", "gone", "--dependents", "drop")).exit_code == 1
    assert (await typed("task", "drop", TASK, "x" * 10_000, "--dependents", "drop")).exit_code == 1
    assert states(chain) == "STUCK OPEN OPEN OPEN"


async def test_an_interrupted_drop_frees_no_task_and_can_be_repeated(chain, monkeypatch):
    action = DropTaskAction(TASK, dependents=DependentTaskHandling.DROP)
    drop = chain.board.drop

    async def drop_once(*arguments):
        return Unknown("", "no answer") if "DROPPED" in states(chain) else await drop(*arguments)

    with monkeypatch.context() as patch, pytest.raises(ActionNotAccepted) as raised:
        patch.setattr(chain.board, "drop", drop_once)
        await action.redact_and_perform(ActionSender(chain.board, "click"))
    assert "already dropped: docs" in raised.value.progress and (await chain.board.read()).ready == ["free"]
    for _ in range(2):
        await action.redact_and_perform(ActionSender(chain.board, "click"))
    assert states(chain) == "DROPPED DROPPED DROPPED OPEN"


async def test_a_phase_still_waits_after_the_closing_task_before_it_is_dropped(project, monkeypatch):
    monkeypatch.setattr("cluster.agents.policy.plans.large_phases.needs_closing_tasks", lambda *_: True)
    for name, *after in (["first"], ["closing", "first"], ["next", "closing"]):
        project.add(name, *after)
    await DropTaskAction("closing").redact_and_perform(ActionSender(project.board, "click"))
    assert (await project.board.read()).ready == ["first"]


@pytest.mark.slow
async def test_an_acceptance_command_is_given_changed_and_removed(project):
    await project.command("task", "add", "Export", "--id", TASK, "--acceptance", "make export")
    assert "Acceptance command: make export" in (await typed("task", "show", TASK)).stdout
    await project.page("edit", {"task": TASK, "acceptance": "make csv"})
    assert project.task.acceptance == "make csv"
    await project.command("task", "edit", TASK, "--acceptance", "")
    assert not project.task.acceptance


@pytest.mark.parametrize("is_seen", [True, False])
async def test_a_planners_command_counts_only_if_the_user_was_shown_it(project, is_seen):
    project.add(TASK, goal=True)
    project.takes(agent("TASK_DONE", evidence=WORK, proposal=[{"id": "cart", "title": "Cart", "acceptance": "make a"}]))
    await (project.review("a") if is_seen else project.command("plan", TASK, "--yes"))
    cart = project.state.entries["cart"]
    assert (cart.acceptance == "make a", cart.proposed_acceptance == "make a") == (is_seen, not is_seen)


@pytest.mark.slow
@pytest.mark.parametrize("words", [("plan", TASK, "--yes"), ("task", "approve", TASK)])
async def test_an_approval_that_leaves_out_proposed_commands_says_so(project, words):
    project.add(TASK, goal=True)
    project.takes(agent("TASK_DONE", evidence=WORK, proposal=[{"id": "cart", "title": "Cart", "acceptance": "make a"}]))
    shown = await typed("plan", TASK)
    assert "will run" not in shown.stdout and "leaves out the acceptance commands" in shown.stderr
    assert "swoosh task edit cart --acceptance 'make a'" in (await typed(*words)).stderr
