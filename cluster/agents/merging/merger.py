"""Merges accepted submissions into the target branch, one task after the other.

Each merge is made and checked in a private repository (checks.py). Only then does the target move, and only from the
commit on which the merge was made: if another merger was faster, the merge is made again on its result. So several
mergers may run at once, and each may be killed at any time. The board knows what is accepted, and a submission that the
target already contains is reported, not merged again.

A submission that cannot be merged stays on its branch, and its task opens again with a reason for the next attempt.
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

from msgspec.structs import replace

from cluster.agents.git.branches import Branches
from cluster.agents.git.command import AGENTS_AT, GitError, git, succeeds
from cluster.agents.home import Home
from cluster.agents.interfaces import RepositoryError, SandboxMode
from cluster.agents.merging.checks import Checker, CheckResult, CheckStatus, Conflict
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.agents.policy.text import SHORT, listed, one_line, short_line, tail
from cluster.agents.steps import refused_by, with_text
from cluster.agents.workspace.factory import Workspaces
from cluster.runtime.clock import Clock, done_by
from swoosh import limits
from swoosh.client import Accepted, Board, Outcome, Refused, Unavailable
from swoosh.client.tasks import QUIET
from swoosh.outcome import Code
from swoosh.state import BoardTask, TaskRules, TaskState

TARGET = "swoosh/merged"
LOWERED = "fewer approvals are needed now"
"""The reason with which `swoosh up` approves waiting submissions after the number of approvals was lowered."""
LOOK_SECONDS = 5.0
REMOTE_LOOK_SECONDS = 60.0
"""How often the branches are polled. The board sends its changes by itself."""
AGAIN_SECONDS = 600.0
"""How soon a target that fails its own check is checked again. The cause may lie outside the repository."""
_FILES_NAMED, _COMMITS_NAMED = 10, 3
_ALL, _PEOPLE, _TAKEN_BACK = "all tasks", "commits of people", "commits taken back"
"""What a note can be about, besides one task. No task id has a space."""
_ISSUE = re.compile(
    r"https?://[^/]+/(?P<repository>[\w.-]+(?:/[\w.-]+)+?)(?:/-)?/(?:issues|work_items)/(?P<number>\d+)"
)
"""The address of an issue at GitHub, GitLab or Gitea."""


class Takeover(NamedTuple):
    """How many commits the target has that the user's branch lacks, and the command that merges them into it."""

    commits: int
    command: str


async def takeover(home: Home, rules: TaskRules) -> Takeover:
    """What the user can merge from the target into their own branch, and how."""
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
    """{commit: subject} for the commits in ``base..tip`` that people have made, not agents or mergers."""
    said = await git(where, "log", "--format=%H %ce %s", f"{base}..{tip}")
    commits = (line.split(" ", 2) for line in said.split("\n") if line)
    return {commit: one_line(subject) for commit, who, subject in commits if not who.endswith(AGENTS_AT)}


class Target(NamedTuple):
    """The target as it was last read, with the rules for merging into it.

    ``tip`` is the newest commit of ``branch``, and ``base_tip`` that of the user's branch ``rules.base``. Each is empty
    if its branch does not exist.
    """

    branch: str
    tip: str
    base_tip: str
    rules: TaskRules


class _TargetFailure(NamedTuple):
    """A target that has failed the check without any submission. It is not checked again before ``until``."""

    tip: str
    rules: TaskRules
    result: CheckResult
    until: float


