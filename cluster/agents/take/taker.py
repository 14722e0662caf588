"""Carries out `swoosh take`: applies the changes of merged tasks, writes the commits, checks the result, and only then
moves the user's branch.

It records nothing in the log. Mergers learn which work was taken from the trailers of the commits on the user's branch.
"""

import os
import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from itertools import pairwise

import msgspec

from cluster.agents.checks.running import run_check
from cluster.agents.following.policy.texts import REBUILD_COMMAND
from cluster.agents.following.policy.work import UnclearWorkReason
from cluster.agents.git.branches import SharedBranches
from cluster.agents.git.change_id import compute_change_fingerprints
from cluster.agents.git.migrations import list_added_migrations, read_migration_conflict
from cluster.agents.git.user_commits import SigningFailed, UserCommitWriter
from cluster.agents.merging.interfaces import TrialMerge
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.merging.trial_merges import TrialMerger
from cluster.agents.policy.commits.change_trailer import SubmissionReference
from cluster.agents.policy.commits.user_messages import (
    STYLE_SAMPLE_COMMITS,
    are_mostly_conventional_commits,
    build_candidate_commit_messages,
    ensure_change_trailer,
)
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.agents.policy.status.briefs import list_unmet_criteria_warnings
from cluster.agents.policy.submissions.findings import format_finding, list_coverage_findings
from cluster.agents.receipts.change_format import PassedCheck, Sign, sign_change_receipt
from cluster.agents.receipts.format import ReceiptIdentity
from cluster.agents.receipts.history import read_raw_commits
from cluster.agents.receipts.store import ReceiptStore
from cluster.agents.receipts.text import format_command_on_one_line
from cluster.agents.receipts.verify import verify_merge_receipt
from cluster.agents.receipts.writing import mask_secrets_in_command
from cluster.agents.take.destination import DestinationBranch, restore_interrupted_checkout
from cluster.agents.take.policy.selection import MergeCandidate, has_tree_passed_check, select_merges_to_take
from cluster.agents.take.series import AppliedChange, ChangeSeriesApplier, SeriesConflict
from cluster.agents.take.untaken import UntakenMerge, list_untaken_work
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.gate_hooks import HookRefused
from cluster.agents.workspace.message_hooks import choose_messages_accepted_by_hooks
from cluster.common.text import format_name_list, format_path_list
from cluster.git.command import Git
from cluster.runtime.file_locks import try_lock_file
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import MergeQueue


@dataclass(frozen=True, slots=True)
class TakeOptions:
    """Holds the arguments of `swoosh take`.

    ``sign`` and ``may_prompt`` control commit signing; see ``UserCommitWriter.from_checkout``.
    """

    tasks: Sequence[str] = ()
    branch: str | None = None
    dry_run: bool = False
    again: bool = False
    signoff: bool = False
    sign: bool | None = None
    may_prompt: bool = False
    runs_hooks: bool = True
    runs_check: bool = True
    check_seconds: float = CHECK_SECONDS


class TakeCheckState(StrEnum):
    """Says whether the files of the last commit that `swoosh take` makes have passed the project's check."""

    NOT_NEEDED = "not_needed"
    PASSED_IN_QUEUE = "passed_in_queue"
    DUE = "due"
    PASSED = "passed"
    SKIPPED = "skipped"


class TakenTask(msgspec.Struct, frozen=True):
    """Describes the commit that `swoosh take` makes for one task. In a dry run, ``commit`` is None."""

    task: str
    subject: str
    commit: str | None


class TakeResult(msgspec.Struct, frozen=True):
    """Describes the commits that `swoosh take` has put onto ``branch`` after the commit ``start``, or would put there
    in a dry run.

    ``undo`` is the git command that removes these commits again, or None if nothing has changed.
    """

    branch: str
    start: str
    commits: list[TakenTask]
    check: TakeCheckState = TakeCheckState.NOT_NEEDED
    signed: bool = False
    undo: str | None = None


