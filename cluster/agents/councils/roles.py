"""The roles of a council: the default ones, and how a council with such roles is asked for."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from msgspec.structs import asdict

from swoosh import quorum
from swoosh.state import CouncilRoleDescription, Identity


@dataclass(frozen=True, slots=True)
class Roles:
    """The roles that must be filled, and those that may stay open. The first required role owns the brief."""

    required: tuple[CouncilRoleDescription, ...]
    optional: tuple[CouncilRoleDescription, ...] = ()

    @property
    def names(self) -> tuple[str, ...]:
        """The names of all roles, the required ones first."""
        return tuple(each.role for each in (*self.required, *self.optional))

    def build_election_inputs(self, identities: Mapping[str, Identity]) -> dict[str, Any]:
        """Return the inputs of COUNCIL_PROFILES_LOADED for an election in which the nodes vote."""
        nodes = sorted(
            key for key, each in identities.items() if {"node", "elector"} <= set(each.roles) and not each.revoked
        )
        formation = {
            "optional_roles": [each.role for each in self.optional],
            "until_ms": 0,
            "descriptions": [{**asdict(each), "skills": list(each.skills)} for each in self.required + self.optional],
        }
        roles = [each.role for each in self.required]
        return {"roles": roles, "electorate": nodes, "threshold": quorum.majority(len(nodes)), "formation": formation}


DEFAULT_ROLES = Roles(
    (
        CouncilRoleDescription(
            "architect",
            "Architect",
            "Turns the brief into a plan, and keeps the parts fitting together: interfaces, stored data and "
            "documentation. Looks for needless complexity, and for changes that break existing users.",
        ),
        CouncilRoleDescription(
            "developer",
            "Developer",
            "Builds the features, each with its tests, in the style of the code around it. Looks for wrong results, "
            "unhandled errors, and code that is hard to follow.",
        ),
        CouncilRoleDescription(
            "tester",
            "Tester",
            "Tests the result as a whole, the way in which its users will use it. Looks for edge cases, bad input, "
            "and tests that would also pass without the change.",
        ),
    )
)
