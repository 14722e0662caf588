"""Defines the inputs that several transitions use, and the checks of their fields' form.

A transition's inputs are a frozen Struct that refuses unknown fields. Only their form is checked here, so that values
in the state are bounded and can be keys of hashed objects. Guards check their meaning. No regular expressions are used,
because replicas of different builds must agree.
"""

from __future__ import annotations

from collections import Counter
from enum import StrEnum
from typing import Annotated

import msgspec
from msgspec import Meta

from swoosh import limits, state
from swoosh.addresses import PRINTABLE_ASCII_CHARS
from swoosh.catalog import inputs
from swoosh.hashing import HASH_PREFIX, is_hex

Text = Annotated[str, Meta(min_length=1, max_length=limits.TEXT_CHARS_MAX)]
Word = Annotated[str, Meta(min_length=1, max_length=limits.NAME_CHARS_MAX)]
OptionalText = Annotated[str, Meta(max_length=limits.TEXT_CHARS_MAX)]
Address = Annotated[str, Meta(min_length=1, max_length=limits.ADDRESS_CHARS_MAX)]
Principal = Annotated[str, Meta(min_length=1, max_length=limits.SIGNER_CHARS_MAX)]
Count = Annotated[int, Meta(ge=0, le=limits.COUNT_MAX)]


def is_printable(text: str) -> bool:
    """Return whether the text is printable ASCII without spaces, and so may be a key of a hashed object."""
    return PRINTABLE_ASCII_CHARS.issuperset(text)


def check_names(what: str, *names: str) -> None:
    """Check names of roles, tasks, assets and tools, which become keys: 1 to 128 printable ASCII characters, no space.

    Raises:
        ValueError: naming the first invalid one.
    """
    for name in names:
        if not (0 < len(name) <= limits.NAME_CHARS_MAX and is_printable(name)):
            raise ValueError(
                f"{what}: expected 1 to {limits.NAME_CHARS_MAX} printable ASCII characters, got {name[:80]!r}"
            )


def check_distinct(what: str, names: tuple[str, ...]) -> None:
    """Check that no name is listed twice.

    Raises:
        ValueError: naming the first duplicate.
    """
    if len(set(names)) != len(names):
        twice = next(name for name, times in Counter(names).items() if times > 1)
        raise ValueError(f"{what}: {twice[:80]!r} is listed twice")


def check_hashes(what: str, *hashes: str) -> None:
    """Check hashes. They are stored as sent, so only the form ``sha256-<64 lower-case hex>`` is allowed.

    Raises:
        ValueError: naming the first invalid one.
    """
    for text in hashes:
        if not (text.startswith(HASH_PREFIX) and is_hex(text.removeprefix(HASH_PREFIX), 64)):
            raise ValueError(f"{what}: expected sha256- and 64 lower-case hex digits, got {text[:80]!r}")


def check_member(what: str, text: str, kind: type[StrEnum]) -> None:
    """Check that a text is a value of an enum.

    Raises:
        ValueError: listing the values.
    """
    if text not in tuple(kind):
        raise ValueError(f"{what}: expected one of {', '.join(kind)}, got {text[:40]!r}")


class Inputs(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Serves as the base class of every transition's inputs."""


@inputs
class Nothing(Inputs, frozen=True):
    """``{}``, or no inputs at all."""


@inputs
class Reason(Inputs, frozen=True):
    """The reason, as a sentence for later readers."""

    reason: Text


@inputs
class Content(Inputs, frozen=True):
    """The hash of a content version."""

    content_hash: str

    def __post_init__(self) -> None:
        check_hashes("content_hash", self.content_hash)


@inputs
class Agreement(Inputs, frozen=True):
    """The hashes of content, council and environment that a plan is based on."""

    content_hash: str
    member_set_hash: str
    environment_hash: str

    def __post_init__(self) -> None:
        check_hashes("content_hash", self.content_hash)
        check_hashes("member_set_hash", self.member_set_hash)
        check_hashes("environment_hash", self.environment_hash)


class Formation(Inputs, frozen=True):
    """Tells the cluster to form the council: the roles that may stay open, and until when it asks agents (milliseconds
    since 1970, 0 for no end)."""

    optional_roles: Annotated[tuple[str, ...], Meta(max_length=limits.ROLES_MAX)] = ()
    until_ms: Annotated[int, Meta(ge=0, le=limits.HLC_MS_MAX)] = 0

    def check_beside(self, what: str, roles: tuple[str, ...]) -> None:
        """Check that optional roles are valid names, that none is also a planned role, and that there are not too many
        in all.

        Raises:
            ValueError: the first fault.
        """
        check_names("formation.optional_roles", *self.optional_roles)
        check_distinct(f"{what} and formation.optional_roles", (*roles, *self.optional_roles))
        if len(roles) + len(self.optional_roles) > limits.ROLES_MAX:
            raise ValueError(f"{what} and formation.optional_roles: more than {limits.ROLES_MAX} roles")

    @property
    def kept(self) -> state.Formation:
        """Return the formation in the form that the state stores."""
        return state.Formation(tuple(sorted(self.optional_roles)), self.until_ms)


class RoleDescriptionInput(Inputs, frozen=True):
    """Describes a role to agents: its display name, its purpose, and the skills that it needs."""

    role: Word
    display_name: OptionalText = ""
    description: OptionalText = ""
    skills: Annotated[tuple[Word, ...], Meta(max_length=limits.AGENT_CAPABILITIES_MAX)] = ()


class DescribedFormation(Formation, frozen=True):
    """Tells the cluster to form the council: the roles that may stay open, until when it asks agents (milliseconds
    since 1970, 0 for no end), and what it tells them about the project and the roles."""

    project_name: OptionalText = ""
    descriptions: Annotated[tuple[RoleDescriptionInput, ...], Meta(max_length=limits.ROLES_MAX)] = ()

    def check_beside(self, what: str, roles: tuple[str, ...]) -> None:
        """Also check that only the council's roles are described, each at most once."""
        super().check_beside(what, roles)
        described = tuple(each.role for each in self.descriptions)
        check_distinct("formation.descriptions", described)
        for role in described:
            if role not in roles and role not in self.optional_roles:
                raise ValueError(f"formation.descriptions: the council has no role {role[:80]!r}")

    @property
    def kept(self) -> state.Formation:
        """Return the formation in the form that the state stores, including the project's name and the descriptions
        of the roles.
        """
        descriptions = tuple(state.CouncilRoleDescription(**msgspec.structs.asdict(each)) for each in self.descriptions)
        return msgspec.structs.replace(
            super().kept, project_name=self.project_name or msgspec.UNSET, descriptions=descriptions or msgspec.UNSET
        )


@inputs
class RoleName(Inputs, frozen=True):
    """One role of the council."""

    role: str

    def __post_init__(self) -> None:
        check_names("role", self.role)


@inputs
class TaskName(Inputs, frozen=True):
    """One task of the plan."""

    task: str

    def __post_init__(self) -> None:
        check_names("task", self.task)
