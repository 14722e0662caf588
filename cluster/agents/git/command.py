"""Runs the ``git`` program, in the user's repository or in a workspace.

``cluster.worker.repository`` reads repositories that are not trusted; here the user's own settings, hooks and
credentials apply. A command never asks questions, has a time limit, and is stopped when its caller is cancelled.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile, gettempdir
from typing import IO

from cluster.agents.credentials import HELD
from cluster.agents.interfaces import RepositoryError
from cluster.runtime.children import ChildProcess, ProcessGroup, StopMethod
from cluster.runtime.clock import SystemClock, within

QUIET = {"GIT_TERMINAL_PROMPT": "0", "GIT_EDITOR": "true", "LC_ALL": "C.UTF-8", "LANGUAGE": ""}
"""Git's messages are in English, and hooks can print any character."""
SECONDS = {"ls-remote": 60.0, "commit": 1_800.0}
SECONDS_MAX = 3_600.0
"""How long a command may take, by its name: a remote may be dead, and a hook may hang. The other commands get an hour,
because they may transfer or check out many files."""
_ELSEWHERE = re.compile(
    r"GIT_(?:DIR|COMMON_DIR|(?:IMPLICIT_)?WORK_TREE|INDEX_FILE|PREFIX|INTERNAL_SUPER_PREFIX|NAMESPACE|GRAFT_FILE"
    r"|SHALLOW_FILE|OBJECT_DIRECTORY|ALTERNATE_OBJECT_DIRECTORIES|QUARANTINE_PATH|REFLOG_ACTION|CONFIG)"
)
"""Variables with which git tells its hooks and aliases where they run. Passed on, they would name the wrong place."""
_SETTINGS = {
    "core.filesRefLockTimeout": "10000",  # in milliseconds; many agents and the user's `git gc` change refs at once
    "core.fsmonitor": "false",  # it would leave a daemon for each workspace
    "core.logAllRefUpdates": "true",  # workspace/strays.py reads the reflog
    "core.packedRefsTimeout": "10000",
    "core.safecrlf": "false",
    "fetch.recurseSubmodules": "false",
    "gc.worktreePruneExpire": "never",  # the disk with a person's worktree may be away
    "http.lowSpeedLimit": "1",  # a connection on which nothing comes any more is dead
    "http.lowSpeedTime": "300",
    "log.showSignature": "false",
    "merge.verifySignatures": "false",
    "push.followTags": "false",
    "push.gpgSign": "false",
    "push.recurseSubmodules": "no",
    "rerere.enabled": "false",  # it may resolve conflicts, and then no file has one although the merge has failed
    "safe.bareRepository": "all",  # git counts the git folder as one
    "status.showUntrackedFiles": "normal",
    "submodule.recurse": "false",
}
"""Overrides for settings of the user with which our commands would fail or do something else."""
_CONFIGURED = tuple(word for name, value in _SETTINGS.items() for word in ("-c", f"{name}={value}"))
_SAID_CHARS = 2_000
AGENTS_AT = "@swoosh.invalid"
"""The end of the e-mail address of agents and mergers in their commits."""
MERGER = "swoosh"
"""The name in the commits of mergers."""
_HALF_MADE, _TRIES = "failed to read worktrees/", 20
"""Git fails with this message while another process is making or deleting a worktree. The command is then repeated."""


class GitError(RepositoryError):
    """A git command failed. The text has git's own message."""


