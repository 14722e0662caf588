"""Decides whether commands run in the sandbox. Only the user can turn it off; a broken sandbox never does."""

import os
from collections.abc import Awaitable, Callable

from cluster.agents.interfaces import SandboxMode
from cluster.agents.workspace.sandbox import bubblewrap
from cluster.git.errors import RepositoryError
from cluster.runtime import system

SANDBOX_VARIABLE = "SWOOSH_SANDBOX"
_QUESTION = (
    "This system has no sandbox, so agents and their tests could read and change all your files. "
    "Run them anyway? A yes is remembered."
)


def read_default_sandbox_mode() -> SandboxMode:
    """Return the mode for a repository in which the user has not chosen one."""
    return SandboxMode.OFF if os.environ.get(SANDBOX_VARIABLE) == SandboxMode.OFF else SandboxMode.STRICT


async def confirm_sandbox_mode(
    mode: SandboxMode, confirm: Callable[[str], Awaitable[bool]] | None = None
) -> SandboxMode:
    """Return ``mode`` if it works here. On a system that cannot have a sandbox, offer to do without.

    Raises:
        RepositoryError: the sandbox does not work, and the user has not chosen to do without it.
    """
    if mode is SandboxMode.STRICT and not system.IS_LINUX and confirm and await confirm(_QUESTION):
        return SandboxMode.OFF
    await require_working_sandbox(mode)
    return mode


async def require_working_sandbox(mode: SandboxMode) -> None:
    """Raise ``RepositoryError`` if commands cannot run in this mode."""
    if mode is SandboxMode.STRICT and (why := await bubblewrap.explain_why_bubblewrap_fails()):
        raise RepositoryError(
            f"agents and their tests need a sandbox, but {why}. To run them with all your rights instead, "
            f"use --sandbox off, which is remembered, or set {SANDBOX_VARIABLE}=off"
        )
