"""Why a task waits, as the page says it: in sentences, and without what a badge beside them already says.

``status`` has the same facts as phrases, which the terminal joins into one line.
"""

from __future__ import annotations

import re

from cluster.agents.policy import status
from cluster.agents.policy.outcomes import LAST_OUTPUT
from cluster.agents.policy.target import TARGET
from cluster.agents.policy.text import short_line
from cluster.agents.policy.views.source import Source
from swoosh import budgets
from swoosh.state import BoardTask, TaskState, WaitCause

_PLAIN_FIRST_WORD = re.compile(r"[a-z]+(?:[ ,:;]|$)")


def in_sentence_case(phrase: str) -> str:
    """A phrase with a capital, unless it begins with something like a name or a path, such as ``claude-1``."""
    return status.capitalized(phrase) if _PLAIN_FIRST_WORD.match(phrase) else phrase


def sentence(phrase: str) -> str:
    """A phrase as a sentence. The output with which the reason for a failure may end becomes a quotation after it."""
    what, _, output = phrase.partition(f"; {LAST_OUTPUT}")
    if output:
        return f"{sentence(what)} Last output: “{output}”"
    return in_sentence_case(phrase) + ("" if phrase.endswith((".", "?", "!", "…")) else ".")


def whole_reason(reason: str) -> str:
    """Why an attempt has ended, for a place that has room for several lines."""
    return in_sentence_case(reason.replace(f"; {LAST_OUTPUT}", ". Last output:\n", 1))


def why_waiting(name: str, source: Source) -> str | None:
    """Why a task waits. None if it gets on, is finished, or simply has not had its turn yet."""
    task = source.board.tasks[name]
    if request := task.open_request:
        return short_line(request.text)
    if (asked := status.question(task)) is not None:
        return short_line(asked)
    if task.state == TaskState.STUCK and task.wait and task.wait.outcome in tuple(WaitCause):
        return _reason(task.wait.reason) or None
    if task.state == TaskState.DONE and not task.goal:
        return " ".join(map(_reason, _why_unapproved(task, source))) or None
    if task.state == TaskState.ACCEPTED and task.delay and source.snapshot.queue.target_failure:
        return f"Waits until {short_line(source.board.rules.target or TARGET)} passes the check again."
    why = status.cause(name, source.board, source.running_check, source.workers)
    return why and (sentence(why) if task.state == TaskState.STUCK or LAST_OUTPUT in why else in_sentence_case(why))


def _why_unapproved(task: BoardTask, source: Source) -> list[str]:
    phrases = [*(task.holds or ()), *map(status.review_trouble, status.reviews_without_verdict(task)[-1:])]
    if spent := budgets.task_spent(source.board.rules, task):
        phrases.append(f"no agent reviews it, because {spent}")
    return phrases


def _reason(text: str) -> str:
    line = short_line(text)
    return line and sentence(line)
