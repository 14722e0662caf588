"""Defines the inputs that several transitions use, and the checks of their fields' form.

A transition's inputs are a frozen Struct that refuses unknown fields. Only their form is checked here, so that values
in the state are bounded and can be keys of hashed objects. Guards check their meaning. No regular expressions are used,
because replicas of different builds must agree.
"""

from collections import Counter
from enum import StrEnum
from typing import Annotated, Protocol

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
    """Check that each of ``names`` has 1 to 128 printable ASCII characters and no space.

    Names of roles, tasks, assets and tools need this form, because they become keys in the state.

    Raises:
        ValueError: a name is invalid. The message names the field ``what`` and the first invalid name.
    """
    for name in names:
        if not (0 < len(name) <= limits.NAME_CHARS_MAX and is_printable(name)):
            raise ValueError(
                f"{what}: expected 1 to {limits.NAME_CHARS_MAX} printable ASCII characters, got {name[:80]!r}"
            )


def check_distinct(what: str, names: tuple[str, ...]) -> None:
    """Check that no name occurs twice in ``names``.

    Raises:
        ValueError: a name occurs twice. The message names the field ``what`` and the first duplicate.
    """
    if len(set(names)) != len(names):
        twice = next(name for name, times in Counter(names).items() if times > 1)
        raise ValueError(f"{what}: {twice[:80]!r} is listed twice")


def check_hashes(what: str, *hashes: str) -> None:
    """Check that each of ``hashes`` has the form ``sha256-<64 lower-case hex>``.

    No other spelling is allowed, because hashes are stored as they were sent.

    Raises:
        ValueError: a hash is invalid. The message names the field ``what`` and the first invalid hash.
    """
    for text in hashes:
        if not (text.startswith(HASH_PREFIX) and is_hex(text.removeprefix(HASH_PREFIX), 64)):
            raise ValueError(f"{what}: expected sha256- and 64 lower-case hex digits, got {text[:80]!r}")


def check_member(what: str, text: str, kind: type[StrEnum]) -> None:
    """Check that ``text`` is a value of the enum ``kind``.

    Raises:
        ValueError: the text is no such value. The message names the field ``what`` and lists the allowed values.
    """
    if text not in tuple(kind):
        raise ValueError(f"{what}: expected one of {', '.join(kind)}, got {text[:40]!r}")


class Inputs(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Serves as the base class of every transition's inputs."""


class HasTask(Protocol):
    """Stands for any inputs that name a task."""

    @property
    def task(self) -> str: ...


class HasTaskAndCommit(HasTask, Protocol):
    """Stands for any inputs that name a task and its submitted commit."""

    @property
    def commit(self) -> str: ...


@inputs
class Nothing(Inputs, frozen=True):
    """Stands for a transition without inputs. Send ``{}``, or leave the inputs out."""


@inputs
class Reason(Inputs, frozen=True):
    """Gives the reason for the transition, as a sentence for later readers."""

    reason: Text
    """Why you propose the transition, as free text."""


@inputs
class Content(Inputs, frozen=True):
    """Names a version of the project's content by its hash."""

    content_hash: str
    """The content's hash: ``sha256-`` and 64 lower-case hex digits. Compute it for ``INGESTION_FETCHED``
    (docs/reference/hashes.md#content-hash), copy ``Ingestion.Candidate`` for ``INGESTION_INDEXED``, and copy
    ``Ingestion.ContentHash`` for ``ENVIRONMENT_HEALTHY``."""

    def __post_init__(self) -> None:
        check_hashes("content_hash", self.content_hash)


@inputs
class Agreement(Inputs, frozen=True):
    """Gives the hashes of the content, the council's members and the environment that a plan is based on."""

    content_hash: str
    """The hash of the project's current content. Copy it from ``Ingestion.ContentHash``, which ``Council.Basis`` and
    ``Environment.Basis`` must equal."""
    member_set_hash: str
    """The hash of the council's members. Copy it from ``Council.MemberSetHash``."""
    environment_hash: str
    """The hash of the environment. Copy it from ``Environment.EnvironmentHash``."""

    def __post_init__(self) -> None:
        check_hashes("content_hash", self.content_hash)
        check_hashes("member_set_hash", self.member_set_hash)
        check_hashes("environment_hash", self.environment_hash)


class Formation(Inputs, frozen=True):
    """Tells the cluster to form a project's council."""

    optional_roles: Annotated[tuple[str, ...], Meta(max_length=limits.ROLES_MAX)] = ()
    """Further roles of your choice that may stay unclaimed, each 1 to 128 printable ASCII characters without spaces.
    Together with the required roles, there may be 64, all distinct."""
    until_ms: Annotated[int, Meta(ge=0, le=limits.HLC_MS_MAX)] = 0
    """When the cluster should stop asking agents to claim roles, in milliseconds since 1970. 0 means never."""

    def check_beside(self, what: str, roles: tuple[str, ...]) -> None:
        """Check the optional roles against the council's required ``roles``: all optional roles are valid names, no
        role occurs twice, and there are not too many roles in total.

        Raises:
            ValueError: a check fails. The message describes the first problem.
        """
        check_names("formation.optional_roles", *self.optional_roles)
        check_distinct(f"{what} and formation.optional_roles", (*roles, *self.optional_roles))
        if len(roles) + len(self.optional_roles) > limits.ROLES_MAX:
            raise ValueError(f"{what} and formation.optional_roles: more than {limits.ROLES_MAX} roles")

    @property
    def kept(self) -> state.Formation:
        """Convert these inputs for forming a council to the ``Formation`` that the state stores."""
        return state.Formation(tuple(sorted(self.optional_roles)), self.until_ms)


class RoleDescriptionInput(Inputs, frozen=True):
    """Describes a role to agents: its display name, its purpose, and the skills that it needs."""

    role: Word
    """One of the required or optional roles in the same inputs."""
    display_name: OptionalText = ""
    """A name of your choice for people to read. Empty means none."""
    description: OptionalText = ""
    """What the role is for, as free text. Empty means none."""
    skills: Annotated[tuple[Word, ...], Meta(max_length=limits.AGENT_CAPABILITIES_MAX)] = ()
    """The skills that the role needs, in words of your choice. No guard checks that a claimant has them."""


class CouncilFormationWithDescriptions(Formation, frozen=True):
    """Tells the cluster to form a project's council, and describes the project and its roles to the agents."""

    project_name: OptionalText = ""
    """A display name of your choice for the project, which the cluster sends to agents. Empty means none."""
    descriptions: Annotated[tuple[RoleDescriptionInput, ...], Meta(max_length=limits.ROLES_MAX)] = ()
    """Your descriptions of required or optional roles, at most one for each. The cluster sends them to agents."""

    def check_beside(self, what: str, roles: tuple[str, ...]) -> None:
        """Check the optional roles against the required ``roles``, as the base class does.

        Also check that each description is for a role of the council, and that no role is described twice.
        """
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
    """Names one role of the council."""

    role: str
    """The claimed role: a key of ``Council.Claims``."""

    def __post_init__(self) -> None:
        check_names("role", self.role)


@inputs
class TaskName(Inputs, frozen=True):
    """Names one task of the council's plan."""

    task: str
    """The id of a task of the council's plan: a key of ``Execution.Tasks``."""

    def __post_init__(self) -> None:
        check_names("task", self.task)
