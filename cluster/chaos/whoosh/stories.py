"""Tells stories that keep returning to earlier states, in which a late copy of a request looks like a new request.

Each story waits for one response before it sends its next request. So it knows what every response must be, and it ends
at the first one that differs.
"""

import hmac
from collections.abc import Awaitable, Callable, Mapping
from http import HTTPStatus
from itertools import count
from random import Random
from typing import Any

import msgspec

from cluster.chaos.whoosh.callers import RETRY_SECONDS, WhooshCaller
from cluster.chaos.whoosh.history import CountedRequest, HttpCall, IssueState, RequestKind, WhooshHistory
from swoosh.client.transport import HttpReply
from swoosh.hlc import format_timestamp

PAUSE_SECONDS = (0.02, 0.2)
WORK_SECONDS = (0.1, 1.5)
EVENT_PAUSE_SECONDS = (0.55, 1.5)
SCRIPTED_SHARE = 0.5
"""A script changes this share of the issues. It is so quick that the bodies of its events repeat."""
PROMPT_SECONDS = 5.0
"""An event that is acknowledged within this time has arrived early enough to count although its body repeats."""
FAILURES_PER_TASK = 2
"""After one more, the task would wait for a person."""
EVENTS_PER_ISSUE = 5
ROLES = ("lead", "developer")
TASK_LABEL = "bzzz-task"


class UnexpectedResponse(Exception):
    """Ends a story that cannot go on as it was meant to."""


