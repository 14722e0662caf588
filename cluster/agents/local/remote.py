"""Lets `swoosh up` start while the git remote that holds the shared branches is unreachable, as happens when its
forge is down.
"""

from cluster.agents.forges.discovery import GIT_TIMEOUT_SECONDS
from cluster.agents.forges.policy.polling import compute_poll_interval_seconds
from cluster.agents.git.branches import SharedBranches
from cluster.agents.local.forge_use import ForgeConnector
from cluster.common.text import to_one_line
from cluster.git.command import GitError
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock, run_with_timeout


async def explain_why_remote_unreadable(home: RepositoryHome, clock: Clock) -> str | None:
    """Return why the shared branches cannot be read now, or None if they can."""
    try:
        await run_with_timeout(
            clock, GIT_TIMEOUT_SECONDS, SharedBranches(home.git_folder, home.remote).require_readable()
        )
    except (GitError, TimeoutError) as error:
        return f"The remote {home.remote} cannot be used ({to_one_line(str(error))})"
    return None


async def wait_for_remote(use: ForgeConnector, clock: Clock) -> None:
    """Wait until the shared branches can be read. Look for the token again before each try, since git may need it."""
    began = clock.monotonic()
    while await explain_why_remote_unreadable(use.home, clock):
        await clock.sleep(compute_poll_interval_seconds(clock.monotonic() - began))
        await (use.connection.renew_token() if use.connection else use.reconnect_if_known())
