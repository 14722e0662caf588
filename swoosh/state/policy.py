"""The region ``policy`` says whether a project is in quarantine, and why."""

from __future__ import annotations

import msgspec

from swoosh.state.base import StateRegion, StateValue


class PolicyFinding(StateValue, frozen=True):
    """Describes a finding for which a project is quarantined. The value that was found never enters the state."""

    rule: str
    severity: str
    location: str = ""
    value_hash: str = ""
    principal: str = ""


class Policy(StateRegion, frozen=True):
    """Records whether the project is quarantined, and for which findings (Brief §4).

    A person with the role policy ends a quarantine by releasing it, confirming the block, or updating the policy.
    ``released`` lists the findings whose quarantine has ended, newest last. ``allowed`` lists those that pass only
    because a policy allows them. ``further_findings`` are those of the same scan for which ``findings`` has no room.
    """

    phase: str = "CLEAR"
    quarantined: bool = False
    rationale: str = ""
    findings: tuple[PolicyFinding, ...] = ()
    policy_version: str = ""
    released: tuple[PolicyFinding, ...] | msgspec.UnsetType = msgspec.UNSET
    allowed: tuple[PolicyFinding, ...] | msgspec.UnsetType = msgspec.UNSET
    further_findings: tuple[PolicyFinding, ...] | msgspec.UnsetType = msgspec.UNSET