class WhooshStories:
    """Tells stories in projects whose ids begin with ``prefix``, until `stop` is called.

    With a wrong clock, a caller's claims of something that has changed hands may be refused for ``refusal_seconds``.
    A rival that wants a task sends ``rival_claims`` claims in vain. With ``names_attempts``, results, failures and
    reviews name their attempt, and some arrive only during a later attempt.

    With ``create_plain_project``, tasks and issues get projects that have neither a council nor a repository. So no
    real agent is offered a role, and no helper calls a forge.
    """

    def __init__(
        self,
        caller: WhooshCaller,
        chance: Random,
        prefix: str,
        *,
        refusal_seconds: float = 0.0,
        rival_claims: int = 1,
        names_attempts: bool = False,
        history: WhooshHistory | None = None,
        create_plain_project: Callable[[str], Awaitable[None]] | None = None,
    ) -> None:
        self.history = history or WhooshHistory()
        self._create_plain_project = create_plain_project
        self._caller = caller
        self._chance = chance
        self._prefix = prefix
        self._refusal_seconds = refusal_seconds
        self._rival_claims = rival_claims
        self._names_attempts = names_attempts
        self._is_stopped = False

    def stop(self) -> None:
        """Let each story end after its current round."""
        self._is_stopped = True

    async def tell(self, story: Awaitable[None]) -> None:
        """Run one of the stories, and record the response at which it ends too early."""
        try:
            await story
        except UnexpectedResponse as error:
            self.history.unexpected.append(str(error))

    # --- tasks --------------------------------------------------------------------------------------------------------

    async def work_on_tasks(self, name: str) -> None:
        """Let an agent claim tasks, give them back, fail and be rejected, while a rival claims them in vain."""
        project = await self._create_project(name)
        for number in count(1):
            await self._post("tasks/ingest", {"project_id": project, "issue": {"number": number, "title": "A map"}})
            await self._work_on_task(project, f"issue-{number}")
            if self._is_stopped:
                return

    async def _work_on_task(self, project: str, task: str) -> None:
        task_id = f"{project}.{task}"
        agent = f"{project}-agent"
        failures = 0
        named: dict[str, str] = {}
        earlier = named

        async def send(kind: RequestKind, route: str, by: str, **fields: str) -> None:
            await self._post(f"tasks/{task_id}/{route}", {"agent_id": by, **named, **fields})
            self.history.accepted.append(CountedRequest(project, kind, task, by))

        async def send_late(route: str, by: str, **fields: str) -> None:
            if earlier:
                await self._post(f"tasks/{task_id}/{route}", {"agent_id": by, **earlier, **fields}, is_refused=True)

        for attempt in count(1):
            claim = await self._claim(f"tasks/{task_id}/claim", {"agent_id": agent})
            earlier = named
            if self._names_attempts:
                named = {"attempt": msgspec.json.decode(claim.body)["attempt"]}
            self.history.accepted.append(CountedRequest(project, RequestKind.TASK_CLAIM, task, agent))
            self.history.task_holders[task_id] = agent
            for _ in range(self._rival_claims if self._chance.random() < 0.3 else 0):
                await self._post(f"tasks/{task_id}/claim", {"agent_id": f"{project}-rival"}, is_refused=True)
            await self._caller.clock.sleep(self._chance.uniform(*WORK_SECONDS))
            await send_late("complete", agent, status="failed" if attempt % 2 else "completed", result="An old map")
            may_fail = failures < FAILURES_PER_TASK
            endings = ("released", "failed", "rejected", "rejected") if may_fail else ("released", "approved")
            ending = self._chance.choice(endings)
            if ending in ("released", "failed"):
                await send(RequestKind.RELEASE, "complete", agent, status=ending)
            else:
                verdict = "approve" if ending == "approved" else "reject"
                await send(RequestKind.RESULT, "complete", agent, result=f"map {attempt}")
                await send_late("review", f"{project}-slow-reviewer", verdict="approve")
                await send(RequestKind.REVIEW, "review", f"{project}-reviewer", verdict=verdict, reason="I looked.")
            if ending == "approved":
                return
            self.history.task_holders[task_id] = None
            failures += ending != "released"
            if self._is_stopped:
                return

    async def report_statuses(self, name: str) -> None:
        """Let an agent report one status after the other, and look whether the last one has stayed."""
        agent = f"{self._prefix}-{name}"
        await self._post("agents/register", {"agent_id": agent})
        while not self._is_stopped:
            status = self._chance.choice(("idle", "busy", "draining"))
            await self._post(f"agents/{agent}/status", {"status": status})
            self.history.statuses[agent] = status
            await self._caller.clock.sleep(self._chance.uniform(*WORK_SECONDS))
            listed = (await self._caller.read("agents?limit=100"))["agents"]
            shown = [each["status"] for each in listed if each["agent_id"] == agent]
            if shown != [status]:
                raise UnexpectedResponse(f"{agent} has reported {status}, but is listed as {shown}")

    # --- councils -----------------------------------------------------------------------------------------------------

    async def form_councils(self, name: str) -> None:
        """Ask for councils, fill their seats, and replace members that an operator has ejected."""
        for number in count(1):
            project = f"{self._prefix}-{name}-{number}"
            await self._request_council(project, "A map")
            await self._caller.wait_for(f"councils/{project}", lambda council: council.get("status") == "forming")
            if self._chance.random() < 0.3:
                await self._claim_role(project, "lead", f"{project}-early")
                await self._request_council(project, "A better map")
            for role in ROLES:
                await self._claim_role(project, role, f"{project}-{role}")
            rival = {"agent_id": f"{project}-rival", "role_name": "lead"}
            await self._post(f"councils/{project}/claims", rival, is_refused=True)
            await self._caller.wait_for(f"councils/{project}", lambda council: bool(council.get("members")))
            await self._caller.endpoint.eject_member(project, "lead")
            del self.history.seat_holders[project]["lead"]
            if self._chance.random() < 0.3:
                await self._claim_role(project, "lead", f"{project}-successor")
            await self._caller.clock.sleep(self._chance.uniform(*WORK_SECONDS))
            if self._is_stopped:
                return

    async def _request_council(self, project: str, brief: str) -> None:
        await self._post("opportunities/council", {"council_id": project, "project_brief": brief, "core_roles": ROLES})
        self.history.accepted.append(CountedRequest(project, RequestKind.COUNCIL))
        self.history.seat_holders[project] = {}

    async def _claim_role(self, project: str, role: str, agent: str) -> None:
        await self._claim(f"councils/{project}/claims", {"agent_id": agent, "role_name": role})
        self.history.accepted.append(CountedRequest(project, RequestKind.ROLE_CLAIM, agent=agent))
        self.history.seat_holders[project][role] = agent

    # --- issues -------------------------------------------------------------------------------------------------------

    async def change_issues(self, name: str, secret: str) -> None:
        """Play a Gitea whose issues are edited, closed and reopened. In the end, a person redelivers failed events."""
        project = await self._create_project(name)
        failed = []
        for number in count(1):
            failed += await self._change_issue(project, number, secret)
            if self._is_stopped:
                break
        for event in failed:
            while not await self._deliver(event):
                await self._caller.clock.sleep(RETRY_SECONDS)

    async def _change_issue(self, project: str, number: int, secret: str) -> list[HttpCall]:
        """Open an issue and change it a few times. Return the events that were not acknowledged."""
        clock = self._caller.clock
        is_scripted = self._chance.random() < SCRIPTED_SHARE
        issue = IssueState(True, "text 0")
        action = "opened"
        failed = []
        bodies = set[bytes]()
        for change in count(1):
            self.history.issues[f"{project}.issue-{number}"] = issue
            event = self._build_gitea_event(project, number, action, issue, secret)
            event = event._replace(headers={**event.headers, "X-Gitea-Delivery": f"{project}-{number}-{change}"})
            sent_at = clock.monotonic()
            is_acknowledged = await self._deliver(event)
            is_prompt = is_acknowledged and clock.monotonic() - sent_at <= PROMPT_SECONDS
            may_look_like_copy = event.body in bodies and (self._refusal_seconds > 0 or not is_prompt)
            bodies.add(event.body)
            if not is_acknowledged:
                failed.append(event)
            if not is_acknowledged or may_look_like_copy:
                await clock.sleep(1.0)  # nothing could order the next event within the same second
            is_last = change >= EVENTS_PER_ISSUE and not may_look_like_copy
            if is_last or not is_scripted:
                await clock.sleep(self._chance.uniform(*EVENT_PAUSE_SECONDS))
            if is_last:
                break
            action = self._chance.choice(("edited", "closed")) if issue.is_open else "reopened"
            new_text = f"text {int(issue.text == 'text 0') if is_scripted else change}"
            issue = IssueState(action != "closed", new_text if action == "edited" else issue.text)
        return failed

    def _build_gitea_event(self, project: str, number: int, action: str, issue: IssueState, secret: str) -> HttpCall:
        author = {"login": "ada"}
        is_plain = self._create_plain_project is not None
        address = f"urn:swoosh:{project}" if is_plain else _format_repository_address(project)
        second_ms = self._caller.clock.wall_us() // 1_000_000 * 1000
        fields = {
            "number": number,
            "title": "A map",
            "body": issue.text,
            "state": "open" if issue.is_open else "closed",
            "user": author,
            "updated_at": format_timestamp(second_ms),
            "labels": [{"name": TASK_LABEL}],
            "html_url": f"{address}/issues/{number}",
        }
        location = {} if is_plain else {"html_url": address}
        repository = {"name": project, **location, "permissions": {"push": True}}
        body = msgspec.json.encode({"action": action, "issue": fields, "repository": repository, "sender": author})
        signature = hmac.new(secret.encode(), body, "sha256").hexdigest()
        headers = {"Content-Type": "application/json", "X-Gitea-Event": "issues", "X-Gitea-Signature": signature}
        query = f"?project={project}" if is_plain else ""
        return HttpCall("POST", f"/webhooks/gitea{query}", headers, body)

    async def _deliver(self, event: HttpCall) -> bool:
        """Send an event once, and return whether it was acknowledged."""
        reply = await self._caller.endpoint.send(event)
        if reply is None or reply.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            return False
        _check_status(event.path, reply, is_refused=False)
        self.history.acknowledged_events += 1
        return True

    # --- shared -------------------------------------------------------------------------------------------------------

    async def _create_project(self, name: str) -> str:
        project = f"{self._prefix}-{name}"
        if self._create_plain_project:
            await self._create_plain_project(project)
        else:
            fields = {"project_id": project, "core_roles": ROLES, "repository": _format_repository_address(project)}
            await self._post("projects", fields)
            self.history.accepted.append(CountedRequest(project, RequestKind.COUNCIL))
        await self._caller.wait_for(f"projects/{project}", lambda shown: shown.get("status", "boot") != "boot")
        return project

    async def _claim(self, route: str, body: Mapping[str, Any]) -> HttpReply:
        await self._pause()
        reply = await self._caller.post(route, body)
        for _ in range(round(self._refusal_seconds / RETRY_SECONDS)):
            if reply.status == HTTPStatus.CONFLICT:
                await self._caller.clock.sleep(RETRY_SECONDS)
                reply = await self._caller.post(route, body)
        _check_status(f"{route} {body}", reply, is_refused=False)
        return reply

    async def _post(self, route: str, body: Mapping[str, Any], *, is_refused: bool = False) -> None:
        await self._pause()
        _check_status(f"{route} {body}", await self._caller.post(route, body), is_refused=is_refused)

    async def _pause(self) -> None:
        await self._caller.clock.sleep(self._chance.uniform(*PAUSE_SECONDS))


def _check_status(request: str, reply: HttpReply, *, is_refused: bool) -> None:
    is_expected = reply.status == HTTPStatus.CONFLICT if is_refused else reply.status < HTTPStatus.MULTIPLE_CHOICES
    if not is_expected:
        raise UnexpectedResponse(f"{request} got {reply.status}: {reply.body[:400].decode(errors='replace')}")


def _format_repository_address(project: str) -> str:
    return f"https://git.example/survey/{project}"
