"""Merges accepted work into the target branch, one task after the other.

Each merge is made and checked in a worktree of its own. Only then does the target branch move, and only from the commit
on which the merge was made: if somebody else was faster, it is made again on theirs. So several mergers may run at
once, and each may be killed at any time: the cluster knows what is accepted, and what the target already contains is
reported and not merged again.

Work that cannot be merged goes back to the board, with a reason for the next agent, and stays on its branch.
"""

from __future__ import annotations

import asyncio
import fcntl
import re
import shlex
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from cluster.agents.git.branches import Branches
from cluster.agents.git.command import AGENTS_AT, GitError, git, succeeds
from cluster.agents.home import Home
from cluster.agents.merging.checks import Conflict, Workbench
from cluster.agents.policy.text import SHORT, listed, tail
from cluster.agents.steps import with_text
from cluster.agents.workspace.workspace import OPENED, detach
from cluster.runtime.clock import Clock, done_by
from swoosh import limits
from swoosh.client import Accepted, Board, Outcome, Refused, Unavailable
from swoosh.client.tasks import QUIET
from swoosh.state import BoardTask, TaskRules

TARGET = "swoosh/merged"
LOWERED = "fewer approvals are needed now"
"""Why `swoosh up` approves work at which nobody has looked any more."""
LOOK_SECONDS = 5.0
REMOTE_LOOK_SECONDS = 60.0
"""How often the branches are looked at. The board says by itself when it changes."""
CHECK_SECONDS = 1800.0
AGAIN_SECONDS = 600.0
"""When a target that fails its check by itself is checked again: the reason may be outside the repository."""
_FILES_NAMED, _COMMITS_NAMED = 10, 3
_PEOPLE, _TAKEN_BACK = "commits of people", "commits taken back"
"""What notes are about, beside tasks. No task has such a name."""
_ISSUE = re.compile(
    r"https?://[^/]+/(?P<repository>[\w.-]+(?:/[\w.-]+)+?)(?:/-)?/(?:issues|work_items)/(?P<number>\d+)"
)
"""The address of an issue at GitHub, GitLab or Gitea."""


class Takeover(NamedTuple):
    """What waits in the target branch: how many commits, and the command with which a person takes them over."""

    commits: int
    command: str


async def takeover(home: Home, rules: TaskRules) -> Takeover:
    """What a person can take over from the target branch."""
    target, base = rules.target or TARGET, rules.base
    tip = await Branches(home.git_folder, home.remote).tip(target)
    mine = await Branches(home.git_folder).tip(base)
    commits = int(await git(home.git_folder, "rev-list", "--count", f"{mine or 'HEAD'}..{tip}")) if tip else 0
    if home.top == home.git_folder:
        return Takeover(commits, f"git push . {shlex.quote(f'{target}:{base}')}")
    here = await git(home.top, "branch", "--show-current")
    switch = f"git switch {shlex.quote(base)} && " if here != base and (mine or (base and home.remote)) else ""
    take = f"git pull {shlex.quote(home.remote)}" if home.remote else "git merge"
    return Takeover(commits, f"{switch}{take} {shlex.quote(target)}")


async def people_made(where: Path, base: str, tip: str) -> dict[str, str]:
    """{commit: its subject} for what ``tip`` has and ``base`` lacks, without what agents and mergers have committed."""
    said = await git(where, "log", "--format=%H %ce %s", f"{base}..{tip}")
    commits = (line.split(" ", 2) for line in said.split("\n") if line)
    return {commit: subject for commit, who, subject in commits if not who.endswith(AGENTS_AT)}


class Line(NamedTuple):
    """Where work goes: the target branch and its newest commit, the branch of the people and its newest commit, and the
    command that checks a merge."""

    target: str
    tip: str
    base: str
    base_tip: str
    check: str


