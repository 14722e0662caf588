"""Makes it the user's decision whether workspaces share a database, before anything runs in one."""

from collections.abc import Callable

from msgspec.structs import replace

from cluster.agents.local.trial import ConfirmCallback
from cluster.agents.policy.applications.databases import SharedDatabase, format_shared_database_warning
from cluster.agents.workspace.settings import WorkspaceOptions, WorkspaceSettings
from cluster.agents.workspace.shared_databases import find_shared_databases
from cluster.agents.workspace.teardown import Teardowns
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

_UNATTENDED_ADVICE = "To share it anyway, name it with --env, or start once in a terminal and agree"


async def prepare_for_workspaces(
    home: RepositoryHome,
    options: WorkspaceOptions,
    clock: Clock,
    warn: Callable[[str], None],
    confirm: ConfirmCallback | None,
) -> None:
    """Store the options, let the user confirm any shared databases, and run the failed teardowns again."""
    options.store(home)
    await confirm_shared_databases(home, warn, confirm)
    await Teardowns(home, clock).retry_failed()


async def confirm_shared_databases(
    home: RepositoryHome, warn: Callable[[str], None], confirm: ConfirmCallback | None
) -> None:
    """Name the shared databases to which the user has not agreed. If a user is present, ask and keep the answer.

    Raises:
        ValueError: the user does not want to share them, or cannot be asked.
    """
    if not (new := await _find_unconfirmed_databases(home)):
        return
    warn(format_shared_database_warning([*new.values()]))
    advice = "nothing was run; give each workspace its own database with the options above"
    if not confirm:
        raise ValueError(f"{advice}. {_UNATTENDED_ADVICE}")
    if not await confirm("Share it anyway? A yes is remembered."):
        raise ValueError(advice)
    settings = WorkspaceSettings.read(home)
    replace(settings, accepted_databases=(*settings.accepted_databases, *new)).write(home)


async def find_database_problem(home: RepositoryHome) -> Problem | None:
    """Say why a service runs nothing, if there is a shared database to which the user has not agreed."""
    if not (new := await _find_unconfirmed_databases(home)):
        return None
    return Problem(
        ProblemCode.SHARED_DATABASE,
        "The service waits, because agents and tests would share a database",
        f"{_UNATTENDED_ADVICE}.",
        detail=format_shared_database_warning([*new.values()]),
    )


async def _find_unconfirmed_databases(home: RepositoryHome) -> dict[tuple[str | None, str | None, str], SharedDatabase]:
    """Find the shared databases to which the user has not agreed, each with the key under which a yes is stored."""
    accepted = WorkspaceSettings.read(home).accepted_databases
    found = {(each.file, each.variable, each.location): each for each in await find_shared_databases(home)}
    return {key: each for key, each in found.items() if key not in accepted}
