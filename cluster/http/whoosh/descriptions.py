"""Reads the descriptive values in a request for a council: the project's name, and each role's skills and purpose.

These values only inform the agents. No rule depends on them, so they must never cause a request to be refused. A value
that is too large or contains a secret is left out, and the response has a warning about it.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import UNSET
from msgspec.structs import asdict, replace

from cluster.common import lenient
from cluster.providers.role_profiles import RoleProfile
from cluster.shhh.scanner import Scanner
from swoosh import canonical, limits
from swoosh.state import CouncilRoleDescription, Formation

SKILLS_MAX, BYTES_MAX = 500, 64 * 1024
"""Limits for all roles together, so that the proposal stays within `limits.MEMBERS_MAX` and fits into a log entry."""


def parse_role_description(name: str, role: Mapping[str, Any]) -> CouncilRoleDescription:
    """Read the description from a role in WHOOSH's format."""
    return CouncilRoleDescription(
        role=name,
        display_name=lenient.get_first_text_field(role, "agent_name", "display_name"),
        description=lenient.get_first_text_field(role, "description"),
        skills=lenient.get_text_list_field(role, "required_skills", "skills", "capabilities"),
    )


def fill_description_from_profile(
    role: CouncilRoleDescription, profiles: Mapping[str, RoleProfile]
) -> CouncilRoleDescription:
    """Return the description ``role`` with its empty fields filled in from the role's entry in ``profiles``."""
    profile = profiles.get(role.role, RoleProfile(role.role))
    return CouncilRoleDescription(
        role=role.role,
        display_name=role.display_name or profile.display_name,
        description=role.description or profile.description,
        skills=role.skills or profile.capabilities,
    )


def add_storable_descriptions(
    formation: Formation, project_name: str, roles: tuple[CouncilRoleDescription, ...], scanner: Scanner
) -> tuple[Formation, tuple[str, ...]]:
    """Add ``project_name`` and the role descriptions to a council's ``formation``, as far as they can be stored.

    Return the new formation, and warnings about the values that were left out.
    """
    roles = tuple(each for each in roles if each != CouncilRoleDescription(each.role))
    warnings: list[str] = []

    def checked(what: str, text: str, longest: int = limits.TEXT_CHARS_MAX) -> str:
        if len(text) > longest:
            warnings.append(f"{what} is not kept, because it has more than {longest} characters")
        elif scanner.scan(text):
            warnings.append(f"{what} is not kept, because it seems to contain a secret")
        else:
            return text
        return ""

    project_name = checked("project_name", project_name)
    kept: list[CouncilRoleDescription] = []
    skills_left = SKILLS_MAX
    bytes_left = BYTES_MAX
    for role in roles[: limits.ROLES_MAX]:
        most = min(limits.AGENT_CAPABILITIES_MAX, skills_left)
        if len(role.skills) > most:
            warnings.append(f"only the first {most} of the {len(role.skills)} skills of {role.role} are kept")
        skills = (checked(f"a skill of {role.role}", each, limits.NAME_CHARS_MAX) for each in role.skills[:most])
        described = CouncilRoleDescription(
            role=role.role,
            display_name=checked(f"the agent_name of {role.role}", role.display_name),
            description=checked(f"the description of {role.role}", role.description),
            skills=tuple(filter(None, skills)),
        )
        size = len(canonical.encode(asdict(described)))
        if size > bytes_left:
            warnings.append(
                f"only the name of {role.role} is kept, because all roles together exceed {BYTES_MAX} bytes"
            )
            continue
        kept.append(described)
        skills_left = skills_left - len(described.skills)
        bytes_left = bytes_left - size
    formation = replace(formation, project_name=project_name or UNSET, descriptions=tuple(kept) or UNSET)
    return formation, tuple(dict.fromkeys(warnings))
