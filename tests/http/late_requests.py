"""Sends WHOOSH's requests to two nodes that share a log, and lets a copy wait in a node's socket."""

import asyncio
import json
import re
from itertools import count
from typing import Any, NamedTuple

import pytest

from chaos.simulation.http import encode_request, parse_response
from cluster.providers.issue_settings import IssueSettings
from cluster.providers.whoosh_settings import WhooshSettings
from cluster.security.bearer_tokens import BearerAccessConfig
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode
from tests.helpers.standins.issues import SECRET_KEYS, delivery
from tests.http.whoosh_callers import PROFILES, WHOOSH

MEASURABLE_SECONDS = 0.05
"""A socket knows its age only to within the kernel's ticks."""
TASK = "atlas.issue-1"


class Request(NamedTuple):
    path: str
    body: bytes
    headers: dict[str, str]


def api(route: str, **fields: Any) -> Request:
    return Request(f"/api/v1/{route}", json.dumps(fields).encode(), {})


def webhook(forge: str, event: dict[str, Any]) -> Request:
    return Request(f"/webhooks/{forge}", *delivery(forge, event))


def on_task(verb: str, agent: str = "ada", task: str = TASK, **fields: Any) -> Request:
    return api(f"tasks/{task}/{verb}", agent_id=agent, **fields)


INGEST = api("tasks/ingest", project_id="atlas", issue={"number": 1, "title": "Draw the map"})
CLAIM = on_task("claim")
RELEASE = on_task("complete", status="released")
RESULT = on_task("complete", result="wrong map", artifacts=["ucxl://map"])
CORRECTED = on_task("complete", result="right map", artifacts=["ucxl://map"])
REJECTION = on_task("review", "bob", verdict="reject", reason="North is down.")


class TwoNodes:
    """Two applications on one state machine. Like two nodes, they share nothing but the log."""

    def __init__(self, node, first, second):
        self.node = node
        self.first = first
        self.second = second
        self._keys = count()

    async def send(self, request, to=None):
        return await (to or self.first).post(request.path, request.body, headers=request.headers)

    async def run(self, *steps):
        """Send requests that must succeed, and call functions with this object."""
        for step in steps:
            if isinstance(step, Request):
                reply = await self.send(step)
                assert reply.status in (200, 201), (step, reply.text)
            elif asyncio.iscoroutine(result := step(self)):
                await result

    def add_headers(self, request, behind_ms=0):
        """Add the design brief's headers."""
        headers = {"idem_key": f"key-{next(self._keys)}", "hlc": self.node.now_hlc(-behind_ms), "window_id": "w"}
        return request._replace(headers=request.headers | headers)

    async def send_late(self, request, *steps):
        """Put a request into a socket of the second node, which reads it only after ``steps``."""
        reply = parse_response(await self._send_unread((request,), steps))
        return reply.status, json.loads(reply.body)

    async def send_pipelined(self, requests, *steps):
        """Do the same with several requests on one connection, and return their statuses."""
        return list(map(int, re.findall(rb"HTTP/1.1 (\d+)", await self._send_unread(requests, steps))))

    async def _send_unread(self, requests, steps):
        connections = self.second.listener._connections
        known = set(connections)
        reader, writer = await asyncio.open_connection("127.0.0.1", self.second.listener.port)
        while not (new := connections - known):
            await asyncio.sleep(0)
        await asyncio.sleep(0)  # asyncio begins to read one iteration later
        transport = new.pop()._transport
        transport.pause_reading()
        raw = b"".join(encode_request("POST", each.path, each.headers, each.body) for each in requests)
        raw = raw.replace(b"Connection: close\r\n", b"", len(requests) - 1)
        writer.write(raw.replace(b"Host: node", b"Host: 127.0.0.1"))
        await asyncio.sleep(MEASURABLE_SECONDS)
        await self.run(*steps)
        await asyncio.sleep(MEASURABLE_SECONDS)
        transport.resume_reading()
        received = await reader.read()
        writer.close()
        return received

    def describe_state(self):
        """Return everything that a request can change, apart from signs of life."""
        machine = self.node.machine
        facts = (each for each in machine.registry.facts.entries.values() if each.kind == "agent")
        agents = {each.subject: (each.body.get("status"), each.body.get("capabilities")) for each in facts}
        return {name: machine.get_state_hash(name) for name in machine.project_ids()}, agents

    async def read(self, route):
        return (await self.first.get(f"/api/v1/{route}")).body


@pytest.fixture
async def nodes(serve):
    access = BearerAccessConfig(WHOOSH.access.tokens, anonymous=frozenset({"admin"}))
    node = UnreplicatedNode(
        whoosh=WhooshSettings(access=access, profiles=PROFILES, rate_per_minute=0),
        issues=IssueSettings(**SECRET_KEYS),
        settings={"window_source": "always_open"},
        trusted_proxies=("127.0.0.1",),
    )
    for name in ("ed", "eli"):
        identity = {"name": name, "principal": KEYS[name].principal, "roles": ["node", "elector"]}
        node.does("@cluster", "IDENTITY_ADDED", identity, "admin")
    node.begins("atlas")
    for forge in ("gitea", "github", "gitlab"):
        node.begins(forge, repository=f"git@{forge}.example:chorus/atlas.git")
    return TwoNodes(node, await serve(node), await serve(node))
