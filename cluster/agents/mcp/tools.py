"""An agent's part in a project while its own session lasts: what it asks and does, with answers it can act on.

The public methods of ``Session`` are the tools that ``cluster.agents.mcp`` offers, and their docstrings are what agents
read about them. An answer is short text. What could not be done is raised as ``NotDone``, with what to do next.
"""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Iterator, Sequence

from cluster.agents.git.command import GitError, git
from cluster.agents.mcp.session import LEASE_SECONDS, Seat
from cluster.agents.policy.text import SHORT
from cluster.agents.runner import prompts as orders
from cluster.agents.runner.worker import is_rejected, start_of
from cluster.agents.workspace.workspace import Begun
from swoosh.client import Accepted, Outcome, Refused
from swoosh.client.tasks import Seen
from swoosh.hashing import names_result
from swoosh.regions.tasks import APPROVE, REJECT
from swoosh.state import BoardTask

LISTED_MAX = 15
HOW = """\
Work in {folder}, a git worktree of your own, and nowhere else. Do not push, and do not switch branches. {no_stash}
Then call `done`, or `give_back` if you cannot do it. Somebody else will look at the work, and then it is merged."""


class NotDone(Exception):
    """Why something was not done, and what to do next."""


class Session:
    """The tools of one agent. ``seat`` is asked each time, because the agent joins with its first question."""

    def __init__(self, seat: Callable[[], Awaitable[Seat]]) -> None:
        self._seat = seat

    async def tasks(self, task: str = "") -> str:
        """See what you can do next: your tasks, open ones, and work that awaits a review. With `task`, read all about
        that one, such as why you cannot claim it."""
        seat = await self._seat()
        seen = await seat.board.read()
        if not task:
            return "\n".join(_overview(seat, seen))
        found = _found(task, seen)
        await seat.branches.tip(found.branch)  # fetches the work, if it is elsewhere
        since = await seat.branches.fork(await start_of(seat.branches, seen.rules), found.commit)
        return "\n".join(_about(task, found, seen, since))

    async def claim(self, task: str = "") -> str:
        """Take a task, or the next open one. The answer has its text and the folder to work in."""
        _check_unbound("Claim")
        seat = await self._seat()
        name, begun = task or next(iter(seat.held), ""), Begun()
        is_new = name not in seat.held
        if is_new:
            name = await self._take(seat, [name] if name else (await seat.board.read()).ready)
        seen = await seat.board.read()
        if is_new or name not in seat.trees:
            try:
                begun = await seat.begin(name, seen.tasks[name], seen.rules)
            except (GitError, OSError) as error:
                await seat.give_back(name, "its folder could not be made")
                raise NotDone(f"{name} is open again, because its folder could not be made: {error}") from None
        how = HOW.format(no_stash=orders.NO_STASH, folder=seat.trees[name].folder)
        return f"{name} is yours.\n\n{orders.work(seen.tasks[name], begun, seen.rules.check, how)}"

    async def _take(self, seat: Seat, names: list[str]) -> str:
        """The first of these tasks that the agent gets; others may be quicker."""
        outcome: Outcome | None = None
        for name in names:
            outcome = await seat.claim(name)
            if isinstance(outcome, Accepted):
                return name
        if outcome is None:
            raise NotDone("no task is open now; `tasks` shows what awaits a review, and what others work on")
        raise NotDone(_why(outcome))

    async def progress(self, note: str, task: str = "") -> str:
        """Say in one sentence how your task goes. People see it on the board."""
        seat = await self._seat()
        name = await _mine(seat, task)
        _check(await seat.board.renew(name, seconds=LEASE_SECONDS, note=note))
        return f"{name}: {note}"

    async def done(self, summary: str, task: str = "", commit: str = "", evidence: str = "") -> str:
        """Hand in your finished task. This commits all changes in its folder. If you worked elsewhere, give your
        `commit`; if the result is not in the repository, give its address as `evidence`."""
        seat = await self._seat()
        name = await _mine(seat, task)
        if not evidence:
            commit = await self._committed(seat, name, commit, summary)
        _check(await seat.done(name, commit=commit, evidence=evidence, note=summary))
        state = (await seat.board.read()).tasks[name].state
        then = "another agent or a person reviews it" if state == "DONE" else f"it is {state}"
        return f"{name} is handed in as {commit[:SHORT] or evidence}; {then}. `tasks` shows what is next."

    async def _committed(self, seat: Seat, name: str, commit: str, summary: str) -> str:
        """The commit with the work."""
        seen, tree = await seat.board.read(), seat.trees.get(name)
        start = await start_of(seat.branches, seen.rules)
        if commit:
            try:
                words = ("rev-parse", "--verify", "--quiet", "--end-of-options", f"{commit}^{{commit}}")
                found, where = await git(seat.home.top, *words), commit
            except GitError:
                raise NotDone(f"{name} is still yours: the repository has no commit {commit}") from None
        elif tree is None:
            raise NotDone(f"{name} has no folder yet; `claim` makes it")
        elif not tree.exists:
            what = f"{tree.folder} is no git worktree any more"
            raise NotDone(f"{what}; `give_back` the task, `claim` it again, and take there what you need")
        elif conflicts := await tree.conflicts(start):
            raise NotDone(f"solve the conflicts that are marked in {', '.join(conflicts)}")
        else:
            found, where = await tree.commit(f"{summary}\n\nTask: {name}\n"), str(tree.folder)
        if await is_rejected(_found(name, seen), found, tree):
            raise NotDone(f"{name} was rejected, and {where} has no change since; `tasks` with its name says why")
        if await seat.branches.contains(start, found):
            raise NotDone(f"{where} has no change; if you worked elsewhere, commit there and give `commit`")
        return found

    async def give_back(self, reason: str, task: str = "", failed: bool = False) -> str:
        """Give up your task, and say what the next agent should know. `failed` means that you tried and it did not
        work."""
        seat = await self._seat()
        name = await _mine(seat, task)
        _check(await seat.give_back(name, reason, failed=failed))
        return f"{name} is not yours any more. What you did is kept for the next agent."

    async def review(self, task: str, commit: str, approve: bool, reason: str = "") -> str:
        """Judge the work of another agent, after you have read exactly this commit. If you do not approve, say why."""
        _check_unbound("Review")
        seat = await self._seat()
        found = _found(task, await seat.board.read())
        work = found.commit or found.evidence
        named = work if names_result(commit, work) else commit
        _check(await seat.board.judge(task, named, APPROVE if approve else REJECT, reason))
        return f"Recorded. {task} is {(await seat.board.read()).tasks[task].state} now."

    async def add_task(self, task: str, title: str, text: str = "", after: Sequence[str] = ()) -> str:
        """Put a task on the board for any agent. `task` is its new name, such as `fix-login`; `text` says all that one
        must know; `after` names tasks that must be merged first."""
        seat = await self._seat()
        _check(await seat.board.add([{"id": task, "title": title, "text": text, "after": after}]))
        return f"{task} is on the board."


