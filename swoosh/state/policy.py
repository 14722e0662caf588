"""The region ``policy`` says whether a project is in quarantine, and why."""

import msgspec

from swoosh.state.base import StateRegion, StateValue


class PolicyFinding(StateValue, frozen=True):
    """Describes a finding for which a project is quarantined. The value that was found never enters the state."""

    rule: str
    """The name of the scanner's rule that has matched."""
    severity: str
    """The scanner's word, usually ``low``, ``medium``, ``high``, ``critical`` or ``quarantine``. Others may occur."""
    location: str = ""
    """Where the value was found, such as ``path:line`` in content or ``inputs.brief`` in a request, or empty."""
    value_hash: str = ""
    """The hash of the value that was found (``sha256-`` and 64 hex digits), or empty."""
    principal: str = ""
    """The principal whose request contained the value, or else the one that has reported the finding."""


class Policy(StateRegion, frozen=True):
    """Records whether the project is quarantined, and for which findings (Brief §4).

    A person with the role policy ends a quarantine by releasing it, confirming the block, or updating the policy.
    """

    phase: str = "CLEAR"
    quarantined: bool = False
    """True exactly in the phase QUARANTINED."""
    rationale: str = ""
    """Why the project is quarantined. In the phase CLEAR, it describes the latest release or policy update, if any."""
    findings: tuple[PolicyFinding, ...] = ()
    """The findings of the current quarantine. POLICY_QUARANTINE_RELEASED must name the rule and location of each."""
    policy_version: str = ""
    """The version of the policy that a quarantine or POLICY_UPDATED has named last, or empty."""
    released: tuple[PolicyFinding, ...] | msgspec.UnsetType = msgspec.UNSET
    """The latest 8192 findings that a person has released or approved, newest last, or missing. They cause no new
    quarantine when a scan of the content finds them again."""
    allowed: tuple[PolicyFinding, ...] | msgspec.UnsetType = msgspec.UNSET
    """The latest 256 findings that pass only because the policy of POLICY_UPDATED allows them, or missing."""
    further_findings: tuple[PolicyFinding, ...] | msgspec.UnsetType = msgspec.UNSET
    """The findings from POLICY_FINDINGS_ADDED, and others for which ``Findings`` has no room, or missing.
    ``further`` in POLICY_QUARANTINE_RELEASED says how many of them are released, from the first."""
