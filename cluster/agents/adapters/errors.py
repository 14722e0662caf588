"""Distinguishes the errors that would affect any task (a failed login, a limit, an outage) from all others."""

import re
from collections.abc import Iterable, Mapping

from cluster.agents.adapters.events import ErrorEvent
from cluster.agents.adapters.resets import parse_reset_time
from cluster.agents.policy.runs import AgentUnavailability
from cluster.common.text import sanitize_text, sanitize_text_beginning, to_one_line
from swoosh.state import AttemptCause

ErrorPatternsByCause = Mapping[AttemptCause, str]
"""Maps each cause of failure (login, limit or outage) to a regular expression.

The expression matches the start of the error line that an agent prints for that cause.
"""

SEARCHED_TAIL_LINES = 5
_LINE_CHARS = 2_000
_QUOTED_CHARS = 400
_ERROR_PREFIX_PATTERN = r"[\[■✕✖⎿ ]*(?:(?:api )?error: )*"
_HTTP_STATUS_PATTERN = re.compile(r"(?:status|code|HTTP|error)\W{1,3}([45]\d\d)\b", re.IGNORECASE)
_CLOUD_LOGIN_PATTERN = (
    r"\b(?:AWS|Azure|Google Cloud|default) ?credential|load credentials|CredentialUnavailable|\bSSO (?:session|token)"
    r"|ExpiredToken|security token .{0,40}(?:expired|invalid)|invalid_rapt|AADSTS\d"
    r"|\b(?:az|sso|gcloud auth.{0,25}) login"
)
_CLOUD_LOGIN_ADVICE = (
    "Renew your cloud's login, as with `aws sso login`, `gcloud auth application-default login` or `az login`."
)
_KEYWORD_PATTERNS_BY_CAUSE = {
    AttemptCause.LIMIT: r"(?:rate|usage|session|weekly|spend(?:ing)?)[ _-]limit|quota|too many requests|credit balance"
    r"|resource.exhausted|out of credits|insufficient (?:balance|credits)",
    AttemptCause.LOGIN: r"api[ _-]key|unauthori[sz]ed|authenticat|not logged in|(?:log|sign) ?in again|invalid_grant"
    rf"|token (?:has |is )?expired|apiKeyHelper|{_CLOUD_LOGIN_PATTERN}",
    AttemptCause.OUTAGE: r"overloaded|high demand|at capacity|service unavailable|internal server error|bad gateway"
    r"|fetch failed|(?:unable to|cannot) connect|connection (?:error|refused|failed|reset)|error sending request"
    r"|stream disconnected|request timed out|ECONN|ENOTFOUND|ETIMEDOUT|EAI_AGAIN",
}


def classify_service_error(
    message: str, now_ms: int, *, status: object = None, cause: AttemptCause | None = None, retrying: bool = False
) -> ErrorEvent:
    """Build an ``ErrorEvent``, with its likely cause, from a message that an agent reported as its own error.

    The cause may be guessed from keywords here, which would not be safe for the output of the agent's tools.
    """
    text = message[:_LINE_CHARS]
    if not isinstance(status, int):
        status = int(found[1]) if (found := _HTTP_STATUS_PATTERN.search(text)) else 0
    by_words = next(
        (each for each, words in _KEYWORD_PATTERNS_BY_CAUSE.items() if re.search(words, text, re.IGNORECASE)), None
    )
    cause = cause or _classify_http_status(status) or by_words
    return ErrorEvent(message, cause, parse_reset_time(text, now_ms) if cause is AttemptCause.LIMIT else None, retrying)


def explain_unavailability(error: ErrorEvent, agent: str, login: str) -> AgentUnavailability | None:
    """Explain why ``agent`` cannot work on any task after ``error``.

    Return None unless the error is a failed login, a limit or an outage. ``login`` is the advice on how to log in.
    """
    if error.cause is None:
        return None
    if re.search(_CLOUD_LOGIN_PATTERN, error.message[:_LINE_CHARS], re.IGNORECASE):
        login = _CLOUD_LOGIN_ADVICE
    problem = {
        AttemptCause.LOGIN: f"cannot log in. {login}",
        AttemptCause.LIMIT: "has reached a rate or usage limit.",
    }.get(error.cause, "gets no answer from its service.")
    quoted = to_one_line(sanitize_text_beginning(error.message[: 8 * _LINE_CHARS], _QUOTED_CHARS))
    return AgentUnavailability(error.cause, f"{agent} {problem} Its error: {quoted}", error.until_ms)


def _classify_http_status(status: int) -> AttemptCause | None:
    if status >= 500:
        return AttemptCause.OUTAGE
    if status in (402, 429):
        return AttemptCause.LIMIT
    return AttemptCause.LOGIN if status in (401, 403) else None


def find_known_error(output: str, known: Iterable[ErrorPatternsByCause], now_ms: int) -> ErrorEvent | None:
    """Return the last error in the final lines of ``output`` that matches one of the ``known`` patterns, or None.

    A pattern must match at the start of a line, so that a test which only mentions a status code or a rate limit does
    not count.
    """
    lines = [line[:_LINE_CHARS] for line in sanitize_text(output).split("\n")[-SEARCHED_TAIL_LINES:]]
    patterns = [
        (cause, f"{_ERROR_PREFIX_PATTERN}(?:{pattern})") for messages in known for cause, pattern in messages.items()
    ]
    for number in reversed(range(len(lines))):
        for cause, pattern in patterns:
            if re.match(pattern, lines[number], re.IGNORECASE):
                until = parse_reset_time(" ".join(lines[number:]), now_ms) if cause is AttemptCause.LIMIT else None
                return ErrorEvent(lines[number].strip(), cause, until)
    return None
