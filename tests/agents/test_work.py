"""Whatever a program does with a task, the board learns how it ended, and the work is on a branch.

The programs are shell scripts. The board is a real one, one machine without a network, and so are the repositories.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
import sys
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest

from cluster.agents import crew, names
from cluster.agents.git.branches import Branches
from cluster.agents.git.command import GitError
from cluster.agents.home import home_of
from cluster.agents.policy.text import FORBIDDEN
from cluster.agents.runner.pool import Agent, Crew, Orders
from cluster.agents.runner.reviewer import Reviewer
from cluster.agents.runner.start import clean
from cluster.agents.runner.worker import Worker
from cluster.agents.workspace.workspace import Worktree
from cluster.runtime.backoff import Backoff
from cluster.runtime.clock import SystemClock
from cluster.runtime.randomness import SystemEntropy
from swoosh.state import BoardTask, TaskRules
from tests.helpers import merging
from tests.helpers.merging import sure
from tests.helpers.worker_world import PROJECT, sdk

WAIT = "echo half > half; echo 'half way'; sleep 30"


class Story(merging.Story):
    """Alice, Bob and others work with scripts."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.branches, self.where, self._locks = Branches(self.atlas.path), self.atlas.path, list[int]()

    async def add(self, *tasks: str, check: str = "", approvals: int = 1) -> None:
        sure(await self.board().configure(TaskRules("main", "merged", check, approvals)))
        sure(await self.board("alice").add([{"id": each, "title": f"Write {each}"} for each in tasks]))

    async def agent(
        self,
        signer: str,
        script: str,
        *more: str,
        kind: type[Agent] = Worker,
        seconds: float = 20,
        lease: float = 60,
        once: bool = True,
    ) -> Agent:
        home, clock = await home_of(self.where), SystemClock()
        orders = Orders(("sh", "-c", script, "sh", *more), seconds, lease, once)
        team = Crew(orders, 1, home, Branches(home.git_folder, home.remote), clock, SystemEntropy())
        name = names.exactly(home.folder / "agents", signer)
        self._locks.append(name.lock)
        return kind(name, sdk(self.world, signer, SystemEntropy()), PROJECT, team, self.said.append)

    async def run(self, signer: str, script: str, *more: str, kind: type[Agent] = Worker, seconds: float = 20) -> bool:
        """One agent does one task, or looks at one."""
        well = await (await self.agent(signer, script, *more, kind=kind, seconds=seconds)).run()
        self.leave()
        return well

    def leave(self) -> None:
        """Free all names."""
        while self._locks:
            os.close(self._locks.pop())

    async def task(self, name: str) -> BoardTask:
        return (await self.tasks())[name]

    def files(self, branch: str) -> set[str]:
        return set(self.atlas.git("ls-tree", "--name-only", branch).splitlines())


async def until(condition: Callable[[], bool]) -> None:
    while not condition():
        await asyncio.sleep(0.02)


@pytest.fixture
async def story(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Story]:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    story = Story(tmp_path)
    yield story
    story.leave()
    left = [line for line in story.atlas.git("worktree", "list").splitlines() if "(detached" in line]
    assert not left, "every agent deletes its folder"


# --- work -------------------------------------------------------------------------------------------------------------


async def test_a_program_does_a_task_and_its_commit_is_the_evidence(story: Story) -> None:
    await story.add("parser", check="make test")
    script = 'cat > text; cmp text "$SWOOSH_TASK_FILE" && echo "$SWOOSH_ROLE $SWOOSH_TASK_ID $SWOOSH_TASK_TITLE" > told'
    assert await story.run("alice", f"{script}; echo All good")
    task = await story.task("parser")
    assert (task.state, task.branch, task.note) == ("DONE", "swoosh/tasks/parser", "All good")
    assert story.atlas.git("rev-parse", task.branch) == task.commit
    assert story.atlas.git("show", "-s", "--format=%an: %B", task.commit) == "alice: Write parser\n\nTask: parser"
    assert story.atlas.git("show", f"{task.commit}:told") == "work parser Write parser"
    assert "`make test`" in story.atlas.git("show", f"{task.commit}:text")
    assert story.atlas.git("status", "--porcelain") == "" and story.atlas.git("branch", "--show-current") == "main"


