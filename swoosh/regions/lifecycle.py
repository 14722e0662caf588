"""Starts and ends a project, in the regions meta and lifecycle (Brief §4).

TERMINATED is final and closes every gate. Three transitions lead there. They have different signers and reasons, and
all record the same data.
"""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import replace

from swoosh import limits, state
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.guards import find_pending_asset
from swoosh.inputs import (
    CouncilFormationWithDescriptions,
    Inputs,
    Reason,
    Word,
    check_distinct,
    check_names,
)
from swoosh.schema import SCHEMA_HASH


@inputs
class NewProject(Inputs, frozen=True):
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
    repository_id: Word | UnsetType = UNSET
    """The forge's id for the repository, if you know it. The repository is then recognized under a new name too."""

    def __post_init__(self) -> None:
        check_names("planned_roles", *self.planned_roles)
        check_distinct("planned_roles", self.planned_roles)
        if self.formation is not None:
            if not self.planned_roles:
                raise ValueError("planned_roles: name at least one role, or leave formation out")
            self.formation.check_beside("planned_roles", self.planned_roles)


@guard
def sagas_at_rest(c: Context[object]) -> Verdict:
    """Reads the assets; refuses while a request to create or remove one awaits its confirmation."""
    moving = find_pending_asset(c.regions.environment)
    if moving:
        seen = c.regions.environment.assets[moving].state
        return refused(f"asset {moving} is still {seen}; confirm or revert its effect first")
    return passed("no effect is in flight outside")


@effect
def create_project(c: Context[NewProject]) -> Mapping[str, Any]:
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
        repository_id=c.inputs.repository_id,
    )
    return {"meta": meta}


@effect
def close_project(c: Context[Reason]) -> Mapping[str, Any]:
    """Record why the project ended, and who signed."""
    return {"lifecycle": replace(c.regions.lifecycle, reason=c.inputs.reason, closed_by=c.signer)}
