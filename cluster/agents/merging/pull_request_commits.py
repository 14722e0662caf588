"""Uses git to write the commits of pull requests in the user's name, and to store their receipts."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from cluster.agents.git.branches import SharedBranches, format_task_branch_name
from cluster.agents.git.change_id import compute_change_fingerprints
from cluster.agents.git.user_commits import SigningFailed, UserCommitWriter
from cluster.agents.policy.commits.model import CommitChange, CommitSigningSettings
from cluster.agents.receipts.change_format import Sign, sign_change_receipt
from cluster.agents.receipts.format import RawCommit, ReceiptIdentity, parse_receipt
from cluster.agents.receipts.history import read_raw_commits
from cluster.agents.receipts.store import ReceiptStore
from cluster.agents.receipts.verify import verify_merge_receipt
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.gate_hooks import HookRefused
from cluster.agents.workspace.message_hooks import choose_messages_accepted_by_hooks
from cluster.git.command import MERGER_NAME, Git, GitError, build_author_variables
from cluster.runtime.clock import wait_for_future_or_deadline
from cluster.runtime.together import cancel_and_wait
from swoosh.state import TaskRules

SIGNING_TIMEOUT_SECONDS = 60.0
"""Limits how long signing a commit may take. A signing program that takes longer is assumed to be waiting for a
person.
"""
_AUTHOR_FORMATS_BY_VARIABLE = {"GIT_AUTHOR_NAME": "%an", "GIT_AUTHOR_EMAIL": "%ae", "GIT_AUTHOR_DATE": "%aI"}


class GitPullRequestCommits:
    """Implements the protocol ``PullRequestCommits`` with git. The protocol describes the methods."""

    def __init__(self, workspaces: WorkspaceFactory) -> None:
        self._workspaces = workspaces
        self._home = workspaces.home
        self._branches = SharedBranches(self._home.git_folder, self._home.remote)
        self._git = self._branches.git
        self._receipts = ReceiptStore(self._home.git_folder)

    async def read_signing_settings(self) -> CommitSigningSettings:
        """Read the git settings ``swoosh.sign`` and ``commit.gpgSign``."""
        swoosh_sign, gpg_sign = [
            (await self._git.run_yes_no_command("config", "--type=bool", "--get", name))[1]
            for name in ("swoosh.sign", "commit.gpgSign")
        ]
        return CommitSigningSettings(swoosh_sign == "true" if swoosh_sign else None, gpg_sign == "true")

    async def choose_message_accepted_by_hooks(
        self, task: str, base: str, rules: TaskRules, messages: Sequence[str]
    ) -> str | None:
        """Return the first of these messages that the git hooks of ``base`` accept, or None if they accept none."""
        identity = (await self._open_commit_writer(sign=False)).identity
        try:
            accepted = await choose_messages_accepted_by_hooks(
                self._workspaces, rules, base, format_task_branch_name(task), identity, [(task, messages)]
            )
        except HookRefused:
            return None
        return accepted[0]

    async def write(self, tree: str, parent: str, message: str, *, sign: bool, author_of: str | None = None) -> str:
        """Write a commit as the user, without moving a branch. See ``PullRequestCommits.write``."""
        user = await self._open_commit_writer(sign=sign)
        clock = self._workspaces.clock
        if author_of:
            layout = "--format=" + "".join(f"{each}%x00" for each in _AUTHOR_FORMATS_BY_VARIABLE.values())
            arguments = ("rev-list", "--no-walk", "--no-commit-header", "--encoding=UTF-8", layout, author_of)
            author = dict(
                zip(_AUTHOR_FORMATS_BY_VARIABLE, await self._git.read_nul_terminated_entries(*arguments), strict=True)
            )
            user = replace(
                user, git=user.git.with_variables(**{name: value for name, value in author.items() if value})
            )
        if not sign:
            return await user.write_commit(tree, parent, message)
        writing = asyncio.ensure_future(user.write_commit(tree, parent, message))
        try:
            if not await wait_for_future_or_deadline(clock, clock.monotonic() + SIGNING_TIMEOUT_SECONDS, writing):
                raise SigningFailed(f"git's signing program has not answered for {SIGNING_TIMEOUT_SECONDS:g} s")
            return writing.result()
        finally:
            await cancel_and_wait([writing])

    async def _open_commit_writer(self, *, sign: bool) -> UserCommitWriter:
        """Return a writer of commits in the user's name.

        If git knows no user, as for a helper on a server, the writer commits in the merger's name.
        """
        try:
            return await UserCommitWriter.from_checkout(self._home.top, sign=sign)
        except GitError as error:
            if sign:
                raise SigningFailed(str(error)) from None
        variables = build_author_variables(MERGER_NAME)
        identity = {name: value for name, value in variables.items() if not name.startswith("GIT_CONFIG")}
        return UserCommitWriter(Git(self._home.top, variables=variables), identity, signs=False)

    async def back_up_submission_on_remote(self, task: str, commit: str) -> None:
        """Push a submission to a separate ref, so that other machines can fetch it after the task's branch moves."""
        await self._branches.back_up_submission_on_remote(task, commit)

    async def store_receipt_for_changes(self, merge: str, changes: Sequence[CommitChange], sign: Sign) -> None:
        """Store and share a signed statement that the receipt of ``merge`` also covers these changes."""
        (commit,) = (await read_raw_commits(self._git, [merge])).values()
        await self._sign_and_store_receipt(commit, changes, parse_receipt(commit).receipt.identities, sign)

    async def extend_submission_receipt(
        self, task: str, submission: str, change: CommitChange, signer: tuple[ReceiptIdentity, ...], sign: Sign
    ) -> None:
        """Store and share a signed statement that a submission's receipt also covers one more change."""
        with suppress(GitError):
            await self._receipts.fetch_from_remote(self._home.remote)
        for stored in await self._receipts.read():
            merge = verify_merge_receipt(stored.content.merge, {})[0] if stored.name.task == task else None
            if merge and merge.submission == submission:
                await self._sign_and_store_receipt(stored.content.merge, [change], signer, sign)
                return

    async def _sign_and_store_receipt(
        self, merge: RawCommit, changes: Sequence[CommitChange], signer: tuple[ReceiptIdentity, ...], sign: Sign
    ) -> None:
        fingerprints = await compute_change_fingerprints(
            self._git, [(each.before, each.after) for each in changes if each.before]
        )
        await self._receipts.add_receipts([sign_change_receipt(merge, fingerprints, signer, sign)])
        with suppress(GitError):  # a remote may accept only branches; the next push includes this receipt
            await self._receipts.push_to_remote(self._home.remote)
