"""Takes merged tasks: applies their changes, writes the commits, checks the result, and only then moves the branch.

It records nothing in the log. Mergers learn what was taken from the trailers on the user's branch.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from itertools import pairwise

import msgspec

from cluster.agents.checks.running import run_check
from cluster.agents.following.policy.texts import REBUILD
from cluster.agents.following.policy.work import Doubt
from cluster.agents.git.branches import Branches
from cluster.agents.git.change_id import compute_fingerprints
from cluster.agents.git.command import Git
from cluster.agents.git.user_commits import SigningFailed, UserCommitWriter
from cluster.agents.merging.interfaces import TrialMerge
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.merging.trial_merges import TrialMerges
from cluster.agents.names import try_lock
from cluster.agents.policy.commits.change_trailer import ChangeName
from cluster.agents.policy.commits.user_messages import SUBJECTS_READ, are_conventional, messages_for, naming
from cluster.agents.policy.merging.target import TARGET
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.agents.policy.text import listed, named_files
from cluster.agents.receipts.change_format import PassedCheck, Sign, signed_receipt
from cluster.agents.receipts.format import Identity
from cluster.agents.receipts.history import read_commits
from cluster.agents.receipts.store import ReceiptStore
from cluster.agents.receipts.text import command_line
from cluster.agents.receipts.verify import verify
from cluster.agents.receipts.writing import without_secrets
from cluster.agents.take.destination import Destination, restore_checkout
from cluster.agents.take.policy.selection import Offer, choose, has_passed
from cluster.agents.take.series import Applied, Misfit, Series
from cluster.agents.take.untaken import Untaken, untaken_work
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.gate_hooks import HookRefused
from cluster.agents.workspace.message_hooks import accepted_messages
from swoosh.client.tasks import Seen
from swoosh.state import MergeQueue


@dataclass(frozen=True, slots=True)
class Request:
    """The arguments of `swoosh take`. ``sign`` and ``may_prompt`` are as in ``UserCommitWriter.from_checkout``."""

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


class CheckState(StrEnum):
    """Whether the files of the last commit have passed the project's check."""

    NOT_NEEDED = "not_needed"
    PASSED_IN_QUEUE = "passed_in_queue"
    DUE = "due"
    PASSED = "passed"
    SKIPPED = "skipped"


class TakenTask(msgspec.Struct, frozen=True):
    """The commit for one task. A dry run makes none."""

    task: str
    subject: str
    commit: str | None


class Taken(msgspec.Struct, frozen=True):
    """What was put onto ``branch`` after the commit ``start``, or would be. ``undo`` is None if nothing has changed."""

    branch: str
    start: str
    commits: list[TakenTask]
    check: CheckState = CheckState.NOT_NEEDED
    signed: bool = False
    undo: str | None = None


