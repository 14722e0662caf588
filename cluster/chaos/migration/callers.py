"""Plays WHOOSH's callers during a migration: agents that race for tasks, and a service that adds projects and issues.

Only a caller repeats a write, and each of its attempts has a new tag. So WHOOSH must get no tag twice.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from http import HTTPStatus
from itertools import count
from random import Random
from typing import Any, NamedTuple

from cluster.chaos.migration.site import TAG_HEADER, MigrationSite, build_call
from swoosh.client.retry import parse_error_body
from swoosh.client.transport import HttpReply

BUSY_PROJECT = "a-busy"
"""Tasks are listed by project, so this one's come first."""
AGENTS = 6
ATTEMPTS_MAX = 40
WORK_SECONDS = 0.3
COMPLETED_SHARE = 0.1
LATE_REPEAT_SHARE = 0.2
INGEST_PATH = "/api/v1/tasks/ingest"


class SentWrite(NamedTuple):
    """Describes one attempt of a caller. ``answered_ms`` is None if it got no response."""

    caller: str
    tag: str
    request: str
    sent_ms: int
    answered_ms: int | None
    is_duplicate: bool


def build_project_body(name: str) -> dict[str, Any]:
    """Build the request that creates a project."""
    repository = f"https://git.example/chaos/{name}"
    return {"project_id": name, "project_brief": f"Build {name}.", "repository": repository, "core_roles": ["lead"]}


def build_issue_body(project: str, number: int) -> dict[str, Any]:
    """Build the request that adds an issue to a project."""
    url = f"https://git.example/chaos/{project}/issues/{number}"
    return {"project_id": project, "issue": {"number": number, "title": f"Issue {number}", "html_url": url}}


class MigrationCallers:
    """Runs the callers, and records their writes. ``calls`` counts all requests as `answered` or `failed`."""

    def __init__(self, site: MigrationSite, chance: Random, first_issue: int) -> None:
        self._site = site
        self._chance = chance
        self._numbers = count(1)
        self._issues = count(first_issue)
        self._is_stopping = False
        self.writes: list[SentWrite] = []
        self.calls: Counter[str] = Counter()

    @asynccontextmanager
    async def run(self) -> AsyncIterator[None]:
        """Let the callers work during the block. At its end, each agent first ends its attempt."""
        self._is_stopping = False
        jobs = [asyncio.create_task(self._add_work())]
        jobs += [asyncio.create_task(self._work(f"agent-{n}", has_keys=n % 2 == 0)) for n in range(AGENTS)]
        try:
            yield
            self._is_stopping = True
            await asyncio.gather(*jobs)
        finally:
            for job in jobs:
                job.cancel()

    async def _add_work(self) -> None:
        while not self._is_stopping:
            number = next(self._issues)
            await self.write_until_decided("service", INGEST_PATH, build_issue_body(BUSY_PROJECT, number))
            if number % 3 == 0:
                name = f"new-{number}"
                await self.write_until_decided("service", "/api/v1/projects", build_project_body(name))
                seat = {"agent_id": "member", "role_name": "lead"}
                await self.write_until_decided("service", f"/api/v1/councils/{name}/claims", seat)
            await self._site.clock.sleep(1.0)

    async def _work(self, agent: str, *, has_keys: bool) -> None:
        while not self._is_stopping:
            await self._site.clock.sleep(self._chance.uniform(0.1, 1.0))
            if self._chance.random() < 0.1:
                await self.write_until_decided(agent, "/api/v1/agents/register", {"agent_id": agent})
            reply = await self._site.send(build_call("GET", "/api/v1/tasks?status=open&limit=8"))
            self._count(reply)
            listed = parse_error_body(reply).get("tasks", ()) if reply else ()
            if tasks := [each["id"] for each in listed if each["project_id"] == BUSY_PROJECT]:
                await self._attempt_task(agent, self._chance.choice(tasks), has_keys=has_keys)

    async def _attempt_task(self, agent: str, task: str, *, has_keys: bool) -> None:
        def draw_key() -> dict[str, str]:
            return {"Idempotency-Key": f"key-{next(self._numbers)}"} if has_keys else {}

        claim = (agent, f"/api/v1/tasks/{task}/claim", {"agent_id": agent}, draw_key())
        if not await self.write_until_decided(*claim):
            return
        await self._site.clock.sleep(WORK_SECONDS)
        status = "completed" if self._chance.random() < COMPLETED_SHARE else "released"
        ending = (agent, f"/api/v1/tasks/{task}/complete", {"agent_id": agent, "status": status, "result": "Done."})
        await self.write_until_decided(*ending, draw_key())
        if has_keys and status == "released" and self._chance.random() < LATE_REPEAT_SHARE:
            repeated = await self.write_until_decided(*claim)
            if repeated and not parse_error_body(repeated).get("duplicate"):  # WHOOSH takes it for a new claim
                await self.write_until_decided(*ending, draw_key())

    async def write_until_decided(
        self, caller: str, path: str, body: Mapping[str, Any], headers: Mapping[str, str] | None = None
    ) -> HttpReply | None:
        """Send a write until it is accepted or refused. Return the response if it is accepted."""
        clock = self._site.clock
        for _ in range(ATTEMPTS_MAX):
            tag = f"{caller}/{next(self._numbers)}"
            sent_ms = clock.wall_us() // 1000
            reply = await self._site.send(build_call("POST", path, body, {TAG_HEADER: tag, **(headers or {})}))
            answered_ms = clock.wall_us() // 1000 if reply else None
            is_report = path.startswith("/api/v1/agents/")  # an unchanged one is a sign of life, which WHOOSH needs
            is_duplicate = bool(reply and parse_error_body(reply).get("duplicate")) and not is_report
            self.writes.append(SentWrite(caller, tag, f"POST {path}", sent_ms, answered_ms, is_duplicate))
            if self._count(reply):
                return reply if reply and reply.status < HTTPStatus.MULTIPLE_CHOICES else None
            await clock.sleep(0.5)
        return None

    def _count(self, reply: HttpReply | None) -> bool:
        """Count a response, and return whether it decides its request."""
        is_decided = reply is not None and reply.status < 500 and reply.status != HTTPStatus.TOO_MANY_REQUESTS
        self.calls["answered" if is_decided else "failed"] += 1
        return is_decided
