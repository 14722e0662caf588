"""Chooses the text that describes a task's work when several runs of an agent have contributed to it."""

from __future__ import annotations

from cluster.agents.policy import text
from cluster.agents.policy.attempts.replies import extract_work_summary
from cluster.agents.policy.runs import FinishedAgentRun
from swoosh.state import TaskRules


def choose_task_summary(run: FinishedAgentRun, earlier: str, rules: TaskRules, *, only_resolved: bool) -> str:
    """Choose the summary of the whole task.

    Keep the ``earlier`` one if the run has ``only_resolved`` conflicts or has reported nothing. For a program that
    prints everything it does, use the last lines.
    """
    if only_resolved and earlier:
        return earlier
    summary = extract_work_summary(run.reply)
    return (
        summary if run.conversational or run.structured or rules.delivery else text.sanitize_tail(summary)
    ) or earlier
