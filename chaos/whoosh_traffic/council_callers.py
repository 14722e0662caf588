"""Simulates owners who ask for a council and edit its checklist, and agents that take roles and do tasks.

Like WHOOSH's agents, these know nothing of windows and reviews, and have no keys.
"""

import asyncio
import random
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

from aiohttp import web

from chaos.whoosh_traffic.api import Api, build_bearer_header, encode, is_undecided

ROLE_CLAIM = "role claim"
TASK_CLAIM = "task claim"
RESULT = "result"
ROLES = ("tech-lead", "backend-engineer", "qa-engineer")
CYCLES = 2
POLL_SECONDS = 1.0
LOST_EVERY = 5
"""One in this many results loses its response. That is simulated, since HAProxy and followers hide most failovers."""


class Owner:
    """Has a git repository with a checklist, asks for a council, and changes the checklist once."""

    def __init__(self, api: Api, token: str, folder: Path, tasks: int) -> None:
        self._api = api
        self._authorization = build_bearer_header(token)
        self._tasks = tasks
        self.council = folder.name
        self.repository = str(folder)
        self.submissions = 0

    def list_task_titles(self, cycle: int) -> dict[str, str]:
        """Return the titles of a cycle's tasks, by id. The first task has the same id and title in every cycle."""
        others = {f"part-{cycle}-{n}": f"Index part {n} of volume {cycle}" for n in range(1, self._tasks)}
        return {"changelog": "Update the changelog", **others}

    async def run(self, *, edits_early: bool) -> None:
        """Run until both cycles are submitted. With ``edits_early``, commit while the first plan is still running."""
        self._run_git("init", "--quiet", "--initial-branch=main", self.repository)
        self._commit_checklist(1)
        roles = [{"role_name": role, "agent_name": role, "required": True, "required_skills": []} for role in ROLES]
        about = {"repository": self.repository, "project_brief": "Index the survey archive.", "core_roles": roles}
        body = encode({"council_id": self.council, "project_name": self.council, **about, "optional_roles": []})
        await self._api.call("opportunity", "/api/v1/opportunities/council", self._authorization, body)
        await self._wait_for_artifacts(1, "task" if edits_early else "submission")
        self._commit_checklist(2)
        await self._wait_for_artifacts(CYCLES, "submission")

    async def _wait_for_artifacts(self, count: int, kind: str) -> None:
        """Wait until the council has this many artifacts of this kind."""
        while True:
            found = await self._api.call("artifacts", f"/api/v1/councils/{self.council}/artifacts", self._authorization)
            kinds = [each["kind"] for each in found.body.get("artifacts", ())]
            self.submissions = kinds.count("submission")
            if kinds.count(kind) >= count:
                return
            await asyncio.sleep(POLL_SECONDS)

    def _commit_checklist(self, cycle: int) -> None:
        items = "".join(f"- [ ] {title} {{#{name}}}\n" for name, title in self.list_task_titles(cycle).items())
        Path(self.repository, "BRIEF.md").write_text(f"# Survey archive\n\n{items}")
        self._run_git("-C", self.repository, "add", "BRIEF.md")
        self._run_git("-C", self.repository, "commit", "--quiet", "--message", f"Plan volume {cycle}")

    def _run_git(self, *words: str) -> None:
        settings = ("-c", "user.name=Owner", "-c", "user.email=owner@example.org", "-c", "commit.gpgSign=false")
        subprocess.run(["git", *settings, *words], check=True, capture_output=True)


class Work(NamedTuple):
    """Holds the result that an agent has sent for a task."""

    repository: str
    title: str
    agent: str
    result: str
    artifact: str


class Agents:
    """Simulates agents that never register. They wait for offers, and do the tasks of councils where they have a role.

    A task takes up to ``work_seconds``, and an agent works on several at once. After a lost response, the agent sends
    the result again up to twice that time later. By then, the task's plan may have ended.
    """

    def __init__(self, api: Api, token: str, names: Sequence[str], work_seconds: float, rng: random.Random) -> None:
        self._api = api
        self._authorization = build_bearer_header(token)
        self._work_seconds = work_seconds
        self._rng = rng
        self._offers = {name: asyncio.Queue[dict[str, Any]]() for name in names}
        self._repositories = {name: set[str]() for name in names}
        """Holds, for each agent, the repositories of its councils."""
        self._held: set[tuple[str, str]] = set()
        """Holds the agent and the task's id from each claim until its result has got a response."""
        self.sent: list[Work] = []
        self.answered = self.repeated = 0
        self.is_sending = asyncio.Event()
        """This event is set just before a result is sent."""

    def build_app(self) -> web.Application:
        """Return one HTTP application for all agents, with each agent's routes below its name."""

        async def take_offer(request: web.Request) -> web.Response:
            self._offers[request.match_info["agent"]].put_nowait(await request.json())
            return web.json_response({"status": "received"}, status=202)

        app = web.Application()
        app.router.add_post("/{agent}/api/v1/opportunities/council", take_offer)
        return app

    async def run(self) -> None:
        """Work until cancelled."""
        async with asyncio.TaskGroup() as group:
            for agent in self._offers:
                group.create_task(self._claim_roles(agent))
                group.create_task(self._claim_tasks(agent, group))

    async def _claim_roles(self, agent: str) -> None:
        while True:
            offer = await self._offers[agent].get()
            path = f"/api/v1/councils/{quote(offer['council_id'], safe='')}/claims"
            for role in self._rng.sample(offer["core_roles"], len(offer["core_roles"])):
                if offer["repository"] in self._repositories[agent]:
                    break
                body = encode({"agent_id": agent, "role_name": role["role_name"], "confidence": 0.8})
                if (await self._api.call(ROLE_CLAIM, path, self._authorization, body)).ok:
                    self._repositories[agent].add(offer["repository"])

    async def _claim_tasks(self, agent: str, group: asyncio.TaskGroup) -> None:
        while True:
            await asyncio.sleep(self._rng.uniform(0, 2 * POLL_SECONDS))
            listed = await self._api.call("poll", "/api/v1/tasks?status=open&limit=500", self._authorization)
            own = [task for task in listed.body.get("tasks", ()) if task["repository"] in self._repositories[agent]]
            if new := [task for task in own if (agent, task["id"]) not in self._held]:
                task = self._rng.choice(new)
                path = f"/api/v1/tasks/{quote(task['id'], safe='')}"
                body = encode({"agent_id": agent})
                if (await self._api.call(TASK_CLAIM, f"{path}/claim", self._authorization, body)).ok:
                    self._held.add((agent, task["id"]))
                    group.create_task(self._work_on_task(agent, task, path))

    async def _work_on_task(self, agent: str, task: dict[str, Any], path: str) -> None:
        await asyncio.sleep(self._rng.uniform(0, self._work_seconds))
        number = len(self.sent) + 1
        result = f"Change {number}: done & tested."
        artifact = f"https://git.example/pulls/{number}"
        self.sent.append(Work(task["repository"], task["title"], agent, result, artifact))
        self.is_sending.set()
        body = encode({"agent_id": agent, "result": result, "artifacts": [artifact]})
        await self._api.call(RESULT, f"{path}/complete", self._authorization, body, repeat_if=is_undecided)
        if number % LOST_EVERY == 0:
            await asyncio.sleep(self._rng.uniform(0, 2 * self._work_seconds))
            await self._api.call(RESULT, f"{path}/complete", self._authorization, body, repeat_if=is_undecided)
            self.repeated += 1
        self._held.remove((agent, task["id"]))
        self.answered += 1