class Merger:
    """Merges for one project and one repository.

    Args:
        say: receives each new reason why something has to wait.
        check_seconds: how long a check may take.
        sandbox: what the setup command and the check can reach.
    """

    def __init__(
        self,
        board: Board,
        home: Home,
        clock: Clock,
        say: Callable[[str], None],
        *,
        check_seconds: float = CHECK_SECONDS,
        sandbox: SandboxMode = SandboxMode.OFF,
    ) -> None:
        self._board, self._home, self._clock, self._say = board, home, clock, say
        self._branches = Branches(home.git_folder, home.remote)
        self._look = REMOTE_LOOK_SECONDS if home.remote else LOOK_SECONDS
        self._checker = Checker(Workspaces(home, clock, sandbox), check_seconds)
        self._said: dict[str, str] = {}
        """The last note that was passed to ``say``, by what it is about, so that none is repeated."""
        self._why: dict[str, str] = {}
        """Why something is waiting right now, by what the note is about. Cleared on every pass."""
        self._waiting: dict[str, BoardTask] = {}
        """The accepted tasks of this pass."""
        self._explained: dict[str, str] = {}
        """The last reason that this merger has put on the board, by task id."""
        self._cleared: dict[str, Target] = {}
        """The target at which this merger has last cleared a task's reason, by task id."""
        self._idle_at: Target | None = None
        """The target when nothing was left to do; None while a task waits."""
        self._target_failure: _TargetFailure | None = None
        self._no_repair: set[tuple[str, str, TaskRules]] = set()
        """Submissions that did not mend a failing target, with the tip and the rules under which they were tried."""
        self._left_out: Target | None = None
        """The target when the newest commits of the base branch could not be merged into it."""

    async def run(self) -> None:
        """Merge what is accepted, for ever.

        Raises:
            Rejected: the cluster does not let this caller watch the project.
        """
        async with self._alone(), self._checker:
            await self._remove_old_worktrees()
            events = self._board.changes(*QUIET)
            event = asyncio.ensure_future(anext(events))
            try:
                while True:
                    await self.catch_up()
                    while not await done_by(self._clock, self._clock.monotonic() + self._look, event):
                        if not await self._is_idle():
                            break
                    else:
                        event.result()
                        event = asyncio.ensure_future(anext(events))
            finally:
                event.cancel()

    async def catch_up(self) -> None:
        """Merge all that can be merged now."""
        self._idle_at = None
        try:
            while await self._step():
                pass
        except (RepositoryError, Unavailable, OSError) as error:
            self._note(_ALL, str(error))
        with suppress(Unavailable):
            await self._explain()

    async def _explain(self) -> None:
        """Put on the board why each accepted task waits. Mergers that disagree each write their reason only once."""
        for name, task in self._waiting.items():
            why = tail(self._why.get(name) or self._why.get(_ALL, ""), limits.TEXT_CHARS_MAX, limits.TEXT_CHARS_MAX)
            if why not in (task.delay, self._explained.get(name)):
                self._took(name, await with_text(partial(self._board.delay, name, task.commit), why))
            self._explained[name] = why

    async def _clear_delays(self, target: Target, *names: str) -> None:
        """Take the reasons why these tasks wait off the board before a check, which may take long. Otherwise it would
        seem that only a person can help them. A check that is only repeated on the same target changes nothing.
        """
        for name in names:
            task = self._waiting[name]
            if task.delay and (target.rules.check or target.rules.setup) and self._cleared.get(name) != target:
                self._cleared[name] = target
                if self._took(name, await self._board.delay(name, task.commit, "")):
                    self._waiting[name], self._explained[name] = replace(task, delay=""), ""

    async def _is_idle(self) -> bool:
        with suppress(GitError):
            return self._idle_at is not None and await self._target(self._idle_at.rules) == self._idle_at
        return False

    async def _step(self) -> bool:
        """Do the next thing that is due. Returns whether there was one."""
        self._why, self._waiting = {}, {}
        if hold := await self._board.hold():
            self._note(_ALL, f"nothing is merged now, because {hold}")
            return False
        seen = await self._board.read()
        accepted = {name: seen.tasks[name] for name in seen.in_state(TaskState.ACCEPTED) if seen.tasks[name].commit}
        self._waiting = dict(accepted)
        target = await self._target(seen.rules)
        for name, task in self._waiting.items():
            if target.tip and await self._branches.contains(target.tip, task.commit):
                del accepted[name]
                if await self._report(name, task.commit, target.tip):
                    return True
        if not await self._can_move(target):
            return False
        if not target.tip:
            return await self._begin(target)
        if await self._take_in(target, {task.commit for task in seen.tasks.values()}):
            return True
        for name, task in sorted(accepted.items(), key=lambda item: item[1].since_ms):
            try:
                if await self._merge(name, task, target):
                    return True
            except (RepositoryError, OSError) as error:
                self._note(name, f"{name} cannot be merged yet: {error}")
        if not self._waiting:
            self._idle_at = target
            self._said = dict(self._why)
            self._explained.clear()
            self._cleared.clear()
        return False

    async def _target(self, rules: TaskRules) -> Target:
        branch = rules.target or TARGET
        tips = await self._branches.tips(branch, *filter(None, [rules.base]))
        return Target(branch, tips.get(branch, ""), tips.get(rules.base, ""), rules)

    async def _can_move(self, target: Target) -> bool:
        """Whether the target may move. While it is checked out, that would change the user's files."""
        where = await self._branches.checked_out(target.branch)
        if where:
            self._note(
                _ALL, f"{target.branch} is checked out in {where}; switch to another branch there to let work merge"
            )
        return not where

    async def _begin(self, target: Target) -> bool:
        """Create the target branch at the newest commit of the base branch."""
        base = target.rules.base or await self._branches.main()
        tip = await self._branches.tip(base)
        if tip:
            await self._move(target, tip)
        else:
            self._note(_ALL, f"{target.branch} cannot begin yet: there is no branch {base}".strip())
        return bool(tip)

    async def _take_in(self, target: Target, handed_in: Collection[str]) -> bool:
        """Merge the user's newest commits into the target, so that agents begin with them. Returns whether it did."""
        if target.rules.base and not target.base_tip:
            now = shlex.quote(await self._branches.main() or "BRANCH")
            self._note(
                _PEOPLE,
                f"there is no branch {target.rules.base} any more, so agents get no new commits of yours; "
                f"name the new one: `swoosh up --base {now}`",
            )
        if not target.base_tip or target == self._left_out:
            return False
        is_older = await self._is_older(target, handed_in)
        if not is_older and await self._branches.contains(target.tip, target.base_tip):
            return False
        merged = target.base_tip
        if not is_older and not await self._branches.contains(target.base_tip, target.tip):
            try:
                merged = await self._checker.merge(
                    target.tip, merged, f"Merge {target.rules.base} into {target.branch}", target.rules
                )
            except Conflict as conflict:
                how = f"they conflict in {_named(conflict.files)}" if conflict.files else "they have no common history"
                return self._leave_out(target, f"{how}; merge {target.branch} into {target.rules.base} to decide")
        if not await succeeds(self._home.git_folder, "diff-tree", "--quiet", target.tip, merged):
            if self._target_failure:  # the new commits may mend it
                await self._clear_delays(target, *self._waiting)
            result = await self._checker.check(merged, target.rules)
            if not result.passed:
                return self._leave_out(target, result.text)
        await self._move(target, merged)
        return True

    def _leave_out(self, target: Target, why: str) -> bool:
        self._left_out = target
        self._note(_PEOPLE, f"agents go on without the newest commits of {target.rules.base}: {why}")
        return False

    async def _is_older(self, target: Target, handed_in: Collection[str]) -> bool:
        """Whether the target is only an older version of the base branch, from before the user amended, rebased or
        reset it. If tasks were merged on top of the old commits, the target keeps them, and the user is told.
        """
        where = self._home.git_folder
        if self._home.remote or target.branch != TARGET:  # there is no reflog, or people commit there
            return False
        by_people = await people_made(where, target.base_tip, target.tip)
        if not by_people:
            return False
        versions = await git(where, "log", "--walk-reflogs", "--format=%H", f"refs/heads/{target.rules.base}", "--")
        words = ("rev-list", "--ignore-missing", "--stdin")
        old = set((await git(where, *words, send=f"{versions}\n^{target.base_tip}\n")).split())
        taken_back = [each for each in by_people if each in old and each not in handed_in]
        is_all = len(taken_back) == int(await git(where, "rev-list", "--count", f"{target.base_tip}..{target.tip}"))
        if taken_back and not is_all:
            names = listed([f"{each[:SHORT]} ({by_people[each]})" for each in taken_back], _COMMITS_NAMED)
            self._note(
                _TAKEN_BACK,
                f"{target.rules.base} was rewritten, but {target.branch} has work of agents on top of its old "
                f"commits {names}; taking it over brings them back",
            )
        return is_all

    async def _merge(self, name: str, task: BoardTask, target: Target) -> bool:
        """Merge one task into the target. Returns whether the board and the target must be read again."""
        merged = await self._checked_merge(name, task, target)
        if merged is None:
            return False
        now = (await self._board.read()).tasks[name]
        if (now.state, now.commit) == (TaskState.ACCEPTED, task.commit) and await self._move(target, merged):
            await self._report(name, task.commit, merged)
        return True

    async def _checked_merge(self, name: str, task: BoardTask, target: Target) -> str | None:
        """A merge of the task into the target that has passed the check; None if the task was reopened or must wait."""
        if not await self._has(task):
            where = self._home.remote or self._home.top
            self._note(name, f"{name} cannot be merged yet: {where} lacks its commit {task.commit}")
            return None
        combination = (task.commit, target.tip, target.rules)
        if combination in self._no_repair and await self._is_broken(target):
            return None
        try:
            merged = await self._checker.merge(target.tip, task.commit, await self._message(name, task), target.rules)
        except Conflict as conflict:
            await self._reopen(name, task, await self._advice(conflict, task, target), conflict=bool(conflict.files))
            return None
        await self._clear_delays(target, name)
        result = await self._checker.check(merged, target.rules)
        if result.passed:
            return merged
        if await self._is_broken(target):
            self._no_repair.add(combination)
        else:
            fails = "breaks the setup" if result.status is CheckStatus.SETUP_FAILED else "fails the check"
            await self._reopen(name, task, f"merged into {target.branch}, it {fails}: {result.text}")
        return None

    async def _move(self, target: Target, merged: str) -> bool:
        """Move the target, unless another merger has moved it or the project was stopped. Returns whether it moved.

        Raises:
            GitError: it cannot move now.
        """
        if await self._board.hold():
            return False
        if await self._branches.move(target.branch, merged, target.tip):
            return True
        if await self._branches.tip(target.branch) == target.tip:
            raise GitError(f"{target.branch} is checked out where it is kept; switch to another branch there")
        return False

    async def _has(self, task: BoardTask) -> bool:
        """Whether this repository has the task's submission, if need be after fetching the task's branch."""
        words = ("cat-file", "-e", f"{task.commit}^{{commit}}")
        if await succeeds(self._home.git_folder, *words):
            return True
        return bool(await self._branches.tip(task.branch)) and await succeeds(self._home.git_folder, *words)

    async def _is_broken(self, target: Target) -> bool:
        """Whether the setup command or the check fails on the target itself, so that no task is to blame."""
        known = self._target_failure
        if (
            known is None
            or (known.tip, known.rules) != (target.tip, target.rules)
            or self._clock.monotonic() >= known.until
        ):
            result = await self._checker.check(target.tip, target.rules)
            if result.passed:
                self._target_failure = None
                self._no_repair.clear()
                if known:
                    self._cleared.clear()
                return False
            known = _TargetFailure(target.tip, target.rules, result, self._clock.monotonic() + AGAIN_SECONDS)
            self._target_failure = known
        why = known.result.text
        self._note(_ALL, f"only work that mends {target.branch} is merged now, because it fails by itself: {why}")
        return True

    async def _message(self, name: str, task: BoardTask) -> str:
        """The message of a merge commit: the task, who did it, and who approved it."""
        names = await self._board.names()
        did = names.get(task.owner, task.owner)
        trailers = [("Task", name), ("Done-by", task.agent if task.agent == did else f"{task.agent} ({did})")]
        trailers += [
            ("Approved-by", names.get(who, who)) for who, each in task.verdicts.items() if each.reason != LOWERED
        ]
        if issue := _ISSUE.fullmatch(task.source):
            trailers.append(("Closes", f"{issue['repository']}#{issue['number']}"))  # forges do so when they see it
        lines = "\n".join(f"{key}: {one_line(value)}" for key, value in trailers)
        return f"Merge task {name}: {one_line(task.title)}\n\n{lines}"

    async def _advice(self, conflict: Conflict, task: BoardTask, target: Target) -> str:
        """What the next attempt must know about a conflict."""
        if not conflict.files:
            return f"the work has no common history with {target.branch}; begin it on that branch"
        began = await git(self._home.git_folder, "merge-base", task.commit, target.tip)
        task_names = "--format=%(trailers:key=Task,valueonly,separator=%x20)"
        words = ("log", "--first-parent", task_names, f"{began}..{target.tip}", "--", *conflict.files)
        others = ", ".join(dict.fromkeys((await git(self._home.git_folder, "--literal-pathspecs", *words)).split()))
        files = _named(conflict.files) + (others and f", changed by {others}")
        return (
            f"the work conflicts with {target.branch} in {files}; the next attempt begins with these conflicts marked, "
            "and must keep what both sides want"
        )

    # --- the board ----------------------------------------------------------------------------------------------------

    async def _report(self, name: str, commit: str, tip: str) -> bool:
        """Tell the board that a submission is in the target, and which merge commit brought it there."""
        git_folder = self._home.git_folder
        await self._branches.forget(name, tip)
        merges = await git(git_folder, "rev-list", "--first-parent", "--ancestry-path", f"{commit}..{tip}")
        return self._took(name, await self._board.merged(name, commit, (merges.split() or [commit])[-1]))

    async def _reopen(self, name: str, task: BoardTask, reason: str, *, conflict: bool = False) -> None:
        """Open a task again. That costs it a try, unless it is for a ``conflict`` and the cluster knows of those."""
        step = partial(self._board.reopen, name, commit=task.commit)
        outcome = await with_text(partial(step, conflict=conflict, failed=not conflict), reason)
        if conflict and isinstance(outcome, Refused) and outcome.code == Code.INPUTS_INVALID:  # before statechart 5
            outcome = await with_text(partial(step, failed=True), reason)
        self._took(name, outcome)

    def _took(self, name: str, outcome: Outcome) -> bool:
        """Whether the board accepted a step. A refusal is noted, unless another merger was just faster."""
        if isinstance(outcome, Accepted):
            return True
        if not refused_by(outcome, "task_accepted", "task_reopenable"):
            self._note(name, f"{name}: {outcome}")
        return False

    # --- shared -------------------------------------------------------------------------------------------------------

    def _note(self, about: str, text: str) -> None:
        """Say why something waits, unless it was the last thing said about it."""
        self._why[about] = text
        if self._said.get(about) != text:
            self._said[about] = text
            self._say(text)

    async def _remove_old_worktrees(self) -> None:
        """Up to version 0.6, a merger that was killed left a worktree of the user's repository behind."""
        for left in self._home.worktrees.glob("merge-*/"):
            await succeeds(self._home.git_folder, "worktree", "remove", "--force", "--force", str(left))

    @asynccontextmanager
    async def _alone(self) -> AsyncIterator[None]:
        """Wait until no other merger on this machine works in this repository, and keep others out."""
        self._home.worktrees.mkdir(parents=True, exist_ok=True)
        with (self._home.worktrees / "merge.lock").open("a") as file:
            while True:
                try:
                    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    break
                except BlockingIOError:
                    self._note(_ALL, f"another helper merges in {self._home.top}; this one goes on when it ends")
                    await self._clock.sleep(LOOK_SECONDS)
            yield


def _named(files: Collection[str]) -> str:
    return listed([short_line(path) for path in files], _FILES_NAMED)
