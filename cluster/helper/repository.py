"""Reads git repositories: it resolves names to commits, and fetches the files of a commit.

The ``git`` program does the work, and no shell interprets its arguments. Nothing is checked out: files are read from
the object database and stored by hash, so paths, links, hooks, filters and attributes of a repository have no effect.
Repositories are not trusted: their bytes, entries and time are limited, git never asks for input, and submodules are
not followed.
"""

import asyncio
import math
import os
import signal
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, NamedTuple

from cluster.helper.content import EXECUTABLE, FILE, SUBMODULE, SYMLINK, ContentTreeEntry
from cluster.helper.corpus import Corpus
from cluster.network.repositories import ALLOWED_GIT_SCHEMES
from cluster.runtime.children import ChildProcess
from cluster.runtime.clock import Clock, wait_for_future_or_deadline
from cluster.runtime.git_dns import build_git_address_options, find_git_lookup_problem
from swoosh.commit_source import CommitSource
from swoosh.hashing import is_commit

INHERITED_GIT_VARIABLES = (
    *("PATH", "HOME", "XDG_CONFIG_HOME", "GIT_CONFIG_*"),
    *("SSH_AUTH_SOCK", "GIT_SSH", "GIT_SSH_*"),
    *("GIT_SSL_*", "GIT_PROXY_SSL_*", "SSL_CERT_FILE", "SSL_CERT_DIR"),
    *("http_proxy", "https_proxy", "all_proxy", "no_proxy", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY"),
)
"""Lists the environment variables that git inherits from this process.

They lead to the user's credential helpers, SSH keys, certificate authorities and proxy.
"""
_NONINTERACTIVE_GIT_ENVIRONMENT = {
    "GIT_ALLOW_PROTOCOL": ":".join(ALLOWED_GIT_SCHEMES),
    "GIT_TERMINAL_PROMPT": "0",
    "LC_ALL": "C",
}
_GIT_CONFIG_OVERRIDES = (
    "core.askPass=",
    "core.bigFileThreshold=1m",  # larger files are streamed instead of held in memory
    "core.fsmonitor=false",
    "core.hooksPath=/dev/null",
    "credential.interactive=false",
    "fetch.unpackLimit=1",  # one pack, so that the limit on a file's size also limits a fetch
    "gc.auto=0",
)
KINDS_BY_GIT_MODE = {b"100644": FILE, b"100664": FILE, b"100755": EXECUTABLE, b"120000": SYMLINK, b"160000": SUBMODULE}
_OBJECT_FORMATS_BY_LENGTH = {40: "sha1", 64: "sha256"}
_ULIMIT_BLOCK_BYTES = 512
_COMMAND_NOT_FOUND_EXIT_CODE = 127
_MAX_AVERAGE_ENTRY_BYTES = 2_048
"""Limits the size of the output of ``git ls-tree``, as an average number of bytes for each allowed document."""


class RepositoryLimits(NamedTuple):
    """Limits the size of a repository that is ingested, and the time for fetching it.

    The byte limits apply both to the transferred data and to the unpacked files. ``seconds`` limits each single git
    command.
    """

    total_bytes: int = 256 << 20
    document_bytes: int = 16 << 20
    documents: int = 20_000
    seconds: float = 300.0


class RepositoryUnreachable(Exception):
    """Signals that a git command failed, and that a later attempt may succeed. The message gives the reason."""


class UnacceptableContent(Exception):
    """Signals that the content exceeds a limit, so that retrying cannot help."""


class GitRepositoryReader:
    """Reads git repositories.

    ``environment`` holds the variables that git gets from this process; see ``INHERITED_GIT_VARIABLES``.
    """

    def __init__(self, clock: Clock, environment: Mapping[str, str], bounds: RepositoryLimits | None = None) -> None:
        self._clock = clock
        self._environment = {**environment, **_NONINTERACTIVE_GIT_ENVIRONMENT}
        self.bounds = bounds or RepositoryLimits()

    async def resolve_ref(self, repository: str, ref: str) -> CommitSource:
        """Resolve a branch, tag, full ref name or commit to its current commit.

        Raises:
            RepositoryUnreachable: The repository could not be read, or has no such name.
        """
        if is_commit(ref):
            return CommitSource(repository, ref)
        if not ref or ref.startswith("-") or any(character in ref for character in " *?[\\^~:\n\0"):
            raise RepositoryUnreachable(f"{ref[:80]!r} names no ref")
        names = (ref, f"refs/heads/{ref}", f"refs/tags/{ref}^{{}}", f"refs/tags/{ref}", f"{ref}^{{}}")
        with tempfile.TemporaryDirectory() as nowhere:
            listed = await self._run_git(Path(nowhere), "ls-remote", "--", repository, *names, remote=repository)
            lines = [line.partition("\t") for line in listed.read_text("utf-8", "replace").split("\n")]
        found = {name: commit for commit, _, name in lines if is_commit(commit)}
        commit = next((found[name] for name in (f"{ref}^{{}}", *names) if name in found), None)
        if commit is None:
            raise RepositoryUnreachable(f"{repository} has no {ref}")
        return CommitSource(repository, commit)

    async def fetch_into_corpus(self, source: CommitSource, corpus: Corpus) -> str:
        """Store every file of a commit and its tree, and return the content hash.

        Raises:
            RepositoryUnreachable: The commit could not be fetched.
            UnacceptableContent: It exceeds a limit, or is not a tree of files.
        """
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory:
            place = Path(directory)
            form = _OBJECT_FORMATS_BY_LENGTH[len(source.commit)]
            await self._run_git(place, "init", "--quiet", "--bare", "--template=", f"--object-format={form}", ".")
            quietly = ("--quiet", "--depth=1", "--no-tags", "--no-recurse-submodules", "--no-write-fetch-head")
            await self._run_git(
                place, "fetch", *quietly, "--", source.repository, source.commit, remote=source.repository
            )
            size = self.bounds.documents * _MAX_AVERAGE_ENTRY_BYTES
            listed = await self._run_git(place, "ls-tree", "-r", "-z", "-l", "--full-tree", source.commit, most=size)
            leaves = _parse_tree_listing(listed.read_bytes(), self.bounds)
            wanted = list(dict.fromkeys(leaf.object for leaf in leaves if leaf.kind != SUBMODULE))
            asked = b"".join(name + b"\n" for name in wanted)
            size = size + self.bounds.total_bytes
            with (await self._run_git(place, "cat-file", "--batch", send=asked, most=size)).open("rb") as objects:
                kept = {name: corpus.store_document(_read_next_blob(objects, name)) for name in wanted}
        kept |= {leaf.object: corpus.store_document(leaf.object) for leaf in leaves if leaf.kind == SUBMODULE}
        return corpus.store_tree([ContentTreeEntry(leaf.path, leaf.kind, kept[leaf.object]) for leaf in leaves])

    async def _has_own_ssh_command(self, place: Path) -> bool:
        """Return whether the user has told git how to run SSH."""
        if self._environment.keys() & {"GIT_SSH", "GIT_SSH_COMMAND"}:
            return True
        setting = await self._run_git(place, "config", "--default=", "--get", "core.sshCommand")
        return bool(setting.read_bytes().strip())

    async def _run_git(
        self, place: Path, *words: str, send: bytes = b"", most: int = 0, remote: str | None = None
    ) -> Path:
        """Run git with the arguments ``words`` in the directory ``place``, and return the path of the file that holds
        its output. ``send`` is its standard input, and ``remote`` is the URL that it connects to.

        Git runs in its own session, so that it has no terminal for prompts and can be killed together with its
        children. Each file that git writes, such as a pack, is cut off after ``most`` bytes. If ``most`` is 0, the
        limit is the repository's total size limit.

        Raises:
            RepositoryUnreachable: Git failed, or took too long.
        """
        options = [word for setting in _GIT_CONFIG_OVERRIDES for word in ("-c", setting)]
        if remote:
            options += await build_git_address_options(remote)
            if not await self._has_own_ssh_command(place):
                options += ("-c", "core.sshCommand=ssh -oBatchMode=yes")
        variables = {**self._environment, "GIT_CEILING_DIRECTORIES": str(place.resolve().parent)}
        blocks = math.ceil((most or self.bounds.total_bytes) / _ULIMIT_BLOCK_BYTES)
        input_file, output_file, error_file = (place / f"{words[0]}.{stream}" for stream in ("in", "out", "err"))
        input_file.write_bytes(send)
        with input_file.open("rb") as stdin, output_file.open("wb") as stdout, error_file.open("wb") as stderr:
            # A shell sets the limit. To set it itself, Python would have to fork this whole process for each command.
            process = await ChildProcess(
                ("/bin/sh", "-c", f'ulimit -f {blocks} && exec git "$@"', "git", *options, *words),
                folder=place,
                environment=variables,
                stdin=stdin,
                stdout=stdout,
                stderr=stderr,
            ).start()
        ended = asyncio.ensure_future(process.wait())
        try:
            if not await wait_for_future_or_deadline(self._clock, self._clock.monotonic() + self.bounds.seconds, ended):
                raise RepositoryUnreachable(f"git {words[0]} took longer than {self.bounds.seconds:g} s")
        finally:
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(process.pid, signal.SIGKILL)
            await ended
        if process.returncode == _COMMAND_NOT_FOUND_EXIT_CODE:
            raise RepositoryUnreachable("the program git is not installed")
        if process.returncode not in (0, -signal.SIGXFSZ):
            raise RepositoryUnreachable(
                f"git {words[0]}: {_read_last_git_errors(error_file) or f'ended with {process.returncode}'}"
            )
        return output_file


class _ListedTreeEntry(NamedTuple):
    path: bytes
    kind: str
    object: bytes


def _read_last_git_errors(said: Path) -> str:
    """Return the last two error messages in the file ``said``, which holds git's standard error.

    Lines that the remote server has sent are left out.
    """
    text = said.read_text("ascii", "replace")
    if problem := find_git_lookup_problem(text):
        return problem[:500]
    complaints = [line for line in text.splitlines() if line.startswith(("fatal:", "error:"))]
    return "".join(c if " " <= c <= "~" else "?" for c in "; ".join(complaints[-2:])[:500])


def _parse_tree_listing(listed: bytes, bounds: RepositoryLimits) -> list[_ListedTreeEntry]:
    """Parse the output of ``ls-tree -r -z -l``, and check it against the limits.

    Each entry has a mode, a type, an object and a size, and then a tab and the path.
    """
    found: list[_ListedTreeEntry] = []
    total = 0
    *lines, rest = listed.split(b"\0")
    if len(lines) > bounds.documents:
        raise UnacceptableContent(f"the tree has more than {bounds.documents} documents")
    if rest:
        raise UnacceptableContent(f"the names in the tree have more than {len(listed)} bytes")
    for line in lines:
        head, _, path = line.partition(b"\t")
        mode, _, name, size = head.split()
        kind = KINDS_BY_GIT_MODE.get(mode)
        if kind is None:
            raise UnacceptableContent(f"the tree has an entry of mode {mode.decode('ascii', 'replace')}")
        count = int(size) if size.isdigit() else 0  # a submodule has none
        found.append(_ListedTreeEntry(path, kind, name))
        total += count
        if count > bounds.document_bytes:
            raise UnacceptableContent(
                f"the tree has a document of {count} bytes; at most {bounds.document_bytes} are allowed"
            )
        if total > bounds.total_bytes:
            raise UnacceptableContent(f"the tree has more than {bounds.total_bytes} bytes")
    return found


def _read_next_blob(objects: BinaryIO, name: bytes) -> bytes:
    """Read the next object from the output of ``cat-file --batch``."""
    head = objects.readline().split()
    if head[:2] != [name, b"blob"]:
        raise RepositoryUnreachable(f"git cat-file: no object {name.decode('ascii', 'replace')}")
    return objects.read(int(head[2]) + 1)[:-1]
