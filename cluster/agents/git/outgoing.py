"""Scans everything that a push would send for likely secrets and for changes to CI files.

The scan reads the git objects themselves, and not the diff between two tips. So it also covers content that a later
commit deletes, content that only a merge commit has, binary files, and commit messages.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from cluster.agents.policy.submissions import gate_rules, pushes
from cluster.agents.policy.submissions.gate_rules import SuspectedSecret
from cluster.common.text import SHORT_COMMIT_DIGITS
from cluster.git.command import Git, GitError
from cluster.runtime.clock import SystemClock

SCANNED_FILE_BYTES_MAX = 100 << 20
"""Limits the size of a file that is scanned for secrets before a push. GitHub refuses larger files anyway."""
_BATCH_BYTES, _PIECE_BYTES, _OVERLAP_BYTES = 1 << 23, 1 << 18, 1 << 13
"""Pieces overlap by the length of a private key, so that no secret is cut in two."""
_GIT_GREP_ARGUMENTS = (
    "grep",
    "-F",
    "--text",
    "-h",
    "--only-matching",
    "--no-line-number",
    "--no-column",
    "--no-color",
    "-f",
    "-",
)


class _GitObject(NamedTuple):
    """Describes a blob or a commit that a push would send. A commit has no ``path``."""

    id: str
    size: int
    path: str | None


class SecretLeak(NamedTuple):
    """Describes a likely secret in the file ``path``.

    If ``path`` is None, the secret is in the message of the commit ``object``.
    """

    secret: SuspectedSecret
    path: str | None
    object: str


@dataclass(frozen=True, slots=True)
class PushFindings:
    """Holds the likely secrets and the changes to CI files that block a push.

    ``ci_files`` holds pairs of a path and the id of its new content.
    """

    leaks: frozenset[SecretLeak]
    ci_files: frozenset[tuple[str, str]]

    @property
    def blocking_reasons(self) -> tuple[str, ...]:
        """Return the reasons for blocking the push, as sentences for the user.

        The sentences do not contain the secrets.
        """
        return pushes.format_approval_requirements(self.secret_places, ci_files=(path for path, _ in self.ci_files))

    @property
    def secret_places(self) -> set[tuple[str, str]]:
        """Return where each secret is, and which rule has found it."""
        return {
            (x.path or f"the message of commit {x.object[:SHORT_COMMIT_DIGITS]}", x.secret.rule) for x in self.leaks
        }

    def exclude_findings(self, secrets: Collection[str], ci_files: Collection[tuple[str, str]] = ()) -> PushFindings:
        """Return these findings without the given secrets and CI files."""
        leaks = frozenset(each for each in self.leaks if each.secret.value not in secrets)
        return PushFindings(leaks, self.ci_files.difference(ci_files))


async def scan_commits_before_push(
    git: Git, commits: Sequence[str], excluded: Sequence[str], *also_excluded: str, finds_ci_files: bool = False
) -> PushFindings:
    """Scan new commits for likely secrets, and with ``finds_ci_files`` for changes to CI files.

    Scan the git objects that ``commits`` have and the ``excluded`` commits lack. ``also_excluded`` are further
    arguments for `git rev-list --not`. Do not report a secret that already occurs in a file of the commits on which the
    new commits are based.
    """
    revisions = "".join([*(f"{each}\n" for each in commits), *(f"^{each}\n" for each in excluded)])
    arguments = ("rev-list", "--objects-edge", "--ignore-missing", "--stdin", "--not", *also_excluded)
    lines = (await git(*arguments, send=revisions)).split("\n")
    objects = await _read_object_sizes_and_paths(git, [line for line in lines if line and not line.startswith("-")])
    new_commits = [each.id for each in objects if each.path is None]
    ci_files = await _find_changed_ci_files(git, new_commits) if finds_ci_files else frozenset()
    found = PushFindings(await _find_secret_leaks(git, objects), ci_files)
    return found.exclude_findings(
        await _find_secrets_in_commits(git, found, [line[1:] for line in lines if line.startswith("-")])
    )


async def drop_published_findings(git: Git, findings: PushFindings, commits: Sequence[str]) -> PushFindings:
    """Remove the findings that are already public, and return the rest.

    A secret or a CI change is public if one of the published ``commits`` has it in the same file.
    """
    paths = {f":(literal){each.path}" for each in findings.leaks if each.path}
    secrets = await _find_secrets_in_commits(git, findings, commits, *paths) if paths else ()
    files = [(commit, path) for commit in commits for path, _ in findings.ci_files if "\n" not in path]
    names = "".join(f"{commit}:{path}\n" for commit, path in files)
    blobs = (await git("cat-file", "--batch-check=%(objectname)", send=names)).split("\n") if files else []
    return findings.exclude_findings(secrets, [(path, blob) for (_, path), blob in zip(files, blobs, strict=True)])


async def _read_object_sizes_and_paths(git: Git, listed: Sequence[str]) -> list[_GitObject]:
    if not listed:
        return []
    form = "--batch-check=%(objecttype) %(objectname) %(objectsize) %(rest)"
    rows = (line.split(" ", 3) for line in (await git("cat-file", form, send="\n".join(listed) + "\n")).split("\n"))
    return [
        _GitObject(row[1], int(row[2]), row[3] if row[0] == "blob" else None)
        for row in rows
        if row[0] in ("blob", "commit")
    ]


async def _find_secret_leaks(git: Git, objects: Sequence[_GitObject]) -> frozenset[SecretLeak]:
    leaks = set[SecretLeak]()
    clock = SystemClock()
    for batch in _split_into_batches([each for each in objects if each.size <= SCANNED_FILE_BYTES_MAX]):
        for each, stored in zip(batch, await git.read_blobs(each.id for each in batch), strict=True):
            content = stored.partition(b"\n\n")[2] if each.path is None else stored
            for start in range(0, len(content), _PIECE_BYTES):
                text = content[start : start + _PIECE_BYTES + _OVERLAP_BYTES].decode(errors="replace")
                leaks.update(SecretLeak(secret, each.path, each.id) for secret in gate_rules.scan(text).secrets)
                await clock.sleep(0)  # let other tasks, such as heartbeats, run
    return frozenset(leaks)


def _split_into_batches(objects: Sequence[_GitObject]) -> Iterator[list[_GitObject]]:
    batch = list[_GitObject]()
    size = 0
    for each in objects:
        batch.append(each)
        if (size := size + each.size) >= _BATCH_BYTES:
            yield batch
            batch = []
            size = 0
    if batch:
        yield batch


async def _find_changed_ci_files(git: Git, commits: Sequence[str]) -> frozenset[tuple[str, str]]:
    """Return the CI files that these commits change, as pairs of a path and the id of its new content.

    For a merge commit, count only the files that differ from all of its parents.
    """
    if not commits:
        return frozenset()
    arguments = ("diff-tree", "--stdin", "-r", "-z", "-c", "--raw", "--root", "--no-renames", "--no-commit-id")
    fields = await git.read_nul_terminated_entries(
        *arguments, "--no-abbrev", send="".join(f"{each}\n" for each in commits)
    )
    changes = ((path, metadata.split()[-2]) for metadata, path in zip(fields[::2], fields[1::2], strict=True))
    return frozenset(each for each in changes if pushes.is_ci_file(each[0]))


async def _find_secrets_in_commits(git: Git, findings: PushFindings, commits: Sequence[str], *paths: str) -> list[str]:
    if findings.leaks and commits:
        values = "\n".join({each.secret.value for each in findings.leaks})
        with suppress(GitError):  # `git grep` fails if it finds none of the secrets
            return (await git(*_GIT_GREP_ARGUMENTS, *commits, "--", *paths, send=values)).split("\n")
    return []