async def test_a_program_can_take_the_text_as_an_argument(story: Story) -> None:
    await story.add("parser")
    assert await story.run("alice", 'printf %s "$1" > text; cat > input', "{}")
    commit = (await story.task("parser")).commit
    assert story.atlas.git("show", f"{commit}:text").startswith("# Write parser\n")
    assert story.atlas.git("show", f"{commit}:input") == ""


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("echo half > half; echo 'no such page' >&2; exit 3", "no such page"),
        ("echo half > half; exit 3", "it ended with exit code 3 and printed nothing"),
        ("echo half > half; echo 'GIVING UP: nobody knows'", "nobody knows"),
        ("echo half > half; kill -9 $$", "it was ended by SIGKILL; it printed nothing"),
        ("echo half > half; kill -35 $$", "it was ended by signal 35; it printed nothing"),
        (WAIT, "it was stopped after 1 seconds; the last output was: half way"),
        ("echo 'All is well.'", "nothing was changed; the last output was: All is well."),
    ],
)
async def test_a_failed_task_is_open_again_with_the_reason(story: Story, script: str, reason: str) -> None:
    await story.add("parser")
    assert not await story.run("alice", script, seconds=1)
    task = await story.task("parser")
    assert (task.state, task.failures, task.reasons) == ("OPEN", 1, (reason,))
    assert ("half" in script) == bool(await story.branches.tip("swoosh/tasks/parser"))


async def test_the_reason_names_work_that_was_left_on_another_branch(story: Story) -> None:
    await story.add("parser")
    leave = "git switch -qc mine && touch new && git add . && git commit -qm new && git switch -q --detach main"
    assert not await story.run("alice", leave)
    mine = story.atlas.git("rev-parse", "mine")
    assert await story.branches.tip(f"swoosh/kept/parser/{mine[:12]}") == mine
    reason = f"the work was left on another branch, as commit {mine[:10]}; it printed nothing"
    assert (await story.task("parser")).reasons == (reason,)


async def test_commits_after_the_one_that_is_handed_in_are_kept(story: Story) -> None:
    await story.add("parser")
    commit = "echo {0} > {0}; git add .; git commit -qm {0};"
    assert await story.run("alice", f"{commit.format('one')} {commit.format('two')} git checkout -q HEAD~1")
    (newer,) = await story.branches.tips("swoosh/kept/parser/*")
    assert {"one", "two"} <= story.files(newer) and "two" not in story.files((await story.task("parser")).commit)


async def test_rejected_work_is_not_handed_in_again_as_it_was(story: Story) -> None:
    await story.add("parser")
    await story.run("alice", "echo x > parser.py")
    await story.run("bob", "echo REJECT: no test", kind=Reviewer)
    story.atlas.git("branch", "merged", story.atlas.commit({"readme": "new\n"}))
    assert not await story.run("dave", "echo It is fine.")
    reason = "nothing was changed since it was rejected; the last output was: It is fine."
    assert (await story.task("parser")).reasons == ("no test", reason)
    assert await story.run("dave", "echo x > test_parser.py")


async def test_a_mend_that_another_agent_has_left_can_be_handed_in(story: Story) -> None:
    await story.add("parser")
    await story.run("alice", "echo x > parser.py")
    await story.run("bob", "echo REJECT: no test", kind=Reviewer)
    assert not await story.run("carol", "echo x > test_parser.py; exit 1")
    assert await story.run("dave", "test -f test_parser.py")


async def test_the_next_one_goes_on_with_the_work_and_knows_why_it_failed(story: Story) -> None:
    await story.add("parser")
    await story.run("alice", "echo half > half; echo 'no such page'; exit 1")
    assert await story.run("bob", "cat > text; echo whole > whole")
    commit = (await story.task("parser")).commit
    assert {"half", "whole"} <= story.files(commit)
    assert "- no such page" in story.atlas.git("show", f"{commit}:text")


