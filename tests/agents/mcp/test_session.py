"""What an agent reads when it takes part by tools: every answer says what is so, and what to do next."""

import asyncio
import shutil
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from chaos.workload import steer
from cluster.agents.evidence.checker import GitEvidenceChecker
from cluster.agents.evidence.examiner import SubmissionExaminer
from cluster.agents.evidence.policy.conclusions import EvidenceMode
from cluster.agents.git.branches import SharedBranches
from cluster.agents.interfaces import AgentIdentity, SandboxMode
from cluster.agents.mcp.session import LEASE_SECONDS, McpAgentSession
from cluster.agents.mcp.tools import McpTools, ToolRefusal
from cluster.agents.workers import connection
from cluster.agents.workers.attempt import ClaimLost, StepNotAccepted
from cluster.agents.workers.connection import AgentConnection
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.repository import GitRepository
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import find_repository_home
from cluster.runtime.clock import SystemClock
from cluster.runtime.randomness import SystemEntropy
from swoosh.client import Board
from swoosh.client.tasks import FinishedCheck
from swoosh.outcome import Accepted
from swoosh.state import Budget, TaskRules, Usage
from tests.helpers.agents.worker_world import PROJECT, World, sdk
from tests.helpers.common.gits import Repository
from tests.helpers.core.removal import remove_finished

pytestmark = pytest.mark.system


class Team:
    """Agents in one repository and project."""

    def __init__(self, repository: Repository, stack: AsyncExitStack) -> None:
        self.repository = repository
        self._stack = stack
        self.world = World()
        self.world.busy = False
        steer.drive(self.world.solo, lambda regions: bool(regions.boot.phase == "LICENSED"))
        self.sessions: dict[str, McpAgentSession] = {}

    async def tools(self, signer: str) -> McpTools:
        client = await self._stack.enter_async_context(sdk(self.world, signer, SystemEntropy()))
        clock = SystemClock()
        repository = GitRepository(
            WorkspaceFactory(await find_repository_home(self.repository.path), clock, SandboxMode.OFF)
        )
        examiner = SubmissionExaminer(GitEvidenceChecker(repository._workspaces, 60), EvidenceMode.OFF)
        connection = AgentConnection(client, PROJECT, clock, LEASE_SECONDS)
        session = McpAgentSession(AgentIdentity(signer, signer), connection, repository, examiner)
        self.sessions[signer] = session

        async def get() -> McpAgentSession:
            return session

        return McpTools(get)

    @property
    def board(self) -> Board:
        return Board(sdk(self.world, "op", SystemEntropy()), PROJECT)


@pytest.fixture
async def team(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Team]:
    monkeypatch.delenv("SWOOSH_TASK_ID", raising=False)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    repository = Repository(tmp_path / "atlas")
    repository.commit({"readme": "hello\n"})
    async with AsyncExitStack() as stack:
        yield Team(repository, stack)


def folder_in(answer: str) -> Path:
    return Path(answer.partition("Work in ")[2].partition(",")[0])


