"""Defines the default roles of a council, and builds the inputs that start an election for a set of roles."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from msgspec.structs import asdict

from swoosh import quorum
from swoosh.state import CouncilRoleDescription, Identity


@dataclass(frozen=True, slots=True)
class CouncilRoleSet:
    """Holds the council roles that must be filled, and the roles that may stay vacant.

    The first required role is responsible for the design brief.
    """

    required: tuple[CouncilRoleDescription, ...]
    optional: tuple[CouncilRoleDescription, ...] = ()

    @property
    def names(self) -> tuple[str, ...]:
        """Return the names of all roles, with the required roles first."""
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


DEFAULT_ROLES = CouncilRoleSet(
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
