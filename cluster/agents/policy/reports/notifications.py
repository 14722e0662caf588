"""What a notification says: the events of a board, and one message for any number of them.

Titles and questions come from agents and strangers, and chat services read mentions and markup in any text. So the
characters that could start one are replaced by ones that look alike.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from enum import StrEnum
from itertools import chain
from typing import NamedTuple
from urllib.parse import quote

from cluster.agents.policy.text import one_line, short_line
from cluster.agents.policy.views.needs import all_done, needs_of
from cluster.agents.policy.views.slices import Sliced
from cluster.agents.policy.views.source import Source
from swoosh.hashing import digest_hex

EVENTS_LISTED = 8
EVENTS_PER_SLICE = 100
ONE_EVENT_CHARS, LISTED_EVENT_CHARS = 600, 180
"""With these, a message stays below the 2,000 characters that chat services allow."""
_LOOK_ALIKES = str.maketrans("@<>[]`*~|", "＠‹›［］ˋ∗∼¦")
_EMPHASIS = re.compile(r"(?<![^\W_])_|_(?![^\W_])")
"""An underscore inside a word, as in a file's name, is no markup."""


class Tone(StrEnum):
    """How a service marks a message. The values are those of apprise."""

    SUCCESS = "success"
    WARNING = "warning"
    FAILURE = "failure"


class Event(NamedTuple):
    """Something to tell once. ``key`` is the same whenever the same event is seen, also after a restart."""

    key: str
    label: str
    text: str
    tone: Tone = Tone.WARNING
    task: str | None = None


class Message(NamedTuple):
    """A notification, in plain text."""

    title: str
    body: str
    tone: Tone


def events_of(source: Source) -> Sliced[list[Event]]:
    """All that needs a person, most urgent first, and the news that all is done."""
    events: list[Event] = []
    done = all_done(source)
    for need in filter(None, chain((yield from needs_of(source)), [done])):
        tone = Tone.SUCCESS if need is done else Tone.WARNING
        events.append(Event(need.key, need.label, f"{need.title.rstrip('.')}. {need.sentence}", tone, need.task))
        if len(events) % EVENTS_PER_SLICE == 0:
            yield
    return events


def with_end(events: Sequence[Event], now_ms: int) -> Sequence[Event]:
    """The events when ``--until-done`` ends the run. If all is done, that news is enough."""
    if any(each.tone is Tone.SUCCESS for each in events):
        return events
    text = "The agents can do no more without you, so swoosh up has ended. Type swoosh report to see what is left."
    return [Event(f"ended:{now_ms}", "Ended", text), *events]


def with_failure(events: Sequence[Event], error: str, day: str) -> Sequence[Event]:
    """The events when the run fails. The same error is told once a day, since a service manager may start it again."""
    key = f"failed:{day}:{digest_hex('error', error.encode(errors='replace'))[:12]}"
    return [Event(key, "Failed", f"swoosh up has failed, and no agent works any more: {error}", Tone.FAILURE), *events]


def message_of(project: str, events: Sequence[Event], page: str | None, scrub: Callable[[str], str]) -> Message:
    """One message for these events. ``page`` is the address of the page, and ``scrub`` removes secrets."""
    first, more = events[0], len(events) - 1

    def safe(text: str, chars: int) -> str:
        return inert(short_line(scrub(text), chars))

    if more:
        title = f"{len(events):,} things need you" if first.task else f"{first.label}, and {more:,} more"
        lines = [safe(f"{_heading(each)}: {each.text}", LISTED_EVENT_CHARS) for each in events[:EVENTS_LISTED]]
        lines += [f"… and {len(events) - len(lines):,} more."] if len(events) > len(lines) else []
    else:
        title, lines = _heading(first), [safe(first.text, ONE_EVENT_CHARS)]
    if page:
        task = f"/tasks/{quote(first.task, safe='')}" if first.task and not more else ""
        lines.append(f"{page}#/{quote(project, safe='')}{task}")
    return Message(inert(one_line(f"{project}: {title}")), "\n".join(lines), first.tone)


def inert(text: str) -> str:
    """The text without anything that a chat service takes for a mention, markup or a link with a scheme."""
    text = _EMPHASIS.sub("ˍ", text.translate(_LOOK_ALIKES)).replace("://", "∶//")
    return f"\u2060{text}" if text.startswith(("#", "/", "!", "-")) else text  # no heading, list or bot command


def _heading(event: Event) -> str:
    return f"{event.label} ({event.task})" if event.task else event.label