@dataclass(frozen=True, slots=True)
class Git:
    """Runs git commands in one place: ``await Git(folder)("status")``.

    Attributes:
        folder: the top of a working tree, or a git folder. If it is neither, git does not look in the folders above.
        wrapper: the command that starts git, such as a sandbox.
        variables: environment variables for every command.
        keeps_terminal: whether a program that git starts, such as one that signs, can ask at the user's terminal.
    """

    folder: Path
    wrapper: tuple[str, ...] = ()
    variables: Mapping[str, str] = field(default_factory=dict)
    keeps_terminal: bool = False

    async def __call__(self, *words: str, send: str = "", **variables: str) -> str:
        """Run ``git WORDS`` with ``send`` as its standard input. Returns its output without the last line feed.

        Bytes that are no UTF-8 are kept as in ``os.fsdecode``, so every file name can be passed back to git.

        Raises:
            GitError: it failed.
        """
        code, printed, said = await _run(self.having(**variables), words, send)
        if code:
            raise _failure(words, code, said or printed)
        return printed.rstrip("\n")

    async def answer(self, *words: str, send: str = "") -> tuple[bool, str]:
        """Yes or no, and the output, of a command that says no by ending with 1.

        Raises:
            GitError: it failed. Git may also end with 1 after it has reported an error, such as a damaged commit.
        """
        code, printed, said = await _run(self, words, send)
        if code not in (0, 1) or (code and re.search(r"(?m)^(?:error|fatal):", said)):
            raise _failure(words, code, said)
        return not code, printed.rstrip("\n")

    async def write_to(self, file: IO[bytes], *words: str, send: str = "") -> None:
        """Run a command whose output may be too large for memory. Read it from ``file``, a new temporary file.

        Raises:
            GitError: it failed.
        """
        code, said = await _run_into(file, self, words, send)
        if code:
            raise _failure(words, code, said)
        os.lseek(file.fileno(), 0, os.SEEK_SET)

    async def blobs(self, objects: Iterable[str]) -> list[bytes]:
        """The exact content of these objects.

        Raises:
            GitError: one is missing.
        """
        words = ("cat-file", "--batch")
        code, printed, said = await _run(self, words, "".join(f"{each}\n" for each in objects))
        output, start, found = printed.encode(errors="surrogateescape"), 0, []
        while code or start < len(output):
            end = output.find(b"\n", start)
            header = output[start:end]
            if code or not (size := header.rpartition(b" ")[2]).isdigit():
                raise _failure(words, code, said or header.decode(errors="replace"))
            start = end + 1 + int(size) + 1
            found.append(output[end + 1 : start - 1])
        return found

    async def succeeds(self, *words: str) -> bool:
        """Whether ``git WORDS`` ends with 0, for commands that answer a question by their exit code."""
        return not (await _run(self, words, ""))[0]

    async def entries(self, *words: str, send: str = "") -> list[str]:
        """The output of a command that ends each entry with a zero byte, as ``-z`` asks for."""
        return (await self(*words, send=send)).split("\0")[:-1]

    async def resolve(self, revision: str) -> str | None:
        """The object that a revision names, or None if there is no such revision."""
        code, printed, _ = await _run(self, ("rev-parse", "--quiet", "--verify", "--end-of-options", revision), "")
        return None if code else printed.strip()

    async def own_folder(self) -> Path:
        """The git folder that has HEAD and the index."""
        usual = self.folder / self.variables.get("GIT_DIR", ".git")
        return usual if (usual / "HEAD").is_file() else self.folder / await self("rev-parse", "--git-dir")

    def having(self, **variables: str) -> Git:
        """The same with further environment variables."""
        return replace(self, variables={**self.variables, **variables})

    def at(self, folder: Path) -> Git:
        """The same for another repository, such as a submodule."""
        kept = {name: value for name, value in self.variables.items() if not _ELSEWHERE.fullmatch(name)}
        return Git(folder, self.wrapper, kept)


async def git(where: Path, *words: str, send: str = "", **variables: str) -> str:
    """Run one command in ``where``, as ``Git`` does.

    Raises:
        GitError: it failed.
    """
    return await Git(where)(*words, send=send, **variables)


async def succeeds(where: Path, *words: str) -> bool:
    """Whether ``git WORDS`` ends with 0 in ``where``."""
    return await Git(where).succeeds(*words)


@contextmanager
def temporary_folder(git_folder: Path) -> Iterator[Path]:
    """An empty folder that no sandboxed command can write. If this process is killed, `git gc` deletes it later."""
    with TemporaryDirectory(prefix="tmp_swoosh-", dir=git_folder / "objects") as folder:
        yield Path(folder)


def zero_ended(entries: Iterable[str]) -> str:
    """The input for a command with ``-z --stdin``."""
    return "".join(f"{entry}\0" for entry in entries)


def signing_as(name: str, **settings: str) -> dict[str, str]:
    """Environment variables that make ``name`` the author and committer, so the user's identity is not needed.

    They also set three things: commits are not signed, they are on the disk before git ends, and a rebase moves no
    other branches. ``settings`` are further git settings.
    """
    who = {"NAME": name, "EMAIL": f"{name}{AGENTS_AT}"}
    signed = {f"GIT_{role}_{what}": value for role in ("AUTHOR", "COMMITTER") for what, value in who.items()}
    settings = {"commit.gpgsign": "false", "core.fsync": "committed", "rebase.updateRefs": "false", **settings}
    first = int(os.environ.get("GIT_CONFIG_COUNT") or 0)
    for number, (key, value) in enumerate(settings.items(), first):
        signed |= {f"GIT_CONFIG_KEY_{number}": key, f"GIT_CONFIG_VALUE_{number}": value}
    return {**signed, "GIT_CONFIG_COUNT": str(first + len(settings))}


