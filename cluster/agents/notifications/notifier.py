"""Polls the board, and sends each notification URL the events that it has not received yet.

There is no queue. A message that failed to send is rebuilt from the current board, so it never reports something that
has since been resolved. Each URL is served independently, so a slow URL delays neither the other URLs nor the agents.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from cluster.agents.notifications import sending
from cluster.agents.notifications.sent import SentEventStore
from cluster.agents.policy.reports.notifications import (
    NotificationEvent,
    NotificationMessage,
    build_notification_message,
    collect_notification_events,
)
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.agents.transcripts.scrubbing import build_transcript_scrubber
from cluster.common.slices import run_with_event_loop_pauses
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.backoff import ExponentialBackoff
from cluster.runtime.clock import Clock, run_with_timeout
from cluster.runtime.together import cancel_and_wait
from swoosh.client import ClientError
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

BOARD_POLL_SECONDS = 2.0
"""Sets how often the notifier polls the board. Events within one interval share a message."""
RETRY_SECONDS = 2.0
RETRY_SECONDS_MAX = 300.0
END_SECONDS, STOP_SECONDS = 30.0, 3.0
"""How long to wait for messages when the run has ended by itself, and when the user has stopped it."""

SendFunction = Callable[[str, NotificationMessage, Clock], Awaitable[None]]


@dataclass(slots=True)
class _NotificationDestination:
    """Tracks the notifications to one URL.

    ``name`` identifies the URL in messages without revealing it, and ``delivery`` is the task that is currently sending
    to the URL.
    """

    url: str = field(repr=False)
    name: str
    sent: SentEventStore
    delivery: asyncio.Task[None] | None = None
    backoff: ExponentialBackoff = field(default_factory=partial(ExponentialBackoff, RETRY_SECONDS, RETRY_SECONDS_MAX))
    retry_at: float = -math.inf
    failure: Problem | None = None


class Notifier:
    """Notifies the user about one project.

    Call ``stop`` at the end; before that, ``send_final_message`` sends a last message.

    Args:
        read: It returns the current board and the local agents.
        page: It is the address of the page, without its token.
    """

    def __init__(
        self,
        urls: Sequence[str],
        home: RepositoryHome,
        read: Callable[[], Awaitable[BoardViewInputs]],
        page: str,
        clock: Clock,
        say: Callable[[str], None],
        send: SendFunction = sending.send_notification,
    ) -> None:
        self._read = read
        self._page = page
        self._clock = clock
        self._say = say
        self._send = send
        self._project = home.read_membership().project
        self._logs = home.folder / "logs"
        self._destinations = [
            _NotificationDestination(url, f"URL number {number}", SentEventStore(home.folder / "notified", url))
            for number, url in enumerate(urls, start=1)
            if url not in urls[: number - 1]
        ]

    def list_failure_notices(self) -> list[Problem]:
        """Return a notice for each destination whose last message has failed."""
        return [to.failure for to in self._destinations if to.failure]

    async def run(self) -> None:
        """Send notifications until cancelled.

        A send in progress continues after the cancellation, so that its message is not sent twice.
        """
        while True:
            await self._clock.sleep(BOARD_POLL_SECONDS)
            now = self._clock.monotonic()
            if due := [each for each in self._destinations if each.delivery is None and each.retry_at <= now]:
                events = await self._read_notification_events()
                for each in due:
                    each.delivery = asyncio.ensure_future(self._deliver_new_events(each, events, self._page))

    async def send_final_message(
        self, ending: Callable[[Sequence[NotificationEvent]], Sequence[NotificationEvent]]
    ) -> None:
        """Send the last notification of the run.

        The function ``ending`` gets the board's current events, and returns the events for that notification.
        """
        events = ending(await self._read_notification_events()) if self._destinations else ()
        await self._wait_for_deliveries(
            [asyncio.ensure_future(self._deliver_with_retries(to, events)) for to in self._destinations], END_SECONDS
        )
        for to in self._destinations:
            if any(each.key not in to.sent for each in events):
                self._say(f"The last notification has not reached {to.name}.")

    async def stop(self) -> None:
        """Wait briefly for the sends in progress, and then cancel them."""
        await self._wait_for_deliveries([to.delivery for to in self._destinations if to.delivery], STOP_SECONDS)

    async def _wait_for_deliveries(self, deliveries: Sequence[asyncio.Task[None]], seconds: float) -> None:
        """Wait up to ``seconds`` for the deliveries, and cancel those that take longer."""
        try:
            with suppress(TimeoutError):
                await run_with_timeout(self._clock, seconds, asyncio.gather(*map(asyncio.shield, deliveries)))
        finally:
            await cancel_and_wait(deliveries)

    async def _read_notification_events(self) -> list[NotificationEvent]:
        try:
            return await run_with_event_loop_pauses(collect_notification_events(await self._read()), self._clock.sleep)
        except ClientError:  # the next look makes up for it
            return []

    async def _deliver_with_retries(self, to: _NotificationDestination, events: Sequence[NotificationEvent]) -> None:
        if to.delivery:
            await to.delivery
        to.backoff.reset()
        await self._deliver_new_events(to, events, None)
        while any(each.key not in to.sent for each in events):
            await self._clock.sleep(to.retry_at - self._clock.monotonic())
            await self._deliver_new_events(to, events, None)

    async def _deliver_new_events(
        self, to: _NotificationDestination, events: Sequence[NotificationEvent], page: str | None
    ) -> None:
        """Send one message with the events that the destination has not received yet, if there are any."""
        try:
            if new := [each for each in events if each.key not in to.sent]:
                message = build_notification_message(
                    self._project, new, page, build_transcript_scrubber(self._logs).redact_secrets
                )
                await self._send(to.url, message, self._clock)
                to.failure = None
                to.backoff.reset()
                to.sent.mark_events_sent([each.key for each in events])
        except sending.NotificationSendFailed as error:
            if not to.failure:
                self._say(f"A notification to {to.name} has failed, and is tried again: {error}")
            text = f"The latest notification to {to.name} has failed: {error}"
            to.failure = Problem(ProblemCode.NOTIFICATIONS, text, about=to.name)
            to.retry_at = self._clock.monotonic() + to.backoff.advance_and_get_pause_seconds()
        except OSError as error:
            self._say(f"A notification could not be recorded, so the next start sends it again: {error}")
        finally:
            to.delivery = None
