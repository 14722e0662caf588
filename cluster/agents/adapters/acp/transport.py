"""Carries the SDK's messages over the pipes of a process that SWOOSH starts and supervises itself."""

from __future__ import annotations

import asyncio
import json
from contextlib import suppress
from typing import Any

from cluster.agents.process import Pipes


class PipeTransport:
    """The SDK's ``Transport``. Lines that are no messages of JSON-RPC are only logged."""

    def __init__(self) -> None:
        self.pipes = Pipes(self._take)
        self._incoming: asyncio.Queue[dict[str, Any] | None] = asyncio.Queue()

    async def send(self, message: dict[str, Any]) -> None:
        """Send one message."""
        self.pipes.send(json.dumps(message))

    async def receive(self) -> dict[str, Any] | None:
        """The next message, or None after the last one."""
        return await self._incoming.get()

    async def close(self) -> None:
        """End the program's input."""
        self.pipes.close()

    def end(self) -> None:
        """No more messages will come."""
        self._incoming.put_nowait(None)

    def _take(self, line: bytes) -> None:
        with suppress(ValueError, RecursionError):
            if isinstance(message := json.loads(line), dict) and "jsonrpc" in message:
                self._incoming.put_nowait(message)


def is_message(line: str) -> bool:
    """Whether a line of the output, which may be cut off, belongs to the protocol."""
    return line.startswith("{") and '"jsonrpc"' in line
