"""Talks to a git remote. Every push of SWOOSH goes through ``SharedRemote.push``, which scans it first.

If the remote denies access, the call is retried once, provided that there is a new token.
"""

import os
import re
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path
from typing import NamedTuple

from cluster.agents.git import outgoing
from cluster.agents.git.fetch_folder import FetchFolder, create_fetch_folder
from cluster.agents.git.push_guard import explain_push_ban
from cluster.agents.git.remote_reads import get_remote_reads
from cluster.agents.interfaces import RemoteUnavailable
from cluster.agents.policy.submissions.pushes import (
    SECRETS_ONLY_SCAN,
    PushScanOptions,
    RemoteFailureCause,
    classify_remote_failure,
    extract_remote_message,
)
from cluster.git.command import Git, GitError, find_git_command_name
from cluster.git.credentials import FORGE_CREDENTIALS
from cluster.runtime.git_dns import build_git_address_options, find_git_lookup_problem
from cluster.runtime.together import run_until_first_ends
from swoosh.client import ClientError, Unavailable

_SWOOSH_BRANCHES_PATTERN = "refs/heads/swoosh/*"
_REMEMBERED_TIPS_MAX = 200
UNKNOWN_COMMIT_PATTERN = re.compile(
    r"not our ref|unadvertised object|(?:find|no such) remote ref|want \w+ not valid|unable to find", re.IGNORECASE
)
"""Matches a remote's error if it lacks a requested commit, or serves only commits that are on branches."""
FIRST_DATA_SECONDS = 60.0
RETRY_FIRST_DATA_SECONDS = 900.0
"""These limit the wait for a fetch's first data. A retry gets longer, since the remote may be building a huge pack."""
_FETCHED_REFS = "refs/worktree/"
_INVALID_REF_PATTERN = re.compile(r"[\x00-\x20\x7f~^:?\[\\]|\.\.|@\{|/[./]|/$|\.lock/")
_FETCH_COMMAND = (
    *("-c", f"core.hooksPath={os.devnull}", "fetch", "--quiet", "--no-tags", "--no-prune", "--no-write-fetch-head"),
    *("--no-auto-gc", "--no-write-commit-graph", "--refmap=", "--"),
)
ADDRESS_CHECKS: dict[tuple[Path, str], Callable[[], Awaitable[None]]] = {}
"""Maps a repository's folder and remote to a call that corrects the remote's address before git uses it, or raises."""


class GitRemoteUnavailable(GitError, RemoteUnavailable):
    """The git remote did not respond. The call may be retried."""


class PushNotCompleted(GitError):
    """Reports that the remote refused a call, and that a retry would not help.

    ``reason`` is a text that may be shown on the task board.
    """

    def __init__(self, text: str, reason: str) -> None:
        super().__init__(text)
        self.reason = reason


class RemoteAccessRefused(PushNotCompleted):
    """The remote refuses the token, the account or the branch, regardless of the commits."""


class PushContentRefused(PushNotCompleted):
    """Reports that the git remote refuses the content of the pushed commits."""


class PushBlockedByScan(PushNotCompleted):
    """Nothing was pushed, because the scan found a likely secret or a change to a CI file."""

    def __init__(self, text: str, findings: Sequence[str]) -> None:
        super().__init__(text, "; ".join(findings))
        self.findings = tuple(findings)


class PushBanned(PushNotCompleted):
    """Nothing was pushed, because nothing at all may be pushed now, as in a quarantine."""


async def raise_if_pushes_banned() -> None:
    """Raise ``PushBanned`` in a quarantine, and ``GitRemoteUnavailable`` while the cluster cannot say."""
    try:
        reason = await explain_push_ban()
    except Unavailable as error:
        raise GitRemoteUnavailable(f"nothing is pushed before the cluster responds: {error}") from None
    except ClientError as error:
        reason = f"the board cannot be read: {error}"
    if reason:
        raise PushBanned(f"nothing was pushed, because {reason}", reason)


class RefUpdate(NamedTuple):
    """Requests that a ref of the remote points to ``commit``, or is deleted if ``commit`` is empty.

    If ``old`` is a commit, the ref must still point to that commit. If ``old`` is empty, the ref must not exist. If
    ``old`` is None, the update must be a fast-forward.
    """

    ref: str
    commit: str
    old: str | None = None