@dataclass(frozen=True, slots=True)
class Taker:
    """One run of the command. The user's key has the certificates ``signer``, and signs receipts with ``sign``."""

    workspaces: Workspaces
    board: Seen
    queue: MergeQueue
    signer: tuple[Identity, ...]
    sign: Sign
    request: Request
    say: Callable[[str], None]

    async def take(self) -> Taken:
        """Take the work, or say what would be taken.

        Raises:
            ValueError, RepositoryError, OSError: the branch has not moved; the text says what to do.
        """
        home = self.workspaces.home
        if self.board.rules.delivery:
            raise ValueError("this project delivers pull requests; merge them at the forge, and then use `git pull`")
        if (lock := try_lock(home.folder / "take.lock")) is None:
            raise ValueError("another `swoosh take` is running in this repository; wait until it has ended")
        try:
            if not self.request.dry_run and await restore_checkout(home):
                self.say("An earlier `swoosh take` was interrupted. The files that it had written are restored.")
            return await self._take(await Destination.find(home, self.request.branch))
        finally:
            os.close(lock)

    @property
    def _git(self) -> Git:
        return Branches(self.workspaces.home.git_folder).git

    async def _take(self, to: Destination) -> Taken:
        request = self.request
        if not (applied := await self._apply(to)):
            return Taken(to.branch, to.start, [])
        last = applied[-1].result
        try:
            await to.require_ready(last.commit)
        except ValueError as obstacle:
            if not request.dry_run:
                raise
            self.say(f"Without --dry-run, the command would stop: {obstacle}.")
        user = await UserCommitWriter.from_checkout(to.home.top, sign=request.sign, may_prompt=request.may_prompt)
        messages, state = await self._messages(to, applied, user), self._check_state(last.tree)
        rows = [(each.work.task, message.partition("\n")[0]) for each, message in zip(applied, messages, strict=True)]
        if request.dry_run:
            return Taken(to.branch, to.start, [TakenTask(*each, None) for each in rows], state, user.signs)
        commits = await _commit(user, to.start, applied, messages)  # before the check, while the user is still there
        if state is CheckState.DUE:
            await self._check(commits[-1])
            state = CheckState.PASSED
        await to.require_ready(commits[-1])
        await self._store_receipts(applied, [to.start, *commits], state)
        await to.move_to(commits[-1])
        taken = [TakenTask(*row, commit) for row, commit in zip(rows, commits, strict=True)]
        return Taken(to.branch, to.start, taken, state, user.signs, to.undo_command)

    async def _apply(self, to: Destination) -> list[Applied]:
        """Apply the chosen changes in the order of their merges, on no branch."""
        untaken = await untaken_work(to.home, self.board, self.queue, to.start)
        choice = choose(list(map(self._offer, untaken)), self.board.tasks, self.request.tasks)
        for note in choice.notes:
            self.say(note)
        start = TrialMerge(to.start, await self._git("rev-parse", f"{to.start}^{{tree}}"))
        async with TrialMerges(self.workspaces) as merges:
            series = Series(merges, self._git, untaken, start, self.board)
            result = await series.apply(choice.positions)
            if isinstance(result, Misfit):
                raise ValueError(self._explain(result, await series.needed_for(result, choice.positions), to))
            result, cancelled = await series.without_reverted(result)
        if cancelled:
            self.say(f"Left out, because these tasks and their reverts cancel each other: {listed(cancelled)}.")
        for name in result.empty:
            self.say(f"Task {name} gets no commit, because it would change nothing.")
        return result.applied

    def _offer(self, work: Untaken) -> Offer:
        """A conflict is no reason to leave work out unasked. Applying it says which files are concerned."""
        if work.doubt is None or work.doubt is Doubt.CONFLICT or self.request.again:
            return Offer(work.task)
        return Offer(work.task, work.doubt.reason)

    def _explain(self, misfit: Misfit, earlier: Sequence[str], to: Destination) -> str:
        work, files = misfit.work, named_files(misfit.files)
        if earlier:
            words = [*self.request.tasks, *earlier] if self.request.tasks else ["--again"]
            command = shlex.join(["swoosh", "take", *words, *(["--branch", to.branch] if to.is_new else [])])
            return f"task {work.task} builds on changes to {files} by {listed(earlier)}; take them too: `{command}`"
        return (
            f"task {work.task} conflicts with your branch in {files}. Take other tasks by naming them, or resolve the "
            f"conflict yourself with `git {f'pull {to.home.remote}' if to.home.remote else 'merge'} "
            f"{self.board.rules.target or TARGET}`. If you have already taken and edited this work: "
            f"`{REBUILD} --taken {work.task}`"
        )

    async def _messages(self, to: Destination, applied: Sequence[Applied], user: UserCommitWriter) -> list[str]:
        repository = GitMergeRepository(to.home, self.workspaces.clock)
        recent = await repository.history(to.start, most=SUBJECTS_READ)
        conventional = are_conventional([each.subject for each in recent if len(each.parents) <= 1])
        merges = await repository.read_commits([each.work.merge for each in applied])
        submitted = {
            each.id: each.message for each in await repository.read_commits([each.parents[-1] for each in merges])
        }
        more, candidates = [user.sign_off] if self.request.signoff else [], []
        for (work, _), merge in zip(applied, merges, strict=True):
            name, task = ChangeName.of(work.task, merge.submission), self.board.tasks[work.task]
            texts = submitted[merge.parents[-1]], merge.message
            candidates.append((name, messages_for(name, task, *texts, conventional=conventional, more=more)))
        if self.request.dry_run or not self.request.runs_hooks:
            return [messages[0] for _, messages in candidates]
        asked = [(name.task, messages) for name, messages in candidates]
        try:
            found = await accepted_messages(
                self.workspaces, self.board.rules, to.start, to.branch, user.identity, asked
            )
        except HookRefused as refusal:
            raise ValueError(
                f"{refusal}\nIf it wants a sign-off, add --signoff. Otherwise add --no-verify, and reword the commits "
                "with `git rebase -i`"
            ) from None
        return [naming(name, message) for (name, _), message in zip(candidates, found, strict=True)]

    def _check_state(self, tree: str) -> CheckState:
        if not self.board.rules.check:
            return CheckState.NOT_NEEDED
        if has_passed(tree, self.board.rules, self.queue, self.board.tasks):
            return CheckState.PASSED_IN_QUEUE
        return CheckState.DUE if self.request.runs_check else CheckState.SKIPPED

    async def _check(self, commit: str) -> None:
        rules = self.board.rules
        self.say(f"These files were never checked together. Running `{command_line(without_secrets(rules.check))}`.")
        result = await run_check(self.workspaces, commit, rules, self.request.check_seconds)
        if not result.passed:
            cause = "need a task that you have not chosen" if self.request.tasks else "not fit your latest commits"
            raise ValueError(f"{result.text}\nThe work may {cause}. To take it anyway, add --no-check")

    async def _store_receipts(self, applied: Sequence[Applied], commits: Sequence[str], state: CheckState) -> None:
        """Sign the id that each change has on the user's branch. ``commits`` begins with the one before the first."""
        passed = None
        if state in (CheckState.PASSED, CheckState.PASSED_IN_QUEUE):
            passed = PassedCheck(without_secrets(self.board.rules.check), applied[-1].result.tree)
        merges = await read_commits(self._git, [each.work.merge for each in applied])
        changes = await compute_fingerprints(self._git, list(pairwise(commits)))
        receipts = [
            signed_receipt(merge, [change], self.signer, self.sign, passed)
            for merge, change in zip(merges.values(), changes, strict=True)
            if verify(merge, {})[0]  # an old merge has no receipt, and that of a rewritten one no longer fits
        ]
        if receipts:
            await ReceiptStore(self.workspaces.home.git_folder).add(receipts)


async def _commit(user: UserCommitWriter, start: str, applied: Sequence[Applied], messages: Sequence[str]) -> list[str]:
    commits = [start]
    try:
        for each, message in zip(applied, messages, strict=True):
            commits.append(await user.commit(each.result.tree, commits[-1], message))
    except SigningFailed as error:
        raise ValueError(f"{error}\nMake sure that `git commit -S` works here, or add --no-gpg-sign") from None
    return commits[1:]
