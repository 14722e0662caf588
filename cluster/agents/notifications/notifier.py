"""Looks at the board now and then, and sends each destination the events that it has not had yet.

There is no queue. A message that fails is made anew from the board, so it never tells of what is settled by then. Each
destination is served by itself, and none can hold up another or the agents.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from cluster.agents.home import Home
from cluster.agents.notifications import sending
from cluster.agents.notifications.sent import SentEvents
from cluster.agents.policy.notices import Notice, NoticeKind
from cluster.agents.policy.reports.notifications import Event, Message, events_of, message_of
from cluster.agents.policy.views.slices import in_slices
from cluster.agents.policy.views.source import Source
from cluster.agents.transcripts.scrubbing import scrubber_for
from cluster.runtime.backoff import Backoff
from cluster.runtime.clock import Clock, within
from cluster.runtime.together import end_all
from swoosh.client import ClientError

LOOK_SECONDS = 2.0
"""Events that come within this time share a message."""
RETRY_SECONDS, RETRY_SECONDS_MAX = 2.0, 300.0
END_SECONDS, STOP_SECONDS = 30.0, 3.0
"""How long to wait for messages when the run has ended by itself, and when the user has stopped it."""

Send = Callable[[str, Message, Clock], Awaitable[None]]


@dataclass(slots=True)
class _Destination:
    """One URL. ``name`` is what messages call it, and ``delivery`` is the message that is under way."""

    url: str = field(repr=False)
    name: str
    sent: SentEvents
    delivery: asyncio.Task[None] | None = None
    backoff: Backoff = field(default_factory=partial(Backoff, RETRY_SECONDS, RETRY_SECONDS_MAX))
    retry_at: float = -math.inf
    failure: Notice | None = None


class Notifier:
    """Notifies the user of one project. At the end, call ``stop``; before that, ``finish`` sends a last message.

    Args:
        read: gives the board and the local agents as they are now.
        page: the address of the page, without its token.
    """

    def __init__(
        self,
        urls: Sequence[str],
        home: Home,
        read: Callable[[], Awaitable[Source]],
        page: str,
        clock: Clock,
        say: Callable[[str], None],
        send: Send = sending.send,
    ) -> None:
        self._read, self._page, self._clock, self._say, self._send = read, page, clock, say, send
        self._project, self._logs = home.membership().project, home.folder / "logs"
        self._destinations = [
            _Destination(url, f"URL number {number}", SentEvents(home.folder / "notified", url))
            for number, url in enumerate(urls, start=1)
            if url not in urls[: number - 1]
        ]

    def notices(self) -> list[Notice]:
        """One for each destination whose last message has failed."""
        return [to.failure for to in self._destinations if to.failure]

    async def run(self) -> None:
        """Notify until this is cancelled. A message that is then under way goes on, so that it is not sent twice."""
        while True:
            await self._clock.sleep(LOOK_SECONDS)
            now = self._clock.monotonic()
            if due := [each for each in self._destinations if each.delivery is None and each.retry_at <= now]:
                events = await self._events()
                for each in due:
                    each.delivery = asyncio.ensure_future(self._deliver(each, events, self._page))

    async def finish(self, ending: Callable[[Sequence[Event]], Sequence[Event]]) -> None:
        """Send the last message. ``ending`` makes its events from those of the board."""
        events = ending(await self._events()) if self._destinations else ()
        await self._wait(
            [asyncio.ensure_future(self._deliver_last(to, events)) for to in self._destinations], END_SECONDS
        )
        for to in self._destinations:
            if any(each.key not in to.sent for each in events):
                self._say(f"The last notification has not reached {to.name}.")

    async def stop(self) -> None:
        """Give the messages that are under way a moment, and send no more."""
        await self._wait([to.delivery for to in self._destinations if to.delivery], STOP_SECONDS)

    async def _wait(self, deliveries: Sequence[asyncio.Task[None]], seconds: float) -> None:
        """Wait for the deliveries, and cancel those that take longer."""
        try:
            with suppress(TimeoutError):
                await within(self._clock, seconds, asyncio.gather(*map(asyncio.shield, deliveries)))
        finally:
            await end_all(deliveries)

    async def _events(self) -> list[Event]:
        try:
            return await in_slices(events_of(await self._read()), self._clock.sleep)
        except ClientError:  # the next look makes up for it
            return []

    async def _deliver_last(self, to: _Destination, events: Sequence[Event]) -> None:
        if to.delivery:
            await to.delivery
        to.backoff.succeeded()
        await self._deliver(to, events, None)
        while any(each.key not in to.sent for each in events):
            await self._clock.sleep(to.retry_at - self._clock.monotonic())
            await self._deliver(to, events, None)

    async def _deliver(self, to: _Destination, events: Sequence[Event], page: str | None) -> None:
        """Send one message with those of the events that are new to a destination, if there are any."""
        try:
            if new := [each for each in events if each.key not in to.sent]:
                message = message_of(self._project, new, page, scrubber_for(self._logs).scrub)
                await self._send(to.url, message, self._clock)
                to.failure = None
                to.backoff.succeeded()
                to.sent.record([each.key for each in events])
        except sending.SendFailed as error:
            if not to.failure:
                self._say(f"A notification to {to.name} has failed, and is tried again: {error}")
            text = f"The latest notification to {to.name} has failed: {error}"
            to.failure = Notice(NoticeKind.NOTIFICATIONS, text, about=to.name)
            to.retry_at = self._clock.monotonic() + to.backoff.failed()
        except OSError as error:
            self._say(f"A notification could not be recorded, so the next start sends it again: {error}")
        finally:
            to.delivery = None