async def test_a_task_goes_from_one_agent_to_another_and_is_accepted(team: Team) -> None:
    alice = await team.tools("alice")
    bob = await team.tools("bob")
    assert await alice.add_task("parser", "Write the parser", "It reads TOML.") == "parser is on the board."
    await alice.add_task("docs", "Describe it", after=["parser"])
    assert "Open, to claim:\n- parser: Write the parser\nAll: 1 wait for others." in await alice.tasks()
    told = await alice.claim()
    assert told.startswith("parser is yours.\n\n# Write the parser\n\nIt reads TOML.\n\nWork in ")
    (folder_in(told) / "parser.py").write_text("parse = eval\n")
    assert await alice.progress("half done") == "parser: half done"
    assert "Note: half done" in await bob.tasks("parser")
    assert "another agent or a person reviews it" in await alice.done("Reads TOML")
    begin, commit = (team.repository.git("rev-parse", name) for name in ("main", "swoosh/tasks/parser"))
    assert team.repository.git("show", "--format=%an: %s", "--name-only", commit) == "alice: Reads TOML\n\nparser.py"

    assert "To review:\n- parser: Write the parser" in await bob.tasks()
    assert f"git diff {begin[:10]} {commit[:10]}" in await bob.tasks("parser")
    assert await bob.review("parser", commit[:10], approve=False, reason="eval is no parser") == (
        "Recorded. parser is OPEN now."
    )
    told = await bob.claim("parser")
    with pytest.raises(ToolRefusal, match="nothing was changed since it was rejected"):
        await bob.done("It is fine")
    with pytest.raises(ToolRefusal, match="nothing was changed since it was rejected"):
        await bob.done("It is fine", commit=commit)
    assert "- eval is no parser" in told
    assert (folder_in(told) / "parser.py").exists(), "bob goes on from what alice did"


async def test_what_cannot_be_done_says_what_to_do(team: Team) -> None:
    alice = await team.tools("alice")
    bob = await team.tools("bob")
    with pytest.raises(ToolRefusal, match="no task is open now"):
        await alice.claim()
    with pytest.raises(ToolRefusal, match="you have no task; `claim` gives you one"):
        await alice.done("all")
    with pytest.raises(ToolRefusal, match="there is no task lexer; `tasks` lists them"):
        await alice.tasks("lexer")
    await alice.add_task("parser", "Write the parser")
    await alice.add_task("docs", "Describe it", after=["parser"])
    with pytest.raises(ClaimLost, match="task docs waits for parser; choose one that waits for none"):
        await alice.claim("docs")
    await alice.claim()
    with pytest.raises(ClaimLost, match="task parser is CLAIMED by alice; choose an open one"):
        await bob.claim("parser")
    with pytest.raises(ToolRefusal, match=r"(?s)nothing was changed.*If you worked elsewhere, commit there"):
        await alice.done("all")
    with pytest.raises(ToolRefusal, match=r"parser is still yours: .* no commit nothing"):
        await alice.done("all", commit="nothing")
    await alice.add_task("tests", "Test it")
    await alice.claim("tests")
    with pytest.raises(ToolRefusal, match="you have parser, tests; say which `task`"):
        await alice.progress("half done")


async def test_conflicts_are_solved_in_the_files_without_git(team: Team) -> None:
    alice = await team.tools("alice")
    await alice.add_task("parser", "Write the parser")
    (folder_in(await alice.claim()) / "readme").write_text("mine\n")
    await alice.give_back("no time")
    team.repository.commit({"readme": "theirs\n"})
    folder = folder_in(await alice.claim())
    with pytest.raises(ToolRefusal, match=r"(?s)parser is still yours.*readme"):
        await alice.done("Written")
    (folder / "readme").write_text("both\n")
    assert "reviews it" in await alice.done("Written")


async def test_work_done_elsewhere_is_handed_in_by_its_commit(team: Team) -> None:
    alice = await team.tools("alice")
    await alice.add_task("parser", "Write the parser")
    await alice.claim()
    commit = team.repository.commit({"parser.py": "parse = None\n"})
    team.repository.git("reset", "--quiet", "--hard", "HEAD~")
    assert commit[:10] in await alice.done("done", commit=commit[:12])
    team.repository.git("reflog", "expire", "--expire=now", "--all")
    team.repository.git("gc", "--quiet", "--prune=now")
    assert team.repository.git("cat-file", "-t", commit) == "commit"


async def test_a_commit_goes_through_the_gate_too(team: Team) -> None:
    alice = await team.tools("alice")
    await alice.add_task("parser", "Write the parser")
    await alice.claim()
    (team.repository.path / "settings").symlink_to("/etc")
    commit = team.repository.commit({})
    team.repository.git("reset", "--quiet", "--hard", "HEAD~")
    with pytest.raises(ToolRefusal, match=r"(?s)parser is still yours.*settings"):
        await alice.done("done", commit=commit)


