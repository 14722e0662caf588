"""Policy: a breach quarantines the project until a person or a new policy releases it (Brief §4, §6).

Quarantine never ends by itself, and what a person released does not begin it again: a scan that finds the same in the
content holds nothing. A request is an event of its own, so one that brings the value again does.

A finding is stored as rule, place and hash of the value, so a secret never enters the state. A policy update computes
its target phase: it releases the project if the new policy forbids none of the recorded findings.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

import msgspec
from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, choice, effect, guard, inputs, passed, refused
from swoosh.guards import is_grave, was_released
from swoosh.inputs import Address, Inputs, Principal, Text, Word, check_hashes, check_names
from swoosh.state import PolicyFinding

CLEAR, QUARANTINED = "CLEAR", "QUARANTINED"


class Found(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One finding: rule, severity, place, hash of the value, and the principal whose request contained it."""

    rule: str
    severity: Word
    location: Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)] = ""
    value_hash: str = ""
    principal: Principal | None = None

    def __post_init__(self) -> None:
        check_names("rule", self.rule)
        if self.value_hash:
            check_hashes("value_hash", self.value_hash)


@inputs
class Breach(Inputs, frozen=True):
    """The findings, and the policy that was used."""

    rationale: Text
    findings: Annotated[tuple[Found, ...], Meta(min_length=1, max_length=limits.FINDINGS_MAX)]
    policy_version: Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)] = ""


class Looked(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A finding that a person has reviewed, by rule and place."""

    rule: str
    location: Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)] = ""


@inputs
class Release(Inputs, frozen=True):
    """Why the project may go on, and every finding that was reviewed."""

    reason: Text
    findings: Annotated[tuple[Looked, ...], Meta(min_length=1, max_length=limits.FINDINGS_MAX)]


@inputs
class PolicyUpdate(Inputs, frozen=True):
    """A new policy: its version, its address, and the rules whose findings it quarantines."""

    policy_version: Word
    policy: Address
    quarantines: Annotated[tuple[str, ...], Meta(max_length=limits.POLICY_RULES_MAX)]

    def __post_init__(self) -> None:
        check_names("quarantines", *self.quarantines)


@guard
def finding_named(c: Context) -> Verdict:
    """Reads the inputs; refuses a breach without a finding of severity quarantine."""
    grave = [finding for finding in c.inputs.findings if finding.severity == "quarantine"]
    if not grave:
        return refused("none of the findings has the severity quarantine, and policy allows the others")
    return passed(f"{grave[0].rule} at {grave[0].location or 'no place'}: {len(grave)} findings quarantine")


@guard
def breach_grave(c: Context) -> Verdict:
    """Reads the findings in the inputs; refuses unless one has the severity high, critical or quarantine, and has not
    been released before."""
    grave = [finding for finding in c.inputs.findings if is_grave(finding.severity)]
    if not grave:
        words = ", ".join(sorted({finding.severity for finding in c.inputs.findings}))
        return refused(f"no finding is high, critical or quarantine, and policy allows the others: {words}")
    held = c.regions.policy
    counted = [
        each for each in grave if each.principal or not was_released(held, each.rule, each.location, each.value_hash)
    ]
    if not counted:
        return refused("a policy signer has released these findings; go on without them")
    return passed(f"{counted[0].rule} at {counted[0].location or 'no place'}: {len(counted)} findings quarantine")


@guard
def findings_named(c: Context) -> Verdict:
    """Reads the recorded findings; refuses a release that does not list exactly these findings."""
    recorded = {(finding.rule, finding.location) for finding in c.regions.policy.findings}
    named = {(finding.rule, finding.location) for finding in c.inputs.findings}
    faults = [f"the finding {rule}{f' at {place}' if place else ''} is on record; name it in findings too"
              for rule, place in sorted(recorded - named)]  # fmt: skip
    faults += [
        f"the finding {rule}{f' at {place}' if place else ''} is not on record"
        for rule, place in sorted(named - recorded)
    ]
    return refused(*faults) if faults else passed(f"all {len(recorded)} findings on record are named")


@choice
def policy_verdict(c: Context) -> str:
    """QUARANTINED while the new policy still quarantines a finding on record, else CLEAR."""
    return QUARANTINED if _still_forbidden(c) else CLEAR


@effect
def quarantine(c: Context) -> Mapping[str, Any]:
    """Record the findings that put the project on hold."""
    findings = tuple(
        PolicyFinding(found.rule, found.severity, found.location, found.value_hash, found.principal or c.principal)
        for found in c.inputs.findings
    )
    version = c.inputs.policy_version or c.regions.policy.policy_version
    return _moved(c, quarantined=True, rationale=c.inputs.rationale, findings=findings, policy_version=version)


@effect
def release_quarantine(c: Context) -> Mapping[str, Any]:
    """Remove the findings and record why."""
    return _moved(c, quarantined=False, rationale=c.inputs.reason, findings=())


@effect
def update_policy(c: Context) -> Mapping[str, Any]:
    """Keep only the findings that the new policy still quarantines."""
    remaining = _still_forbidden(c)
    rationale = c.regions.policy.rationale if remaining else f"policy {c.inputs.policy_version}: {c.inputs.policy}"
    return _moved(
        c,
        quarantined=bool(remaining),
        rationale=rationale,
        findings=remaining,
        policy_version=c.inputs.policy_version,
    )


@effect
def release_findings(c: Context) -> Mapping[str, Any]:
    """Remove the findings, record why, and remember that they were released."""
    return _moved(
        c, quarantined=False, rationale=c.inputs.reason, findings=(), released=_released(c, c.regions.policy.findings)
    )


@effect
def apply_policy(c: Context) -> Mapping[str, Any]:
    """Keep only the findings that the new policy still quarantines. The others count as released."""
    remaining = _still_forbidden(c)
    allowed = tuple(finding for finding in c.regions.policy.findings if finding not in remaining)
    return {"policy": replace(update_policy(c)["policy"], released=_released(c, allowed))}


@effect
def apply_policy_v2(c: Context) -> Mapping[str, Any]:
    """Keep only the findings that the new policy still quarantines. The others are allowed until a later policy
    forbids them; what a person released stays released."""
    held = c.regions.policy
    seen = (*(held.allowed or ()), *held.findings)
    allowed = tuple(each for each in seen if each.rule not in c.inputs.quarantines)[-limits.RELEASES_KEPT :]
    return {"policy": replace(update_policy(c)["policy"], allowed=allowed or UNSET)}


def _released(c: Context, findings: tuple[PolicyFinding, ...]) -> tuple[PolicyFinding, ...]:
    return (*(c.regions.policy.released or ()), *findings)[-limits.RELEASES_KEPT :]


def _still_forbidden(c: Context) -> tuple[PolicyFinding, ...]:
    return tuple(finding for finding in c.regions.policy.findings if finding.rule in c.inputs.quarantines)


def _moved(c: Context, **changes: Any) -> Mapping[str, Any]:
    return {"policy": replace(c.regions.policy, **changes)}
