"""The regions ``meta`` and ``lifecycle`` say what a project is for, and which stage it is in."""

from msgspec import UNSET, UnsetType, field

from swoosh.state.base import StateRegion
from swoosh.state.council import Formation


class MetaRegion(StateRegion, frozen=True):
    """Records the project's purpose and its statechart, as they were at PROJECT_CREATED."""

    phase: str = "ABSENT"
    version: str = ""
    """The version of the statechart under which the project was created, such as ``9``. No upgrade changes it."""
    schema_hash: str = ""
    """The hash of the state's shape (``sha256-`` and 64 hex digits). Fields added after the first release do not
    count."""
    chart_hash: str = ""
    """The hash of the statechart under which the project was created. The active one, which BOOT_CONFIGURED needs, is
    ``Chart.ChartHash`` of ``@cluster``."""
    project_id: str = field(default="", name="ProjectID")
    """The id of the project, which proposals send as ``project``."""
    created_hlc: str = field(default="", name="CreatedHLC")
    """The HLC of the project's creation, such as ``2026-01-05T12:00:00.000+00:00#0``."""
    brief: str = ""
    """What the project is for, as free text."""
    repository: str = ""
    """The address of the project's repository, or empty."""
    planned_roles: tuple[str, ...] = ()
    """The council roles that the project was created with. Those in force are ``Council.PlannedRoles``."""
    formation: Formation | None = None
    """Set if the cluster was asked to form the council by itself, or null. The one in force is
    ``Council.Formation``."""
    repository_id: str | UnsetType = field(default=UNSET, name="RepositoryID")
    """The forge's id for the repository, if it was known. ``Tasks.Rules.Repository`` replaces it once that is set."""


class LifecycleRegion(StateRegion, frozen=True):
    """Records which stage the project as a whole is in, and why and by whom it was closed."""

    phase: str = "BOOT"
    reason: str = ""
    """The ``reason`` of the transition that ended the project. Empty before that, and after PROJECT_ERASED."""
    closed_by: str = ""
    """The principal that ended the project. Empty before that, and after PROJECT_ERASED."""