async def test_evidence_does_not_finish_a_task_without_its_files(team: Team) -> None:
    alice = await team.tools("alice")
    await alice.add_task("parser", "Write the parser")
    (folder_in(await alice.claim()) / "parser.py").write_text("parse = None\n")
    await alice.done("Written", evidence="make test passes")
    assert (
        team.repository.git("show", f"{(await team.board.read()).tasks['parser'].commit}:parser.py") == "parse = None"
    )


async def test_an_agent_can_ask_and_can_wait_for_another_task(team: Team) -> None:
    alice = await team.tools("alice")
    for name in ("parser", "lexer"):
        await alice.add_task(name, f"Write the {name}")
        await alice.claim(name)
    await alice.give_back("no tokens yet", task="parser", needs=["lexer"])
    await alice.give_back("Which format?", question=True)
    parser, lexer = (await team.board.read()).tasks.values()
    assert (parser.state, parser.after, lexer.state, parser.failures + lexer.failures) == (
        "OPEN",
        ("lexer",),
        "STUCK",
        0,
    )
    assert "Which format?" in await alice.tasks("lexer")


async def test_a_result_outside_the_repository_is_an_address(team: Team) -> None:
    alice = await team.tools("alice")
    await alice.add_task("talk", "Give a talk")
    await alice.claim()
    assert "submitted as https://talks.example/1;" in await alice.done("held", evidence="https://talks.example/1")


async def test_an_agent_that_leaves_gives_back_what_it_has_and_loses_nothing(team: Team) -> None:
    alice = await team.tools("alice")
    bob = await team.tools("bob")
    await alice.add_task("parser", "Write the parser")
    (folder_in(await alice.claim()) / "parser.py").write_text("half\n")
    await team.sessions["alice"].release_tasks_and_clean_up()
    await alice.claim()
    await team.sessions["alice"].release_tasks_and_clean_up()
    seen = await team.board.read()
    assert (seen.tasks["parser"].state, seen.tasks["parser"].failures) == ("OPEN", 0)
    assert seen.tasks["parser"].reasons == ("the agent's session ended",), "said once, so that others are not forgotten"
    told = await bob.claim()
    assert (folder_in(told) / "parser.py").read_text() == "half\n"


async def test_merged_work_is_not_kept_again_when_the_agent_leaves(team: Team) -> None:
    alice = await team.tools("alice")
    await alice.add_task("parser", "Write the parser")
    (folder_in(await alice.claim()) / "parser.py").write_text("parse = eval\n")
    await alice.done("Written")
    team.repository.git("branch", "swoosh/merged", "swoosh/tasks/parser")
    await SharedBranches(team.repository.path).delete_merged_task_branches(["parser"], "swoosh/merged")
    await team.sessions["alice"].release_tasks_and_clean_up()
    assert team.repository.git("branch", "--list", "swoosh/*") == "swoosh/merged"


async def test_a_task_whose_workspace_cannot_be_made_is_open_again(team: Team) -> None:
    alice = await team.tools("alice")
    await alice.add_task("parser", "Write the parser")
    await team.board.change_rules(setup="echo no such package; false")
    with pytest.raises(RepositoryError, match=r"(?s)parser is open again, because its workspace .*no such package"):
        await alice.claim()
    await team.board.change_rules(setup="")
    (folder_in(await alice.claim()) / "parser.py").write_text("parse = eval\n")
    await alice.done("Written")
    assert (await team.board.read()).tasks["parser"].failures == 0


async def test_after_a_crash_an_agent_has_its_task_and_its_work_again(team: Team) -> None:
    killed = await team.tools("alice")
    await killed.add_task("parser", "Write the parser")
    (folder_in(await killed.claim()) / "parser.py").write_text("half\n")
    again = await team.tools("alice")
    await team.sessions["alice"].resume_claimed_tasks()
    assert (folder_in(await again.claim()) / "parser.py").read_text() == "half\n"
    assert "reviews it" in await again.done("Written")


