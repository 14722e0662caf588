"""The regions ``meta`` and ``lifecycle`` say what a project is for, and which stage it is in."""

from __future__ import annotations

from msgspec import field

from swoosh.state.base import StateRegion
from swoosh.state.council import Formation


class MetaRegion(StateRegion, frozen=True):
    """Records the project's purpose and its statechart.

    ``formation`` is set if the cluster forms the project's council by itself.
    """

    phase: str = "ABSENT"
    version: str = ""
    schema_hash: str = ""
    chart_hash: str = ""
    project_id: str = field(default="", name="ProjectID")
    created_hlc: str = field(default="", name="CreatedHLC")
    brief: str = ""
    repository: str = ""
    planned_roles: tuple[str, ...] = ()
    formation: Formation | None = None


class LifecycleRegion(StateRegion, frozen=True):
    """Records which stage the project as a whole is in, and why and by whom it was closed."""

    phase: str = "BOOT"
    reason: str = ""
    closed_by: str = ""
