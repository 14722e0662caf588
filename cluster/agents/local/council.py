"""Gives the project of `swoosh up` a council that works on its board, or takes the council away."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Any

import msgspec

from cluster.agents.councils.roles import DEFAULT_ROLES, Roles
from cluster.agents.local.project import require_stored
from cluster.agents.policy.text import format_name_list, to_short_line
from cluster.agents.receipts.registry import read_identities
from swoosh import limits
from swoosh.board_council import BoardCouncil
from swoosh.client import Board
from swoosh.regions.council import list_claimable_roles
from swoosh.state import Council


@dataclass(frozen=True, slots=True)
class CouncilOptions:
    """What the user has said. ``wanted`` is True for --council, False for --no-council, and None to keep what is.

    ``roles`` are those of a role file. Without them, a council keeps its roles, and a new one gets the default ones.
    """

    wanted: bool | None = None
    roles: Roles | None = None


async def settle_council(
    board: Board, options: CouncilOptions, named_roles: Collection[str], say: Callable[[str], None]
) -> None:
    """Record what the options ask for. ``named_roles`` are those for which the user has chosen an agent.

    Raises:
        ValueError: the council lacks one of the named roles, or the cluster has refused a step.
    """
    current = (await board.excerpt()).board.council
    if not (current if options.wanted is None else options.wanted):
        if named_roles:
            raise ValueError("--role chooses the agent for a role of a council; add --council")
        if current:
            await _dissolve(board, current)
            say("The board works without its council from now on.")
        return
    state = await board.client.state(board.project, projection=["Council"])
    council = msgspec.convert(state.projection["Council"], Council) if state else Council()
    is_new = not council.planned_roles or not (current or council.members or council.formation)
    roles = options.roles or (DEFAULT_ROLES if is_new else None)
    names = roles.names if roles else list_claimable_roles(council)
    if unknown := [role for role in named_roles if role not in names]:
        raise ValueError(
            f"--role {to_short_line(unknown[0])}: the council has no such role; it has {format_name_list(names, limits.ROLES_MAX)}"
        )
    if not current:
        await _propose(board, "--council", "COUNCIL_BOARD_SET", {"on_board": True})
    if options.wanted and roles and not _has_roles(council, roles):
        if council.members:
            await _propose(board, "--roles", "COUNCIL_REELECTION_CALLED", {"reason": "the role file has changed"})
            say("The roles have changed, so the council is elected again. No work is lost.")
        inputs = roles.build_election_inputs(await read_identities(board.client))
        await _propose(board, "the council's roles", "COUNCIL_PROFILES_LOADED", inputs)


async def _dissolve(board: Board, council: BoardCouncil) -> None:
    reason = {"reason": "the board works without a council"}
    if council.plan:
        await _propose(board, "--no-council", "EXECUTION_PLAN_CHANGED", reason)
    if council.has_election_begun:
        await _propose(board, "--no-council", "COUNCIL_REELECTION_CALLED", {**reason, "end_formation": True})
    await _propose(board, "--no-council", "COUNCIL_BOARD_SET", {"on_board": False})


def _has_roles(council: Council, roles: Roles) -> bool:
    required = tuple(each.role for each in roles.required)
    descriptions = (council.formation and council.formation.descriptions) or ()
    return council.planned_roles == required and set(descriptions) == {*roles.required, *roles.optional}


async def _propose(board: Board, options: str, transition: str, inputs: dict[str, Any]) -> None:
    outcome = await board.client.propose(transition, project=board.project, inputs=inputs, on_stale="resubmit")
    require_stored(options, outcome)
