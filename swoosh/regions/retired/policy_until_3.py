"""Holds the rules for quarantines that no statechart after version 3 names. Never edit them."""

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, passed, refused, retired
from swoosh.state import PolicyFinding


@retired("guard", until=2)
def finding_named(c: Context) -> Verdict:
    """Reads the inputs; refuses a breach without a finding of severity quarantine."""
    grave = [finding for finding in c.inputs.findings if finding.severity == "quarantine"]
    if not grave:
        return refused("none of the findings has the severity quarantine, and policy allows the others")
    return passed(f"{grave[0].rule} at {grave[0].location or 'no place'}: {len(grave)} findings quarantine")


@retired("effect", until=2)
def release_quarantine(c: Context) -> Mapping[str, Any]:
    """Remove the findings and record why."""
    return _moved(c, quarantined=False, rationale=c.inputs.reason, findings=())


@retired("effect", until=2)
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


@retired("effect", until=3)
def apply_policy(c: Context) -> Mapping[str, Any]:
    """Keep only the findings that the new policy still quarantines. The others count as released."""
    remaining = _still_forbidden(c)
    allowed = tuple(finding for finding in c.regions.policy.findings if finding not in remaining)
    return {"policy": replace(update_policy(c)["policy"], released=_released(c, allowed))}


def _released(c: Context, findings: tuple[PolicyFinding, ...]) -> tuple[PolicyFinding, ...]:
    return (*(c.regions.policy.released or ()), *findings)[-limits.RELEASES_KEPT :]


def _still_forbidden(c: Context) -> tuple[PolicyFinding, ...]:
    return tuple(finding for finding in c.regions.policy.findings if finding.rule in c.inputs.quarantines)


def _moved(c: Context, **changes: Any) -> Mapping[str, Any]:
    return {"policy": replace(c.regions.policy, **changes)}
