"""Defines the values that describe what a project waits for, who must act, and which command a person can run."""

import shlex
from collections.abc import Mapping, Sequence
from enum import StrEnum

import msgspec

from swoosh import canonical

_LISTED_NAMES_MAX = 4


class ResponsibleParty(StrEnum):
    """Names the party that must act next so that a waiting project can continue."""

    OPERATOR = "operator"
    ADMIN = "admin"
    POLICY_SIGNER = "policy signer"
    AGENTS = "agents"
    MEMBERS = "members"
    ELECTORS = "electors"
    HELPER = "helper"
    LEADER = "leader"
    PROVISIONER = "provisioner"
    CLOCK = "clock"


_HUMAN_PARTIES = (ResponsibleParty.OPERATOR, ResponsibleParty.ADMIN, ResponsibleParty.POLICY_SIGNER)


class SuggestedCommand(msgspec.Struct, frozen=True):
    """Holds a command that a person can run, and its purpose."""

    purpose: str
    command: str


class WaitReason(msgspec.Struct, frozen=True):
    """Describes one thing that a project waits for. ``what`` completes the sentence "It waits for …".

    ``step`` is the transition that ends the wait, if there is a single one. ``opens_in_ms`` is set while the window of
    that transition is closed. ``on_runner`` says that a runner does the helper's part; it is no party of its own, since
    earlier commands refuse one that they do not know.
    """

    what: str
    who: ResponsibleParty
    step: str | None = None
    remedies: tuple[SuggestedCommand, ...] = ()
    opens_in_ms: int | None = None
    on_runner: bool | msgspec.UnsetType = msgspec.UNSET

    @property
    def party_name(self) -> str:
        """Return the word for the party that must act."""
        return "runner" if self.on_runner else self.who.value

    @property
    def needs_person(self) -> bool:
        """Return whether the wait ends only when a person acts."""
        return self.who in _HUMAN_PARTIES


UNUSED_PROJECT_WAIT_TEXT = "tasks, or a council"
"""Describes what a project waits for while it has neither tasks nor a council."""


class ProjectCondition(StrEnum):
    """Says whether a project can continue.

    A degraded project can continue. A held project accepts no work until the hold is lifted.
    """

    RUNNING = "running"
    DEGRADED = "degraded"
    HELD = "held"
    CLOSED = "closed"
    ERASED = "erased"


class ProjectStatus(msgspec.Struct, frozen=True):
    """Holds the condition of a project and the things that it waits for, beginning with any holds."""

    condition: ProjectCondition
    waiting_for: tuple[WaitReason, ...] = ()

    @property
    def needs_person(self) -> bool:
        """Return whether the project waits for a person to act."""
        return any(each.needs_person for each in self.waiting_for)


def format_propose_command(step: str, project: str, inputs: Mapping[str, object]) -> str:
    """Return the command line that proposes the transition ``step``."""
    return shlex.join(("swoosh", "propose", step, "--project", project, "--inputs", canonical.encode(inputs).decode()))


def format_task_count(count: int, adjective: str = "") -> str:
    """Format a number of tasks as words, such as ``1 task`` or ``3 rejected tasks``."""
    return " ".join(filter(None, (str(count), adjective, "task" if count == 1 else "tasks")))


def format_shortened_name_list(names: Sequence[str]) -> str:
    """Join the first few ``names`` with commas, and add how many more there are, as in ``a, b, c, d and 2 more``."""
    more = len(names) - _LISTED_NAMES_MAX
    return ", ".join(names[:_LISTED_NAMES_MAX]) + (f" and {more} more" if more > 0 else "")
