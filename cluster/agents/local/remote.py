"""Lets `swoosh up` start while the remote with the shared branches is down, as it is when its forge is."""

from __future__ import annotations

from cluster.agents.forges.discovery import GIT_SECONDS
from cluster.agents.forges.policy.polling import poll_seconds
from cluster.agents.git.branches import Branches
from cluster.agents.git.command import GitError
from cluster.agents.home import Home
from cluster.agents.local.forge_use import ForgeUse
from cluster.agents.policy.text import one_line
from cluster.runtime.clock import Clock, within


async def why_away(home: Home, clock: Clock) -> str | None:
    """Why the shared branches cannot be read now. None if they can."""
    try:
        await within(clock, GIT_SECONDS, Branches(home.git_folder, home.remote).default_branch())
    except (GitError, TimeoutError) as error:
        return f"The remote {home.remote} cannot be used ({one_line(str(error))})"
    return None


async def wait_for_remote(use: ForgeUse, clock: Clock) -> None:
    """Return once the shared branches can be read. The token is looked for anew each time, since git may need it."""
    began = clock.monotonic()
    while await why_away(use.home, clock):
        await clock.sleep(poll_seconds(clock.monotonic() - began))
        await (use.connection.renew_token() if use.connection else use.resume())
