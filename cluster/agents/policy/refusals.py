"""What a user is told when the cluster did not take a step about tasks."""

from __future__ import annotations

from swoosh.client import Refused, Unknown
from swoosh.outcome import Code


def why_not(outcome: Refused | Unknown) -> str:
    """Why a step about tasks was not taken, and what to do."""
    if isinstance(outcome, Refused) and outcome.code == Code.UNKNOWN_TRANSITION:
        return "this cluster's statechart is too old for that; an admin changes that: swoosh upgrade activate"
    if isinstance(outcome, Refused) and outcome.failing_guard:
        return "; ".join(outcome.reasons)
    return f"{outcome}{f'. {outcome.help}' if isinstance(outcome, Refused) and outcome.help else ''}"
