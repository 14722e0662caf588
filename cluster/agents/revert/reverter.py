"""Reverts a merged task through the merge queue, so that the revert is checked and gets a receipt.

The revert is a separate task, which the user's key claims, submits and approves. Each step continues from the current
state of the board, so the revert command can be repeated. If the command is killed, its lease on the revert task
expires, and an agent does that task instead.
"""

from collections.abc import Callable
from dataclasses import replace
from enum import StrEnum
from typing import NamedTuple

import msgspec

from cluster.agents.interfaces import AgentIdentity, GateRefusal
from cluster.agents.merging.interfaces import MergeConflict, MergeRepository
from cluster.agents.merging.trial_merges import TrialMerger
from cluster.agents.policy.commits.model import HistoryCommit
from cluster.agents.policy.merging.target import (
    DEFAULT_TARGET_BRANCH,
    find_final_work_commit,
    find_latest_attempt_base_commit,
    list_attempt_start_branches,
)
from cluster.agents.policy.status.task_wording import describe_task_state
from cluster.agents.policy.tasks import revert as policy
from cluster.agents.policy.tasks.unmerged_dependencies import (
    get_pull_request_commit_range,
    may_merge_commit_include_other_tasks,
)
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.repository import GitRepository
from cluster.common.refusals import explain_unaccepted_step
from cluster.common.text import SHORT_COMMIT_DIGITS, format_path_list
from cluster.git.command import build_author_variables, run_git_in_folder
from swoosh.client import Accepted, Board, Draft, Outcome
from swoosh.client.tasks import BoardSnapshot
from swoosh.hashing import GENESIS_STATE_HASH
from swoosh.removed_tasks import describe_removed_task
from swoosh.state import BoardTask, TaskRules, TaskState
from swoosh.subjects import Subject, explain_changed_task

LEASE_SECONDS = 120.0
"""The revert command claims its revert task for this many seconds.

The revert commit is written before the task is claimed, so the lease only has to cover a push.
"""
_HISTORY_COMMITS_MAX = 200
"""At most this many commits are read to find the work of a reverted task. That is more commits than any submission
has.
"""


class RevertState(StrEnum):
    """Says how far a revert has come when the revert command ends."""

    QUEUED = "queued"
    MERGED = "merged"
    LEFT_TO_AGENTS = "left_to_agents"
    NOT_NEEDED = "not_needed"


class RevertResult(NamedTuple):
    """Holds the result of a revert: its state, the id of the reverting task if such a task exists, and a message
    for the user.
    """

    state: RevertState
    task: str | None
    message: str


class _CommitRange(NamedTuple):
    """Holds the commits before and after the work of a task."""

    before: str
    after: str


class _RevertNeedsAgent(Exception):
    """The revert cannot be made automatically, and needs an agent. The message says why."""


