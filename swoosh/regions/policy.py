"""Quarantines a project after a breach of the secret scanner's policy, until a person or a new policy releases it
(Brief §4, §6).

A quarantine never ends by itself. If a scan of the content again finds a secret that a person has released, no new
quarantine begins. If a request contains the same secret again, a new quarantine does begin, because each request is a
separate event.

A finding is stored as its rule, its location and the hash of the value, so a secret never enters the state. A policy
update computes its target phase: it releases the project if the new policy forbids none of the recorded findings.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

import msgspec
from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, choice, effect, guard, inputs, passed, refused
from swoosh.guards import is_blocking_severity, is_finding_released_or_allowed
from swoosh.inputs import Address, Inputs, Principal, Text, Word, check_hashes, check_names
from swoosh.state import PolicyFinding

CLEAR, QUARANTINED = "CLEAR", "QUARANTINED"


class ReportedFinding(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Gives a finding's rule, severity and place, the hash of the value, and the principal whose request contained
    it."""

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
    """Lists the secret scanner's findings that breach the policy, and names the version of that policy."""

    rationale: Text
    findings: Annotated[tuple[ReportedFinding, ...], Meta(min_length=1, max_length=limits.FINDINGS_MAX)]
    policy_version: Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)] = ""


class ReviewedFinding(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Names a finding that a person has reviewed, by its rule and place."""

    rule: str
    location: Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)] = ""


@inputs
class Release(Inputs, frozen=True):
    """Says why a project may leave quarantine, and lists every finding that a person has reviewed."""

    reason: Text
    findings: Annotated[tuple[ReviewedFinding, ...], Meta(min_length=1, max_length=limits.FINDINGS_MAX)]


@inputs
class PolicyUpdate(Inputs, frozen=True):
    """Gives a new policy's version and address, and the rules whose findings it quarantines."""

    policy_version: Word
    policy: Address
    quarantines: Annotated[tuple[str, ...], Meta(max_length=limits.POLICY_RULES_MAX)]

    def __post_init__(self) -> None:
        check_names("quarantines", *self.quarantines)


@guard
def breach_grave(c: Context[Breach]) -> Verdict:
    """Reads the findings in the inputs; refuses unless one has the severity high, critical or quarantine, and has not
    been released before."""
    grave = [finding for finding in c.inputs.findings if is_blocking_severity(finding.severity)]
    if not grave:
        words = ", ".join(sorted({finding.severity for finding in c.inputs.findings}))
        return refused(f"no finding is high, critical or quarantine, and policy allows the others: {words}")
    held = c.regions.policy
    counted = [
        each
        for each in grave
        if each.principal or not is_finding_released_or_allowed(held, each.rule, each.location, each.value_hash)
    ]
    if not counted:
        return refused("a policy signer has released these findings; go on without them")
    return passed(f"{counted[0].rule} at {counted[0].location or 'no place'}: {len(counted)} findings quarantine")


@guard
def findings_named(c: Context[Release]) -> Verdict:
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
def policy_verdict(c: Context[PolicyUpdate]) -> str:
    """Return the phase after a policy update: QUARANTINED if the new policy still quarantines a recorded finding,
    and otherwise CLEAR.
    """
    return QUARANTINED if _list_still_forbidden_findings(c) else CLEAR


@effect
def quarantine(c: Context[Breach]) -> Mapping[str, Any]:
    """Record the findings that put the project on hold."""
    findings = tuple(
        PolicyFinding(found.rule, found.severity, found.location, found.value_hash, found.principal or c.principal)
        for found in c.inputs.findings
    )
    version = c.inputs.policy_version or c.regions.policy.policy_version
    return _replace_policy_fields(
        c, quarantined=True, rationale=c.inputs.rationale, findings=findings, policy_version=version
    )


@effect
def release_findings(c: Context[Release]) -> Mapping[str, Any]:
    """End the quarantine: record the reason, and move the recorded findings to the list of released findings."""
    policy = c.regions.policy
    released = (*(policy.released or ()), *policy.findings)[-limits.RELEASES_KEPT :]
    return _replace_policy_fields(c, quarantined=False, rationale=c.inputs.reason, findings=(), released=released)


@effect
def apply_policy_v2(c: Context[PolicyUpdate]) -> Mapping[str, Any]:
    """Keep only the recorded findings that the new policy still quarantines.

    The other findings are allowed until a later policy forbids them. Findings that a person has released stay released.
    """
    policy, sent, remaining = c.regions.policy, c.inputs, _list_still_forbidden_findings(c)
    known = (*(policy.allowed or ()), *policy.findings)
    allowed = tuple(each for each in known if each.rule not in sent.quarantines)[-limits.RELEASES_KEPT :]
    return _replace_policy_fields(
        c,
        quarantined=bool(remaining),
        rationale=policy.rationale if remaining else f"policy {sent.policy_version}: {sent.policy}",
        findings=remaining,
        allowed=allowed or UNSET,
        policy_version=sent.policy_version,
    )


def _list_still_forbidden_findings(c: Context[PolicyUpdate]) -> tuple[PolicyFinding, ...]:
    return tuple(finding for finding in c.regions.policy.findings if finding.rule in c.inputs.quarantines)


def _replace_policy_fields(c: Context[object], **changes: Any) -> Mapping[str, Any]:
    return {"policy": replace(c.regions.policy, **changes)}