class SharedRemote:
    """Fetches from and pushes to the remote ``name`` of the repository in which ``git`` runs.

    Its methods raise ``GitRemoteUnavailable`` or ``PushNotCompleted``.
    """

    def __init__(self, git: Git, name: str) -> None:
        self._git = git
        self._name = name
        self.reads = get_remote_reads(git.folder, name)
        self._git_folder: Path | None = None
        self._url: str | None = None
        self._last_tips: dict[str, str] = {}
        """The last known commit of each ref of the remote, newest last. A scan stops at these commits."""

    async def fetch_ref_tips(self, *patterns: str) -> dict[str, str]:
        """Fetch the refs that match a pattern, and return {ref: commit}.

        `git ls-remote` would download every ref, while a fetch asks only for those that begin like its refspecs. Each
        refspec has a wildcard, since a missing ref would otherwise be an error.
        """
        globs = sorted({each.partition("*")[0] + "*" for each in patterns if not _INVALID_REF_PATTERN.search(each)})
        if not globs:
            return {}
        fetched = await self._fetch(tuple(f"+{each}:{_FETCHED_REFS}{each}" for each in globs))
        tips = {ref: commit for ref, commit in fetched.items() if any(fnmatchcase(ref, each) for each in patterns)}
        self.reads.record_tips(patterns, tips)
        self._remember_tips(tips)
        return tips

    async def read_default_branch_ref(self) -> str | None:
        """Return the ref of the remote's default branch, if it has one. This lists all refs, so do not poll it."""
        listed = await self._run_with_token_renewal("ls-remote", "--symref", "--", self._name, "HEAD")
        return listed.partition("\t")[0].removeprefix("ref: ") if listed.startswith("ref: ") else None

    async def fetch_commits(self, *names: str) -> None:
        """Fetch commits without moving any ref."""
        await self._fetch(names)

    async def push(
        self, updates: Sequence[RefUpdate], scan: PushScanOptions = SECRETS_ONLY_SCAN, *options: str
    ) -> None:
        """Scan the commits that the remote lacks, and push them. ``options`` are passed to `git push`."""
        if "--dry-run" not in options:
            await raise_if_pushes_banned()
        await self.raise_if_push_unsafe(updates, scan)
        leases = [f"--force-with-lease={each.ref}:{each.old}" for each in updates if each.old is not None]
        for ref, commit, old in () if "--dry-run" in options else updates:
            if commit and await self._uses_lfs(commit):  # Git LFS uploads in the pre-push hook, which we skip
                line = f"{ref} {commit} {ref} {old or '0' * len(commit)}\n"
                await self._run_with_token_renewal("lfs", "pre-push", self._name, send=line)
        refspecs = [f"{each.commit}:{each.ref}" for each in updates]
        await self._run_with_token_renewal(
            "push", "--quiet", "--no-verify", *options, *leases, "--", self._name, *refspecs
        )

    async def raise_if_push_unsafe(self, updates: Sequence[RefUpdate], scan: PushScanOptions) -> None:
        """Raise ``PushBlockedByScan`` if ``updates`` would publish a likely secret, or a change to a CI file.

        Ignore content that the remote already has. Mergers make new commits from work whose push an operator has
        already allowed.
        """
        git = self._git
        commits = [each.commit for each in updates if each.commit]
        replaced = [each.old for each in updates if each.old]
        tracked = f"--remotes={self._name}"
        excluded = [*scan.cleared, *replaced, *self._last_tips.values()]
        scan_commits = partial(outgoing.scan_commits_before_push, git, commits, finds_ci_files=scan.withholds_ci_files)
        if not commits or not (await scan_commits(excluded, tracked)).blocking_reasons:
            return
        tips = list[str]()
        with suppress(RemoteAccessRefused):  # then all findings count
            tips += dict.fromkeys((await self.fetch_ref_tips(_SWOOSH_BRANCHES_PATTERN)).values())
        findings = await scan_commits([*excluded, *tips], tracked)
        findings = await outgoing.drop_published_findings(git, findings, tips)
        if findings.leaks and replaced:
            published = await outgoing.scan_commits_before_push(git, replaced, commits)
            findings = findings.exclude_findings({each.secret.value for each in published.leaks})
        if reasons := findings.blocking_reasons:
            refspecs = " ".join(f"{each.commit}:{each.ref}" for each in updates if each.commit)
            advice = f"If that is fine, push it yourself: git push {self._name} {refspecs}"
            raise PushBlockedByScan(f"nothing was pushed, because {'; '.join(reasons)}. {advice}", reasons)

    async def _fetch(self, refspecs: tuple[str, ...]) -> dict[str, str]:
        """Fetch unless the same fetch is backing off. Return the remote's refs that ``refspecs`` have stored."""
        failure = self.reads.find_failure(refspecs)
        if failure and self.reads.clock.monotonic() < failure.retry_at:
            raise GitRemoteUnavailable(failure.message)
        if self._git_folder is None:
            self._git_folder = Path(await self._git("rev-parse", "--path-format=absolute", "--git-common-dir"))
        try:
            with create_fetch_folder(self._git_folder) as folder:
                await self._fetch_into(folder, refspecs, RETRY_FIRST_DATA_SECONDS if failure else FIRST_DATA_SECONDS)
                listed = await self._git(
                    "for-each-ref", "--format=%(objectname) %(refname)", _FETCHED_REFS, **folder.variables
                )
                has_new_objects = bool(folder.list_received_files())
                folder.move_objects_to_clone()
        except OSError as error:
            raise GitRemoteUnavailable(f"git fetch: the objects cannot be stored: {error}") from None
        if has_new_objects and not FORGE_CREDENTIALS.find_login(self._git.folder):  # as a plain fetch would
            await self._git.does_command_succeed("maintenance", "run", "--auto", "--quiet")
        rows = (line.split(" ") for line in listed.split("\n") if line)
        return {ref.removeprefix(_FETCHED_REFS): commit for commit, ref in rows}

    async def _fetch_into(self, folder: FetchFolder, refspecs: tuple[str, ...], seconds: float) -> None:
        async def fail_if_silent() -> None:
            while True:
                await self.reads.clock.sleep(seconds)
                if not folder.list_received_files():
                    raise GitRemoteUnavailable(f"git fetch: {self._name} has sent no commit within {seconds:g} s")

        try:
            fetching = self._run_with_token_renewal(*_FETCH_COMMAND, self._name, *refspecs, **folder.variables)
            await run_until_first_ends(fetching, fail_if_silent())
        except GitError as error:
            self.reads.forget_tips()
            if isinstance(error, GitRemoteUnavailable) and not UNKNOWN_COMMIT_PATTERN.search(str(error)):
                self.reads.record_failure(refspecs, str(error), has_received_data=bool(folder.list_received_files()))
            raise
        self.reads.record_success(refspecs)

    def _remember_tips(self, tips: dict[str, str]) -> None:
        others = [each for each in self._last_tips.items() if each[0] not in tips]
        self._last_tips = dict([*others[-_REMEMBERED_TIPS_MAX:], *tips.items()])

    async def _uses_lfs(self, commit: str) -> bool:
        """Return whether Git LFS is installed, and the attributes in this commit assign files to it."""
        is_set_up = await self._git.does_command_succeed("config", "--get", "filter.lfs.clean")
        return is_set_up and await self._git.does_command_succeed(
            "grep", "--quiet", "filter=lfs", commit, "--", "*.gitattributes"
        )

    async def _run_with_token_renewal(self, *arguments: str, send: str = "", **variables: str) -> str:
        if check_address := ADDRESS_CHECKS.get((self._git.folder, self._name)):
            await check_address()
        used = FORGE_CREDENTIALS.find_login(self._git.folder)
        try:
            return await self._run_git_and_classify_error(arguments, send, variables)
        except RemoteAccessRefused:
            if await FORGE_CREDENTIALS.renew_login(self._git.folder) == used:
                raise
        return await self._run_git_and_classify_error(arguments, send, variables)

    async def _run_git_and_classify_error(self, arguments: Sequence[str], send: str, variables: dict[str, str]) -> str:
        try:
            self._url = self._url or await self._git("ls-remote", "--get-url", "--", self._name)
            return await self._git(*await build_git_address_options(self._url), *arguments, send=send, **variables)
        except GitError as error:
            message = FORGE_CREDENTIALS.remove_tokens(str(error))
        if "[remote rejected]" not in message and (problem := find_git_lookup_problem(message)):
            raise GitRemoteUnavailable(f"git {find_git_command_name(tuple(arguments))}: {problem}")
        match classify_remote_failure(message):
            case RemoteFailureCause.AWAY:
                raise GitRemoteUnavailable(message)
            case RemoteFailureCause.ACCESS:
                raise RemoteAccessRefused(message, extract_remote_message(message))
            case RemoteFailureCause.CONTENT:
                reason = f"the remote refuses to take this work, and says:\n{extract_remote_message(message)}"
                raise PushContentRefused(reason, reason)
