"""Explains to the user why the cluster did not accept a proposed change to the task board."""

from swoosh.client import Outcome, Refused, Unknown
from swoosh.outcome import Code
from swoosh.rewording import reword_reason

OLD_STATECHART_MESSAGE = (
    "this cluster's statechart is too old for that; an admin must upgrade all nodes and then run: "
    "swoosh upgrade activate"
)


def _is_refused_by_old_statechart(outcome: Outcome) -> bool:
    """Return whether the cluster's statechart does not know the step or one of its inputs."""
    return isinstance(outcome, Refused) and (
        outcome.code == Code.UNKNOWN_TRANSITION
        or (outcome.code == Code.INPUTS_INVALID and "unknown field" in str(outcome))
    )


def is_refused_by_hold(outcome: Outcome) -> bool:
    """Return whether a step was refused only because the project is on hold, and not for a secret of its own."""
    return isinstance(outcome, Refused) and outcome.code in (Code.QUARANTINED, Code.PAUSED) and not outcome.findings


def explain_unaccepted_step(outcome: Refused | Unknown) -> str:
    """Explain to the user why the cluster did not accept a proposed change to the task board, and what to do next."""
    if _is_refused_by_old_statechart(outcome):
        return OLD_STATECHART_MESSAGE
    if isinstance(outcome, Refused) and outcome.failing_guard:
        return "; ".join(map(reword_reason, outcome.reasons))
    return f"{outcome}{f'. {outcome.help}' if isinstance(outcome, Refused) and outcome.help else ''}"
