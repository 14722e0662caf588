"""Plants bugs in the views that say who must act. The docstring of each function describes its bug."""

from typing import Any

from chaos.simulation.patching import wrap_attribute
from cluster.agents.policy.views import needs
from cluster.http import wait_metrics
from swoosh.status import board_waits, council_waits
from swoosh.status.task_waits import TaskWait

_DECISIONS = (TaskWait.PLAN_APPROVAL, TaskWait.PUSH_PERMISSION, TaskWait.APPROVAL, TaskWait.UNDECIDED_REVIEW)


def blame_the_reviewers() -> None:
    """The status waits for the agents' verdict on a submission that needs a person."""

    def make_patch(original: Any) -> Any:
        return lambda *given: TaskWait.VERDICT if (wait := original(*given)) in _DECISIONS else wait

    wrap_attribute(board_waits, "find_task_wait", make_patch)
    wrap_attribute(council_waits, "find_task_wait", make_patch)


def list_no_reviews() -> None:
    """No submission appears in "Needs you"."""

    def make_patch(original: Any) -> Any:
        return lambda name, source, *more: None if source.board.tasks[name].commit else original(name, source, *more)

    wrap_attribute(needs, "_classify_task_need", make_patch)


def measure_no_decisions() -> None:
    """The metric leaves out the waits that no single step ends, such as a person's decision."""
    wrap_attribute(wait_metrics, "_INTENDED_STEPS", lambda original: (*original, None))
