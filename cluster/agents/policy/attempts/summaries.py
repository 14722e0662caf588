"""Chooses the text that describes a task's work when several runs of an agent have contributed to it."""

from cluster.agents.policy.attempts.replies import SUMMARY_CHARS_MAX, extract_work_summary
from cluster.agents.policy.runs import FinishedAgentRun
from cluster.common import text
from swoosh.limits import TEXT_CHARS_MAX
from swoosh.state import TaskRules


def choose_task_summary(run: FinishedAgentRun, earlier: str, rules: TaskRules, *, only_resolved: bool) -> str:
    """Choose the summary of all work on a task after the agent's latest ``run``.

    Keep the ``earlier`` summary if the run has only resolved conflicts (``only_resolved``) or has reported nothing. If
    the agent's program prints everything that it does, use the last lines of its output.
    """
    if only_resolved and earlier:
        return earlier
    # An agent may overshoot the length that its prompt names, and a description must not lose its beginning.
    summary = extract_work_summary(run.reply, TEXT_CHARS_MAX if rules.delivery else SUMMARY_CHARS_MAX)
    return (
        summary if run.conversational or run.structured or rules.delivery else text.sanitize_last_lines(summary)
    ) or earlier
