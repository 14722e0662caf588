"""Converts the secret scanner's findings to the two forms that the statechart accepts: the inputs of a policy breach,
and the `finding` fact about scanned content.

A guard decides by a finding's severity, because the policy itself is not in the log. The severities high, critical and
`quarantine` put a project on hold, while low and medium do not. So the reported severity follows the policy's verdict:
it is `quarantine` if the policy quarantines the finding, and otherwise at most medium.
"""

from collections.abc import Sequence
from typing import Any

from cluster.shhh.policy import FindingAction, SecretPolicy, SecretSeverity
from cluster.shhh.scanner import SecretFinding
from swoosh import limits


def select_quarantining_findings(findings: Sequence[SecretFinding]) -> tuple[SecretFinding, ...]:
    """Return the findings that put a project in quarantine."""
    return tuple(finding for finding in findings if finding.verdict is FindingAction.QUARANTINE)


def breach(
    findings: Sequence[SecretFinding], policy: SecretPolicy, what: str, *, principal: str | None = None
) -> dict[str, Any]:
    """Build the inputs for the transitions that report leaked secrets, POLICY_BREACHED and INGESTION_REJECTED.

    Include only findings that cause a quarantine, and no more than a project can store. ``what`` describes the scanned
    data, and ``principal`` is its sender.
    """
    grave = select_quarantining_findings(findings)[: limits.FINDINGS_MAX]
    return {
        "rationale": f"{what} holds {', '.join(dict.fromkeys(finding.rule for finding in grave))}",
        "findings": [
            {
                "rule": finding.rule,
                "severity": _get_reported_severity(finding),
                "location": finding.location,
                "value_hash": finding.value_hash,
                **({} if principal is None else {"principal": principal}),
            }
            for finding in grave
        ],
        "policy_version": policy.version,
    }


def fact(findings: Sequence[SecretFinding], policy: SecretPolicy) -> dict[str, Any] | None:
    """Build the body of the `finding` fact about scanned content, or return None if ``findings`` is empty.

    The fact reports only the most severe finding, which is what the guard `content_clear` checks. Each piece of content
    has only one such fact, so a scan is reported completely or not at all.
    """
    gravest = max(
        findings, key=lambda found: (found.verdict is FindingAction.QUARANTINE, found.severity.rank), default=None
    )
    if gravest is None:
        return None
    return {
        "rule": gravest.rule,
        "severity": _get_reported_severity(gravest),
        "location": gravest.location,
        "value_hash": gravest.value_hash,
        "policy_version": policy.version,
    }


def _get_reported_severity(finding: SecretFinding) -> str:
    if finding.verdict is FindingAction.QUARANTINE:
        return str(FindingAction.QUARANTINE)
    return str(min(finding.severity, SecretSeverity.MEDIUM, key=lambda severity: severity.rank))
