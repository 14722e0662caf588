"""Carries the messages of the Agent Client Protocol's SDK over the pipes of a process that SWOOSH starts and
supervises itself.
"""

import asyncio
import json
from contextlib import suppress
from typing import Any

from cluster.agents.process import CommandPipes


class PipeTransport:
    """Implements the SDK's ``Transport`` over pipes. Lines that are not JSON-RPC messages are only logged."""

    def __init__(self) -> None:
        self.pipes = CommandPipes(self._enqueue_protocol_message)
        self._incoming: asyncio.Queue[dict[str, Any]] = asyncio.Queue()

    async def send(self, message: dict[str, Any]) -> None:
        """Send one message."""
        self.pipes.send(json.dumps(message))

    async def receive(self) -> dict[str, Any] | None:
        """Return the next message, or None after the last one."""
        try:
            return await self._incoming.get()
        except asyncio.QueueShutDown:
            return None

    async def close(self) -> None:
        """Close the program's input."""
        self.pipes.close()

    def end_incoming_messages(self) -> None:
        """Signal that no more messages will arrive."""
        self._incoming.shutdown()

    def _enqueue_protocol_message(self, line: bytes) -> None:
        with suppress(ValueError, RecursionError, asyncio.QueueShutDown):
            if isinstance(message := json.loads(line), dict) and "jsonrpc" in message:
                self._incoming.put_nowait(message)


def is_protocol_message(line: str) -> bool:
    """Return whether a line of output, which may be truncated, is a JSON-RPC message."""
    return line.startswith("{") and '"jsonrpc"' in line