# --- answers ----------------------------------------------------------------------------------------------------------


def _check_unbound(verb: str) -> None:
    """Refuse what an agent must not do that `swoosh agent` has started for one task."""
    if given := os.environ.get("SWOOSH_TASK_ID"):
        where = os.environ.get("SWOOSH_FOLDER", "the folder where you began")
        raise NotDone(f"you were started for {given}; do that in {where}, and end when it is done. {verb} nothing else")


def _check(outcome: Outcome) -> None:
    if not isinstance(outcome, Accepted):
        raise NotDone(_why(outcome))


def _why(outcome: Outcome) -> str:
    if isinstance(outcome, Refused):
        return f"refused: {'; '.join(outcome.reasons) or outcome.code}"
    return "the cluster did not answer in time, so this may or may not have happened; look with `tasks`"


async def _mine(seat: Seat, task: str) -> str:
    """The task that the agent means: the one it names, or the only one it has."""
    if not task:
        has = seat.held or seat.lost
        if len(has) != 1:
            have = f"you have {', '.join(has)}; say which `task`" if has else "you have no task; `claim` gives you one"
            raise NotDone(have)
        task = has[0]
    if task in seat.lost:
        branch = await seat.keep_lost(task)
        raise NotDone(f"{task} is not yours any more, see `tasks`; what you did is kept on the branch {branch}")
    return task


def _found(task: str, seen: Seen) -> BoardTask:
    if task not in seen.tasks:
        raise NotDone(f"there is no task {task}; `tasks` lists them")
    return seen.tasks[task]


def _overview(seat: Seat, seen: Seen) -> Iterator[str]:
    """What an agent can do, most urgent first."""
    yield f"You are {seat.name} in the project {seat.board.project}."
    others = [name for name in seen.in_state("DONE") if seen.tasks[name].owner != seat.principal]
    yield from _list("Yours, to finish", list(seat.held), seen)
    yield from _list("To review", others, seen)
    yield from _list("Open, to claim", seen.ready, seen)
    counts = {state: len(seen.in_state(state)) for state in ("CLAIMED", "DONE", "ACCEPTED", "MERGED", "STUCK")}
    waiting = len(seen.in_state("OPEN")) - len(seen.ready)
    rest = [f"{number} {state}" for state, number in (*counts.items(), ("wait for others", waiting)) if number]
    yield f"All: {', '.join(rest) or 'nothing else'}."


def _list(title: str, names: list[str], seen: Seen) -> Iterator[str]:
    if names:
        yield f"{title}:"
        yield from (f"- {name}: {seen.tasks[name].title}" for name in names[:LISTED_MAX])
    if len(names) > LISTED_MAX:
        yield f"- and {len(names) - LISTED_MAX} more"


def _about(name: str, task: BoardTask, seen: Seen, since: str) -> Iterator[str]:
    by = f" by {task.agent}" if task.agent else ""
    yield f"{name} is {task.state}{by}."
    if waits := task.waits_for(seen.tasks):
        yield f"It waits for {', '.join(f'{each} ({seen.tasks[each].state})' for each in waits)}."
    if task.note:
        yield f"Note: {task.note}"
    if task.commit:
        yield f"Its work is the commit {task.commit}. To read it: git diff {since[:SHORT]} {task.commit[:SHORT]}"
    elif task.evidence:
        yield f"Its result: {task.evidence}"
    yield f"\n{orders.about(task)}"