async def test_an_agent_that_deletes_its_folder_can_begin_again(team: Team) -> None:
    alice = await team.tools("alice")
    await alice.add_task("parser", "Write the parser")
    shutil.rmtree(folder_in(await alice.claim()))
    with pytest.raises(ToolRefusal, match="parser is still yours"):
        await alice.done("Written")
    await alice.give_back("my folder is gone")
    assert (folder_in(await alice.claim()) / "readme").exists()


async def test_a_lost_task_can_be_claimed_again_and_handed_in(team: Team, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "HEARTBEAT_SECONDS_MAX", 0.01)
    alice = await team.tools("alice")
    bob = await team.tools("bob")
    await alice.add_task("parser", "Write the parser")
    (folder_in(await alice.claim()) / "parser.py").write_text("late\n")
    team.world.solo.tick(int(LEASE_SECONDS * 1_000))
    await team.sessions["bob"].connection.board.give_back("parser", "its lease has ended")
    (folder_in(await bob.claim()) / "parser.py").write_text("new\n")
    with pytest.raises(ClaimLost, match="task parser is CLAIMED by bob"):
        await alice.give_back("no time")
    assert team.repository.git("branch", "--list", "swoosh/tasks/*") == "", "that branch is bob's"
    staying = asyncio.ensure_future(team.sessions["alice"].renew_claims_forever())
    while not team.sessions["alice"].lost:
        await asyncio.sleep(0.01)
    staying.cancel()
    with pytest.raises(ToolRefusal, match="is not yours any more"):
        await alice.done("Written")
    await bob.give_back("no time")
    (folder_in(await alice.claim()) / "parser.py").write_text("newest\n")
    assert "reviews it" in await alice.done("Written")


async def test_a_message_comes_with_the_next_answer_and_before_the_work_goes_in(team: Team) -> None:
    alice = await team.tools("alice")
    await alice.add_task("parser", "Write the parser")
    await team.board.message("parser", "Use TOML")
    told = await alice.claim()
    (folder_in(told) / "parser.py").write_text("parse = eval\n")
    await team.board.message("parser", "Be quick")
    assert told.count("> Use TOML") == 1 and (await alice.progress("half")).endswith("the task parser:\n> Be quick")
    assert "> " not in await alice.tasks() and (await team.board.read()).tasks["parser"].messages_read == 2
    await team.board.message("parser", "Add a test")
    with pytest.raises(ToolRefusal, match=r"(?s)still yours.*`done` again.*> Add a test"):
        await alice.done("Written")
    assert "reviews it" in await alice.done("Written")


async def test_a_stop_is_explained_and_the_next_agent_has_the_work(team: Team) -> None:
    alice = await team.tools("alice")
    bob = await team.tools("bob")
    await alice.add_task("parser", "Write the parser")
    (folder_in(await alice.claim()) / "parser.py").write_text("half\n")
    await team.board.stop("parser", "wrong way")
    assert "Stop working on parser, since a person has stopped it: wrong way" in await alice.tasks()
    with pytest.raises(ToolRefusal, match=r"parser waits for a person.*wrong way"):
        await bob.claim("parser")
    await team.board.reopen("parser", "go left")
    assert (folder_in(await bob.claim()) / "parser.py").read_text() == "half\n"


async def test_a_pause_and_a_spent_budget_are_explained(team: Team) -> None:
    alice = await team.tools("alice")
    bob = await team.tools("bob")
    team.sessions["bob"].connection.clock = team.world
    for name in ("parser", "lexer"):
        await alice.add_task(name, f"Write the {name}")
    await alice.claim()
    await team.board.pause(now=True)
    assert "Stop working on parser, since the agents are paused" in await alice.progress("half")
    with pytest.raises(ToolRefusal, match="`swoosh resume` lets them go on"):
        await bob.claim()
    await team.board.resume()
    await team.board.set_budgets(day=Budget(100))
    await team.sessions["alice"].connection.board.renew("parser", seconds=60, usage=Usage(100))
    assert "100 tokens of a budget of 100; wait until 00:00 UTC" in (told := await bob.tasks()) and "lexer" not in told


