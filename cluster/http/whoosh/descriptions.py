"""Reads the descriptive values in a request for a council: the project's name, and each role's skills and purpose.

These values only inform the agents. A request's own values are kept with their secrets redacted, or the request is
refused. A value from the node's role file that does not fit is left out with a warning, since that file still has it.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from msgspec import UNSET
from msgspec.structs import asdict, replace

from cluster.common import lenient
from cluster.http.whoosh.redaction import TextRedactor
from cluster.providers.role_profiles import RoleProfile
from cluster.shhh.scanner import Scanner
from swoosh import canonical, limits
from swoosh.errors import Malformed
from swoosh.state import CouncilRoleDescription, Formation

SKILLS_MAX, BYTES_MAX = 500, 64 * 1024
"""Limits for all roles together, so that the proposal stays within `limits.MEMBERS_MAX` and fits into a log entry."""
_NAME_FIELDS = ("agent_name", "display_name")
_SKILL_FIELDS = ("required_skills", "skills", "capabilities")


def parse_role_description(name: str, role: Mapping[str, Any]) -> CouncilRoleDescription:
    """Read the description from a role in WHOOSH's format."""
    return CouncilRoleDescription(
        role=name,
        display_name=lenient.get_first_text_field(role, *_NAME_FIELDS),
        description=lenient.get_first_text_field(role, "description"),
        skills=lenient.get_text_list_field(role, *_SKILL_FIELDS),
    )


def parse_whole_descriptions(
    listed: Iterable[tuple[str, Mapping[str, Any]]], redactor: TextRedactor
) -> dict[str, CouncilRoleDescription]:
    """Read the descriptions of the ``listed`` roles, which are paired with their names, and redact their secrets.

    Raises:
        Malformed: a value cannot be kept. The reason names the limit.
    """
    roles: dict[str, CouncilRoleDescription] = {}
    for name, sent in listed:
        lenient.check_text_field(sent, *_NAME_FIELDS)
        lenient.check_text_field(sent, "description")
        lenient.check_text_list_field(sent, *_SKILL_FIELDS)
        role = parse_role_description(name, redactor.protect_value(f"role {name}", sent))
        require_length(f"the agent_name of {name}", role.display_name)
        require_length(f"the description of {name}", role.description)
        for skill in role.skills:
            require_length(f"a skill of {name}", skill, limits.NAME_CHARS_MAX)
        _require_at_most(f"{name} has", len(role.skills), "skills", limits.AGENT_CAPABILITIES_MAX)
        if role != CouncilRoleDescription(name) and roles.setdefault(name, role) != role:
            raise Malformed(f"the role {name} is described twice; list it once")
    _require_at_most("all roles together have", sum(len(each.skills) for each in roles.values()), "skills", SKILLS_MAX)
    _require_at_most("all roles together have", sum(map(_measure_bytes, roles.values())), "bytes", BYTES_MAX)
    return roles


def require_length(what: str, text: str, longest: int = limits.TEXT_CHARS_MAX) -> None:
    """Raise ``Malformed`` if ``text`` has more than ``longest`` characters."""
    _require_at_most(f"{what} has", len(text), "characters", longest)


def _require_at_most(subject: str, count: int, unit: str, most: int) -> None:
    if count > most:
        raise Malformed(f"{subject} {count} {unit}; at most {most} can be kept")


def _measure_bytes(role: CouncilRoleDescription) -> int:
    return len(canonical.encode(asdict(role)))


def has_all_values(formation: Formation, roles: Iterable[CouncilRoleDescription]) -> bool:
    """Return whether the descriptions in ``formation`` have every value of these ``roles`` that is not empty."""
    kept = {each.role: asdict(each) for each in formation.descriptions or ()}
    return all(
        kept.get(each.role, {}).get(name) == value for each in roles for name, value in asdict(each).items() if value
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

    Return the new formation, and warnings about the values that were left out. Those are values of the role file, or,
    until statechart 13 is active, also those of the request, as in 0.14.0.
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
        size = _measure_bytes(described)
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
