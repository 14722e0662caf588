"""Why a task waits, as the page says it: in sentences, and without what a badge beside them already says.

``status`` has the same facts as phrases, which the terminal joins into one line.
"""

from __future__ import annotations

import re

from cluster.agents.policy.merging.problems import Problem
from cluster.agents.policy.merging.target import TARGET
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.task_status import Asked, Asking, Delayed, InReview, OutOfTries, Stuck, TaskStatus
from cluster.agents.policy.text import short_line
from cluster.agents.policy.views.source import Source
from swoosh.state import AgentRequest

_PLAIN_FIRST_WORD = re.compile(r"[a-z]+(?:[ ,:;]|$)")


def in_sentence_case(phrase: str) -> str:
    """A phrase with a capital, unless it begins with something like a name or a path, such as ``claude-1``."""
    return task_wording.capitalized(phrase) if _PLAIN_FIRST_WORD.match(phrase) else phrase


def sentence(phrase: str) -> str:
    """A phrase as a sentence."""
    return in_sentence_case(phrase) + ("" if phrase.endswith((".", "?", "!", "…")) else ".")


def why_waiting(found: TaskStatus, source: Source) -> str | None:
    """Why a task waits. None if it gets on, is finished, or simply has not had its turn yet."""
    match found:
        case Asked(text) | Asking(AgentRequest(text=text)):
            return short_line(text)
        case Stuck(reason=reason):
            return _reason(reason) or None
        case InReview(holds):
            return " ".join(map(_reason, (*holds, *task_wording.why_unreviewed(found)))) or None
        case Delayed(code=None | Problem.TARGET_BROKEN) if source.snapshot.queue.target_failure:
            return f"Waits until {short_line(source.board.rules.target or TARGET)} passes the check again."
        case _:
            why = task_wording.cause_text(found)
            return why and (sentence(why) if isinstance(found, OutOfTries) else in_sentence_case(why))


def _reason(text: str) -> str:
    line = short_line(text)
    return line and sentence(line)
