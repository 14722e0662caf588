"""Holds the inputs for creating a project that no statechart after version 5 names. Never edit them."""

from typing import Annotated

from msgspec import Meta

from swoosh import limits
from swoosh.catalog import retired
from swoosh.inputs import Formation, Inputs, check_distinct, check_names


@retired("inputs", until=5)
class ProjectBrief(Inputs, frozen=True):
    """What the project is for, where its code lives, the roles it will need, and whether the cluster fills them."""

    brief: Annotated[str, Meta(min_length=1, max_length=limits.BRIEF_CHARS_MAX)]
    repository: Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)] = ""
    planned_roles: Annotated[tuple[str, ...], Meta(max_length=limits.ROLES_MAX)] = ()
    formation: Formation | None = None

    def __post_init__(self) -> None:
        check_names("planned_roles", *self.planned_roles)
        check_distinct("planned_roles", self.planned_roles)
        if self.formation is not None:
            if not self.planned_roles:
                raise ValueError("planned_roles: name at least one role, or leave formation out")
            self.formation.check_beside("planned_roles", self.planned_roles)
