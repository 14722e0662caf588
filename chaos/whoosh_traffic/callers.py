"""Simulates a forge that reports issues, and agents that poll for tasks, and claim and complete them."""

import asyncio
import hmac
import random
from collections.abc import Sequence
from typing import Any, NamedTuple
from urllib.parse import quote

from chaos.whoosh_traffic.api import Api, Response, build_bearer_header, encode
from chaos.whoosh_traffic.issues import Issue, format_repository_url

CLAIM, MALFORMED_ISSUE = "claim", "malformed issue"
"""A refusal is expected for these actions."""
INGEST = "/api/v1/tasks/ingest"
WEBHOOK_SHARE = 0.3
REDELIVERED_SHARE = 0.02
IDLE_SECONDS = 0.5
ROLE = {"role_name": "tech-lead", "agent_name": "Tech lead", "required": True, "required_skills": ["architecture"]}


class Forge:
    """Creates projects, and reports their issues by ``ingest`` or by Gitea's webhook."""

    def __init__(self, api: Api, token: str, webhook_secret: str, rng: random.Random) -> None:
        self._api = api
        self._authorization = build_bearer_header(token)
        self._secret = webhook_secret
        self._rng = rng
        self.accepted: set[Issue] = set()
        self.by_webhook: set[Issue] = set()
        self.malformed: list[Response] = []
        """Holds the responses to the malformed issues."""

    async def create_project(self, project: str) -> None:
        """Create a project for a repository."""
        about = {"repository": format_repository_url(project), "project_brief": "Index the survey archive."}
        body = encode({"name": project, **about, "core_roles": [ROLE]})
        await self._api.call("create", "/api/v1/projects", self._authorization, body)

    async def send_burst(self, issues: Sequence[Issue]) -> None:
        """Send these issues at once, a few of them twice, with a malformed one among them."""
        self.by_webhook.update(each for each in issues if self._rng.random() < WEBHOOK_SHARE)
        redelivered = [each for each in issues if self._rng.random() < REDELIVERED_SHARE]
        requests = [*map(self._send_issue, [*issues, *redelivered]), self._send_malformed(issues[0])]
        self._rng.shuffle(requests)
        await asyncio.gather(*requests)

    async def _send_issue(self, issue: Issue) -> None:
        if issue in self.by_webhook:
            response = await self._deliver_webhook("webhook", encode(issue.build_webhook_event()))
        else:
            response = await self._api.call("ingest", INGEST, self._authorization, encode(issue.build_ingest_body()))
        if response.ok:
            self.accepted.add(issue)

    async def _send_malformed(self, like: Issue) -> None:
        """Send the next kind of malformed issue: a body that is cut, not in UTF-8, a list, or without an address."""
        whole = encode(like.build_ingest_body())
        latin_1 = whole.decode().encode("latin-1", "replace")
        bodies = (whole[:-20], latin_1, b"[%s]" % whole, encode({"labels": like.labels}))
        if (kind := len(self.malformed) % (len(bodies) + 1)) < len(bodies):
            response = await self._api.call(MALFORMED_ISSUE, INGEST, self._authorization, bodies[kind])
        else:
            response = await self._deliver_webhook(MALFORMED_ISSUE, encode(like.build_webhook_event())[:-20])
        self.malformed.append(response)

    async def _deliver_webhook(self, action: str, event: bytes) -> Response:
        signature = hmac.new(self._secret.encode(), event, "sha256").hexdigest()
        headers = {"X-Gitea-Event": "issues", "X-Gitea-Signature": signature}
        return await self._api.call(action, "/webhooks/gitea", headers, event)


class Completion(NamedTuple):
    """Records that an agent's completion of this issue's task was acknowledged."""

    issue_url: str
    agent: str


class Agents:
    """Simulates agents that race for the tasks on the first page, unaware of each other. Their work takes no time."""

    def __init__(self, api: Api, token: str, rng: random.Random) -> None:
        self._api = api
        self._authorization = build_bearer_header(token)
        self._rng = rng
        self.completions: list[Completion] = []

    async def run(self, agent: str) -> None:
        """Register an agent, and let it work until cancelled."""
        await self._post_as_agent(
            "register", "/api/v1/agents/register", agent, capabilities=["backend", "golang", "api"]
        )
        while True:
            listed = await self._api.call("poll", "/api/v1/tasks?status=open", self._authorization)
            if listed.ok and listed.body["tasks"]:
                await self._work_on_task(agent, self._rng.choice(listed.body["tasks"]))
            else:
                await asyncio.sleep(self._rng.uniform(0, 2 * IDLE_SECONDS))

    async def _work_on_task(self, agent: str, task: dict[str, Any]) -> None:
        path = f"/api/v1/tasks/{quote(task['id'], safe='')}"
        if not (await self._post_as_agent(CLAIM, f"{path}/claim", agent)).ok:
            return
        pull_request = task["issue_url"].replace("/issues/", "/pulls/")
        work = {"result": "Skips the record & warns; see <importer.go>.", "artifacts": [pull_request]}
        if (await self._post_as_agent("complete", f"{path}/complete", agent, **work)).ok:
            self.completions.append(Completion(task["issue_url"], agent))

    async def _post_as_agent(self, action: str, path: str, agent: str, **fields: Any) -> Response:
        return await self._api.call(action, path, self._authorization, encode({"agent_id": agent, **fields}))
