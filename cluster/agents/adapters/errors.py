"""Tells the errors that would hit any task (a login, a limit, an outage) from all others."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from cluster.agents.adapters.events import Error
from cluster.agents.adapters.resets import reset_time
from cluster.agents.policy.runs import Unavailability
from cluster.agents.policy.text import clean, head, one_line
from swoosh.state import AttemptCause

KnownMessages = Mapping[AttemptCause, str]
"""For each cause, a regular expression for how a program's own line about it begins."""

LAST_LINES = 5
_LINE_CHARS, _QUOTED_CHARS = 2_000, 400
_LABEL = r"[\[■✕✖⎿ ]*(?:(?:api )?error: )*"
_STATUS = re.compile(r"(?:status|code|HTTP|error)\W{1,3}([45]\d\d)\b", re.IGNORECASE)
_WORDS = {
    AttemptCause.LIMIT: r"(?:rate|usage|session|weekly|spend(?:ing)?)[ _-]limit|quota|too many requests|credit balance"
    r"|resource.exhausted|out of credits|insufficient (?:balance|credits)",
    AttemptCause.LOGIN: r"api[ _-]key|unauthori[sz]ed|authenticat|not logged in|(?:log|sign) ?in again|invalid_grant",
    AttemptCause.OUTAGE: r"overloaded|high demand|at capacity|service unavailable|internal server error|bad gateway"
    r"|fetch failed|(?:unable to|cannot) connect|connection (?:error|refused|failed|reset)|error sending request"
    r"|stream disconnected|request timed out|ECONN|ENOTFOUND|ETIMEDOUT|EAI_AGAIN",
}


def service_error(
    message: str, now_ms: int, *, status: object = None, cause: AttemptCause | None = None, retrying: bool = False
) -> Error:
    """What an agent has reported as its own error. That may be read generously, unlike the output of its tools."""
    text = message[:_LINE_CHARS]
    if not isinstance(status, int):
        status = int(found[1]) if (found := _STATUS.search(text)) else 0
    by_words = next((each for each, words in _WORDS.items() if re.search(words, text, re.IGNORECASE)), None)
    cause = cause or _by_status(status) or by_words
    return Error(message, cause, reset_time(text, now_ms) if cause is AttemptCause.LIMIT else None, retrying)


def unavailability(error: Error, agent: str, login: str) -> Unavailability | None:
    """Why the agent of this name cannot work, if the error would hit any task. ``login`` says how to log in."""
    if error.cause is None:
        return None
    what = {
        AttemptCause.LOGIN: f"cannot log in. {login}",
        AttemptCause.LIMIT: "has reached a rate or usage limit.",
    }.get(error.cause, "gets no answer from its service.")
    said = one_line(head(error.message[: 8 * _LINE_CHARS], _QUOTED_CHARS))
    return Unavailability(error.cause, f"{agent} {what} It said: {said}", error.until_ms)


def _by_status(status: int) -> AttemptCause | None:
    if status >= 500:
        return AttemptCause.OUTAGE
    if status in (402, 429):
        return AttemptCause.LIMIT
    return AttemptCause.LOGIN if status in (401, 403) else None


def known_error(output: str, known: Iterable[KnownMessages], now_ms: int) -> Error | None:
    """The last known message in the last lines of some output.

    Only a line that begins with it counts. So a test that mentions a status code or a rate limit is no such message.
    """
    lines = [line[:_LINE_CHARS] for line in clean(output).split("\n")[-LAST_LINES:]]
    patterns = [(cause, f"{_LABEL}(?:{pattern})") for messages in known for cause, pattern in messages.items()]
    for number in reversed(range(len(lines))):
        for cause, pattern in patterns:
            if re.match(pattern, lines[number], re.IGNORECASE):
                until = reset_time(" ".join(lines[number:]), now_ms) if cause is AttemptCause.LIMIT else None
                return Error(lines[number].strip(), cause, until)
    return None