@dataclass(frozen=True, slots=True)
class MergedWorkTaker:
    """Carries out one run of `swoosh take`.

    ``sign`` signs receipts with the user's key, and ``signer`` is the certificate chain of that key.
    """

    workspaces: WorkspaceFactory
    board: BoardSnapshot
    queue: MergeQueue
    signer: tuple[ReceiptIdentity, ...]
    sign: Sign
    options: TakeOptions
    notify: Callable[[str], None]

    async def apply_to_user_branch(self) -> TakeResult:
        """Put the selected merged work onto the user's branch.

        In a dry run, only return the commits that would be made.

        Raises:
            ValueError, RepositoryError, OSError: The branch has not moved. The message says what to do.
        """
        home = self.workspaces.home
        if self.board.rules.delivery:
            raise ValueError("this project delivers pull requests; merge them at the forge, and then use `git pull`")
        if (lock := try_lock_file(home.folder / "take.lock")) is None:
            raise ValueError("another `swoosh take` is running in this repository; wait until it has ended")
        try:
            if not self.options.dry_run and await restore_interrupted_checkout(home):
                self.notify("An earlier `swoosh take` was interrupted. The files that it had written are restored.")
            return await self._apply_to_destination(
                await DestinationBranch.from_checkout_or_new_name(home, self.options.branch)
            )
        finally:
            os.close(lock)

    @property
    def _git(self) -> Git:
        return SharedBranches(self.workspaces.home.git_folder).git

    async def _apply_to_destination(self, destination: DestinationBranch) -> TakeResult:
        options = self.options
        if not (applied := await self._apply_changes(destination)):
            return TakeResult(destination.branch, destination.start, [])
        for name in (each.work.task for each in applied):
            for finding in list_coverage_findings(self.board.tasks[name]):
                self.notify(f"Warning: for task {name}, {format_finding(finding)}")
        for warning in list_unmet_criteria_warnings(self.board):
            self.notify(warning)
        last = applied[-1].result
        await self._mention_migrations(destination, applied[-1])
        try:
            await destination.require_safe_to_move(last.commit)
        except ValueError as obstacle:
            if not options.dry_run:
                raise
            self.notify(f"Without --dry-run, the command would stop: {obstacle}.")
        user = await UserCommitWriter.from_checkout(
            destination.home.top, sign=options.sign, may_prompt=options.may_prompt
        )
        messages = await self._choose_commit_messages(destination, applied, user)
        state = self._find_check_state(last.tree)
        rows = [(each.work.task, message.partition("\n")[0]) for each, message in zip(applied, messages, strict=True)]
        if options.dry_run:
            return TakeResult(
                destination.branch, destination.start, [TakenTask(*each, None) for each in rows], state, user.signs
            )
        # Commit before the check, which may take long, while the user is still there to unlock the signing key.
        commits = await _write_commits(user, destination.start, applied, messages)
        if state is TakeCheckState.DUE:
            await self._run_check(commits[-1])
            state = TakeCheckState.PASSED
        await destination.require_safe_to_move(commits[-1])
        await self._store_receipts(applied, [destination.start, *commits], state)
        await destination.fast_forward_to(commits[-1])
        if submodules := await destination.list_changed_submodules(commits[-1]):
            command = shlex.join(["git", "submodule", "update", "--init", "--recursive", "--", *submodules])
            self.notify(f"The work has moved or added a submodule. To check that out, run in the top folder: {command}")
        taken = [TakenTask(*row, commit) for row, commit in zip(rows, commits, strict=True)]
        return TakeResult(destination.branch, destination.start, taken, state, user.signs, destination.undo_command)

    async def _mention_migrations(self, destination: DestinationBranch, last: AppliedChange) -> None:
        start = destination.start
        result = last.result.commit
        if added := await list_added_migrations(self._git, start, result):
            self.notify(f"The work has migrations, which you need to apply to your database: {format_path_list(added)}")
            if conflict := await read_migration_conflict(self._git, start, last.work.merge, result):
                others = format_path_list(conflict.others)
                self.notify(f"Warning: they were written without your {others}, so put them in order first.")

    async def _apply_changes(self, destination: DestinationBranch) -> list[AppliedChange]:
        """Apply the selected changes in the order of their merges, without moving a branch."""
        untaken = await list_untaken_work(destination.home, self.board, self.queue, destination.start)
        choice = select_merges_to_take(
            list(map(self._build_merge_candidate, untaken)), self.board.tasks, self.options.tasks
        )
        for note in choice.notes:
            self.notify(note)
        start = TrialMerge(destination.start, await self._git("rev-parse", f"{destination.start}^{{tree}}"))
        async with TrialMerger(self.workspaces) as merges:
            series = ChangeSeriesApplier(merges, self._git, untaken, start, self.board)
            result = await series.apply_selected_changes(choice.positions)
            if isinstance(result, SeriesConflict):
                earlier = await series.find_skipped_prerequisite_tasks(result, choice.positions)
                raise ValueError(self._explain_conflict(result, earlier, destination))
            if misordered := await series.find_order_conflict(result):
                raise ValueError(self._explain_conflict(misordered.change, misordered.earlier, destination))
            result, cancelled = await series.drop_tasks_and_their_reverts(result)
        if cancelled:
            self.notify(
                f"Left out, because these tasks and their reverts cancel each other: {format_name_list(cancelled)}."
            )
        for name in result.empty:
            self.notify(f"Task {name} gets no commit, because it would change nothing.")
        return result.applied

    def _build_merge_candidate(self, work: UntakenMerge) -> MergeCandidate:
        """Convert the merge ``work`` to a candidate for ``select_merges_to_take``.

        Include any reason why the merge should be left out unless the user names it. A conflict is not such a reason,
        since applying the change will report the conflicting files.
        """
        if work.doubt is None or work.doubt is UnclearWorkReason.CONFLICT or self.options.again:
            return MergeCandidate(work.task)
        return MergeCandidate(work.task, work.doubt.reason)

    def _explain_conflict(
        self, conflict: SeriesConflict, earlier: Sequence[str], destination: DestinationBranch
    ) -> str:
        work = conflict.work
        files = format_path_list(conflict.files)
        if earlier:
            arguments = [*self.options.tasks, *earlier] if self.options.tasks else ["--again"]
            command = shlex.join(
                ["swoosh", "take", *arguments, *(["--branch", destination.branch] if destination.is_new else [])]
            )
            return (
                f"task {work.task} builds on changes to {files} by {format_name_list(earlier)}; take them too: "
                f"`{command}`"
            )
        return (
            f"task {work.task} conflicts with your branch in {files}. Take other tasks by naming them, or resolve the "
            f"conflict yourself with `git {f'pull {destination.home.remote}' if destination.home.remote else 'merge'} "
            f"{self.board.rules.target or DEFAULT_TARGET_BRANCH}`. If you have already taken and edited this work: "
            f"`{REBUILD_COMMAND} --taken {work.task}`"
        )

    async def _choose_commit_messages(
        self, destination: DestinationBranch, applied: Sequence[AppliedChange], user: UserCommitWriter
    ) -> list[str]:
        repository = GitMergeRepository(destination.home, self.workspaces.clock)
        recent = await repository.history(destination.start, most=STYLE_SAMPLE_COMMITS)
        conventional = are_mostly_conventional_commits([each.subject for each in recent if len(each.parents) <= 1])
        merges = await repository.read_commits([each.work.merge for each in applied])
        submitted = {
            each.id: each.message for each in await repository.read_commits([each.parents[-1] for each in merges])
        }
        trailers = [user.sign_off_trailer] if self.options.signoff else []
        candidates = []
        for (work, _), merge in zip(applied, merges, strict=True):
            name = SubmissionReference.from_commit(work.task, merge.submitted_commit)
            task = self.board.tasks[work.task]
            texts = submitted[merge.parents[-1]], merge.message
            candidates.append(
                (name, build_candidate_commit_messages(name, task, *texts, conventional=conventional, more=trailers))
            )
        if self.options.dry_run or not self.options.runs_hooks:
            return [messages[0] for _, messages in candidates]
        proposed = [(name.task, messages) for name, messages in candidates]
        try:
            accepted = await choose_messages_accepted_by_hooks(
                self.workspaces, self.board.rules, destination.start, destination.branch, user.identity, proposed
            )
        except HookRefused as refusal:
            raise ValueError(
                f"{refusal}\nIf it wants a sign-off, add --signoff. Otherwise add --no-verify, and reword the commits "
                "with `git rebase -i`"
            ) from None
        return [ensure_change_trailer(name, message) for (name, _), message in zip(candidates, accepted, strict=True)]

    def _find_check_state(self, tree: str) -> TakeCheckState:
        if not self.board.rules.check:
            return TakeCheckState.NOT_NEEDED
        if has_tree_passed_check(tree, self.board.rules, self.queue, self.board.tasks):
            return TakeCheckState.PASSED_IN_QUEUE
        return TakeCheckState.DUE if self.options.runs_check else TakeCheckState.SKIPPED

    async def _run_check(self, commit: str) -> None:
        rules = self.board.rules
        self.notify(
            "These files were never checked together. "
            f"Running `{format_command_on_one_line(mask_secrets_in_command(rules.check))}`."
        )
        result = await run_check(self.workspaces, commit, rules, self.options.check_seconds)
        if not result.passed:
            cause = "need a task that you have not chosen" if self.options.tasks else "not fit your latest commits"
            raise ValueError(f"{result.text}\nThe work may {cause}. To take it anyway, add --no-check")

    async def _store_receipts(
        self, applied: Sequence[AppliedChange], commits: Sequence[str], state: TakeCheckState
    ) -> None:
        """Store a signed receipt for each ``applied`` change. It records the change's id on the user's branch.

        ``commits`` lists the parent of the first new commit, followed by the new commits.
        """
        passed = None
        if state in (TakeCheckState.PASSED, TakeCheckState.PASSED_IN_QUEUE):
            passed = PassedCheck(mask_secrets_in_command(self.board.rules.check), applied[-1].result.tree)
        merges = await read_raw_commits(self._git, [each.work.merge for each in applied])
        changes = await compute_change_fingerprints(self._git, list(pairwise(commits)))
        receipts = [
            sign_change_receipt(merge, [change], self.signer, self.sign, passed)
            for merge, change in zip(merges.values(), changes, strict=True)
            # An old merge has no receipt, and that of a rewritten merge is no longer valid.
            if verify_merge_receipt(merge, {})[0]
        ]
        if receipts:
            await ReceiptStore(self.workspaces.home.git_folder).add_receipts(receipts)


async def _write_commits(
    user: UserCommitWriter, start: str, applied: Sequence[AppliedChange], messages: Sequence[str]
) -> list[str]:
    commits = [start]
    try:
        for each, message in zip(applied, messages, strict=True):
            commits.append(await user.write_commit(each.result.tree, commits[-1], message))
    except SigningFailed as error:
        raise ValueError(f"{error}\nMake sure that `git commit -S` works here, or add --no-gpg-sign") from None
    return commits[1:]
