"""These values say what a project waits for, from whom, and what a person can type."""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum

import msgspec

_LISTED_NAMES_MAX = 4


class ResponsibleParty(StrEnum):
    """Names the party that must act next."""

    OPERATOR = "operator"
    ADMIN = "admin"
    POLICY_SIGNER = "policy signer"
    AGENTS = "agents"
    MEMBERS = "members"
    ELECTORS = "electors"
    HELPER = "helper"
    LEADER = "leader"
    EFFECT_RECEIVER = "effect receiver"
    CLOCK = "clock"


_HUMAN_PARTIES = (ResponsibleParty.OPERATOR, ResponsibleParty.ADMIN, ResponsibleParty.POLICY_SIGNER)


class SuggestedCommand(msgspec.Struct, frozen=True):
    """Holds a command that a person can run, and its purpose."""

    purpose: str
    command: str


class WaitReason(msgspec.Struct, frozen=True):
    """Describes one thing that a project waits for. ``what`` completes the sentence "It waits for …".

    ``step`` is the transition that ends the wait, if there is a single one. ``opens_in_ms`` is set while the window of
    that transition is closed.
    """

    what: str
    who: ResponsibleParty
    step: str | None = None
    remedies: tuple[SuggestedCommand, ...] = ()
    opens_in_ms: int | None = None

    @property
    def needs_person(self) -> bool:
        """Return whether the wait ends only when a person acts."""
        return self.who in _HUMAN_PARTIES


def count_tasks(count: int, adjective: str = "") -> str:
    """Return words such as ``1 task`` or ``3 rejected tasks``."""
    return " ".join(filter(None, (str(count), adjective, "task" if count == 1 else "tasks")))


def join_names(names: Sequence[str]) -> str:
    """Return the first few names, and how many more there are."""
    more = len(names) - _LISTED_NAMES_MAX
    return ", ".join(names[:_LISTED_NAMES_MAX]) + (f" and {more} more" if more > 0 else "")
