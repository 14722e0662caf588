"""Holds the rules of the region policy that no statechart after version 9 names. Never edit them."""

from collections.abc import Iterable, Mapping
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, retired
from swoosh.state import PolicyFinding

CLEAR, QUARANTINED = "CLEAR", "QUARANTINED"


@retired("choice", until=9)
def policy_verdict(c: Context) -> str:
    """Return the phase after a policy update: QUARANTINED if the new policy still quarantines a recorded finding,
    and otherwise CLEAR.
    """
    return QUARANTINED if _list_still_forbidden_findings(c) else CLEAR


@retired("effect", until=9)
def release_findings_v2(c: Context) -> Mapping[str, Any]:
    """End the quarantine: record the reason, and move the reviewed findings to the list of released findings."""
    policy = c.regions.policy
    released = _extend_released(c, (*policy.findings, *(policy.further_findings or ())[: c.inputs.further]))
    return _replace_policy_fields(
        c, quarantined=False, rationale=c.inputs.reason, findings=(), further_findings=UNSET, released=released
    )


@retired("effect", until=9)
def apply_policy_v2(c: Context) -> Mapping[str, Any]:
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
        further_findings=policy.further_findings if remaining else UNSET,
        allowed=allowed or UNSET,
        policy_version=sent.policy_version,
    )


@retired("effect", until=9)
def quarantine(c: Context) -> Mapping[str, Any]:
    """Record the findings that put the project on hold."""
    findings = tuple(
        PolicyFinding(found.rule, found.severity, found.location, found.value_hash, found.principal or c.principal)
        for found in c.inputs.findings
    )
    version = c.inputs.policy_version or c.regions.policy.policy_version
    return _replace_policy_fields(
        c, quarantined=True, rationale=c.inputs.rationale, findings=findings, policy_version=version
    )


def _list_still_forbidden_findings(c: Context) -> tuple[PolicyFinding, ...]:
    return tuple(finding for finding in c.regions.policy.findings if finding.rule in c.inputs.quarantines)


def _extend_released(c: Context, findings: Iterable[PolicyFinding]) -> tuple[PolicyFinding, ...]:
    return (*(c.regions.policy.released or ()), *findings)[-limits.RELEASED_FINDINGS_KEPT :]


def _replace_policy_fields(c: Context, **changes: Any) -> Mapping[str, Any]:
    return {"policy": replace(c.regions.policy, **changes)}
