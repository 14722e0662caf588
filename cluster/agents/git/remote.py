"""The calls to a git remote. Every push of SWOOSH goes through ``SharedRemote.push``, which scans it first.

A call that the remote refuses for lack of access is repeated once if there is a new token.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from cluster.agents.credentials import HELD
from cluster.agents.git import outgoing
from cluster.agents.git.command import Git, GitError
from cluster.agents.interfaces import RemoteAway
from cluster.agents.policy.submissions.pushes import SECRETS_ONLY, Failure, Scan, failure_in, remotes_words

_OUR_BRANCHES = "refs/heads/swoosh/*"
_TIPS_KEPT = 200


class Away(GitError, RemoteAway):
    """The remote did not answer."""


class NotPushed(GitError):
    """The same call would fail again. ``reason`` says why, and is fit for the board."""

    def __init__(self, text: str, reason: str) -> None:
        super().__init__(text)
        self.reason = reason


class AccessRefused(NotPushed):
    """The remote refuses the token, the account or the branch, whatever the commits are."""


class ContentRefused(NotPushed):
    """The remote refuses these commits."""


class Withheld(NotPushed):
    """The scan has found something, so nothing was sent."""

    def __init__(self, text: str, findings: Sequence[str]) -> None:
        super().__init__(text, "; ".join(findings))
        self.findings = tuple(findings)


class Update(NamedTuple):
    """Points a ref of the remote to ``commit``; an empty one deletes it.

    With ``old``, the ref must be there, or be missing if that is empty. Without it, the ref only moves forwards.
    """

    ref: str
    commit: str
    old: str | None = None


class SharedRemote:
    """The remote ``name`` of the repository in which ``git`` runs. Its methods raise ``Away`` or ``NotPushed``."""

    def __init__(self, git: Git, name: str) -> None:
        self._git, self._name = git, name
        self._seen: dict[str, str] = {}
        """The commits at which refs of the remote were last seen, newest last. A scan ends at these."""

    async def tips(self, *patterns: str) -> dict[str, str]:
        """{ref: commit} for the refs that match, which are fetched. If one is deleted meanwhile, it is ``Away``."""
        listed = await self._call("ls-remote", "--", self._name, *patterns)
        found = {ref: commit for commit, ref in map(str.split, listed.splitlines())}
        if found:
            await self.fetch(*found)
        self._note(found)
        return found

    async def default_ref(self) -> str | None:
        """The ref of its default branch, if it has one."""
        listed = await self._call("ls-remote", "--symref", "--", self._name, "HEAD")
        return listed.partition("\t")[0].removeprefix("ref: ") if listed.startswith("ref: ") else None

    async def fetch(self, *names: str) -> None:
        """Get commits without moving any ref."""
        await self._call("fetch", "--quiet", "--no-tags", "--no-write-fetch-head", "--refmap=", self._name, *names)

    async def push(self, updates: Sequence[Update], scan: Scan = SECRETS_ONLY, *options: str) -> None:
        """Scan what the remote lacks, and push it. ``options`` are those of `git push`."""
        await self.check(updates, scan)
        leases = [f"--force-with-lease={each.ref}:{each.old}" for each in updates if each.old is not None]
        for ref, commit, old in () if "--dry-run" in options else updates:
            if commit and await self._uses_lfs(commit):  # Git LFS uploads in the pre-push hook, which we skip
                line = f"{ref} {commit} {ref} {old or '0' * len(commit)}\n"
                await self._call("lfs", "pre-push", self._name, send=line)
        refspecs = [f"{each.commit}:{each.ref}" for each in updates]
        await self._call("push", "--quiet", "--no-verify", *options, *leases, "--", self._name, *refspecs)

    async def check(self, updates: Sequence[Update], scan: Scan) -> None:
        """Raise ``Withheld`` if these updates would publish a likely secret, or a change to a protected CI file.

        What the remote has already is no finding: mergers make new commits of work that an operator has allowed.
        """
        git, commits = self._git, [each.commit for each in updates if each.commit]
        replaced, tracked = [each.old for each in updates if each.old], f"--remotes={self._name}"
        known = [*scan.cleared, *replaced, *self._seen.values()]
        if not commits or not (await outgoing.find(git, commits, known, scan.protected, tracked)).reasons:
            return
        tips = list[str]()
        with suppress(AccessRefused):  # then all findings count
            tips += dict.fromkeys((await self.tips(_OUR_BRANCHES)).values())
        found = await outgoing.find(git, commits, [*known, *tips], scan.protected, tracked)
        found = await outgoing.not_in(git, found, tips)
        if found.leaks and replaced:
            published = await outgoing.find(git, replaced, commits, ())
            found = found.without({each.secret.value for each in published.leaks})
        if reasons := found.reasons:
            by_hand = " ".join(f"{each.commit}:{each.ref}" for each in updates if each.commit)
            advice = f"If that is fine, push it yourself: git push {self._name} {by_hand}"
            raise Withheld(f"nothing was pushed, because {'; '.join(reasons)}. {advice}", reasons)

    def _note(self, tips: dict[str, str]) -> None:
        others = [each for each in self._seen.items() if each[0] not in tips]
        self._seen = dict([*others[-_TIPS_KEPT:], *tips.items()])

    async def _uses_lfs(self, commit: str) -> bool:
        """Whether Git LFS is installed, and the attributes of this commit give files to it."""
        is_set_up = await self._git.succeeds("config", "--get", "filter.lfs.clean")
        return is_set_up and await self._git.succeeds("grep", "--quiet", "filter=lfs", commit, "--", "*.gitattributes")

    async def _call(self, *words: str, send: str = "") -> str:
        used = HELD.login(self._git.folder)
        try:
            return await self._call_once(words, send)
        except AccessRefused:
            if await HELD.renewed_login(self._git.folder) == used:
                raise
        return await self._call_once(words, send)

    async def _call_once(self, words: Sequence[str], send: str) -> str:
        try:
            return await self._git(*words, send=send)
        except GitError as error:
            said = HELD.removed_from(str(error))
        match failure_in(said):
            case Failure.AWAY:
                raise Away(said)
            case Failure.ACCESS:
                raise AccessRefused(said, remotes_words(said))
            case Failure.CONTENT:
                reason = f"the remote refuses to take this work, and says:\n{remotes_words(said)}"
                raise ContentRefused(reason, reason)
