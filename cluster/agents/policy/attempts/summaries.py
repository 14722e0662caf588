"""Which text describes a task's work, if several runs of an agent have had a part in it."""

from __future__ import annotations

from cluster.agents.policy import text
from cluster.agents.policy.attempts.replies import summary_in
from cluster.agents.policy.runs import Run
from swoosh.state import TaskRules


def summary_after(run: Run, earlier: str, rules: TaskRules, *, only_resolved: bool) -> str:
    """The summary of the whole task. The ``earlier`` one stays if the run has ``only_resolved`` conflicts, or has
    said nothing. Of a program that prints all that it does, the last lines count."""
    if only_resolved and earlier:
        return earlier
    said = summary_in(run.reply)
    return (said if run.conversational or run.structured or rules.delivery else text.tail(said)) or earlier
