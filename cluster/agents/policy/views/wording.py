"""Says why a task waits, in whole sentences for the web page.

It leaves out the facts that the task's badges already show.

The package ``status`` has the same facts as phrases, which the terminal joins into one line.
"""

import re

from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.task_status import (
    AgentAwaitingAnswer,
    EndedWithQuestion,
    InReview,
    MergeDelayed,
    RetryLimitReached,
    StuckUntilRetry,
    TaskStatus,
)
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.common.text import to_short_line, to_short_reason
from swoosh.state import AgentInputRequest
from swoosh.status.problem_codes import ProblemCode

_PLAIN_FIRST_WORD_PATTERN = re.compile(r"[a-z]+(?:[ ,:;]|$)")


def to_sentence_case(phrase: str) -> str:
    """Capitalize a phrase, unless it begins with something like a name or a path, such as ``claude-1``."""
    return task_wording.capitalize_first_letter(phrase) if _PLAIN_FIRST_WORD_PATTERN.match(phrase) else phrase


def format_as_sentence(phrase: str) -> str:
    """Turn a phrase into a sentence, with a capital and final punctuation."""
    return to_sentence_case(phrase) + ("" if phrase.endswith((".", "?", "!", "…")) else ".")


def explain_wait_for_page(found: TaskStatus, source: BoardViewInputs) -> str | None:
    """Say why a task waits. Return None if it is making progress, is finished, or simply has not had its turn yet."""
    match found:
        case EndedWithQuestion(text) | AgentAwaitingAnswer(AgentInputRequest(text=text)):
            return to_short_line(text)
        case StuckUntilRetry(reason=reason):
            return _format_reason_sentence(reason) or None
        case InReview(requirements):
            return (
                " ".join(map(_format_reason_sentence, (*requirements, *task_wording.explain_missing_verdict(found))))
                or None
            )
        case MergeDelayed(code=None | ProblemCode.TARGET_BROKEN) if source.snapshot.queue.target_failure:
            return (
                "Waits until "
                f"{to_short_line(source.board.rules.target or DEFAULT_TARGET_BRANCH)} passes the check again."
            )
        case _:
            why = task_wording.explain_wait_from_status(found)
            return why and (format_as_sentence(why) if isinstance(found, RetryLimitReached) else to_sentence_case(why))


def _format_reason_sentence(text: str) -> str:
    line = to_short_reason(text)
    return line and format_as_sentence(line)
