"""Finds the events on a board that the user should know about, and combines them into one notification.

Titles and questions come from agents and outsiders, and chat services interpret mentions and markup in any text. So the
characters that could start a mention or markup are replaced with similar-looking characters.
"""

import re
from collections.abc import Callable, Sequence
from enum import StrEnum
from itertools import chain
from typing import NamedTuple
from urllib.parse import quote

from cluster.agents.policy.status.briefs import BriefStatus
from cluster.agents.policy.views.needs import build_all_done_notice, collect_needs_with_pauses
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.common.slices import Sliced
from cluster.common.text import to_one_line, to_short_line
from swoosh.hashing import compute_hex_digest

LISTED_EVENTS_MAX = 8
EVENTS_PER_SLICE = 100
ONE_EVENT_CHARS, LISTED_EVENT_CHARS = 600, 180
"""With these, a message stays below the 2,000 characters that chat services allow."""
_LOOK_ALIKE_TRANSLATION = str.maketrans("@<>[]`*~|", "＠‹›［］ˋ∗∼¦")
_EMPHASIS_UNDERSCORE_PATTERN = re.compile(r"(?<![^\W_])_|_(?![^\W_])")
"""Matches an underscore at the edge of a word, which a chat service would take for emphasis.

An underscore inside a word, as in a file name, is not markup.
"""


class NotificationTone(StrEnum):
    """Says whether a notification service shows a message as a success, a warning or a failure.

    The values are the notification types of the apprise library.
    """

    SUCCESS = "success"
    WARNING = "warning"
    FAILURE = "failure"


class NotificationEvent(NamedTuple):
    """Describes an event that the user is notified of once.

    The same event always has the same ``key``, even after a restart.
    """

    key: str
    label: str
    text: str
    tone: NotificationTone = NotificationTone.WARNING
    task: str | None = None


class NotificationMessage(NamedTuple):
    """Holds the plain text title and body of a notification, and its tone."""

    title: str
    body: str
    tone: NotificationTone


def collect_notification_events(source: BoardViewInputs) -> Sliced[list[NotificationEvent]]:
    """Collect a notification event for everything that needs a person, most urgent first.

    Add a final event if all work is done.
    """
    events: list[NotificationEvent] = []
    done = build_all_done_notice(source)
    for need in filter(None, chain((yield from collect_needs_with_pauses(source)), [done])):
        tone = NotificationTone.SUCCESS if need is done else NotificationTone.WARNING
        events.append(
            NotificationEvent(need.key, need.label, f"{need.title.rstrip('.')}. {need.sentence}", tone, need.task)
        )
        if len(events) % EVENTS_PER_SLICE == 0:
            yield
    return events


def prepend_run_ended_event(
    events: Sequence[NotificationEvent], now_ms: int, briefs: Sequence[BriefStatus] = ()
) -> Sequence[NotificationEvent]:
    """Prepend an event which says that ``--until-done`` has ended the run.

    Add nothing if an event already says that all work is done.
    """
    if any(each.tone is NotificationTone.SUCCESS for each in events):
        return events
    text = "The agents can do no more without you, so swoosh up has ended. Type swoosh report to see what is left."
    return [NotificationEvent(f"ended:{now_ms}", "Ended", f"{briefs[0].headline}. {text}" if briefs else text), *events]


def prepend_run_failed_event(events: Sequence[NotificationEvent], error: str, day: str) -> Sequence[NotificationEvent]:
    """Prepend an event which says that `swoosh up` has failed with ``error``.

    The same error is reported only once per ``day``, since a service manager may keep restarting `swoosh up`.
    """
    key = f"failed:{day}:{compute_hex_digest('error', error.encode(errors='replace'))[:12]}"
    return [
        NotificationEvent(
            key, "Failed", f"swoosh up has failed, and no agent works any more: {error}", NotificationTone.FAILURE
        ),
        *events,
    ]


def build_notification_message(
    project: str, events: Sequence[NotificationEvent], page: str | None, scrub: Callable[[str], str]
) -> NotificationMessage:
    """Combine ``events`` into one notification message.

    ``page`` is the URL of SWOOSH's web page, to which the message links, and ``scrub`` removes secrets from a text.
    """
    first = events[0]
    more = len(events) - 1

    def safe(text: str, chars: int) -> str:
        return sanitize_for_chat(to_short_line(scrub(text), chars))

    if more:
        title = f"{len(events):,} things need you" if first.task else f"{first.label}, and {more:,} more"
        lines = [
            safe(f"{_format_event_heading(each)}: {each.text}", LISTED_EVENT_CHARS)
            for each in events[:LISTED_EVENTS_MAX]
        ]
        lines += [f"… and {len(events) - len(lines):,} more."] if len(events) > len(lines) else []
    else:
        title = _format_event_heading(first)
        lines = [safe(first.text, ONE_EVENT_CHARS)]
    if page:
        task = f"/tasks/{quote(first.task, safe='')}" if first.task and not more else ""
        lines.append(f"{page}#/{quote(project, safe='')}{task}")
    return NotificationMessage(sanitize_for_chat(to_one_line(f"{project}: {title}")), "\n".join(lines), first.tone)


def sanitize_for_chat(text: str) -> str:
    """Replace anything in the text that a chat service would take for a mention, markup or a link with a scheme."""
    text = _EMPHASIS_UNDERSCORE_PATTERN.sub("ˍ", text.translate(_LOOK_ALIKE_TRANSLATION)).replace("://", "∶//")
    return f"\u2060{text}" if text.startswith(("#", "/", "!", "-")) else text  # no heading, list or bot command


def _format_event_heading(event: NotificationEvent) -> str:
    return f"{event.label} ({event.task})" if event.task else event.label
