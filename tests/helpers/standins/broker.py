"""A message broker in memory."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from cluster.network.outbound import UnreachableError, extract_host_and_port
from cluster.providers.broker import BrokerConnection, BrokerMessageCallback


class Said(NamedTuple):
    """A message that was published."""

    subject: str
    data: bytes
    headers: Mapping[str, str]


class MemoryBroker:
    """A broker. When stopped, it drops every connection and accepts no new one."""

    def __init__(self) -> None:
        self.said: list[Said] = []
        """The messages that were published, oldest first."""
        self.lines: list[MemoryLine] = []
        """The open connections."""
        self._up = True

    async def connect(self, url: str, subjects: Sequence[str], hear: BrokerMessageCallback) -> BrokerConnection:
        if not self._up:
            raise UnreachableError(f"{extract_host_and_port(url)}: connection refused")
        self.lines.append(MemoryLine(self, tuple(subjects), hear))
        return self.lines[-1]

    def say(self, subject: str, data: bytes) -> None:
        """Send a message to everyone who listens on the subject."""
        for line in list(self.lines):
            if subject in line.subjects:
                line.hear(data)

    def stop(self) -> None:
        self._up = False
        for line in self.lines:
            line.disconnect_reason = "the broker went down"
        self.lines.clear()

    def start(self) -> None:
        self._up = True


class MemoryLine:
    """A connection to `MemoryBroker`."""

    def __init__(self, broker: MemoryBroker, subjects: tuple[str, ...], hear: BrokerMessageCallback) -> None:
        self._broker = broker
        self.subjects = subjects
        self.hear = hear
        self.disconnect_reason: str | None = None

    async def publish(self, subject: str, data: bytes, headers: Mapping[str, str]) -> None:
        if self.disconnect_reason is not None:
            raise UnreachableError(self.disconnect_reason)
        self._broker.said.append(Said(subject, data, headers))

    async def close(self) -> None:
        if self.disconnect_reason is None:
            self.disconnect_reason = "closed"
            self._broker.lines.remove(self)
