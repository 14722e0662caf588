"""Runs WHOOSH's agents and a forge against real nodes during a chaos run, and reads the state that they leave.

Some agents send the design brief's headers, and their messages are disturbed as the plan says. The others send no
headers. For those, nodes only recognise copies that have waited at a node, so the run makes no copies of its own.
"""

import asyncio
from collections.abc import Awaitable, Sequence
from random import Random

from cluster.chaos.faults import RunAborted
from cluster.chaos.messages import CallerNetwork, CallerTransport
from cluster.chaos.plan import PROCESS_ENDING_FAULTS, Plan
from cluster.chaos.whoosh.access import WhooshAccess
from cluster.chaos.whoosh.callers import CallerHeaders, RequestPacer, WhooshCaller
from cluster.chaos.whoosh.checker import read_final_state
from cluster.chaos.whoosh.endpoint import HttpWhooshEndpoint, OperatorStep
from cluster.chaos.whoosh.history import WhooshHistory, WhooshObservations
from cluster.chaos.whoosh.stories import WhooshStories
from cluster.runtime.clock import SystemClock
from cluster.runtime.together import cancel_and_wait
from swoosh.client.transport import HttpTransport

TASK_STORIES = {
    "tasks-1": CallerHeaders.WALL_TIME,
    "tasks-2": CallerHeaders.WALL_TIME,
    "tasks-3": CallerHeaders.NONE,
    "tasks-4": CallerHeaders.NONE,
}
ISSUE_STORIES = ("issues-1", "issues-2", "issues-3", "issues-4")
COUNCIL_STORIES = {"council-a": CallerHeaders.WALL_TIME, "council-b": CallerHeaders.NONE}
FINISH_SECONDS = 120.0
READ_SECONDS_EACH = 1.0
WRONG_CLOCK_SECONDS_PER_NODE = 2.0
"""Each node may believe a wrong clock for this long: that of the caller, and that of the load balancer."""


def list_whoosh_projects(access: WhooshAccess, prefix: str) -> list[str]:
    """List the projects of the tasks and the issues. Each council gets a further one."""
    return [prefix + name for name in (*TASK_STORIES, *(ISSUE_STORIES if access.webhook_secret else ()))]


class WhooshTraffic:
    """Tells all stories at once, in projects whose names begin with ``prefix``."""

    def __init__(
        self, access: WhooshAccess, plan: Plan, network: CallerNetwork, operator: OperatorStep, seed: int, prefix: str
    ) -> None:
        self._access = access
        self._plan = plan
        self._network = network
        self._operator = operator
        self._seed = seed
        self._prefix = prefix
        self._clock = SystemClock()
        self._pacer = RequestPacer(self._clock)
        self._stories: list[WhooshStories] = []
        self.history = WhooshHistory()
        self.problem: str | None = None
        """Says why the history cannot be judged."""

    @property
    def has_begun(self) -> bool:
        """Return whether the cluster has answered a claim and a webhook, or a story has already ended."""
        history = self.history
        has_changed_issue = history.acknowledged_events > 0 or not self._access.webhook_secret
        return bool((history.task_holders and has_changed_issue) or history.unexpected or self.problem)

    async def run(self, urls: Sequence[str], nodes: int, until: asyncio.Event) -> None:
        """Tell the stories at ``urls``, which lead to so many ``nodes``. Let them finish once ``until`` is set."""

        def prepare(name: str, headers: CallerHeaders) -> WhooshStories:
            return self._prepare_stories(name, headers, urls, nodes)

        told = [prepare(name, headers).work_on_tasks(name) for name, headers in TASK_STORIES.items()]
        if secret := self._access.webhook_secret:
            told += [prepare(name, CallerHeaders.WALL_TIME).change_issues(name, secret) for name in ISSUE_STORIES]
        if self._access.forms_councils:
            told += [prepare(name, headers).form_councils(name) for name, headers in COUNCIL_STORIES.items()]
        jobs = [asyncio.create_task(self._tell(*each)) for each in zip(self._stories, told, strict=True)]
        try:
            await until.wait()
            for stories in self._stories:
                stories.stop()
            if not self.problem:
                async with asyncio.timeout(FINISH_SECONDS):
                    await asyncio.gather(*jobs)
        except TimeoutError:
            self.problem = f"WHOOSH's callers were not checked, because they did not finish in {FINISH_SECONDS:g} s"
        finally:
            await cancel_and_wait(jobs)

    def _prepare_stories(self, name: str, headers: CallerHeaders, urls: Sequence[str], nodes: int) -> WhooshStories:
        has_headers = headers is not CallerHeaders.NONE
        endpoint = HttpWhooshEndpoint(
            CallerTransport(self._network, Random(f"{self._seed}/{name}/messages") if has_headers else None),
            urls,
            self._access.token,
            Random(f"{self._seed}/{name}/nodes"),
            self._operator,
            may_abandon=has_headers or len(urls) == nodes,
            may_lose_queued_events=not self._plan.fault_kinds.isdisjoint(PROCESS_ENDING_FAULTS),
        )
        stories = WhooshStories(
            WhooshCaller(endpoint, self._clock, headers, pacer=self._pacer),
            Random(f"{self._seed}/{name}"),
            self._prefix.removesuffix("-"),
            refusal_seconds=WRONG_CLOCK_SECONDS_PER_NODE * nodes,
            history=self.history,
            create_plain_project=self._create_plain_project,
        )
        self._stories.append(stories)
        return stories

    async def _create_plain_project(self, project: str) -> None:
        await self._operator(project, "PROJECT_CREATED", {"brief": "chaos"})

    async def _tell(self, stories: WhooshStories, story: Awaitable[None]) -> None:
        try:
            await stories.tell(story)
        except RunAborted as reason:
            self.problem = str(reason)

    async def observe(self, urls: Sequence[str]) -> WhooshObservations | None:
        """Read the final state at ``urls``. Return None, and set `problem`, if the history cannot be judged."""
        if self.problem:
            return None
        transport = HttpTransport()
        endpoint = HttpWhooshEndpoint(transport, urls, self._access.token, Random(self._seed), self._operator)
        reader = WhooshCaller(endpoint, self._clock, CallerHeaders.NONE, pacer=self._pacer)
        reads = len(self.history.task_holders) + len(self.history.issues)
        try:
            async with asyncio.timeout(FINISH_SECONDS + reads * READ_SECONDS_EACH):
                return WhooshObservations(self.history, await read_final_state(self.history, reader))
        except (TimeoutError, RunAborted) as error:
            reason = str(error) or "no response in time"
            self.problem = f"WHOOSH's callers were not checked, because their tasks cannot be read: {reason}"
            return None
        finally:
            await transport.close()
