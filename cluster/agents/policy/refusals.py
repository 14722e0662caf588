"""What a user is told when the cluster did not take a step about tasks."""

from __future__ import annotations

from swoosh.client import Outcome, Refused, Unknown
from swoosh.outcome import Code


def is_chart_too_old(outcome: Outcome) -> bool:
    """Whether a step was refused because the cluster's statechart does not know it, or one of its inputs."""
    return isinstance(outcome, Refused) and (
        outcome.code == Code.UNKNOWN_TRANSITION
        or (outcome.code == Code.INPUTS_INVALID and "unknown field" in str(outcome))
    )


def why_not(outcome: Refused | Unknown) -> str:
    """Why a step about tasks was not taken, and what to do."""
    if is_chart_too_old(outcome):
        return (
            "this cluster's statechart is too old for that; an admin must upgrade all nodes and then run: "
            "swoosh upgrade activate"
        )
    if isinstance(outcome, Refused) and outcome.failing_guard:
        return "; ".join(outcome.reasons)
    return f"{outcome}{f'. {outcome.help}' if isinstance(outcome, Refused) and outcome.help else ''}"
