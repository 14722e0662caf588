"""Runs the ``git`` program in a repository of the user's own.

Nothing here changes the files or the branch that a person has checked out: agents and merges have worktrees of their
own. ``cluster.worker.repository`` reads repositories that are not trusted; here the user's own settings, hooks and
credentials apply.
"""

from __future__ import annotations

import asyncio
import os
import re
import signal
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO

from cluster.agents.interfaces import RepositoryError
from cluster.runtime.clock import SystemClock, done_by

QUIET = {"GIT_TERMINAL_PROMPT": "0", "GIT_EDITOR": "true", "LC_ALL": "C.UTF-8", "LANGUAGE": ""}
"""Git's messages are in English, and hooks can print any character."""
SECONDS = {"ls-remote": 60.0, "commit": 1_800.0}
SECONDS_MAX = 3_600.0
"""How long a command may take, by its name: a remote may be dead, and a hook may hang. Others move or check out files,
of which there may be many."""
_ELSEWHERE = re.compile(
    r"GIT_(?:DIR|COMMON_DIR|(?:IMPLICIT_)?WORK_TREE|INDEX_FILE|PREFIX|INTERNAL_SUPER_PREFIX|NAMESPACE|GRAFT_FILE"
    r"|SHALLOW_FILE|OBJECT_DIRECTORY|ALTERNATE_OBJECT_DIRECTORIES|QUARANTINE_PATH|REFLOG_ACTION)"
)
"""Variables with which git tells its hooks and aliases where they run. Passed on, they would name the wrong place."""
_SETTINGS = {
    "core.fsmonitor": "false",  # it would leave a daemon for each worktree
    "core.logAllRefUpdates": "true",  # Worktree.left_behind reads the log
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
"""Settings of git that a person may have otherwise, and with which our commands fail or do something else."""
_CONFIGURED = tuple(word for name, value in _SETTINGS.items() for word in ("-c", f"{name}={value}"))
_SAID_CHARS = 2_000
AGENTS_AT = "@swoosh.invalid"
"""Ends the address of each agent, and of mergers, in their commits."""
_HALF_MADE, _TRIES = "failed to read worktrees/", 20
"""What git says, and gives up, while another process is just making or deleting a worktree."""


class GitError(RepositoryError):
    """Git refused, for the reason given."""


async def git(where: Path, *words: str, send: str = "", **more: str) -> str:
    """Run ``git WORDS`` in ``where`` and return what it prints, without the last line feed.

    ``where`` is the top of a worktree or a git folder. If it is none any more, git does not take the repository around
    it. ``send`` goes to its standard input, ``more`` are environment variables.

    Raises:
        GitError: it failed; the text is git's own.
    """
    code, printed, said = await _run(where, words, send, more)
    if code:
        raise GitError(f"git {words[0]}: {(said or printed).strip()[-_SAID_CHARS:] or f'ended with {code}'}")
    return printed.rstrip("\n")


def signing_as(name: str, **settings: str) -> dict[str, str]:
    """Variables with which ``name`` is the author of commits. The user's own identity and signature are not needed.

    Commits are on the disk before git ends, and a rebase moves no branch of others. That also holds for the git of a
    command that gets these variables, but not for agents that take part by tools. ``settings`` are further ones.
    """
    who = {"NAME": name, "EMAIL": f"{name}{AGENTS_AT}"}
    signed = {f"GIT_{role}_{what}": value for role in ("AUTHOR", "COMMITTER") for what, value in who.items()}
    settings = {"commit.gpgsign": "false", "core.fsync": "committed", "rebase.updateRefs": "false", **settings}
    first = int(os.environ.get("GIT_CONFIG_COUNT") or 0)
    for number, (key, value) in enumerate(settings.items(), first):
        signed |= {f"GIT_CONFIG_KEY_{number}": key, f"GIT_CONFIG_VALUE_{number}": value}
    return {**signed, "GIT_CONFIG_COUNT": str(first + len(settings))}


def inherited() -> dict[str, str]:
    """The environment for git and for the commands of agents, whatever started this process."""
    return {name: value for name, value in os.environ.items() if not _ELSEWHERE.fullmatch(name)}


async def succeeds(where: Path, *words: str) -> bool:
    """Whether ``git WORDS`` ends with 0, for commands that answer a question so."""
    return not (await _run(where, words, "", {}))[0]


async def _run(where: Path, words: tuple[str, ...], send: str, more: Mapping[str, str]) -> tuple[int, str, str]:
    """Exit code, output and messages."""
    for _ in range(_TRIES - 1):
        ended = await _run_once(where, words, send, more)
        if not ended[0] or _HALF_MADE not in ended[2]:
            return ended
    return await _run_once(where, words, send, more)


async def _run_once(where: Path, words: tuple[str, ...], send: str, more: Mapping[str, str]) -> tuple[int, str, str]:
    variables = {**inherited(), **QUIET, "GIT_CEILING_DIRECTORIES": str(where.parent), **more}
    clock, seconds = SystemClock(), SECONDS.get(words[0], SECONDS_MAX)
    # A program that a hook leaves running would hold pipes open.
    with TemporaryFile() as asked, TemporaryFile() as printed, TemporaryFile() as said:
        asked.write(send.encode())
        asked.seek(0)
        try:
            process = await asyncio.create_subprocess_exec(
                "git", *_CONFIGURED, *words, cwd=where, env=variables, start_new_session=True,
                stdin=asked, stdout=printed, stderr=said,
            )  # fmt: skip
        except FileNotFoundError:
            raise GitError(
                "git is not installed; install it and try again" if where.is_dir() else f"{where} is no folder"
            ) from None
        ended = asyncio.ensure_future(process.wait())
        try:
            if not await done_by(clock, clock.monotonic() + seconds, ended):
                raise GitError(
                    f"git {words[0]} was stopped after {seconds:g} s; {_text(said)[-_SAID_CHARS:]}".strip("; \n")
                )
        finally:
            if not ended.done():  # let git and its hooks tidy up, so that nothing changes after this
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGTERM)
                await ended
        return ended.result(), _text(printed), _text(said)


def _text(file: IO[bytes]) -> str:
    """What a program has written. It may still write, so the position stays where it is."""
    return os.pread(file.fileno(), os.fstat(file.fileno()).st_size, 0).decode(errors="replace")
