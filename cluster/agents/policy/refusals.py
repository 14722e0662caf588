"""Explains to the user why the cluster did not accept a proposed change to the task board."""

from __future__ import annotations

from swoosh.client import Outcome, Refused, Unknown
from swoosh.outcome import Code

_REWORDED_REASONS = {
    " has been handed in;": " is already submitted;",
    " is DONE; its work follows its present text, so stop or reject it first": " is in review; reject it, then edit it",
}
"""The reason of a released guard is hashed, so it can be reworded only where it is shown."""


def is_refused_by_old_statechart(outcome: Outcome) -> bool:
    """Return whether a step was refused because the cluster's statechart does not know the step or one of its
    inputs.
    """
    return isinstance(outcome, Refused) and (
        outcome.code == Code.UNKNOWN_TRANSITION
        or (outcome.code == Code.INPUTS_INVALID and "unknown field" in str(outcome))
    )


def explain_unaccepted_step(outcome: Refused | Unknown) -> str:
    """Explain to the user why the cluster did not accept a proposed change to the task board, and what to do next."""
    if is_refused_by_old_statechart(outcome):
        return (
            "this cluster's statechart is too old for that; an admin must upgrade all nodes and then run: "
            "swoosh upgrade activate"
        )
    if isinstance(outcome, Refused) and outcome.failing_guard:
        text = "; ".join(outcome.reasons)
        for released, shown in _REWORDED_REASONS.items():
            text = text.replace(released, shown)
        return text
    return f"{outcome}{f'. {outcome.help}' if isinstance(outcome, Refused) and outcome.help else ''}"