def inherited() -> dict[str, str]:
    """The environment of this process, without the variables that would point git to another repository."""
    return {name: value for name, value in os.environ.items() if not _ELSEWHERE.fullmatch(name)}


async def _run(git: Git, words: tuple[str, ...], send: str) -> tuple[int, str, str]:
    """Exit code, output and messages."""
    with _starting(git, words), TemporaryFile() as printed:
        code, said = await _run_into(printed, git, words, send)
        return code, _text(printed, "surrogateescape"), said


async def _run_into(printed: IO[bytes], git: Git, words: tuple[str, ...], send: str) -> tuple[int, str]:
    """Exit code and messages."""
    with _starting(git, words):
        for _ in range(_TRIES - 1):
            code, said = await _start_and_wait(printed, git, words, send)
            if not code or _HALF_MADE not in said:
                return code, said
            os.ftruncate(printed.fileno(), 0)  # git has written to the descriptor, which the file object does not know
            os.lseek(printed.fileno(), 0, os.SEEK_SET)
        return await _start_and_wait(printed, git, words, send)


@contextmanager
def _starting(git: Git, words: tuple[str, ...]) -> Iterator[None]:
    """Turns an OSError into a GitError that says why the command could not be started."""
    try:
        yield
    except OSError as error:
        if not git.folder.is_dir():
            raise GitError(f"{git.folder} is no folder") from None
        if isinstance(error, FileNotFoundError) and error.filename == "git":
            raise GitError("git is not installed; install it and try again") from None
        raise GitError(f"git {_name(words)} could not be started: {error}") from None


async def _start_and_wait(printed: IO[bytes], git: Git, words: tuple[str, ...], send: str) -> tuple[int, str]:
    variables = {**inherited(), **QUIET, "GIT_CEILING_DIRECTORIES": str(git.folder.parent), **git.variables}
    login, secret = HELD.for_git(git.folder, _name(words))
    clock, seconds = SystemClock(), SECONDS.get(_name(words), SECONDS_MAX)
    # Files instead of pipes: a program that a hook leaves running would hold a pipe open.
    with TemporaryFile() as asked, TemporaryFile() as said:
        asked.write(send.encode(errors="surrogateescape"))
        asked.seek(0)
        child = ChildProcess(
            (*git.wrapper, "git", *_CONFIGURED, *login, *words),
            folder=git.folder,
            environment=variables | secret,
            stdin=asked,
            stdout=printed,
            stderr=said,
            group=ProcessGroup.INHERITED if git.keeps_terminal else ProcessGroup.OWN_SESSION,
        )
        # SIGTERM lets git and its hooks tidy up, so that nothing changes after this.
        async with child.running(StopMethod.TERMINATE_GROUP) as process:
            try:
                code = await within(clock, seconds, process.wait())
            except TimeoutError:
                raise GitError(
                    f"git {_name(words)} was stopped after {seconds:g} s; {_text(said)[-_SAID_CHARS:]}".strip("; \n")
                ) from None
        if code > 1 and not _text(said) and not os.fstatvfs(said.fileno()).f_bavail:  # git could not say why
            raise GitError(f"git {_name(words)}: the disk of {gettempdir()} is full; free some disk space")
        return code, _text(said)


def _failure(words: tuple[str, ...], code: int, said: str) -> GitError:
    why = said.strip()[-_SAID_CHARS:] or f"ended with {code}"
    return GitError(f"git {_name(words)}: {why.encode(errors='replace').decode()}")


def _name(words: tuple[str, ...]) -> str:
    """The name of the git command, which may follow options such as ``-c KEY=VALUE``."""
    return next((word for word in words if not word.startswith("-") and "=" not in word), words[0])


def _text(file: IO[bytes], errors: str = "replace") -> str:
    """What a program has written. It may still write, so the position stays where it is."""
    return os.pread(file.fileno(), os.fstat(file.fileno()).st_size, 0).decode(errors=errors)
