"""Decides whether a check that has failed while agents were running is repeated while none runs.

That makes every agent wait for the slowest one. So an ordinary failure is repeated only if there is a reason to suspect
the agents. A final one, after which a task or the merge queue would wait for a person, always is.
"""

from contextlib import AbstractAsyncContextManager
from pathlib import Path

from cluster.agents.policy.applications.interference import shows_signs_of_interference
from cluster.agents.policy.applications.variables import list_variables_with_workspace_name
from cluster.agents.workspace.agent_runs import AgentRunLock
from cluster.agents.workspace.settings import WorkspaceSettings
from cluster.agents.workspace.shared_databases import find_shared_databases
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock
from cluster.runtime.paths import exists
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

_WARNING = (
    "the check has failed while agents were running, and passed without them, so they may share a port or a database. "
    "Failed checks are now repeated while no agent runs, which is slow. Give each workspace its own with --env; see "
    "docs/agents.md#a-database-for-each-workspace."
)


class AgentInterference:
    """Watches for agents' runs from its creation on. Create it before the check begins."""

    def __init__(self, home: RepositoryHome, clock: Clock) -> None:
        self._home = home
        self._lock = AgentRunLock(home.folder, clock)
        self._have_agents_run = self._lock.watch_for_runs()

    async def may_explain_failure(self, output: str, *, is_final: bool) -> bool:
        """Return whether the check, which has failed with this ``output``, must be repeated without agents."""
        if not self._have_agents_run():
            return False
        own = list_variables_with_workspace_name(WorkspaceSettings.read(self._home).variables)
        return (
            is_final
            or exists(_get_marker_path(self._home))
            or shows_signs_of_interference(output, has_own_database=bool(own))
            or bool(await find_shared_databases(self._home))
        )

    def exclude_agents(self) -> AbstractAsyncContextManager[None]:
        """Wait until no agent runs, and keep it so during the block. Raise ``TimeoutError`` if one does not end."""
        return self._lock.hold_back_runs()

    def confirm(self) -> None:
        """Note that the check has passed without agents. From now on, they are suspected of every failure."""
        _get_marker_path(self._home).touch()


def list_interference_notices(home: RepositoryHome) -> list[Problem]:
    """Return the report's warning if agents have disturbed a check."""
    return [Problem(ProblemCode.INTERFERENCE, _WARNING)] if exists(_get_marker_path(home)) else []


def forget_interference(home: RepositoryHome) -> None:
    """Forget that agents have disturbed a check, since the user may have removed the cause."""
    _get_marker_path(home).unlink(missing_ok=True)


def _get_marker_path(home: RepositoryHome) -> Path:
    return home.folder / "agents-disturb-checks"