class TaskReverter:
    """Reverts the merged tasks of one project.

    It signs its steps with the key of the client through which it reaches the board.
    """

    def __init__(self, board: Board, principal: str, repository: MergeRepository, workspaces: WorkspaceFactory) -> None:
        self._board = board
        self._principal = principal
        self._repository = repository
        self._workspaces = workspaces
        self._submissions = GitRepository(workspaces)

    async def revert_merged_task(
        self, name: str, reason: str, notify: Callable[[str], None], seen: str | None = None
    ) -> RevertResult:
        """Put the revert of a task into the merge queue, or else leave it to agents. ``notify`` receives warnings.

        With the mark ``seen``, revert only the work that the task had then.

        Raises:
            ValueError: the task cannot be reverted, or the cluster has refused a step. The message says what to do.
            RepositoryError: git failed.
        """
        current = await self._board.read()
        _require_merged_task(name, current)
        if seen is not None and (change := explain_changed_task(Subject.ATTEMPT, seen, name, current.tasks[name])):
            raise ValueError(change)
        revert_id = policy.find_or_choose_revert_task_id(name, current.tasks)
        earlier = current.tasks.get(revert_id)
        if earlier is None or not earlier.is_finished:
            for warning in policy.format_revert_warnings(name, current.tasks):
                notify(warning)
        if earlier and earlier.state == TaskState.MERGED:
            return RevertResult(RevertState.MERGED, revert_id, f"{name} is already reverted, by task {revert_id}.")
        result = (
            await self._submit_revert(name, revert_id, current, reason)
            if earlier is None or self._may_submit_for_revert_task(earlier)
            else None
        )
        return result or await self._approve_revert(name, revert_id)

    def _may_submit_for_revert_task(self, revert: BoardTask) -> bool:
        """Return whether the revert command may submit work for the existing task ``revert``.

        It may if that task is open, dropped, or claimed by the user's own key.
        """
        if revert.state == TaskState.CLAIMED:
            return revert.owner == self._principal
        return revert.state in (TaskState.OPEN, TaskState.DROPPED)

    async def _submit_revert(
        self, name: str, revert_id: str, current: BoardSnapshot, reason: str
    ) -> RevertResult | None:
        """Write the commit that reverts the task ``name``, and submit it for the task ``revert_id``.

        Return None after a submission. If nothing is submitted, return a result that says why.
        """
        task = current.tasks[name]
        earlier = current.tasks.get(revert_id)
        rules = msgspec.structs.replace(current.rules, target=current.rules.target or DEFAULT_TARGET_BRANCH)
        tip = await self._read_target_tip_containing_task(name, task, rules)
        changes = await self._find_task_commit_range(name, task)
        title = policy.format_revert_title(task)
        text = policy.format_revert_instructions(name, task, changes, reason)
        new = {"id": revert_id, "title": title, "text": text, "source": policy.build_revert_source_field(name, task)}
        steps = [] if earlier else [self._build_step_draft("TASKS_ADDED", tasks=[new])]
        if earlier and earlier.state == TaskState.DROPPED:
            steps.append(
                self._build_step_draft("TASK_REOPENED", task=revert_id, reason="the revert is wanted after all")
            )
        author = (await self._board.names()).get(self._principal, "operator")
        try:
            if changes is None:
                raise _RevertNeedsAgent("its commits cannot be distinguished from others on the target")
            message = f"{title}\n\nThis reverts task {name}, merged in {task.merged}.\n\nTask: {revert_id}\n"
            commit = await self._write_revert_commit(tip, changes, message, author, rules)
            if commit is None:
                return await self._drop_unneeded_revert(name, revert_id, earlier)
            saved = await self._submissions.adopt_commit_as_work(commit, rules)
            submission = await self._submissions.run_submission_gate(
                AgentIdentity(author, author), revert_id, saved, title, rules
            )
            if isinstance(submission, GateRefusal):
                raise _RevertNeedsAgent(f"the submission gate refuses the revert: {' '.join(submission.reasons)}")
        except _RevertNeedsAgent as error:
            await self._propose_as_one_log_entry(steps)
            message_text = (
                f"{name} cannot be reverted automatically, because {error}. Task {revert_id} is open for an agent."
            )
            return RevertResult(RevertState.LEFT_TO_AGENTS, revert_id, message_text)
        # Add and claim the task in one log entry, so that no agent can claim it in between.
        if not earlier or earlier.state != TaskState.CLAIMED:
            steps.append(
                self._build_step_draft("TASK_CLAIMED", task=revert_id, agent=author, lease_ms=int(LEASE_SECONDS * 1000))
            )
        await self._propose_as_one_log_entry(steps)
        branch = await self._submissions.publish_work_on_branch(revert_id, saved, submission, owner=True)
        _raise_unless_accepted(
            await self._board.done(revert_id, commit=submission.commit, branch=branch or "", note=submission.size)
        )
        return None

    async def _drop_unneeded_revert(self, name: str, revert_id: str, earlier: BoardTask | None) -> RevertResult:
        if earlier and not earlier.is_finished:
            _raise_unless_accepted(await self._board.drop(revert_id, "there is nothing to revert"))
        message_text = (
            f"There is nothing to revert: the merge of {name} changed no file, or its changes are already undone."
        )
        return RevertResult(RevertState.NOT_NEEDED, None, message_text)

    async def _approve_revert(self, name: str, revert_id: str) -> RevertResult:
        """Approve the revert task's submission if the user's own key has made it, and return the state of the revert.

        A revert that an agent has submitted needs a review, like any other submission.
        """
        board = await self._board.read()
        revert = board.tasks[revert_id]
        if revert.state == TaskState.DONE and revert.owner == self._principal:
            outcome = await self._board.judge(revert_id, revert.commit, "approve")
            revert = (await self._board.read()).tasks[revert_id]
            if revert.state == TaskState.DONE:  # else a reviewer may have been faster
                _raise_unless_accepted(outcome)
        if revert.state == TaskState.MERGED:
            return RevertResult(RevertState.MERGED, revert_id, f"{name} is reverted, by task {revert_id}.")
        if revert.state == TaskState.ACCEPTED:
            then = "gets a pull request" if board.rules.delivery else "is merged"
            message_text = (
                f"Task {revert_id} reverts {name}. It {then} once it has passed the check; see `swoosh queue`."
            )
            return RevertResult(RevertState.QUEUED, revert_id, message_text)
        message_text = (
            f"Task {revert_id} is to revert {name}, and is {describe_task_state(revert.state)}; "
            f"see `swoosh task show {revert_id}`."
        )
        return RevertResult(RevertState.LEFT_TO_AGENTS, revert_id, message_text)

    def _build_step_draft(self, transition: str, **inputs: object) -> Draft:
        return Draft(transition, inputs, self._board.project)

    async def _propose_as_one_log_entry(self, steps: list[Draft]) -> None:
        """Propose ``steps`` as one log entry. The entry applies even if the board has changed since it was read."""
        if steps:
            for outcome in await self._board.client.batch(
                [replace(steps[0], decided_on=GENESIS_STATE_HASH), *steps[1:]]
            ):
                _raise_unless_accepted(outcome)

    # --- git ----------------------------------------------------------------------------------------------------------

    async def _read_target_tip_containing_task(self, name: str, task: BoardTask, rules: TaskRules) -> str:
        """Return the newest commit of the target branch.

        Raise ``ValueError`` unless that commit contains the task's merge, or the user's copy of the task's work.
        """
        repository = self._repository
        branch = [*list_attempt_start_branches(rules), rules.target][0]
        tip = (await repository.read_branch_tips(branch)).get(branch)
        if (
            not tip
            or not await repository.fetch_commit_if_missing(task.merged)
            or not await repository.has_ancestor(tip, find_final_work_commit(task))
        ):
            raise ValueError(
                f"{branch} in {repository.branch_location} lacks {task.merged[:SHORT_COMMIT_DIGITS]}, "
                f"the merge of {name}. "
                "Run this in the "
                "project's repository, when `swoosh queue` shows that the target is up to date"
            )
        return tip

    async def _find_task_commit_range(self, name: str, task: BoardTask) -> _CommitRange | None:
        """Return the range of commits on the target branch that holds the work of ``task``, or None if the range
        cannot be determined.
        """
        repository = self._repository
        if may_merge_commit_include_other_tasks(task):
            work = get_pull_request_commit_range(name, task)
            return (
                _CommitRange(work.base, work.head)
                if work.base and await repository.fetch_commit_if_missing(work.head)
                else None
            )
        (merge,) = await repository.history(task.merged, most=1)
        if not merge.parents:
            return None
        has_submission = await repository.fetch_commit_if_missing(task.commit)
        if has_submission and await repository.has_ancestor(task.merged, task.commit):
            if len(merge.parents) > 1 and not await repository.has_ancestor(merge.parents[0], task.commit):
                return _CommitRange(merge.parents[0], merge.id)
            # The merge was a fast-forward, or the work was on the target before it.
            return await self._find_submitted_commits(name, task)
        if len(merge.parents) > 1:
            return _CommitRange(merge.parents[0], merge.id)
        return await self._find_squashed_or_rebased_commits(task, merge) if has_submission else None

    async def _find_squashed_or_rebased_commits(self, task: BoardTask, last: HistoryCommit) -> _CommitRange | None:
        """Return the range of commits, ending at ``last``, that a forge has made by squashing or rebasing a
        submission.
        """
        submitted = _list_commit_subjects(
            await self._repository.history(task.commit, without=[last.id], most=_HISTORY_COMMITS_MAX)
        )
        since = await self._repository.history(last.id, without=[task.commit], most=_HISTORY_COMMITS_MAX)
        copies = since[-len(submitted) :]
        if _list_commit_subjects(copies) == submitted and copies[0].parents:
            return _CommitRange(copies[0].parents[0], last.id)
        # If it was not squashed, it was rebased, with commits of other people.
        is_squashed = set(submitted).isdisjoint(_list_commit_subjects(since[:-1]))
        return _CommitRange(last.parents[0], last.id) if is_squashed else None

    async def _find_submitted_commits(self, name: str, task: BoardTask) -> _CommitRange | None:
        """Return the range of the commits that ``task`` has submitted, or None if the range cannot be determined.

        Use the commits since the base of the task's last attempt, or else the commits whose messages name the task.
        """
        if (base := find_latest_attempt_base_commit(task)) and await self._repository.fetch_commit_if_missing(base):
            return _CommitRange(
                await run_git_in_folder(self._workspaces.home.git_folder, "merge-base", base, task.commit), task.commit
            )
        for commit in reversed(await self._repository.history(task.commit, most=_HISTORY_COMMITS_MAX)):
            if f"Task: {name}" not in commit.message.splitlines() or len(commit.parents) > 1:
                return None if commit.id == task.commit else _CommitRange(commit.id, task.commit)
        return None

    async def _write_revert_commit(
        self, tip: str, changes: _CommitRange, message: str, author: str, rules: TaskRules
    ) -> str | None:
        """Write a commit on ``tip`` that undoes the changes. Return None if that would change no file.

        Raises:
            _NeedsAgent: the revert conflicts with later changes.
        """
        async with TrialMerger(self._workspaces) as merges:
            undone = await merges.cherry_pick_change(tip, changes.after, changes.before, rules, runs_tools=True)
        if isinstance(undone, MergeConflict):
            raise _RevertNeedsAgent(f"later work has changed the same lines in {format_path_list(undone.files)}")
        if undone.tree == await self._repository.read_tree_id(tip):
            return None
        arguments = ("commit-tree", undone.tree, "-p", tip)
        return await run_git_in_folder(
            self._workspaces.home.git_folder, *arguments, send=message, **build_author_variables(author)
        )


def _require_merged_task(name: str, board: BoardSnapshot) -> None:
    if name not in board.tasks:
        raise ValueError(f"there is no task {name}; `swoosh tasks --all` lists them")
    task = board.tasks[name]
    if task.removed:
        advice = (
            f". To undo its work yourself: git revert -m 1 {task.merged[:SHORT_COMMIT_DIGITS]}" if task.merged else ""
        )
        raise ValueError(describe_removed_task(name, task) + advice)
    if task.state != TaskState.MERGED:
        advice = "" if task.is_finished else f"; `swoosh task drop {name}` keeps it from being merged"
        raise ValueError(
            f"task {name} is {describe_task_state(task.state)}, and only a merged task can be reverted{advice}"
        )


def _list_commit_subjects(commits: list[HistoryCommit]) -> list[str]:
    return [each.subject for each in commits]


def _raise_unless_accepted(outcome: Outcome) -> None:
    if not isinstance(outcome, Accepted):
        raise ValueError(explain_unaccepted_step(outcome))
