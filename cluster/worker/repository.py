"""Reading git repositories: the commit that a name refers to, and the files of a commit.

The ``git`` program does the work, without a shell. Nothing is checked out: files are read from the object database and
stored by hash, so paths, links, hooks, filters and attributes of a repository have no effect. Repositories are not
trusted: their bytes, entries and time are limited, git never asks for input, and submodules are not followed.
"""

from __future__ import annotations

import asyncio
import os
import resource
import signal
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, NamedTuple

from cluster.network.repositories import SCHEMES
from cluster.runtime.children import ChildProcess
from cluster.runtime.clock import Clock, done_by
from cluster.worker.content import EXECUTABLE, FILE, SUBMODULE, SYMLINK, Entry
from cluster.worker.corpus import Corpus
from swoosh.hashing import is_commit

INHERITED = ("PATH", "HOME", "SSH_AUTH_SOCK", "http_proxy", "https_proxy", "no_proxy", "HTTPS_PROXY", "NO_PROXY")
"""The environment variables passed on to git. HOME gives it the user's credential helpers."""
_QUIET = {
    "GIT_ALLOW_PROTOCOL": ":".join(SCHEMES),
    "GIT_SSH_COMMAND": "ssh -oBatchMode=yes",
    "GIT_TERMINAL_PROMPT": "0",
    "LC_ALL": "C",
}
_CONFIG = (
    "core.askPass=",
    "core.bigFileThreshold=1m",  # larger files are streamed instead of held in memory
    "core.fsmonitor=false",
    "core.hooksPath=/dev/null",
    "credential.interactive=false",
    "fetch.unpackLimit=1",  # one pack, so that the limit on a file's size also limits a fetch
    "gc.auto=0",
)
_KINDS = {b"100644": FILE, b"100664": FILE, b"100755": EXECUTABLE, b"120000": SYMLINK, b"160000": SUBMODULE}
_DIGITS = {40: "sha1", 64: "sha256"}
_ENTRY_BYTES = 2_048
"""Of an entry in a listing, on average at most."""


class Bounds(NamedTuple):
    """Limits for a repository. Bytes count both as sent and as unpacked; seconds are for one command."""

    total_bytes: int = 256 << 20
    document_bytes: int = 16 << 20
    documents: int = 20_000
    seconds: float = 300.0


class Unreachable(Exception):
    """Git failed, for the reason given. It may succeed later."""


class Unfit(Exception):
    """The content exceeds a limit, and always will."""


class Source(NamedTuple):
    """One commit of one repository. Its text form in a project's source set is ``git+<repository>@<commit>``."""

    repository: str
    commit: str

    def __str__(self) -> str:
        return f"git+{self.repository}@{self.commit}"

    @classmethod
    def parse(cls, text: str) -> Source | None:
        """Parse a source; None if the text is an address of another kind."""
        repository, at, commit = text.removeprefix("git+").rpartition("@")
        if not text.startswith("git+") or not at or not is_commit(commit):
            return None
        return cls(repository, commit)


