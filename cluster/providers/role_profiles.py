"""Defines role profiles, which describe the name, needs and rights of each council role to agents (CHORUS:
human-roles.yaml).

The profiles come from one YAML file. Unknown fields are errors, since an ignored field would describe a role wrongly to
every agent. The file is not replicated, and no guard reads it. A role's description in the request for a council is
stored in the state, and takes precedence over the file.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Annotated, Any, NamedTuple

import msgspec
from msgspec import Meta

from swoosh import limits
from swoosh import text as text_file
from swoosh.chart import parse_strict_yaml
from swoosh.errors import ChartError, Malformed
from swoosh.inputs import check_names
from swoosh.settings_errors import convert_settings
from swoosh.state import ProjectRegions

_Name = Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)]
_NameList = Annotated[tuple[_Name, ...], Meta(max_length=limits.AGENT_CAPABILITIES_MAX)]


class RoleProfile(NamedTuple):
    """Describes one council role.

    If a request for a council names no roles, the council consists of the roles whose ``core`` is true.
    """

    role_name: str
    display_name: str = ""
    description: str = ""
    prompt_key: str = ""
    prompt_pack: str = ""
    capabilities: tuple[str, ...] = ()
    brief_routing_hint: str = ""
    default_brief_owner: bool = False
    core: bool = False

    @property
    def claim_response_fields(self) -> dict[str, Any]:
        """Return the `role_profile` object for the response to an agent that has claimed this role."""
        return {
            "role_name": self.role_name,
            "display_name": self.display_name or self.role_name,
            "prompt_key": self.prompt_key or self.role_name,
            "prompt_pack": self.prompt_pack,
            "capabilities": list(self.capabilities),
            "brief_routing_hint": self.brief_routing_hint,
            "default_brief_owner": self.default_brief_owner,
        }

    def to_offer_fields(self, *, required: bool) -> dict[str, Any]:
        """Describe the role for an offer to agents.

        ``required`` says whether the council cannot form without this role.
        """
        return {
            "role_name": self.role_name,
            "agent_name": self.display_name or self.role_name,
            "required": required,
            "required_skills": list(self.capabilities),
            "description": self.description,
        }


def resolve_role_profile(regions: ProjectRegions, role: str, profiles: Mapping[str, RoleProfile]) -> RoleProfile:
    """Return the profile of ``role`` in one project.

    Values from the request for the project's council take precedence over the values of the role file in ``profiles``.
    """
    profile = profiles.get(role, RoleProfile(role))
    formation = regions.council.formation or regions.meta.formation
    for requested in (formation and formation.descriptions) or ():
        if requested.role == role:
            return profile._replace(
                display_name=requested.display_name or profile.display_name,
                description=requested.description or profile.description,
                capabilities=requested.skills or profile.capabilities,
            )
    return profile


def sort_brief_owner_first(profiles: Iterable[RoleProfile]) -> list[RoleProfile]:
    """Return ``profiles`` with the role that owns the brief first. That role is marked as ``default_brief_owner``.

    The order matters for a council that works on the task board, because its first role owns the brief.
    """
    return sorted(profiles, key=lambda profile: not profile.default_brief_owner)


class _RoleDefaults(msgspec.Struct, frozen=True):
    """Holds a role's ``defaults`` in CHORUS's format. The other defaults, such as its models, concern only agents."""

    capabilities: _NameList | None = None


class _RoleFileEntry(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds one role as it is written in the role file. ``skills`` means the same as ``capabilities``.

    The first four fields are CHORUS's. Its agents read ``tags`` and ``system_prompt`` from their own copy of the file.
    """

    name: _Name = ""
    tags: tuple[str, ...] | None = None
    system_prompt: str | None = None
    defaults: _RoleDefaults | None = None
    display_name: _Name = ""
    description: Annotated[str, Meta(max_length=limits.TEXT_CHARS_MAX)] = ""
    prompt_key: _Name = ""
    prompt_pack: Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)] = ""
    capabilities: _NameList | None = None
    skills: _NameList | None = None
    brief_routing_hint: _Name = ""
    default_brief_owner: bool = False
    core: bool = False

    def __post_init__(self) -> None:
        if self.capabilities is not None and self.skills is not None:
            raise ValueError("capabilities and skills mean the same list; give only one of them")

    def to_profile(self, name: str) -> RoleProfile:
        """Convert this entry to the profile of the role with the given name."""
        return RoleProfile(
            role_name=name,
            display_name=self.display_name or self.name,
            description=self.description,
            prompt_key=self.prompt_key,
            prompt_pack=self.prompt_pack,
            capabilities=self.capabilities or self.skills or (self.defaults or _RoleDefaults()).capabilities or (),
            brief_routing_hint=self.brief_routing_hint,
            default_brief_owner=self.default_brief_owner,
            core=self.core,
        )


def parse_role_profiles(content: bytes) -> Mapping[str, RoleProfile]:
    """Parse the content of a role file, and return its profiles by name, in the file's order.

    Raises:
        Malformed: the content is not YAML, or has the wrong form; the message names every invalid role.
    """
    try:
        document = parse_strict_yaml(text_file.decode_text_file(content), "the YAML")
    except (ValueError, ChartError) as error:
        raise Malformed(str(error)) from None
    if not isinstance(document, dict) or list(document) != ["roles"]:
        raise Malformed("expected `roles:` as the only key at the top")
    roles = document["roles"]
    if not isinstance(roles, dict) or not 0 < len(roles) <= limits.ROLES_MAX:
        raise Malformed(f"roles: expected 1 to {limits.ROLES_MAX} names, each with its profile")
    if errors := list(_find_role_errors(roles)):
        raise Malformed("; ".join(errors))
    return {name: _parse_role_file_entry(body).to_profile(name) for name, body in roles.items()}


def _find_role_errors(roles: Mapping[Any, Any]) -> Iterator[str]:
    for name, body in roles.items():
        try:
            if not isinstance(name, str):
                raise ValueError("the name of a role is text; write it in quotes")
            if " " in name:
                raise ValueError("the name of a role has no spaces; use hyphens, and put this name into `display_name`")
            check_names("the name of a role", name)
            _parse_role_file_entry(body)
        except ValueError as error:
            yield f"roles.{str(name)[:80]}: {error}"


def _parse_role_file_entry(body: Any) -> _RoleFileEntry:
    return convert_settings({} if body is None else body, _RoleFileEntry)
