"""One machine alone, the BACKBEAT provider of its node, and a broker in memory, on a clock that tests move."""

import asyncio
import json
from collections.abc import Sequence
from typing import Any

from cluster.network.outbound import OutboundBlocked, OutboundCall, Reply
from cluster.providers.backbeat import FRAME_PAUSE_SECONDS, BackbeatProvider, BackbeatSettings
from cluster.runtime.randomness import SeededEntropy
from swoosh.entry import Item
from swoosh.outcome import Answer
from swoosh.windows import BEAT_FACT_SUBJECT
from tests.helpers.common.running import turns
from tests.helpers.node.leading import Leading
from tests.helpers.standins.broker import MemoryBroker

URL = "nats://127.0.0.1:4222"
BEATS = "backbeat.lab.beat"
REPORTS = "backbeat.lab.report"
CLAIMS = "backbeat.status.swoosh"
SETTINGS = BackbeatSettings(URL, "lab", "swoosh", key_header="X-Key", signature_header="X-Signature")
PACE_MS = round(FRAME_PAUSE_SECONDS * 1000)
TURNS = 12
"""Turns of the event loop after which all tasks wait for the clock again."""


class Gate:
    """The gate for outbound traffic, open or closed. It counts how often it was asked."""

    def __init__(self) -> None:
        self.closed: str | None = None
        self.asked = 0

    def raise_if_blocked(self, system: str, url: str, project: str | None = None) -> None:
        assert (system, url) == ("backbeat", URL)
        self.asked += 1
        if self.closed is not None:
            raise OutboundBlocked(self.closed)

    async def send_request(self, call: OutboundCall) -> Reply:
        raise AssertionError("BACKBEAT is no HTTP service")


class BackbeatNode(Leading):
    """The provider and the broker. ``solo`` has a license that outlasts every test."""

    signer = "probe"

    def __init__(self, **settings: Any) -> None:
        super().__init__(**{"window_source": "backbeat", **settings})
        self.grant_license()
        self.broker, self.gate = MemoryBroker(), Gate()
        self.stuck: asyncio.Event | None = None
        """If set, entries wait for this event."""
        self.providers: list[BackbeatProvider] = []
        """One for each term, the newest last."""
        self._running: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Start to lead. The new provider only knows what is in the log."""
        self.provider = BackbeatProvider(SETTINGS, self.broker, self.gate, SeededEntropy(0))
        self.providers.append(self.provider)
        self._running = asyncio.ensure_future(self.provider.run(self.leadership))
        await self.turn()
        await self.pass_ms(PACE_MS)

    async def stop(self) -> None:
        """Stop leading."""
        assert self._running is not None
        self._running.cancel()
        await self.turn()
        assert self._running.done()

    async def submit(self, items: Sequence[Item], deadline: float) -> list[Answer]:
        if self.stuck is not None:
            await self.stuck.wait()
        return await super().submit(items, deadline)

    async def turn(self) -> None:
        await turns(TURNS)

    async def pass_ms(self, ms: int) -> None:
        """Move the clock in small steps."""
        until = self.now_ms + ms
        while self.now_ms < until:
            self.clock.advance(min(50, until - self.now_ms) / 1000)
            self.solo.now_ms = self.now_ms
            await self.turn()

    @property
    def now_ms(self) -> int:
        return self.clock.wall_us() // 1000

    async def hear(self, message: Any, subject: str = BEATS) -> None:
        """The broker delivers, and the provider is ready for more."""
        self.say(message, subject)
        await self.turn()
        await self.pass_ms(PACE_MS)

    def say(self, message: Any, subject: str = BEATS) -> None:
        """The broker delivers."""
        self.broker.say(subject, message if isinstance(message, bytes) else json.dumps(message).encode())

    def held(self, kind: str = "beat") -> dict[str, Any] | None:
        known = self.solo.machine.registry.get_newest_fact(kind, BEAT_FACT_SUBJECT)
        return None if known is None else known.body

    def recorded(self, kind: str = "beat") -> list[Any]:
        """Beat and phase of each frame on record, or the last beat of each report."""
        if kind == "beat":
            return [(fact.body["beat_index"], fact.body["phase"]) for fact in self.facts if fact.kind == kind]
        return [fact.body["to_beat"] for fact in self.facts if fact.kind == kind]