class Git:
    """Reads repositories. ``environment`` holds the variables that git gets from this process: see INHERITED."""

    def __init__(self, clock: Clock, environment: Mapping[str, str], bounds: Bounds | None = None) -> None:
        self._clock = clock
        self._environment = {**environment, **_QUIET}
        self.bounds = bounds or Bounds()

    async def resolve(self, repository: str, ref: str) -> Source:
        """The current commit of a branch, tag, full ref name or commit.

        Raises:
            Unreachable: the repository could not be read, or has no such name.
        """
        if is_commit(ref):
            return Source(repository, ref)
        if not ref or ref.startswith("-") or any(character in ref for character in " *?[\\^~:\n\0"):
            raise Unreachable(f"{ref[:80]!r} names no ref")
        names = (ref, f"refs/heads/{ref}", f"refs/tags/{ref}^{{}}", f"refs/tags/{ref}", f"{ref}^{{}}")
        with tempfile.TemporaryDirectory() as nowhere:
            listed = await self._run(Path(nowhere), "ls-remote", "--", repository, *names)
            lines = [line.partition("\t") for line in listed.read_text("utf-8", "replace").split("\n")]
        found = {name: commit for commit, _, name in lines if is_commit(commit)}
        commit = next((found[name] for name in (f"{ref}^{{}}", *names) if name in found), None)
        if commit is None:
            raise Unreachable(f"{repository} has no {ref}")
        return Source(repository, commit)

    async def read(self, source: Source, corpus: Corpus) -> str:
        """Store every file of a commit and its tree, and return the content hash.

        Raises:
            Unreachable: it could not be fetched.
            Unfit: it exceeds a limit, or is not a tree of files.
        """
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory:
            place, form = Path(directory), _DIGITS[len(source.commit)]
            await self._run(place, "init", "--quiet", "--bare", "--template=", f"--object-format={form}", ".")
            quietly = ("--quiet", "--depth=1", "--no-tags", "--no-recurse-submodules", "--no-write-fetch-head")
            await self._run(place, "fetch", *quietly, "--", source.repository, source.commit)
            size = self.bounds.documents * _ENTRY_BYTES
            listed = await self._run(place, "ls-tree", "-r", "-z", "-l", "--full-tree", source.commit, most=size)
            leaves = _leaves(listed.read_bytes(), self.bounds)
            wanted = list(dict.fromkeys(leaf.object for leaf in leaves if leaf.kind != SUBMODULE))
            asked, size = b"".join(name + b"\n" for name in wanted), size + self.bounds.total_bytes
            with (await self._run(place, "cat-file", "--batch", send=asked, most=size)).open("rb") as objects:
                kept = {name: corpus.keep(_document(objects, name)) for name in wanted}
        kept |= {leaf.object: corpus.keep(leaf.object) for leaf in leaves if leaf.kind == SUBMODULE}
        return corpus.keep_tree([Entry(leaf.path, leaf.kind, kept[leaf.object]) for leaf in leaves])

    async def _run(self, place: Path, *words: str, send: bytes = b"", most: int = 0) -> Path:
        """Run git in ``place``, and return the file with what it prints.

        It has a session of its own, so that it has no terminal for questions and ends with its children. Each file that
        it writes, such as a pack, is cut off after ``most`` bytes, by default the total.

        Raises:
            Unreachable: it failed, or took too long.
        """
        options = [word for setting in _CONFIG for word in ("-c", setting)]
        variables = {**self._environment, "GIT_CEILING_DIRECTORIES": str(place.resolve().parent)}
        limits = (most or self.bounds.total_bytes,) * 2
        asked, printed, said = (place / f"{words[0]}.{stream}" for stream in ("in", "out", "err"))
        asked.write_bytes(send)
        with asked.open("rb") as stdin, printed.open("wb") as stdout, said.open("wb") as stderr:
            try:
                process = await ChildProcess(
                    ("git", *options, *words),
                    folder=place,
                    environment=variables,
                    stdin=stdin,
                    stdout=stdout,
                    stderr=stderr,
                    before_exec=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, limits),
                ).start()
            except FileNotFoundError:
                raise Unreachable("the program git is not installed") from None
        ended = asyncio.ensure_future(process.wait())
        try:
            if not await done_by(self._clock, self._clock.monotonic() + self.bounds.seconds, ended):
                raise Unreachable(f"git {words[0]} took longer than {self.bounds.seconds:g} s")
        finally:
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(process.pid, signal.SIGKILL)
            await ended
        if process.returncode not in (0, -signal.SIGXFSZ):
            raise Unreachable(f"git {words[0]}: {_complaint(said) or f'ended with {process.returncode}'}")
        return printed


class _Leaf(NamedTuple):
    path: bytes
    kind: str
    object: bytes


def _complaint(said: Path) -> str:
    """The last error messages of git itself. Text from the server is left out."""
    lines = said.read_text("ascii", "replace").splitlines()
    complaints = [line for line in lines if line.startswith(("fatal:", "error:"))]
    return "".join(c if " " <= c <= "~" else "?" for c in "; ".join(complaints[-2:])[:500])


def _leaves(listed: bytes, bounds: Bounds) -> list[_Leaf]:
    """The entries in the output of ``ls-tree -r -z -l``: ``<mode> <type> <object> <size>\\t<path>``."""
    found: list[_Leaf] = []
    total = 0
    *lines, rest = listed.split(b"\0")
    if len(lines) > bounds.documents:
        raise Unfit(f"the tree has more than {bounds.documents} documents")
    if rest:
        raise Unfit(f"the names in the tree have more than {len(listed)} bytes")
    for line in lines:
        head, _, path = line.partition(b"\t")
        mode, _, name, size = head.split()
        kind = _KINDS.get(mode)
        if kind is None:
            raise Unfit(f"the tree has an entry of mode {mode.decode('ascii', 'replace')}")
        count = int(size) if size.isdigit() else 0  # a submodule has none
        found.append(_Leaf(path, kind, name))
        total += count
        if count > bounds.document_bytes:
            raise Unfit(f"the tree has a document of {count} bytes; at most {bounds.document_bytes} are allowed")
        if total > bounds.total_bytes:
            raise Unfit(f"the tree has more than {bounds.total_bytes} bytes")
    return found


def _document(objects: BinaryIO, name: bytes) -> bytes:
    """The next object in the output of ``cat-file --batch``."""
    head = objects.readline().split()
    if head[:2] != [name, b"blob"]:
        raise Unreachable(f"git cat-file: no object {name.decode('ascii', 'replace')}")
    return objects.read(int(head[2]) + 1)[:-1]
