"""Callers that use the SDK through different nodes, and write each request and its outcome to the history.

A caller works on its own project, and sometimes on one that all share. It repeats requests with an unknown outcome
under the same key, and some acknowledged ones too. It also reads: linearizable, or the local state of one node, which
must not be older than what the caller has already seen.

This also tests the SDK: the history contains the SDK's results, not the answers of the nodes.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections import deque
from contextlib import AsyncExitStack
from functools import partial
from typing import Any, NamedTuple

from cluster.chaos.checker.history import Attempt, Read, Verdict
from cluster.chaos.checker.recording import Journal
from cluster.chaos.nodes import Nodes
from cluster.chaos.plan import Plan
from swoosh.client import Accepted, Client, ClientError, Key, Outcome, Policy, Refused, Unknown
from swoosh.outcome import Code
from swoosh.proposal import inputs_hash
from swoosh.state import GENESIS_HASH

BRIEFLY = Policy(budget=4.0, attempt=1.5)
"""So that a caller gives up while a fault still lasts, and the outcome is in doubt."""
MAX_STALENESS_SECONDS = 5.0
SHARED = "shared"
SHARED_SHARE = 0.1
REPEAT_SHARE = 0.05
READ_SHARE = 0.12
LOCAL_SHARE = 0.5
DOUBT_SHARE = 0.2
PAUSE_SECONDS = 0.05
NOT_ADMITTED = frozenset({Code.NO_LEADER, Code.NO_QUORUM, Code.COLD, Code.OVERLOADED, Code.RATE_LIMITED, Code.CLOCK})


class Operation(NamedTuple):
    """One operation of a caller, however many attempts it needs."""

    project: str
    key: str
    transition: str
    inputs: dict[str, str]


def project_names(plan: Plan, prefix: str) -> list[str]:
    """The project that all callers share, and then each caller's own. None gets a council or a task."""
    return [prefix + SHARED, *(f"{prefix}c{number}" for number in range(plan.callers))]


class Traffic:
    """Runs several callers, who sign with an operator's key. The names of their projects begin with ``prefix``."""

    def __init__(self, cluster: Nodes, key: Key, journal: Journal, plan: Plan, seed: int = 0, prefix: str = "") -> None:
        self._cluster, self._key, self._pause = cluster, key, plan.pause
        self._patience = Policy() if plan.answered else BRIEFLY
        nodes = list(cluster.nodes)
        shared, *own = project_names(plan, prefix)
        self._callers = [
            Caller(name, shared, nodes[number % len(nodes)], journal, random.Random(f"{seed}/{number}"))
            for number, name in enumerate(own)
        ]

    async def run(self, until: asyncio.Event) -> None:
        """Run each caller in its own loop."""
        async with AsyncExitStack() as stack, asyncio.TaskGroup() as crowd:
            for caller in self._callers:
                await caller.connect(self._cluster, self._key, stack, self._patience)
                crowd.create_task(caller.run(until, self._pause))