async def test_conflicts_must_be_solved_before_the_task_is_done(story: Story) -> None:
    await story.add("parser")
    await story.run("alice", "echo mine > readme; printf 'mine\\0' > logo; exit 1")
    story.atlas.git("branch", "merged", story.atlas.commit({"readme": "theirs\n", "logo": "theirs\0"}))
    assert not await story.run("bob", "grep 'marked in: .*logo' && echo more > more")
    assert (await story.task("parser")).reasons[-1] == "conflicts are still marked in readme, logo.other-version"
    assert await story.run(
        "alice", "cat > text; grep '<<<<<<<' readme && echo both > readme; mv logo.other-version logo"
    )
    commit = (await story.task("parser")).commit
    assert "delete that when you have decided" in story.atlas.git("show", f"{commit}:text")
    assert story.atlas.git("show", f"{commit}:logo") == "theirs\0"
    assert story.atlas.git("show", f"{commit}:readme") == "both" and "more" in story.files(commit)
    assert await story.branches.contains(commit, await story.branches.tip("merged"))


async def test_machines_share_their_work_through_a_remote(story: Story, tmp_path: Path) -> None:
    await story.add("parser")
    story.atlas.git("clone", "--quiet", ".", str(tmp_path / "clone"))
    story.atlas.git("-C", str(tmp_path / "clone"), "config", "swoosh.remote", "origin")
    story.where = tmp_path / "clone"
    assert not await story.run("alice", "echo half > half; exit 1")
    story.where = story.atlas.path
    assert await story.run("bob", "test -f half && echo whole > whole")
    story.where = tmp_path / "clone"
    assert await story.run("carol", "test -f whole", kind=Reviewer)
    assert (await story.task("parser")).state == "ACCEPTED"


async def test_an_agent_waits_for_a_remote_that_is_away(
    story: Story, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    await story.add("parser")
    story.where, away = story.clone("clone", "--no-hardlinks"), tmp_path / "away"
    leave = f"echo new > new; mv {story.atlas.path} {away}"
    monkeypatch.setattr(crew, "Backoff", lambda *_: Backoff(0.01, 0.01))
    working = asyncio.ensure_future((await story.agent("alice", leave)).run())
    await until(lambda: working.done() or any("waits for the remote: git ls-remote" in line for line in story.said))
    assert not working.done() and (await story.task("parser")).state == "CLAIMED"
    away.rename(story.atlas.path)
    assert await working
    assert "new" in story.files((await story.task("parser")).commit)


async def test_agents_that_a_git_alias_starts_keep_to_their_folder(
    story: Story, monkeypatch: pytest.MonkeyPatch
) -> None:
    await story.add("parser")
    monkeypatch.setenv("GIT_DIR", str(story.atlas.path / ".git"))
    monkeypatch.setenv("GIT_WORK_TREE", str(story.atlas.path))
    assert await story.run("alice", "echo new > new; git add . && git commit -qm new")
    assert story.files("main") == {"check", "readme"} and "new" in story.files("swoosh/tasks/parser")


# --- endings ----------------------------------------------------------------------------------------------------------


async def test_a_stopped_agent_gives_its_task_back_at_once(story: Story) -> None:
    await story.add("parser")
    working = asyncio.ensure_future((await story.agent("alice", WAIT)).run())
    log = story.atlas.path / ".git/swoosh/logs/parser.1.log"
    await until(lambda: log.exists() and bool(log.read_text()))
    working.cancel()
    await asyncio.wait([working])
    task = await story.task("parser")
    assert (task.state, task.failures, task.reasons) == ("OPEN", 0, ("the agent was stopped",))
    assert "half" in story.files("swoosh/tasks/parser")


async def test_an_agent_that_has_lost_its_task_stops_and_does_not_touch_the_branch(story: Story) -> None:
    await story.add("parser")
    working = asyncio.ensure_future((await story.agent("alice", WAIT, lease=1)).run())
    log = story.atlas.path / ".git/swoosh/logs/parser.1.log"
    await until(lambda: log.exists() and bool(log.read_text()))
    sure(await story.board("op").give_back("parser", "it takes too long"))
    sure(await story.board("bob").claim("parser", agent="bob", seconds=60))
    await until(lambda: any("no longer has parser" in line for line in story.said))
    working.cancel()
    await asyncio.wait([working])
    assert (await story.task("parser")).agent == "bob"
    (beside,) = await story.branches.tips("swoosh/tasks/*", "swoosh/kept/parser/*")
    assert beside.startswith("swoosh/kept/parser/") and "half" in story.files(beside)
    assert beside in story.said[-1]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells in which folder a process works")
async def test_what_a_program_leaves_running_in_its_folder_ends_with_it(
    story: Story, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "link").symlink_to(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "link" / "cache"))
    await story.add("parser")
    left = "setsid sh -c 'echo $$ > $0; exec sleep 60' {0} & until test -s {0}; do sleep 0.01; done"
    server, daemon = tmp_path / "server", tmp_path / "daemon"
    script = f"echo new > new; {left.format(server)}; cd /; {left.format(daemon)}"
    assert await story.run("alice", script)
    assert not Path("/proc", server.read_text().strip(), "cwd").exists()
    os.kill(int(daemon.read_text()), signal.SIGKILL)  # it works elsewhere, perhaps for others, too


