"""Finds or creates the one project of a repository for `swoosh invite --repository`, and gives it to runners."""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import unquote

from cluster.agents.active_statechart import require_supported_statechart
from cluster.common.refusals import explain_unaccepted_step
from cluster.common.roles import ADMIN
from cluster.identities import read_identities
from cluster.network.repositories import normalize_repository_address
from swoosh.client import Accepted, Board, Client, Outcome, Refused, Unavailable
from swoosh.guards import holds
from swoosh.proposal import CLUSTER
from swoosh.task_ids import derive_task_id

ONLY_ADMINS_INVITE = "only an admin can invite; ask whoever runs the cluster, or give an admin's key with --key"
_CONCURRENT_READS = 8


async def choose_project_for_repository(
    client: Client, repository: str, named: str | None, rows: Sequence[Mapping[str, Any]]
) -> str:
    """Return the name of the repository's project, or of the one to create. Change nothing.

    ``named`` is the user's choice, and ``rows`` are those of ``GET /projects``.

    Raises:
        ValueError: runners cannot be invited, or the user must choose another project; the text says why.
        StatechartTooOld: an admin must activate the statechart first.
    """
    if not holds((await read_identities(client)).get(client.principal), ADMIN, CLUSTER):
        raise ValueError(ONLY_ADMINS_INVITE)
    await require_supported_statechart(client)
    taken = {row["project"] for row in rows}
    known = await _map_projects_to_addresses(client, rows)
    wanted = normalize_repository_address(repository)
    reported = [name for name, addresses in known.items() if _is_current_address(wanted, addresses)]
    # Only a runner vouches for a later address, and it must not draw another repository's invitation to its project.
    own = [name for name in reported if name == named or normalize_repository_address(known[name][0]) == wanted]
    if reported and not own and named is None:
        raise ValueError(
            f"the project {reported[0]} was made for {known[reported[0]][0]}, and reports that this has moved to "
            f"{repository}. If that is so, add --project {reported[0]}. Otherwise name a new project with --project"
        )
    for name, addresses in () if own or named else known.items():
        if wanted in map(normalize_repository_address, addresses):
            raise ValueError(
                f"the repository of {name} has moved from there to {addresses[-1]}; use that URL. If another "
                "repository has the old one now, name a new project for it with --project"
            )
    served = [name for name in own if (await Board(client, name).excerpt()).queue.runners]
    if named is None:
        if len(served or own) > 1:
            raise ValueError(f"{repository} has several projects: {', '.join(own)}. Choose one with --project")
        return next(iter(served or own), None) or _derive_free_name(repository, taken)
    if served and named not in served:
        raise ValueError(f"runners serve {repository} in the project {served[0]} already; leave out --project")
    if named in taken and named not in own:
        raise ValueError(
            f"the project {named} is closed, is for one brief, or has another repository; leave out --project, or "
            "name a new one"
        )
    return named


async def give_project_to_runners(client: Client, project: str, repository: str) -> None:
    """Create the project unless it exists, and mark it as one that runners serve. It is safe to repeat.

    Raises:
        ValueError: the cluster has refused a step.
        Unavailable: the outcome is unknown.
    """
    if await client.state(project, projection=["Meta"]) is None:
        inputs = {"brief": f"The tasks of {project}", "repository": repository}
        _require_accepted(await client.propose("PROJECT_CREATED", project=project, inputs=inputs))
    if not (await Board(client, project).excerpt()).queue.runners:
        _require_accepted(await client.propose("RUNNERS_ENABLED", project=project, on_stale="resubmit"))


async def _map_projects_to_addresses(client: Client, rows: Sequence[Mapping[str, Any]]) -> dict[str, tuple[str, ...]]:
    names = [row["project"] for row in rows if row["phases"].get("Lifecycle") not in (None, "TERMINATED")]
    found: dict[str, tuple[str, ...]] = {}
    for start in range(0, len(names), _CONCURRENT_READS):
        batch = names[start : start + _CONCURRENT_READS]
        found.update(zip(batch, await asyncio.gather(*(_read_addresses(client, name) for name in batch)), strict=True))
    return {name: addresses for name, addresses in found.items() if addresses}


async def _read_addresses(client: Client, project: str) -> tuple[str, ...]:
    """Return the addresses of a project's repository, the current one last. A project for one brief has none."""
    state = await client.state(project, projection=["Meta"])
    if state is None or (meta := state.projection["Meta"]).get("Formation") or not meta["Repository"]:
        return ()
    identity = (await Board(client, project).excerpt()).board.rules.repository
    return (meta["Repository"], *(identity.addresses if identity else ()))


def _is_current_address(normalized: str, addresses: Sequence[str]) -> bool:
    """Return whether this is the current address, or its path at a host by which the forge was reached before."""
    known = [normalize_repository_address(each) for each in addresses]
    return normalized in known and normalized.partition("/")[2] == known[-1].partition("/")[2]


def _derive_free_name(repository: str, taken: set[str]) -> str:
    """Name a project after its repository, with as much of the address before it as makes the name unique."""
    parts = unquote(normalize_repository_address(repository)).rstrip("/").removesuffix(".git").split("/")
    for start in reversed(range(len(parts))):
        if (name := derive_task_id("-".join(parts[start:]))) not in taken:
            return name
    raise ValueError(f"other projects have the names that fit {repository}; choose one with --project")


def _require_accepted(outcome: Outcome) -> None:
    if isinstance(outcome, Refused):
        raise ValueError(explain_unaccepted_step(outcome))
    if not isinstance(outcome, Accepted):
        raise Unavailable(f"{outcome.reason}; run the command again")
