"""Gives the project of `swoosh up` a council that works on its task board, or removes the project's council."""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Any

import msgspec

from cluster.agents.councils.roles import DEFAULT_ROLES, CouncilRoleSet
from cluster.agents.local.project import raise_unless_options_stored
from cluster.common.text import format_name_list, to_short_line
from cluster.identities import read_identities
from swoosh import limits
from swoosh.board_council import BoardCouncil
from swoosh.client import Board
from swoosh.regions.council import list_claimable_roles
from swoosh.state import Council


@dataclass(frozen=True, slots=True)
class CouncilOptions:
    """Holds the user's command-line options for the council.

    ``wanted`` is True for --council, False for --no-council, and None to keep the current setting.

    ``roles`` come from a role file. Without them, an existing council keeps its roles, and a new council gets the
    default roles.
    """

    wanted: bool | None = None
    roles: CouncilRoleSet | None = None


async def apply_council_options(
    board: Board, options: CouncilOptions, named_roles: Collection[str], say: Callable[[str], None]
) -> None:
    """Create, change or dissolve the project's council as ``options`` ask.

    ``named_roles`` are the roles for which the user has chosen an agent.

    Raise ``ValueError`` if the council lacks one of the named roles, or if the cluster refuses a step.
    """
    current = (await board.excerpt()).board.council
    if not (current if options.wanted is None else options.wanted):
        if named_roles:
            raise ValueError("--role chooses the agent for a role of a council; add --council")
        if current:
            await _dissolve_council(board, current)
            say("The board works without its council from now on.")
        return
    state = await board.client.state(board.project, projection=["Council"])
    council = msgspec.convert(state.projection["Council"], Council) if state else Council()
    is_new = not council.planned_roles or not (current or council.members or council.formation)
    roles = options.roles or (DEFAULT_ROLES if is_new else None)
    names = roles.names if roles else list_claimable_roles(council)
    if unknown := [role for role in named_roles if role not in names]:
        raise ValueError(
            f"--role {to_short_line(unknown[0])}: the council has no such role; "
            f"it has {format_name_list(names, limits.ROLES_MAX)}"
        )
    if not current:
        await _propose_council_step_or_raise(board, "--council", "COUNCIL_BOARD_SET", {"on_board": True})
    if options.wanted and roles and not _has_exactly_these_roles(council, roles):
        if council.members:
            await _propose_council_step_or_raise(
                board, "--roles", "COUNCIL_REELECTION_CALLED", {"reason": "the role file has changed"}
            )
            say("The roles have changed, so the council is elected again. No work is lost.")
        inputs = roles.build_election_inputs(await read_identities(board.client))
        await _propose_council_step_or_raise(board, "the council's roles", "COUNCIL_PROFILES_LOADED", inputs)


async def _dissolve_council(board: Board, council: BoardCouncil) -> None:
    reason = {"reason": "the board works without a council"}
    seen = await board.read()
    for name in seen.unfinished:
        if seen.tasks[name].is_verification:
            raise_unless_options_stored("--no-council", await board.drop(name, reason["reason"]))
    if council.plan:
        await _propose_council_step_or_raise(board, "--no-council", "EXECUTION_PLAN_CHANGED", reason)
    if council.has_election_begun:
        await _propose_council_step_or_raise(
            board, "--no-council", "COUNCIL_REELECTION_CALLED", {**reason, "end_formation": True}
        )
    await _propose_council_step_or_raise(board, "--no-council", "COUNCIL_BOARD_SET", {"on_board": False})


def _has_exactly_these_roles(council: Council, roles: CouncilRoleSet) -> bool:
    required = tuple(each.role for each in roles.required)
    descriptions = (council.formation and council.formation.descriptions) or ()
    return council.planned_roles == required and set(descriptions) == {*roles.required, *roles.optional}


async def _propose_council_step_or_raise(board: Board, options: str, transition: str, inputs: dict[str, Any]) -> None:
    outcome = await board.client.propose(transition, project=board.project, inputs=inputs, on_stale="resubmit")
    raise_unless_options_stored(options, outcome)