async def test_a_program_that_fails_at_once_costs_no_task_a_try(story: Story, monkeypatch: pytest.MonkeyPatch) -> None:
    """Such as one that has reached its usage limit, as a worker and as a reviewer."""
    monkeypatch.setattr(crew, "UNABLE_SECONDS", 0.01)
    await story.add("parser")
    limit = "echo Usage limit reached; exit 1"
    working = asyncio.ensure_future((await story.agent("alice", limit, once=False)).run())
    await until(lambda: any("tries again in 0.08 s: Usage limit reached" in line for line in story.said))
    working.cancel()
    await asyncio.wait([working])
    story.leave()
    task = await story.task("parser")
    assert (task.state, task.failures, task.reasons) == ("OPEN", 0, ("the agent could not work",))
    assert await story.run("alice", "echo x > parser.py")
    assert not await story.run("bob", limit, kind=Reviewer)
    assert (await story.task("parser")).state == "DONE"
    assert story.said[-1] == "bob cannot work: Usage limit reached"


async def test_an_agent_that_the_cluster_refuses_begins_nothing_again(
    story: Story, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(crew, "UNABLE_SECONDS", 0.01)
    await story.add("parser")
    starts = tmp_path / "starts"
    working = asyncio.ensure_future(
        (await story.agent("alice", f"echo x >> {starts}; {WAIT}", lease=1, once=False)).run()
    )
    await until(starts.exists)
    alice = {"principal": story.world.solo.principals["alice"], "reason": "gone"}
    story.world.solo.propose("IDENTITY_REVOKED", alice, project="@cluster")
    await until(lambda: any("cannot take parser" in line for line in story.said) or len(starts.read_text()) > 2)
    working.cancel()
    await asyncio.wait([working])
    assert starts.read_text() == "x\n", story.said


async def test_a_text_that_the_nodes_forbid_costs_no_task(story: Story) -> None:
    await story.add("parser")
    story.world.forbidden = "ACME"
    assert not await story.run("alice", "echo half > half; echo ACME-1; exit 1")
    assert (await story.task("parser")).reasons == (FORBIDDEN,)
    assert await story.run("alice", "echo ACME-1 | tee parser.py")
    assert (await story.task("parser")).note == FORBIDDEN
    assert await story.run("bob", "echo REJECT: ACME-1", kind=Reviewer)
    assert (await story.task("parser")).state == "OPEN"


async def test_agents_stop_when_their_program_fails_with_every_task(story: Story) -> None:
    await story.add(*"abcdefgh")
    agent = await story.agent("alice", "echo GIVING UP: nobody knows", once=False)
    assert not await agent.run()
    failures = [task.failures for task in (await story.board().read()).tasks.values()]
    assert failures == [1, 1, 1, 0, 0, 0, 0, 0], "it takes another task after each failure"


async def test_agents_end_when_all_that_is_left_waits_for_a_stuck_task(story: Story) -> None:
    sure(await story.board().configure(TaskRules("main", "merged", tries=1)))
    sure(await story.board("alice").add([{"id": "parser", "title": "Write it"}]))
    sure(await story.board("alice").add([{"id": "docs", "title": "Describe it", "after": ["parser"]}]))
    agent = await story.agent("alice", "echo GIVING UP: nobody knows", once=False)
    agent.crew.orders = agent.crew.orders._replace(until_done=True)
    assert await asyncio.wait_for(agent.run(), 60)
    assert [(await story.task(name)).state for name in ("parser", "docs")] == ["STUCK", "OPEN"]


async def test_what_a_killed_agent_has_left_is_saved_and_cleared_away(story: Story) -> None:
    await story.add("parser")
    home = await home_of(story.atlas.path)
    folder = home.worktrees / "agents"
    left = Worktree(story.branches, folder / "alice" / "parser.1", "alice")
    await left.begin("parser", story.base)
    (left.folder / "half").write_text("half\n")
    await (Worktree(story.branches, folder / "alice" / "review-docs", "alice")).open(story.base)
    (folder / "alice" / "review-lexer" / "no worktree").mkdir(parents=True)
    alice = names.exactly(home.folder / "agents", "alice")
    await clean(home, folder, story.branches, [], story.said.append)
    assert left.folder.exists(), "while a program of that agent runs, its folder stays"
    os.close(alice.lock)
    await clean(home, folder, story.branches, [], story.said.append)
    assert not list(folder.glob("*/*/"))
    assert await story.run("bob", "test -f half && echo whole > whole")


@pytest.mark.parametrize("is_left", [True, False])
async def test_an_agent_goes_on_after_a_crash_whatever_became_of_its_folder(story: Story, is_left: bool) -> None:
    await story.add("parser")
    sure(await story.board("alice").claim("parser", agent="alice", seconds=60))
    place = (await home_of(story.atlas.path)).worktrees / "agents" / "alice" / "parser.1"
    if is_left:  # it could not be saved
        (place / "half").mkdir(parents=True)
    else:
        await Worktree(story.branches, place, "alice").open(story.base)
        shutil.rmtree(place)
    assert await story.run("alice", "echo new > new")
    assert (place / "half").exists() == is_left


async def test_only_the_newest_output_is_kept(story: Story, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(crew, "LOG_BYTES_KEPT", 3 * 4096)
    await story.add(*"abcdef")
    logs = story.atlas.path / ".git/swoosh/logs"
    for name in "abcde":
        assert await story.run("alice", f"rm {logs}/{name}.1.log; echo {name} > {name}"), "another may clear it away"
    assert len(list(logs.iterdir())) == 5, "they may be in use"
    for log in logs.iterdir():
        os.utime(log, (0, 0))
    (logs / "gone.log").symlink_to("nowhere")
    assert await story.run("alice", "echo f > f")
    assert len(list(logs.glob("?.1.log"))) == 4


# --- review -----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("script", "state", "reason"),
    [
        ("test -f parser.py", "ACCEPTED", ""),
        ("echo 'It is fine.'; echo '**APPROVE**'", "ACCEPTED", ""),
        ("test -f parser.py && echo '2 tests failed'; exit 1", "OPEN", "2 tests failed"),
        ("echo 'REJECT: 1. no test'; echo '2. no docs'", "OPEN", "1. no test\n2. no docs"),
        ("echo 'REJECT - no test'", "OPEN", "no test"),
        ("echo 'I cannot APPROVE this'", "DONE", ""),
        ("echo 'Verdict: not yet'", "DONE", ""),
        (": claude; echo 'It lacks a test.'", "DONE", ""),
        ("echo 'REJECT     tcp  --  anywhere'; echo 'tests/verdict.py ....'; echo 4 passed", "ACCEPTED", ""),
        ("kill -9 $$", "DONE", ""),
        ("echo 'GIVING UP: I cannot read it'", "DONE", ""),
    ],
)
async def test_others_judge_the_work(story: Story, script: str, state: str, reason: str) -> None:
    await story.add("parser")
    await story.run("alice", "echo x > parser.py")
    assert await story.run("bob", script, kind=Reviewer) == (state != "DONE")
    task = await story.task("parser")
    assert (task.state, task.reasons[-1:]) == (state, (reason,) if reason else ())


async def test_a_reviewer_sees_the_change_and_never_judges_its_own(story: Story) -> None:
    await story.add("parser")
    await story.run("alice", "echo x > parser.py")
    seen = await story.board().read()
    alice, bob = await story.agent("alice", ":", kind=Reviewer), await story.agent("bob", ":", kind=Reviewer)
    assert (alice.wanted(seen), bob.wanted(seen)) == ([], ["parser"])
    story.leave()
    show = """change=$(grep -o 'git diff [0-9a-f]* HEAD'); $change --name-only"""
    await story.run("bob", f"{show}; exit 1", kind=Reviewer)
    assert (await story.task("parser")).reasons == ("parser.py",)


async def test_work_without_a_common_history_is_judged(story: Story) -> None:
    await story.add("page")
    await story.run("alice", "git checkout -q --orphan pages; echo x > page")
    assert await story.run("bob", "test -f page", kind=Reviewer)
    assert (await story.task("page")).state == "ACCEPTED"


async def test_a_folder_that_cannot_be_deleted_does_not_end_the_review(
    story: Story, monkeypatch: pytest.MonkeyPatch
) -> None:
    await story.add("parser")
    await story.run("alice", "echo x > parser.py")
    left = []

    async def fail(worktree: Worktree) -> None:
        left.append(worktree)
        raise GitError("failed to delete")

    with monkeypatch.context() as patched:
        patched.setattr(Worktree, "remove", fail)
        assert not await story.run("bob", "kill -9 $$", kind=Reviewer)
        assert await story.run("bob", "test -f parser.py", kind=Reviewer)
    for worktree in left:
        await worktree.remove()


async def test_a_program_that_once_answered_in_words_approves_nothing_without_them(
    story: Story, tmp_path: Path
) -> None:
    await story.add("parser", "docs")
    for _ in range(2):
        await story.run("alice", "echo x > $SWOOSH_TASK_ID")
    first = f"mkdir {tmp_path}/asked && echo 'REJECT: 1. no test' && echo '2. no docs'"
    agent = await story.agent("bob", f"{first} || echo 'It lacks a test.'", kind=Reviewer)
    assert [await agent.run(), await agent.run()] == [True, False]
    assert sorted([(await story.task(name)).state for name in ("parser", "docs")]) == ["DONE", "OPEN"]


async def test_a_reviewer_that_breaks_its_worktree_leaves_no_copy(story: Story) -> None:
    await story.add("parser")
    await story.run("alice", "echo x > parser.py")
    assert await story.run("bob", "rm .git; test -f parser.py", kind=Reviewer)
    home = await home_of(story.atlas.path)
    assert not list(home.worktrees.glob("agents/bob/review-*"))


async def test_work_is_judged_after_fewer_approvals_are_wanted(story: Story) -> None:
    await story.add("parser", approvals=2)
    await story.run("alice", "echo x > parser.py")
    assert await story.run("bob", "true", kind=Reviewer)
    sure(await story.board().configure(TaskRules("main", "merged", approvals=1)))
    assert await story.run("carol", "true", kind=Reviewer)
    assert (await story.task("parser")).state == "ACCEPTED"
