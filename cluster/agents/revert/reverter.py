"""Takes a merged task back through the merge queue, so that the revert is checked and gets a receipt.

The revert is a task of its own, which the user's key claims, submits and approves. Each step goes on from what the
board says, so the command can be repeated. If it is killed, its lease ends and an agent does the task instead.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from enum import StrEnum
from typing import NamedTuple

import msgspec

from cluster.agents.git.command import author_variables, git
from cluster.agents.interfaces import AgentIdentity, GateRefusal
from cluster.agents.merging.interfaces import MergeConflict, MergeRepository
from cluster.agents.merging.trial_merges import TrialMerges
from cluster.agents.policy.commits.model import Commit
from cluster.agents.policy.merging.target import TARGET, began_on, position_of, start_branches
from cluster.agents.policy.refusals import why_not
from cluster.agents.policy.tasks import revert as policy
from cluster.agents.policy.tasks.unmerged_dependencies import delivered_work, shares_its_merge
from cluster.agents.policy.text import SHORT, named_files
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.repository import GitRepository
from swoosh.client import Accepted, Board, Draft, Outcome
from swoosh.client.tasks import Seen
from swoosh.hashing import GENESIS
from swoosh.removed_tasks import removal_text
from swoosh.state import BoardTask, TaskRules, TaskState

LEASE_SECONDS = 120.0
"""The commit exists before the task is claimed, so the lease only has to cover a push."""
_COMMITS_MAX = 200
"""More commits than a submission has."""


class RevertState(StrEnum):
    """Where a revert stands when the command ends."""

    QUEUED = "queued"
    MERGED = "merged"
    LEFT_TO_AGENTS = "left_to_agents"
    NOT_NEEDED = "not_needed"


class Reverted(NamedTuple):
    """What has come of the command: the task that reverts, if there is one, and a sentence for the user."""

    state: RevertState
    task: str | None
    message: str


class _Changes(NamedTuple):
    """The commits before and after the work of a task."""

    before: str
    after: str


class _NotClean(Exception):
    """The revert needs an agent, for the reason given."""


class Reverter:
    """Reverts tasks of one project, with the key of the board's client."""

    def __init__(self, board: Board, principal: str, repository: MergeRepository, workspaces: Workspaces) -> None:
        self._board, self._principal, self._repository, self._workspaces = board, principal, repository, workspaces
        self._submissions = GitRepository(workspaces)

    async def revert(self, name: str, reason: str, say: Callable[[str], None]) -> Reverted:
        """Put the revert of a task into the merge queue, or else leave it to agents. ``say`` receives warnings.

        Raises:
            ValueError: the task cannot be reverted, or the cluster has refused a step; the text says what to do.
            RepositoryError: git failed.
        """
        seen = await self._board.read()
        _check_merged(name, seen)
        own = policy.revert_id(name, seen.tasks)
        earlier = seen.tasks.get(own)
        if earlier is None or not earlier.is_finished:
            for warning in policy.warnings(name, seen.tasks):
                say(warning)
        if earlier and earlier.state == TaskState.MERGED:
            return Reverted(RevertState.MERGED, own, f"{name} is already reverted, by task {own}.")
        result = await self._submit(name, own, seen, reason) if earlier is None or self._is_free(earlier) else None
        return result or await self._approve(name, own)

    def _is_free(self, revert: BoardTask) -> bool:
        """Whether the command may make a submission for an existing revert."""
        if revert.state == TaskState.CLAIMED:
            return revert.owner == self._principal
        return revert.state in (TaskState.OPEN, TaskState.DROPPED)

    async def _submit(self, name: str, own: str, seen: Seen, reason: str) -> Reverted | None:
        """Make the commit and hand it in. Returns what has happened instead, if there is none."""
        task, earlier = seen.tasks[name], seen.tasks.get(own)
        rules = msgspec.structs.replace(seen.rules, target=seen.rules.target or TARGET)
        tip, changes = await self._tip(name, task, rules), await self._changes(name, task)
        title, text = policy.title_for(task), policy.text_for(name, task, changes, reason)
        new = {"id": own, "title": title, "text": text, "source": policy.source_for(name, task)}
        steps = [] if earlier else [self._draft("TASKS_ADDED", tasks=[new])]
        if earlier and earlier.state == TaskState.DROPPED:
            steps.append(self._draft("TASK_REOPENED", task=own, reason="the revert is wanted after all"))
        author = (await self._board.names()).get(self._principal, "operator")
        try:
            if changes is None:
                raise _NotClean("its commits cannot be distinguished from others on the target")
            message = f"{title}\n\nThis reverts task {name}, merged in {task.merged}.\n\nTask: {own}\n"
            commit = await self._commit(tip, changes, message, author, rules)
            if commit is None:
                return await self._not_needed(name, own, earlier)
            saved = await self._submissions.adopt(commit, rules)
            submission = await self._submissions.gate(AgentIdentity(author, author), own, saved, title, rules)
            if isinstance(submission, GateRefusal):
                raise _NotClean(f"the submission gate refuses the revert: {' '.join(submission.reasons)}")
        except _NotClean as why:
            await self._take(steps)
            told = f"{name} cannot be reverted automatically, because {why}. Task {own} is open for an agent."
            return Reverted(RevertState.LEFT_TO_AGENTS, own, told)
        if not earlier or earlier.state != TaskState.CLAIMED:  # in one log entry, so that no agent gets between
            steps.append(self._draft("TASK_CLAIMED", task=own, agent=author, lease_ms=int(LEASE_SECONDS * 1000)))
        await self._take(steps)
        branch = await self._submissions.publish(own, saved, submission, owner=True)
        _require(await self._board.done(own, commit=submission.commit, branch=branch or "", note=submission.size))
        return None

    async def _not_needed(self, name: str, own: str, earlier: BoardTask | None) -> Reverted:
        if earlier and not earlier.is_finished:
            _require(await self._board.drop(own, "there is nothing to revert"))
        told = f"There is nothing to revert: the merge of {name} changed no file, or its changes are already undone."
        return Reverted(RevertState.NOT_NEEDED, None, told)

    async def _approve(self, name: str, own: str) -> Reverted:
        """Approve the user's own submission. That of an agent needs a review like any other."""
        board = await self._board.read()
        revert = board.tasks[own]
        if revert.state == TaskState.DONE and revert.owner == self._principal:
            outcome = await self._board.judge(own, revert.commit, "approve")
            revert = (await self._board.read()).tasks[own]
            if revert.state == TaskState.DONE:  # else a reviewer may have been faster
                _require(outcome)
        if revert.state == TaskState.MERGED:
            return Reverted(RevertState.MERGED, own, f"{name} is reverted, by task {own}.")
        if revert.state == TaskState.ACCEPTED:
            then = "gets a pull request" if board.rules.delivery else "is merged"
            told = f"Task {own} reverts {name}. It {then} once it has passed the check; see `swoosh queue`."
            return Reverted(RevertState.QUEUED, own, told)
        told = f"Task {own} is to revert {name}, and is {revert.state}; see `swoosh task show {own}`."
        return Reverted(RevertState.LEFT_TO_AGENTS, own, told)

    def _draft(self, transition: str, **inputs: object) -> Draft:
        return Draft(transition, inputs, self._board.project)

    async def _take(self, steps: list[Draft]) -> None:
        """Take these steps in one log entry, whatever else has happened on the board since it was read."""
        if steps:
            for outcome in await self._board.client.batch([replace(steps[0], decided_on=GENESIS), *steps[1:]]):
                _require(outcome)

    # --- git ----------------------------------------------------------------------------------------------------------

    async def _tip(self, name: str, task: BoardTask, rules: TaskRules) -> str:
        """The target's newest commit, which must have the task's merge or the user's copy of its work."""
        repository, branch = self._repository, [*start_branches(rules), rules.target][0]
        tip = (await repository.tips(branch)).get(branch)
        if (
            not tip
            or not await repository.fetch_if_missing(task.merged)
            or not await repository.contains(tip, position_of(task))
        ):
            raise ValueError(
                f"{branch} in {repository.location} lacks {task.merged[:SHORT]}, the merge of {name}. Run this in the "
                "project's repository, when `swoosh queue` shows that the target is up to date"
            )
        return tip

    async def _changes(self, name: str, task: BoardTask) -> _Changes | None:
        """Where the work of a task is in the target's history; None if that cannot be told."""
        repository = self._repository
        if shares_its_merge(task):
            work = delivered_work(name, task)
            return (
                _Changes(work.base, work.head) if work.base and await repository.fetch_if_missing(work.head) else None
            )
        (merge,) = await repository.history(task.merged, most=1)
        if not merge.parents:
            return None
        is_here = await repository.fetch_if_missing(task.commit)
        if is_here and await repository.contains(task.merged, task.commit):
            if len(merge.parents) > 1 and not await repository.contains(merge.parents[0], task.commit):
                return _Changes(merge.parents[0], merge.id)
            return await self._own_commits(name, task)  # a fast-forward, or it was on the target before its merge
        if len(merge.parents) > 1:
            return _Changes(merge.parents[0], merge.id)
        return await self._copied_commits(task, merge) if is_here else None

    async def _copied_commits(self, task: BoardTask, last: Commit) -> _Changes | None:
        """The commits that a forge has made of a submission by a squash or a rebase, up to the ``last`` one."""
        submitted = _subjects(await self._repository.history(task.commit, without=[last.id], most=_COMMITS_MAX))
        since = await self._repository.history(last.id, without=[task.commit], most=_COMMITS_MAX)
        copies = since[-len(submitted) :]
        if _subjects(copies) == submitted and copies[0].parents:
            return _Changes(copies[0].parents[0], last.id)
        is_squashed = set(submitted).isdisjoint(_subjects(since[:-1]))  # else rebased, with commits of other people
        return _Changes(last.parents[0], last.id) if is_squashed else None

    async def _own_commits(self, name: str, task: BoardTask) -> _Changes | None:
        """The commits of the submission: those since its attempt began, or else those that name the task."""
        if (base := began_on(task)) and await self._repository.fetch_if_missing(base):
            return _Changes(await git(self._workspaces.home.git_folder, "merge-base", base, task.commit), task.commit)
        for commit in reversed(await self._repository.history(task.commit, most=_COMMITS_MAX)):
            if f"Task: {name}" not in commit.message.splitlines() or len(commit.parents) > 1:
                return None if commit.id == task.commit else _Changes(commit.id, task.commit)
        return None

    async def _commit(self, tip: str, changes: _Changes, message: str, author: str, rules: TaskRules) -> str | None:
        """A commit on ``tip`` that undoes the changes; None if that would change no file.

        Raises:
            _NotClean: later changes are in the way.
        """
        async with TrialMerges(self._workspaces) as merges:
            undone = await merges.apply(tip, changes.after, changes.before, rules, runs_tools=True)
        if isinstance(undone, MergeConflict):
            raise _NotClean(f"later work has changed the same lines in {named_files(undone.files)}")
        if undone.tree == await self._repository.tree(tip):
            return None
        words = ("commit-tree", undone.tree, "-p", tip)
        return await git(self._workspaces.home.git_folder, *words, send=message, **author_variables(author))


def _check_merged(name: str, board: Seen) -> None:
    if name not in board.tasks:
        raise ValueError(f"there is no task {name}; `swoosh tasks --all` lists them")
    task = board.tasks[name]
    if task.removed:
        advice = f". To undo its work yourself: git revert -m 1 {task.merged[:SHORT]}" if task.merged else ""
        raise ValueError(removal_text(name, task) + advice)
    if task.state != TaskState.MERGED:
        advice = "" if task.is_finished else f"; `swoosh task drop {name}` keeps it from being merged"
        raise ValueError(f"task {name} is {task.state}, and only a merged task can be reverted{advice}")


def _subjects(commits: list[Commit]) -> list[str]:
    return [each.subject for each in commits]


def _require(outcome: Outcome) -> None:
    if not isinstance(outcome, Accepted):
        raise ValueError(why_not(outcome))
