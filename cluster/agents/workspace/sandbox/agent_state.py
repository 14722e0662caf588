"""Gives a coding agent its own state in a workspace: the user's settings and login, and none of the user's history.

Only a renewed login goes back to the user. A provider may revoke the old login when it issues a new one. So the copies
are compared while the agent runs, and a renewal also reaches the other running agents.
"""

import asyncio
import json
import os
import stat
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from cluster.agents.interfaces import AgentStatePath
from cluster.agents.workspace.folders import read_file_start
from cluster.agents.workspace.sandbox.mounts import MountAccess, MountTable
from cluster.runtime.clock import Clock
from cluster.runtime.durable import replace_file_atomically
from cluster.runtime.together import cancel_and_wait
from cluster.security.secret_files import write_private_file
from swoosh.hashing import compute_hex_digest

_COMPARISON_SECONDS = 0.2
_LOGIN_BYTES_MAX = 1 << 20


def get_state_copy_path(private: Path, state: AgentStatePath) -> Path:
    """Return the path below a workspace's ``private`` folder that an agent sees in place of ``state``."""
    return private / f"state-{compute_hex_digest('folder', os.fsencode(state.path))[:16]}"


def mount_agent_state(table: MountTable, private: Path, state: AgentStatePath) -> None:
    """Copy the files with settings, which agents like to rewrite, and mount the folders with settings read-only."""
    copy = get_state_copy_path(private, state)
    if os.path.isfile(state.path):
        _replace_file(copy, read_file_start(state.path))
        table.add(state.path, MountAccess.EMPTY, copy)
        return
    copy.mkdir(mode=0o700, exist_ok=True)
    table.add(state.path, MountAccess.EMPTY, copy)
    for path in (each for pattern in state.settings for each in state.path.glob(pattern)):
        if os.path.isfile(path):
            _replace_file(copy / path.name, read_file_start(path))
        elif os.path.isdir(path):
            table.show([path, *filter(os.path.islink, path.iterdir())])


@dataclass(slots=True)
class _SharedLogin:
    """Keeps the user's login file and an agent's copy of it equal. ``agreed`` is what both last contained."""

    original: Path
    copy: Path
    agreed: bytes = field(default=b"", repr=False)

    def synchronize(self) -> None:
        current = read_file_start(self.original, _LOGIN_BYTES_MAX)
        if current != self.agreed:
            if current:
                _replace_file(self.copy, current)
                self.agreed = current
        elif (renewed := _read_without_following(self.copy)) != current and _is_renewal(current, renewed):
            _replace_file(Path(os.path.realpath(self.original)), renewed, sync=True)
            self.agreed = renewed


@asynccontextmanager
async def share_logins(copies: Mapping[Path, Path], clock: Clock) -> AsyncIterator[None]:
    """Keep a copy of each login file during the block. ``copies`` maps the user's files to those of the agent."""
    logins = [_SharedLogin(original, copy) for original, copy in copies.items()]

    def synchronize() -> None:
        for login in logins:
            with suppress(OSError):  # the next comparison tries again
                login.synchronize()

    async def keep_synchronizing() -> None:
        while True:
            await clock.sleep(_COMPARISON_SECONDS)
            synchronize()

    synchronize()
    running = [asyncio.ensure_future(keep_synchronizing())] if logins else []
    try:
        yield
    finally:
        synchronize()
        for login in logins:
            with suppress(OSError):
                login.copy.unlink()
        await cancel_and_wait(running)


def _is_renewal(old: bytes, new: bytes) -> bool:
    """Return whether ``new`` is a whole login, and not a half-written file or the result of a logout."""
    if not (old and new):
        return False
    try:
        before = json.loads(old)
    except ValueError:  # it is encrypted
        return True
    try:
        return set(_list_token_fields(before)) <= set(_list_token_fields(json.loads(new)))
    except ValueError, RecursionError:
        return False


def _list_token_fields(document: object, path: str = "") -> Iterator[str]:
    if isinstance(document, dict):
        for name, value in document.items():
            yield from _list_token_fields(value, f"{path}/{str(name).lower()}")
    elif (
        document
        and isinstance(document, str)
        and any(word in path.rpartition("/")[2] for word in ("access", "refresh", "key"))
    ):
        yield path


def _read_without_following(file: Path) -> bytes:
    with suppress(OSError), open(os.open(file, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as opened:
        if stat.S_ISREG(os.fstat(opened.fileno()).st_mode):
            return opened.read(_LOGIN_BYTES_MAX)
    return b""


def _replace_file(path: Path, content: bytes, *, sync: bool = False) -> None:
    with replace_file_atomically(path, writer=str(os.getpid()), sync=sync) as draft:
        draft.unlink(missing_ok=True)
        write_private_file(draft, content)
