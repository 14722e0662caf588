"""Keeps a stranger's pull request from becoming that of a task.

In a public repository anybody may open a request between two of its branches, so also from a task's branch. Its author
can close it and rewrite its title and description, which would steer the task. A forge allows only one open request for
the same branches, so a stranger's is closed.
"""

from __future__ import annotations

from contextlib import suppress

from cluster.agents.forges.interface import Forbidden, Forge
from cluster.agents.forges.policy.comments import add_marker
from cluster.agents.forges.policy.items import ForgePull
from cluster.agents.pull_requests.policy import description
from swoosh.state import PullState


async def is_from_stranger(forge: Forge, pull: ForgePull) -> bool:
    """Return whether somebody without rights opened the pull request, and nobody with rights has merged it."""
    with suppress(Forbidden):  # a token for an earlier release needed no right to ask
        if pull.state != PullState.MERGED and not await forge.has_rights(pull.author):
            return pull.author != (await forge.repository()).user
    return False


async def close_with_notice(forge: Forge, pull: ForgePull, notice: description.PullNotice) -> None:
    """Close a pull request that does not belong to its task, and explain why in a comment if the token may comment."""
    if pull.state == PullState.OPEN:
        await forge.close_pull(pull.number)
        with suppress(Forbidden):
            await forge.comment_on_pull(pull.number, add_marker(*notice))
