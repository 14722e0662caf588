"""Keeps a pull request that a stranger has opened from being recorded as a task's pull request.

In a public repository, anybody may open a pull request between two of its branches, including from a task's branch. Its
author can close it and rewrite its title and description, which would steer the task. A forge allows only one open pull
request for the same branches, so SWOOSH closes the stranger's pull request.
"""

from __future__ import annotations

from contextlib import suppress

from cluster.agents.forges.interface import Forbidden, Forge
from cluster.agents.forges.policy.comments import add_comment_marker
from cluster.agents.forges.policy.items import ForgePull
from cluster.agents.pull_requests.policy import description
from swoosh.state import PullState


async def is_pull_from_stranger(forge: Forge, pull: ForgePull) -> bool:
    """Return whether ``pull`` was opened by somebody without write access to the repository, and has not been
    merged.
    """
    with suppress(Forbidden):  # a token for an earlier release needed no right to ask
        if pull.state != PullState.MERGED and not await forge.has_write_access(pull.author):
            return pull.author != (await forge.repository()).user
    return False


async def close_pull_with_notice(forge: Forge, pull: ForgePull, notice: description.PullNotice) -> None:
    """Close ``pull``, which is not its task's recorded pull request, if it is still open.

    Post ``notice`` as an explanation if the forge's token may write comments.
    """
    if pull.state == PullState.OPEN:
        await forge.close_pull(pull.number)
        with suppress(Forbidden):
            await forge.comment_on_pull(pull.number, add_comment_marker(*notice))