@pytest.mark.parametrize("hold", ["CONTROL_PAUSED", "POLICY_BREACHED"])
async def test_a_hold_of_the_project_takes_no_task_away(team: Team, monkeypatch: pytest.MonkeyPatch, hold: str) -> None:
    monkeypatch.setattr(connection, "HEARTBEAT_SECONDS_MAX", 0.01)
    alice = await team.tools("alice")
    await alice.add_task("parser", "Write the parser")
    await alice.claim()
    finding = {"rule": "secret", "severity": "quarantine", "location": "inputs"}
    inputs = {"rationale": "a key", "findings": [finding]} if hold == "POLICY_BREACHED" else {"reason": "lunch"}
    assert isinstance(team.world.solo.propose(hold, inputs, project=PROJECT), Accepted)
    sent = len(team.world.sent)
    staying = asyncio.ensure_future(team.sessions["alice"].renew_claims_forever())
    while team.sessions["alice"].held and len(team.world.sent) < sent + 3:
        await asyncio.sleep(0.01)
    staying.cancel()
    assert (list(team.sessions["alice"].held), team.sessions["alice"].lost) == (["parser"], {})


async def test_a_workspace_that_cannot_be_saved_stays_and_all_tasks_go_back(team: Team) -> None:
    async def full():
        raise RepositoryError("No space left on device")

    alice = await team.tools("alice")
    folders = []
    for name in ("lexer", "parser"):
        await alice.add_task(name, f"Write the {name}")
        folders.append(folder_in(await alice.claim(name)))
        (folders[-1] / "new").write_text("half\n")
    team.sessions["alice"].held["lexer"].workspace.save_work = full
    await team.sessions["alice"].release_tasks_and_clean_up()
    assert (await team.board.read()).ready == ["lexer", "parser"]
    assert [folder.exists() for folder in folders] == [True, False]


async def test_an_agent_that_was_started_for_a_task_claims_and_reviews_no_other(
    team: Team, monkeypatch: pytest.MonkeyPatch
) -> None:
    alice = await team.tools("alice")
    await alice.add_task("parser", "Write the parser")
    monkeypatch.setenv("SWOOSH_TASK_ID", "lexer")
    with pytest.raises(ToolRefusal, match=r"you were started for lexer; do that in .* Claim nothing else"):
        await alice.claim()
    with pytest.raises(ToolRefusal, match="Review nothing else"):
        await alice.review("parser", "7" * 40, approve=True)


async def test_a_review_reason_that_the_board_would_refuse_is_cleaned(team: Team) -> None:
    alice = await team.tools("alice")
    bob = await team.tools("bob")
    await alice.add_task("parser", "Write the parser")
    await alice.claim()
    await alice.done("Written.", evidence="https://docs.example/parser")
    reason = "cafe\N{COMBINING ACUTE ACCENT} " + "x" * 9_000
    assert "parser is OPEN now" in await bob.review("parser", "https://docs.example/parser", False, reason)


async def test_the_next_agent_goes_on_from_commits_that_lay_there_no_more(team: Team) -> None:
    alice = await team.tools("alice")
    bob = await team.tools("bob")
    await alice.add_task("parser", "Write the parser")
    folder = folder_in(await alice.claim())
    (folder / "parser.py").write_text("half\n")
    for words in ("add .", "commit --quiet -m half", "checkout --quiet HEAD~1"):
        team.repository.git("-C", str(folder), *words.split())
    await alice.give_back("no time")
    assert (folder_in(await bob.claim()) / "parser.py").read_text() == "half\n"


