"""Keeps a stranger's pull request from being recorded as a task's pull request.

In a public repository, anybody may open a pull request from a task's branch. Its author can close it and rewrite its
title and description, which would steer the task. A forge allows only one open pull request for the same branches, so
SWOOSH closes the stranger's pull request.
"""

from contextlib import suppress

from cluster.agents.forges.interface import Forge, TokenLacksPermission
from cluster.agents.forges.policy.comments import add_comment_marker
from cluster.agents.forges.policy.items import ForgePull
from cluster.agents.pull_requests.policy import description
from swoosh.state import PullState


async def is_unmerged_pull_from_stranger(forge: Forge, pull: ForgePull) -> bool:
    """Return whether ``pull`` was opened by somebody without write access to the repository, and has not been
    merged.

    Raises:
        TokenLacksPermission: somebody else has opened it, and the token may not ask for that person's rights.
    """
    if pull.state == PullState.MERGED:
        return False
    try:
        if await forge.has_write_access(pull.author):
            return False
    except TokenLacksPermission:
        if await _is_opened_with_token(forge, pull):
            return False
        raise
    return not await _is_opened_with_token(forge, pull)


async def _is_opened_with_token(forge: Forge, pull: ForgePull) -> bool:
    return pull.author == (await forge.read_repository()).user


async def close_pull_with_notice(forge: Forge, pull: ForgePull, notice: description.PullNotice) -> None:
    """Close ``pull`` if it is still open. Use this for a pull request that is not the recorded one of its task.

    Post ``notice`` as an explanation if the forge's token may write comments.
    """
    if pull.state == PullState.OPEN:
        await forge.close_pull(pull.number)
        with suppress(TokenLacksPermission):
            await forge.comment_on_pull(pull.number, add_comment_marker(*notice))