class Caller:
    """One caller. It has a home node, which it asks first."""

    def __init__(self, name: str, shared: str, home: str, journal: Journal, chance: random.Random) -> None:
        self._name, self._shared, self._home, self._journal, self._chance = name, shared, home, journal, chance
        self._heads: dict[str, str | None] = {name: None, shared: None}
        self._paused = dict.fromkeys(self._heads, False)
        self._index = 0
        self._serial = 0
        self._done: deque[Operation] = deque(maxlen=50)

    async def connect(self, cluster: Nodes, key: Key, stack: AsyncExitStack, patience: Policy) -> None:
        """Open the clients: an operator's for all nodes, and a reader's for the home node only."""
        mine, others = cluster.nodes[self._home], [url for node, url in cluster.nodes.items() if node != self._home]
        client = partial(Client, cluster_id=cluster.cluster_id, token=cluster.token, policy=patience)
        self._client = await stack.enter_async_context(client([mine, *others], key=key))
        self._reader = await stack.enter_async_context(client([mine]))

    async def run(self, until: asyncio.Event, pause: float) -> None:
        """Do one operation after another."""
        await self._create(self._name)
        await self._create(self._shared)
        while not until.is_set():
            project = self._shared if self._chance.random() < SHARED_SHARE else self._name
            if self._heads[project] is None or self._chance.random() < READ_SHARE:
                await self._read(project)
            elif self._done and self._chance.random() < REPEAT_SHARE:
                await self._ask(self._chance.choice(self._done))
            else:
                await self._settle(self._next(project), until)
            await asyncio.sleep(pause)

    async def _create(self, project: str) -> None:
        operation = Operation(project, f"create:{project}", "PROJECT_CREATED", {"brief": "chaos"})
        await self._ask(operation)

    def _next(self, project: str) -> Operation:
        self._serial += 1
        transition = "CONTROL_RESUMED" if self._paused[project] else "CONTROL_PAUSED"
        return Operation(project, f"{self._name}:{self._serial}", transition, {"reason": "chaos"})

    async def _settle(self, operation: Operation, until: asyncio.Event) -> None:
        """Propose, and repeat under the same key while the outcome is unknown. Sometimes give up instead."""
        while True:
            outcome = await self._ask(operation)
            if isinstance(outcome, Accepted):
                self._done.append(operation)
                return
            if isinstance(outcome, Refused):
                self._heads[operation.project] = None
                await asyncio.sleep(PAUSE_SECONDS if outcome.code in NOT_ADMITTED else 0)
                return
            if until.is_set() or self._chance.random() < DOUBT_SHARE:
                self._heads[operation.project] = None
                return

    async def _ask(self, operation: Operation) -> Outcome:
        start = time.monotonic()
        outcome: Outcome
        try:
            outcome = await self._client.propose(
                operation.transition,
                inputs=operation.inputs,
                project=operation.project,
                idem_key=operation.key,
                decided_on=self._heads[operation.project] or GENESIS_HASH,
            )
        except ClientError as error:
            outcome = Unknown(operation.key, str(error))
        asked = (*operation[:3], inputs_hash(operation.inputs), self._home, start, time.monotonic())
        self._journal.add(Attempt(*asked, **told(outcome), session=self._name))
        if isinstance(outcome, Accepted):
            self._index = max(self._index, outcome.index)
            if not outcome.duplicate or self._heads[operation.project] == outcome.state_pre_hash:
                self._heads[operation.project] = outcome.state_post_hash
                self._paused[operation.project] = operation.transition == "CONTROL_PAUSED"
        return outcome

    async def _read(self, project: str) -> None:
        local = self._heads[project] is not None and self._chance.random() < LOCAL_SHARE
        start = time.monotonic()
        try:
            if local:
                state = await self._reader.state(project, consistency="local", min_index=self._index)
            else:
                state = await self._client.state(project)
        except ClientError:
            await asyncio.sleep(PAUSE_SECONDS)
            return
        if state is None:
            self._journal.add(Read(project, self._home, start, time.monotonic(), GENESIS_HASH))
            await self._create(project)
            return
        staleness = MAX_STALENESS_SECONDS if local else 0.0
        end = time.monotonic()
        self._journal.add(Read(project, state.node, start, end, state.state_hash, staleness, self._name))
        self._index = max(self._index, state.index)
        if not local:
            self._heads[project] = state.state_hash
            self._paused[project] = state.projection["Pause"]["Phase"] == "PAUSED"


def told(outcome: Outcome) -> dict[str, Any]:
    """What the history keeps of an outcome."""
    match outcome:
        case Accepted():
            names = ("state_pre_hash", "state_post_hash", "seq")
            return {"verdict": Verdict.ACCEPTED, **{name: getattr(outcome, name) for name in names}}
        case Refused() if outcome.code in NOT_ADMITTED:
            return {"verdict": Verdict.NOT_ADMITTED, "code": outcome.code}
        case Refused():
            return {"verdict": Verdict.REFUSED, "code": outcome.code, "head": outcome.state_hash}
        case Unknown():
            return {"verdict": Verdict.UNKNOWN}