async def test_text_from_outside_is_marked(team: Team) -> None:
    alice = await team.tools("alice")
    new = {"id": "issue-1", "title": "Crash", "source": "https://x.example/1", "outside": True}
    await team.board.add([new])
    assert "written by a stranger (https://x.example/1)" in await alice.claim()


async def test_an_agent_sees_the_checks_of_a_task(team: Team) -> None:
    alice = await team.tools("alice")
    board = team.board
    await board.configure(TaskRules(check="make test", approvals=0))
    await alice.add_task("parser", "Write the parser")
    (folder_in(await alice.claim()) / "parser.py").write_text("parse = eval\n")
    await alice.done("Reads TOML")
    submissions = {"parser": (await board.read()).tasks["parser"].commit}
    await board.finish_check(FinishedCheck("batch", "1" * 40, "failed", "make test", "", submissions, 2_000))
    await board.start_check("batch", ["parser"], seconds=60)
    team.sessions["alice"].connection.clock = team.world
    assert "Why it waits: being checked alone\nCheck 1, alone: failed after 2 s\n" in await alice.tasks("parser")


async def test_a_session_neither_takes_a_goal_nor_judges_its_plan(team: Team) -> None:
    alice = await team.tools("alice")
    await team.board.add([{"id": "shop", "title": "Build a shop", "goal": True}])
    assert "shop" not in await alice.tasks()
    with pytest.raises(ToolRefusal, match="no task is open"):
        await alice.claim()
    with pytest.raises(ToolRefusal, match="shop is a goal"):
        await alice.claim("shop")
    with pytest.raises(ToolRefusal, match="`swoosh plan shop`"):
        await alice.review("shop", "plan:1", approve=False, reason="No")


async def test_a_removed_task_is_counted_and_its_outcome_is_told(team: Team) -> None:
    alice = await team.tools("alice")
    await alice.add_task("parser", "Write the parser")
    await team.board.drop("parser", "not now")
    remove_finished(team.world.solo)
    assert (await alice.tasks()).endswith("All: 1 removed after the retention period.")
    assert (await alice.tasks("parser")).startswith("Task parser was dropped on ")


async def test_a_session_takes_the_most_urgent_task_whose_labels_it_has(team: Team) -> None:
    plain = await team.tools("alice")
    labelled = McpTools((await team.tools("bob"))._session, ["ui"])
    tasks = [{"id": "a"}, {"id": "b", "priority": 1}, {"id": "c", "priority": 0, "labels": ["ui"]}]
    await team.board.add([{"title": "Do it", **each} for each in tasks])
    with pytest.raises(ToolRefusal, match="c is for agents with the label ui"):
        await plain.claim("c")
    assert (await plain.claim()).startswith("b is yours")
    assert (await labelled.claim()).startswith("c is yours")


async def test_a_task_beyond_the_limit_is_refused_with_what_to_do_instead(team: Team) -> None:
    await team.board.limit_follow_ups(0)
    with pytest.raises(StepNotAccepted, match=r"^the limit on tasks from agents is 0, .* name further work"):
        await (await team.tools("alice")).add_task("more", "Do more")


async def test_a_review_applies_only_to_the_submission_that_was_shown(team: Team) -> None:
    alice = await team.tools("alice")
    bob = await team.tools("bob")
    result = "https://docs.example/parser"
    await alice.add_task("parser", "Write the parser")
    await alice.claim()
    await alice.done("Written.", evidence=result)
    await bob.tasks("parser")
    await bob.review("parser", result, False, "Too short.")
    await alice.claim()
    await alice.done("Longer now.", evidence=result)
    with pytest.raises(StepNotAccepted, match="attempt 2 has submitted"):
        await bob.review("parser", result, True)
    await bob.tasks("parser")
    assert "parser is ACCEPTED now" in await bob.review("parser", result, True)