class Merger:
    """Merges for one project and one repository.

    Args:
        say: receives what the board does not show: why something has to wait.
        check_seconds: how long a check may take.
    """

    def __init__(
        self,
        board: Board,
        home: Home,
        clock: Clock,
        say: Callable[[str], None],
        *,
        check_seconds: float = CHECK_SECONDS,
    ) -> None:
        self._board, self._home, self._clock, self._say = board, home, clock, say
        self._check_seconds = check_seconds
        self._branches = Branches(home.git_folder, home.remote)
        self._look = REMOTE_LOOK_SECONDS if home.remote else LOOK_SECONDS
        self._bench = Workbench(home, clock)
        self._said: dict[str, str] = {}
        """The last text about each task, and about all of them under an empty name."""
        self._why: dict[str, str] = {}
        """The same, as far as it holds now."""
        self._waiting: dict[str, BoardTask] = {}
        self._explained: dict[str, str] = {}
        self._rest: tuple[TaskRules, Line] | None = None
        """The rules and branches when nothing was left to do; None if something waits."""
        self._broken = ("", "", 0.0, "")
        """A target that fails the check by itself, the check, until when that is believed, and what went wrong."""
        self._tried: set[tuple[str, str, str]] = set()
        """Work that did not mend a broken target: its commit, the target and the check."""
        self._left_out: Line | None = None
        """Where the newest commits of the base branch could not be taken in."""

    async def run(self) -> None:
        """Merge what is accepted, for ever.

        Raises:
            Rejected: the cluster does not let this caller watch the project.
        """
        async with self._alone(), self._bench:
            events = self._board.changes(*QUIET)
            event = asyncio.ensure_future(anext(events))
            try:
                while True:
                    await self.catch_up()
                    while not await done_by(self._clock, self._clock.monotonic() + self._look, event):
                        if not await self._is_at_rest():
                            break
                    else:
                        event.result()
                        event = asyncio.ensure_future(anext(events))
            finally:
                event.cancel()

    async def catch_up(self) -> None:
        """Merge all that can be merged now."""
        self._rest = None
        try:
            while await self._step():
                pass
        except (GitError, Unavailable, OSError) as error:
            self._note("", str(error))
        with suppress(Unavailable):
            await self._explain()

    async def _explain(self) -> None:
        """Let the board show why accepted work waits. If several mergers disagree, each says it once."""
        for name, task in self._waiting.items():
            why = tail(self._why.get(name) or self._why.get("", ""), limits.TEXT_CHARS_MAX, limits.TEXT_CHARS_MAX)
            if why not in (task.delay, self._explained.get(name)):
                self._took(name, await with_text(partial(self._board.delay, name, task.commit), why))
            self._explained[name] = why

    async def _is_at_rest(self) -> bool:
        with suppress(GitError):
            return self._rest is not None and await self._line(self._rest[0]) == self._rest[1]
        return False

    async def _step(self) -> bool:
        """Do the next thing that is due. Returns whether there was one."""
        self._why, self._waiting = {}, {}
        if hold := await self._board.hold():
            self._note("", f"nothing is merged now, because {hold}")
            return False
        seen = await self._board.read()
        accepted = {name: seen.tasks[name] for name in seen.in_state("ACCEPTED") if seen.tasks[name].commit}
        self._waiting = dict(accepted)
        line = await self._line(seen.rules)
        for name, task in self._waiting.items():
            if line.tip and await self._branches.contains(line.tip, task.commit):
                del accepted[name]
                if await self._report(name, task.commit, line.tip):
                    return True
        if not await self._is_free(line):
            return False
        if not line.tip:
            return await self._begin(line)
        if await self._take_in(line, {task.commit for task in seen.tasks.values()}):
            return True
        for name, task in sorted(accepted.items(), key=lambda item: item[1].since_ms):
            try:
                if await self._merge(name, task, line):
                    return True
            except (GitError, OSError) as error:
                self._note(name, f"{name} cannot be merged yet: {error}")
        if not self._waiting:
            self._rest = (seen.rules, line)
            self._said = dict(self._why)
            self._explained.clear()
        return False

    async def _line(self, rules: TaskRules) -> Line:
        target = rules.target or TARGET
        tips = await self._branches.tips(target, *filter(None, [rules.base]))
        return Line(target, tips.get(target, ""), rules.base, tips.get(rules.base, ""), rules.check)

    async def _is_free(self, line: Line) -> bool:
        where = await self._branches.checked_out(line.target)
        if where and await succeeds(Path(where), "rev-parse", "--quiet", "--verify", OPENED):
            await detach(Path(where))
            return True
        if where:
            self._note("", f"{line.target} is checked out in {where}; switch to another branch there to let work merge")
        return not where

    async def _begin(self, line: Line) -> bool:
        """Make the target branch."""
        base = line.base or await self._branches.main()
        tip = await self._branches.tip(base)
        if tip:
            await self._move(line, tip)
        else:
            self._note("", f"{line.target} cannot begin yet: there is no branch {base}".strip())
        return bool(tip)

    async def _take_in(self, line: Line, handed_in: Collection[str]) -> bool:
        """Take the newest commits of the people into the target, so that agents begin with them."""
        if line.base and not line.base_tip:
            now = shlex.quote(await self._branches.main() or "BRANCH")
            self._note(
                _PEOPLE,
                f"there is no branch {line.base} any more, so agents get no new commits of yours; name the new one: "
                f"`swoosh up --base {now}`",
            )
        if not line.base_tip or line == self._left_out:
            return False
        is_older = await self._is_older(line, handed_in)
        if not is_older and await self._branches.contains(line.tip, line.base_tip):
            return False
        await self._bench.lay(line.tip)
        merged = line.base_tip if is_older or await self._branches.contains(line.base_tip, line.tip) else ""
        try:
            merged = merged or await self._bench.merge(line.base_tip, f"Merge {line.base} into {line.target}")
            await self._bench.lay(merged)
            is_known = await succeeds(self._home.git_folder, "diff-tree", "--quiet", line.tip, merged)
            why = "" if is_known else await self._check(merged, line)
        except Conflict as conflict:
            files = listed(conflict.files, _FILES_NAMED)
            why = f"they conflict in {files}; merge {line.target} into {line.base} to decide"
        if why:
            self._left_out = line
            self._note(_PEOPLE, f"agents go on without the newest commits of {line.base}: {why}")
            return False
        await self._move(line, merged)
        return True

    async def _is_older(self, line: Line, handed_in: Collection[str]) -> bool:
        """Whether the target is just an older version of the base branch, from before a person has amended a commit
        there, rebased or reset. If it has work on tasks, too, it keeps all, and this says so.
        """
        where = self._home.git_folder
        if self._home.remote or line.target != TARGET:  # there is no reflog, or people commit there
            return False
        by_people = await people_made(where, line.base_tip, line.tip)
        if not by_people:
            return False
        versions = await git(where, "log", "--walk-reflogs", "--format=%H", f"refs/heads/{line.base}", "--")
        words = ("rev-list", "--ignore-missing", "--stdin")
        old = set((await git(where, *words, send=f"{versions}\n^{line.base_tip}\n")).split())
        taken_back = [each for each in by_people if each in old and each not in handed_in]
        is_all = len(taken_back) == int(await git(where, "rev-list", "--count", f"{line.base_tip}..{line.tip}"))
        if taken_back and not is_all:
            names = listed([f"{each[:SHORT]} ({by_people[each]})" for each in taken_back], _COMMITS_NAMED)
            self._note(
                _TAKEN_BACK,
                f"{line.base} was rewritten, but {line.target} has work of agents on top of its old commits {names}; "
                "taking it over brings them back",
            )
        return is_all

    async def _merge(self, name: str, task: BoardTask, line: Line) -> bool:
        """Merge one task into the target. Returns whether the target has moved."""
        merged = await self._try(name, task, line)
        if not merged:
            return False
        now = (await self._board.read()).tasks[name]
        if (now.state, now.commit) == ("ACCEPTED", task.commit) and await self._move(line, merged):
            await self._report(name, task.commit, merged)
        return True

    async def _try(self, name: str, task: BoardTask, line: Line) -> str:
        """Merge one task on the workbench, and check the result. Returns the commit; none if the task was given back or
        has to wait.
        """
        if not await self._has(task):
            where = self._home.remote or self._home.top
            self._note(name, f"{name} cannot be merged yet: {where} lacks its commit {task.commit}")
            return ""
        attempt = (task.commit, line.tip, line.check)
        if attempt in self._tried and await self._is_broken(line):
            return ""
        await self._bench.lay(line.tip)
        try:
            merged = await self._bench.merge(task.commit, await self._message(name, task))
        except Conflict as conflict:
            await self._reopen(name, task, await self._advice(conflict, task, line))
            return ""
        why = await self._check(merged, line)
        if not why:
            return merged
        if await self._is_broken(line):
            self._tried.add(attempt)
        else:
            await self._reopen(name, task, f"merged into {line.target}, it fails the check: {why}")
        return ""

    async def _check(self, commit: str, line: Line) -> str:
        """Check the commit on the workbench. Returns what is wrong. A check that fails now and then gets a second try,
        which is cheaper than another run of an agent.
        """
        if await self._bench.check(line.check, self._check_seconds):
            await self._bench.lay(commit)
            return await self._bench.check(line.check, self._check_seconds)
        return ""

    async def _move(self, line: Line, merged: str) -> bool:
        """Move the target, unless another merger has moved it or the project was stopped. Returns whether it moved.

        Raises:
            GitError: it cannot move now.
        """
        if await self._board.hold():
            return False
        if await self._branches.move(line.target, merged, line.tip):
            return True
        if await self._branches.tip(line.target) == line.tip:
            raise GitError(f"{line.target} is checked out where it is kept; switch to another branch there")
        return False

    async def _has(self, task: BoardTask) -> bool:
        """Whether the commit of a task is here. A remote is asked for the branch of the task."""
        words = ("cat-file", "-e", f"{task.commit}^{{commit}}")
        if await succeeds(self._home.git_folder, *words):
            return True
        return bool(await self._branches.tip(task.branch)) and await succeeds(self._home.git_folder, *words)

    async def _is_broken(self, line: Line) -> bool:
        """Whether the target fails the check by itself, so that no task is to blame."""
        tip, check, until, why = self._broken
        if not why or (tip, check) != (line.tip, line.check) or self._clock.monotonic() >= until:
            await self._bench.lay(line.tip)
            why = await self._check(line.tip, line)
            self._broken = (line.tip, line.check, self._clock.monotonic() + AGAIN_SECONDS, why)
        if why:
            self._note("", f"only work that mends {line.target} is merged now, because it fails by itself: {why}")
        else:
            self._tried.clear()
        return bool(why)

    async def _message(self, name: str, task: BoardTask) -> str:
        """What the history says about a merge: the task, who did it, and who approved it."""
        names = await self._board.names()
        did = names.get(task.owner, task.owner)
        trailers = [("Task", name), ("Done-by", task.agent if task.agent == did else f"{task.agent} ({did})")]
        trailers += [
            ("Approved-by", names.get(who, who)) for who, each in task.verdicts.items() if each.reason != LOWERED
        ]
        if issue := _ISSUE.fullmatch(task.source):
            trailers.append(("Closes", f"{issue['repository']}#{issue['number']}"))  # forges do so when they see it
        lines = "\n".join(f"{key}: {_in_a_line(value)}" for key, value in trailers)
        return f"Merge task {name}: {_in_a_line(task.title)}\n\n{lines}"

    async def _advice(self, conflict: Conflict, task: BoardTask, line: Line) -> str:
        """What the next agent must know about a conflict."""
        if not conflict.files:
            return f"the work has no common history with {line.target}; begin it on that branch"
        began = await git(self._home.git_folder, "merge-base", task.commit, line.tip)
        task_names = "--format=%(trailers:key=Task,valueonly,separator=%x20)"
        words = ("log", "--first-parent", task_names, f"{began}..{line.tip}", "--", *conflict.files)
        others = ", ".join(dict.fromkeys((await git(self._home.git_folder, "--literal-pathspecs", *words)).split()))
        files = listed(conflict.files, _FILES_NAMED) + (others and f", changed by {others}")
        return f"the work conflicts with {line.target} in {files}; merge {line.target} into it, and keep what both want"

    # --- the board ----------------------------------------------------------------------------------------------------

    async def _report(self, name: str, commit: str, tip: str) -> bool:
        """Report a commit that is in the target, and the merge that brought it there."""
        git_folder = self._home.git_folder
        await self._branches.forget(name, tip)
        merges = await git(git_folder, "rev-list", "--first-parent", "--ancestry-path", f"{commit}..{tip}")
        return self._took(name, await self._board.merged(name, commit, (merges.split() or [commit])[-1]))

    async def _reopen(self, name: str, task: BoardTask, reason: str) -> None:
        step = partial(self._board.reopen, name, failed=True, commit=task.commit)
        self._took(name, await with_text(step, reason))

    def _took(self, name: str, outcome: Outcome) -> bool:
        """Whether the board took a step. If another merger was faster, it did not, and nothing is wrong."""
        if isinstance(outcome, Accepted):
            return True
        if not (isinstance(outcome, Refused) and outcome.failing_guard in ("task_accepted", "task_reopenable")):
            self._note(name, f"{name}: {outcome}")
        return False

    # --- shared -------------------------------------------------------------------------------------------------------

    def _note(self, about: str, text: str) -> None:
        """Say why something waits, unless it was the last thing said about it."""
        self._why[about] = text
        if self._said.get(about) != text:
            self._said[about] = text
            self._say(text)

    @asynccontextmanager
    async def _alone(self) -> AsyncIterator[None]:
        """Be the only merger of this repository on this machine."""
        self._home.worktrees.mkdir(parents=True, exist_ok=True)
        with (self._home.worktrees / "merge.lock").open("a") as file:
            while True:
                try:
                    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    break
                except BlockingIOError:
                    self._note("", f"another helper merges in {self._home.top}; this one goes on when it ends")
                    await self._clock.sleep(LOOK_SECONDS)
            yield


def _in_a_line(text: str) -> str:
    """A user's text without line ends, so that it cannot look like a line of ours."""
    return " ".join(text.split())
