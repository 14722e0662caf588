"""Finds the likely secrets, and the changes to protected CI files, in all that a push would send.

It reads the objects themselves, not the difference between two tips. So it also sees what a later commit deletes, what
only a merge has, binary files, and commit messages.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from cluster.agents.git.command import Git, GitError
from cluster.agents.policy.submissions import gate_rules, pushes
from cluster.agents.policy.submissions.gate_rules import Secret
from cluster.agents.policy.text import SHORT
from cluster.runtime.clock import SystemClock

FILE_BYTES_MAX = 100 << 20
"""A larger file is not read. GitHub refuses it anyway."""
_BATCH_BYTES, _PIECE_BYTES, _OVERLAP_BYTES = 1 << 23, 1 << 18, 1 << 13
"""Pieces overlap by the length of a private key, so that no secret is cut in two."""
_GREP = ("grep", "-F", "--text", "-h", "--only-matching", "--no-line-number", "--no-column", "--no-color", "-f", "-")


class _Object(NamedTuple):
    """A file's content, or a commit, which has no ``path``."""

    id: str
    size: int
    path: str | None


class Leak(NamedTuple):
    """A likely secret in the file ``path``, or else in the message of the commit ``object``."""

    secret: Secret
    path: str | None
    object: str


@dataclass(frozen=True, slots=True)
class Findings:
    """What keeps commits from being pushed. ``ci_files`` are pairs of a path and its new content."""

    leaks: frozenset[Leak]
    ci_files: frozenset[tuple[str, str]]

    @property
    def reasons(self) -> tuple[str, ...]:
        """The findings in words, without the secrets."""
        places = ((x.path or f"the message of commit {x.object[:SHORT]}", x.secret.rule) for x in self.leaks)
        return pushes.reasons_to_withhold(places, (path for path, _ in self.ci_files))

    def without(self, secrets: Collection[str], ci_files: Collection[tuple[str, str]] = ()) -> Findings:
        """The other findings."""
        leaks = frozenset(each for each in self.leaks if each.secret.value not in secrets)
        return Findings(leaks, self.ci_files.difference(ci_files))


async def find(
    git: Git, commits: Sequence[str], known: Sequence[str], protected: Sequence[str], *more: str
) -> Findings:
    """The findings in what ``commits`` have and the ``known`` commits lack. ``more`` may name further known ones.

    A secret does not count if the commits on which the new ones begin have it already, in whatever file.
    """
    revisions = "".join([*(f"{each}\n" for each in commits), *(f"^{each}\n" for each in known)])
    words = ("rev-list", "--objects-edge", "--ignore-missing", "--stdin", "--not", *more)
    lines = (await git(*words, send=revisions)).split("\n")
    objects = await _objects(git, [line for line in lines if line and not line.startswith("-")])
    new_commits = [each.id for each in objects if each.path is None]
    found = Findings(await _leaks(git, objects), await _ci_files(git, new_commits, protected))
    return found.without(await _secrets_in(git, found, [line[1:] for line in lines if line.startswith("-")]))


async def not_in(git: Git, found: Findings, commits: Sequence[str]) -> Findings:
    """The findings that none of these commits has in the same file."""
    paths = {f":(literal){each.path}" for each in found.leaks if each.path}
    secrets = await _secrets_in(git, found, commits, *paths) if paths else ()
    asked = [(commit, path) for commit in commits for path, _ in found.ci_files if "\n" not in path]
    names = "".join(f"{commit}:{path}\n" for commit, path in asked)
    blobs = (await git("cat-file", "--batch-check=%(objectname)", send=names)).split("\n") if asked else []
    return found.without(secrets, [(path, blob) for (_, path), blob in zip(asked, blobs, strict=True)])


async def _objects(git: Git, listed: Sequence[str]) -> list[_Object]:
    if not listed:
        return []
    form = "--batch-check=%(objecttype) %(objectname) %(objectsize) %(rest)"
    rows = (line.split(" ", 3) for line in (await git("cat-file", form, send="\n".join(listed) + "\n")).split("\n"))
    return [
        _Object(row[1], int(row[2]), row[3] if row[0] == "blob" else None)
        for row in rows
        if row[0] in ("blob", "commit")
    ]


async def _leaks(git: Git, objects: Sequence[_Object]) -> frozenset[Leak]:
    found, clock = set[Leak](), SystemClock()
    for batch in _batches([each for each in objects if each.size <= FILE_BYTES_MAX]):
        for each, stored in zip(batch, await git.blobs(each.id for each in batch), strict=True):
            content = stored.partition(b"\n\n")[2] if each.path is None else stored
            for start in range(0, len(content), _PIECE_BYTES):
                text = content[start : start + _PIECE_BYTES + _OVERLAP_BYTES].decode(errors="replace")
                found.update(Leak(secret, each.path, each.id) for secret in gate_rules.scan(text).secrets)
                await clock.sleep(0)  # heartbeats must go on
    return frozenset(found)


def _batches(objects: Sequence[_Object]) -> Iterator[list[_Object]]:
    batch, size = list[_Object](), 0
    for each in objects:
        batch.append(each)
        if (size := size + each.size) >= _BATCH_BYTES:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


async def _ci_files(git: Git, commits: Sequence[str], protected: Sequence[str]) -> frozenset[tuple[str, str]]:
    """Of a merge, only the files that come from none of its parents."""
    if not (commits and protected):
        return frozenset()
    words = ("diff-tree", "--stdin", "-r", "-z", "-c", "--raw", "--root", "--no-renames", "--no-commit-id")
    fields = await git.entries(*words, "--no-abbrev", send="".join(f"{each}\n" for each in commits))
    changes = ((path, about.split()[-2]) for about, path in zip(fields[::2], fields[1::2], strict=True))
    return frozenset(each for each in changes if pushes.is_protected_ci_file(each[0], protected))


async def _secrets_in(git: Git, found: Findings, commits: Sequence[str], *paths: str) -> list[str]:
    if found.leaks and commits:
        values = "\n".join({each.secret.value for each in found.leaks})
        with suppress(GitError):  # they have none of them
            return (await git(*_GREP, *commits, "--", *paths, send=values)).split("\n")
    return []
