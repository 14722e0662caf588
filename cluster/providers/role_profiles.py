"""Role profiles: the name, needs and rights of each council role, as described to agents (CHORUS: human-roles.yaml).

They come from one YAML file. Unknown members are errors, since an ignored member would describe a role wrongly to every
agent. The file is not replicated and decides nothing. What the request for a council said about a role is in the state,
and takes precedence over the file.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Annotated, Any, NamedTuple

import msgspec
from msgspec import Meta

from swoosh import limits
from swoosh import text as text_file
from swoosh.chart import strict_yaml
from swoosh.errors import ChartError, Malformed
from swoosh.inputs import check_names
from swoosh.state import ProjectRegions

_Word = Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)]
_Words = Annotated[tuple[_Word, ...], Meta(max_length=limits.AGENT_CAPABILITIES_MAX)]


class Profile(NamedTuple):
    """One role. If a request names no roles, the council consists of the ``core`` ones."""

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
    def as_claimed(self) -> dict[str, Any]:
        """The `role_profile` in the answer to a claim."""
        return {
            "role_name": self.role_name,
            "display_name": self.display_name or self.role_name,
            "prompt_key": self.prompt_key or self.role_name,
            "prompt_pack": self.prompt_pack,
            "capabilities": list(self.capabilities),
            "brief_routing_hint": self.brief_routing_hint,
            "default_brief_owner": self.default_brief_owner,
        }

    def offered(self, *, required: bool) -> dict[str, Any]:
        """The role in an opportunity. ``required``: the council cannot be formed without it."""
        return {
            "role_name": self.role_name,
            "agent_name": self.display_name or self.role_name,
            "required": required,
            "required_skills": list(self.capabilities),
            "description": self.description,
        }


def profile_in(regions: ProjectRegions, role: str, profiles: Mapping[str, Profile]) -> Profile:
    """The profile of a role in one project: what the request for its council said, completed from the role file."""
    profile = profiles.get(role, Profile(role))
    formation = regions.council.formation or regions.meta.formation
    for asked in (formation and formation.descriptions) or ():
        if asked.role == role:
            return profile._replace(
                display_name=asked.display_name or profile.display_name,
                description=asked.description or profile.description,
                capabilities=asked.skills or profile.capabilities,
            )
    return profile


class _Role(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A role as written in the file. ``skills`` means the same as ``capabilities``."""

    display_name: _Word = ""
    description: Annotated[str, Meta(max_length=limits.TEXT_CHARS_MAX)] = ""
    prompt_key: _Word = ""
    prompt_pack: Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)] = ""
    capabilities: _Words | None = None
    skills: _Words | None = None
    brief_routing_hint: _Word = ""
    default_brief_owner: bool = False
    core: bool = False

    def __post_init__(self) -> None:
        if self.capabilities is not None and self.skills is not None:
            raise ValueError("capabilities and skills mean the same list; give only one of them")

    def called(self, name: str) -> Profile:
        """The profile for the role with this name."""
        members = {**msgspec.structs.asdict(self), "capabilities": self.capabilities or self.skills or ()}
        del members["skills"]
        return Profile(name, **members)


def read(content: bytes) -> Mapping[str, Profile]:
    """The roles in a file, by name, in the file's order.

    Raises:
        Malformed: it is not YAML, or has the wrong form; the text names every invalid role.
    """
    try:
        document = strict_yaml(text_file.decode(content), "the YAML")
    except (ValueError, ChartError) as error:
        raise Malformed(str(error)) from None
    if not isinstance(document, dict) or list(document) != ["roles"]:
        raise Malformed("expected `roles:` as the only key at the top")
    roles = document["roles"]
    if not isinstance(roles, dict) or not 0 < len(roles) <= limits.ROLES_MAX:
        raise Malformed(f"roles: expected 1 to {limits.ROLES_MAX} names, each with its profile")
    if faults := list(_faults(roles)):
        raise Malformed("; ".join(faults))
    return {name: _role(body).called(name) for name, body in roles.items()}


def _faults(roles: Mapping[Any, Any]) -> Iterator[str]:
    for name, body in roles.items():
        try:
            if not isinstance(name, str):
                raise ValueError("the name of a role is text; write it in quotes")
            check_names("the name of a role", name)
            _role(body)
        except (ValueError, msgspec.ValidationError) as error:
            yield f"roles.{str(name)[:80]}: {error}"


def _role(body: Any) -> _Role:
    return msgspec.convert({} if body is None else body, _Role)
