"""An agent that does tasks.

It extends its claim while it works. If the claim is gone all the same, because the agent was frozen or cut off, then
somebody else may have the task, and the work goes on a branch of its own. So whatever happens, the work is on a branch.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Any, NamedTuple

from cluster.agents.git.branches import Branches
from cluster.agents.git.command import GitError, git
from cluster.agents.policy.text import CHARS, SHORT
from cluster.agents.process import Failed, Output
from cluster.agents.runner import prompts as orders
from cluster.agents.runner.pool import Agent, Unable, reason, refused_by
from cluster.agents.workspace.workspace import Worktree
from cluster.runtime.clock import done_by
from swoosh.client import Refused
from swoosh.client.tasks import Seen
from swoosh.regions.tasks import REJECT
from swoosh.state import BoardTask, TaskRules

NOTE_CHARS = 200


class Lost(Exception):
    """The agent no longer has the task, for the reason given."""


class Done(NamedTuple):
    """The work on a task, and in words how much it changes."""

    commit: str
    branch: str
    size: str


class Worker(Agent):
    """Does one task after the other."""

    role = orders.WORK

    def wanted(self, seen: Seen) -> list[str]:
        """What it has claimed already, as after a restart; else what is ready, its own failures last."""
        mine = [name for name in seen.in_state("CLAIMED") if seen.tasks[name].owner == self.principal]
        return mine or sorted(seen.ready, key=self.failed.__contains__)

    async def take(self, task: str, seen: Seen) -> bool | None:
        """Claim a task and do it."""
        board, lease, is_open = self.board, self.crew.orders.lease, seen.tasks[task].state == "OPEN"
        outcome = await self.ask(
            lambda: board.claim(task, agent=self.name, seconds=lease) if is_open else board.renew(task, seconds=lease)
        )
        if isinstance(outcome, Refused) and outcome.failing_guard not in ("task_ready", "task_held"):
            self.say(f"cannot take {task}: {outcome}")
            return None
        seen = await self.read()
        about = seen.tasks[task]
        if (about.state, about.owner) != ("CLAIMED", self.principal):
            return None
        self.say(f"works on {task}: {about.title}")
        return await self._see_through(task, about, seen.rules)

    async def _see_through(self, task: str, about: BoardTask, rules: TaskRules) -> bool | None:
        """Do a claimed task, and tell the board how it ended."""
        places = (self.folder / f"{task}.{number}" for number in count(about.claims))
        place = next(each for each in places if not each.exists())  # after a crash, work that cannot be saved stays
        worktree = Worktree(self.branches, place, self.name)
        output = self.output(f"{task}.{about.claims}")
        try:
            done = await self._holding(task, self._do(task, about, rules, worktree, output), output)
            await self._report(task, done, output)
        except Lost as lost:
            kept = await self._leave(task, worktree)
            self.say(f"no longer has {task}: {lost}" + (f"; its work is in {kept}" if kept else ""))
            return None
        except Failed as failure:
            self.say(f"gives {task} back: {failure} (all output: {output.path})")
            await self._leave(task, worktree)
            await self.show(lambda why: self.board.give_back(task, why, failed=True), str(failure))
            return False
        except BaseException as error:  # stopped, or unable to work: the task has done nothing wrong
            why = "the agent was stopped" if isinstance(error, asyncio.CancelledError) else "the agent could not work"
            kept = await self._leave(task, worktree)
            if await self.soon(lambda: self.board.give_back(task, why)):
                self.say(f"gives {task} back: {why}")
            elif kept:
                self.say(f"stops; its work on {task} is in {kept}")
            raise
        self.say(f"has done {task}: {done.size}")
        await self._remove(worktree)
        return True

    async def _do(self, task: str, about: BoardTask, rules: TaskRules, worktree: Worktree, output: Output) -> Done:
        """Run the command, and put its work on the task's branch.

        Raises:
            Failed: the command or a hook says so, or there is no work.
            Unable: the command failed at once, and has done nothing.
        """
        branches = self.branches
        onto = await start_of(branches, rules)
        await save_others(branches, task)
        begun = await worktree.begin(task, onto)
        text = orders.work(about, begun, rules.check)
        code, answer, at_once = await self.command(text, task, about.title, worktree.folder, output)
        if at_once and not await worktree.snapshot():
            raise Unable(reason(code, output))
        if code or (answer and answer.word == orders.GIVING_UP):
            raise Failed(answer.reason[:CHARS] if answer and answer.reason else reason(code, output))
        commit = await worktree.commit(f"{about.title.strip()}\n\nTask: {task}\n")
        if begun.conflicts and (left := await worktree.conflicts(onto)):
            raise Failed(f"conflicts are still marked in {', '.join(left)}"[:CHARS])
        is_old = await is_rejected(about, commit, worktree)
        if is_old or await branches.contains(onto, commit):
            behind = " ".join(commit[:SHORT] for commit in await worktree.left_behind())
            what = "nothing was changed" + (" since it was rejected" if is_old else "")
            what = f"the work was left on another branch, as commit {behind}" if behind else what
            raise Failed(f"{what}; {output.ending}")
        await self._extend(task, output)
        for newer in await worktree.left_behind():  # the agent has looked at an older commit, and did not go back
            if await branches.contains(newer, commit):
                await branches.keep_beside(task, newer)
        size = await git(worktree.folder, "diff", "--shortstat", onto, "HEAD")
        return Done(commit, await branches.keep(task, commit), size.strip() or "no file differs")

    async def _holding(self, task: str, work: Coroutine[Any, Any, Done], output: Output) -> Done:
        """Extend the claim until ``work`` is done.

        Raises:
            Lost: somebody else may have the task; the work was stopped.
            Unable: the cluster refuses this agent; the work was stopped.
        """
        doing, clock = asyncio.ensure_future(work), self.crew.clock
        try:
            while not await done_by(clock, clock.monotonic() + self.crew.orders.pause, doing):
                await self._extend(task, output)
            return doing.result()
        finally:
            doing.cancel()
            await asyncio.wait([doing])

    async def _extend(self, task: str, output: Output) -> None:
        """Extend the claim, and show the last line of output beside the task."""
        lease = self.crew.orders.lease
        outcome = await self.show(
            lambda note: self.board.renew(task, seconds=lease, note=note), output.last(1, NOTE_CHARS)
        )
        if isinstance(outcome, Refused):
            raise _end(outcome)

    async def _report(self, task: str, done: Done, output: Output) -> None:
        """Tell the board. If it refuses, that may be because it has heard it already."""
        outcome = await self.show(
            lambda note: self.board.done(task, commit=done.commit, branch=done.branch, note=note), output.last()
        )
        if isinstance(outcome, Refused) and (await self.read()).tasks[task].commit != done.commit:
            raise _end(outcome)

    async def _leave(self, task: str, worktree: Worktree) -> str:
        """Put unfinished work on a branch, and delete the folder. Returns the branch; empty if there was nothing."""
        lease = self.crew.orders.lease
        try:
            commit = await worktree.snapshot()
            branch = await keep_left_behind(self.crew.branches, task, worktree)
            if commit and await self.soon(lambda: self.board.renew(task, seconds=lease)):
                branch = await self.crew.branches.keep(task, commit)
            elif commit:
                branch = await self.crew.branches.keep_beside(task, commit)
        except GitError as error:
            if worktree.folder.exists():
                self.say(f"leaves its work on {task} in {worktree.folder}: {error}")
            return ""
        await self._remove(worktree)
        return branch

    async def _remove(self, worktree: Worktree) -> None:
        try:
            await worktree.remove()
        except GitError as error:
            self.say(f"could not delete {worktree.folder}: {error}")


def _end(refused: Refused) -> Lost | Unable:
    """What a refusal means for the work on a task. Only one guard says that the agent no longer has the task; after any
    other refusal, it would take the task again at once."""
    return (Lost if refused_by("task_held", refused) else Unable)("; ".join(refused.reasons) or refused.code)


async def start_of(branches: Branches, rules: TaskRules) -> str:
    """The commit on which new work begins: all that was merged, else the base branch, else what is checked out."""
    merged = await branches.tip(rules.target) or await branches.tip(rules.base)
    return merged or await git(branches.repository, "rev-parse", "HEAD")


async def is_rejected(about: BoardTask, commit: str, worktree: Worktree | None) -> bool:
    """Whether this is the rejected work, also if it was only brought up to date."""
    was_rejected = about.commit and any(each.verdict == REJECT for each in about.verdicts.values())
    return bool(was_rejected) and about.commit in (commit, worktree and await worktree.found(commit))


async def save_others(branches: Branches, task: str) -> None:
    """Save what agents of this machine did on a task. They no longer have it, but may be frozen and not know it."""
    listed = await git(branches.repository, "worktree", "list", "--porcelain", "-z")
    for line in listed.split("\0"):
        folder = Path(line.removeprefix("worktree "))
        if line.startswith("worktree ") and folder.name.startswith(f"{task}."):
            with suppress(GitError):
                await save(branches, folder)


async def save(branches: Branches, folder: Path) -> None:
    """Put what an agent left in the folder of a task on a branch. The folder is only read.

    Raises:
        GitError: it cannot be read.
    """
    task = folder.name.rpartition(".")[0]
    worktree = Worktree(branches, folder, folder.parent.name)
    commit = await worktree.snapshot()
    await keep_left_behind(branches, task, worktree)
    if task and commit:
        await branches.keep_beside(task, commit)


async def keep_left_behind(branches: Branches, task: str, worktree: Worktree) -> str:
    """Put commits on branches that are no part of what lies in the folder. Returns a branch; empty if there is none."""
    kept = [await branches.keep_beside(task, commit) for commit in await worktree.left_behind()]
    return kept[0] if kept else ""
