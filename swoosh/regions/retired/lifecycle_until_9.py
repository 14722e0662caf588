"""Holds the rules for creating a project that no statechart after version 9 names. Never edit them."""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import Meta

from swoosh import limits, state
from swoosh.catalog import Context, retired
from swoosh.inputs import CouncilFormationWithDescriptions, Inputs, check_distinct, check_names
from swoosh.schema import SCHEMA_HASH


@retired("inputs", until=9)
class DescribedProject(Inputs, frozen=True):
    """Says what the project is for, where its code lives, which roles it needs, and whether the cluster fills them."""

    brief: Annotated[str, Meta(min_length=1, max_length=limits.BRIEF_CHARS_MAX)]
    """What the project is for, as free text."""
    repository: Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)] = ""
    """The address of your git repository. Empty means none."""
    planned_roles: Annotated[tuple[str, ...], Meta(max_length=limits.ROLES_MAX)] = ()
    """The distinct roles that the council needs, chosen freely: each 1 to 128 printable ASCII characters without
    spaces. ``formation`` requires at least one."""
    formation: CouncilFormationWithDescriptions | None = None
    """Send this to have the cluster form the council by itself. With null, it does not."""

    def __post_init__(self) -> None:
        check_names("planned_roles", *self.planned_roles)
        check_distinct("planned_roles", self.planned_roles)
        if self.formation is not None:
            if not self.planned_roles:
                raise ValueError("planned_roles: name at least one role, or leave formation out")
            self.formation.check_beside("planned_roles", self.planned_roles)


@retired("effect", until=9)
def create_project(c: Context) -> Mapping[str, Any]:
    """Record the brief, and the chart the project was created under."""
    meta = state.MetaRegion(
        version=c.registry.cluster.chart.version,
        schema_hash=SCHEMA_HASH,
        chart_hash=c.chart_hash,
        project_id=c.project,
        created_hlc=c.hlc,
        brief=c.inputs.brief,
        repository=c.inputs.repository,
        planned_roles=c.inputs.planned_roles,
        formation=None if c.inputs.formation is None else c.inputs.formation.kept,
    )
    return {"meta": meta}
