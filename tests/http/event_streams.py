"""Opens ``GET /watch``, and reads its events."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import aiohttp

from tests.http.conftest import Caller

DEADLINE = 20.0


class Stream:
    """A reader of events."""

    def __init__(self, response: aiohttp.ClientResponse) -> None:
        self.response = response

    async def next(self) -> dict[str, Any]:
        """The next event, as {id, event, data}; comments are passed over."""
        found: dict[str, Any] = {}
        async with asyncio.timeout(DEADLINE):
            while True:
                line = (await self.response.content.readline()).decode().rstrip("\n")
                if line.startswith(":"):
                    continue
                if not line and found:
                    return {**found, "data": json.loads(found["data"])}
                name, _, value = line.partition(": ")
                if name:
                    found[name] = value


@asynccontextmanager
async def watching(ask: Caller, query: str = "", **headers: str) -> AsyncIterator[Stream]:
    async with ask.session.get(f"{ask.base}/watch{query}", headers=headers) as response:
        assert response.status == 200 and response.content_type == "text/event-stream"
        assert response.headers["X-Accel-Buffering"] == "no", "or nginx holds events back"
        yield Stream(response)
