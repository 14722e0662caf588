"""Runs callers that use the SDK through different nodes, and writes each request and its outcome to the history.

A caller works on its own project, and sometimes on a project that all callers share. It retries requests with an
unknown outcome under the same idempotency key, and repeats some acknowledged requests too. It also reads, either
linearizably or from one node's local state, which must not be older than any state that the caller has seen.

The traffic also tests the SDK, because the history contains the SDK's results instead of the nodes' responses.
"""

import asyncio
import random
import time
from collections import deque
from collections.abc import Callable, Coroutine, Mapping
from contextlib import AsyncExitStack, aclosing
from functools import partial
from typing import Any, NamedTuple

from cluster.chaos.checker.history import Attempt, ProposalResponseKind, Read
from cluster.chaos.checker.recording import HistoryJournal
from cluster.chaos.faults import RunAborted
from cluster.chaos.messages import CallerNetwork, CallerTransport
from cluster.chaos.nodes import ObservedCluster
from cluster.chaos.plan import Plan
from cluster.cli.common.member_transport import direct_to_node
from cluster.common.refusals import explain_unaccepted_step
from swoosh.client import Accepted, Client, ClientError, Key, Outcome, Policy, Refused, Unknown
from swoosh.client.transport import HttpTransport
from swoosh.outcome import Code
from swoosh.proposal import inputs_hash
from swoosh.state import EMPTY_PROJECT_STATE_HASH

SHORT_RETRY_POLICY = Policy(budget=4.0, attempt=1.5)
"""Is a retry policy so short that a caller gives up while a fault still lasts.

This produces proposals with an unknown outcome, which the run is meant to test.
"""
PATIENT_RETRY_POLICY = Policy(budget=8.0)
"""A third of the callers wait as long for a response as the SDK does by default.

Otherwise a cluster that is only slow would acknowledge nothing, and would seem unavailable.
"""
MAX_STALENESS_SECONDS = 5.0
SHARED_PROJECT_NAME = "shared"
LOAD_BALANCER = "the load balancer"
"""Stands in the history for the node of a caller that cannot choose one."""
SHARED_PROJECT_PROBABILITY = 0.1
REPEAT_PROBABILITY = 0.05
READ_PROBABILITY = 0.12
LOCAL_READ_PROBABILITY = 0.5
GIVE_UP_PROBABILITY = 0.2
RETRY_PAUSE_SECONDS = 0.05
NOT_ADMITTED_CODES = frozenset(
    {Code.NO_LEADER, Code.NO_QUORUM, Code.COLD, Code.OVERLOADED, Code.RATE_LIMITED, Code.CLOCK}
)


class CallerOperation(NamedTuple):
    """Describes one operation of a caller, which may take several attempts."""

    project: str
    key: str
    transition: str
    inputs: dict[str, str]


def list_project_names(plan: Plan, prefix: str) -> list[str]:
    """List the names of a chaos run's projects: first the project that all callers share, and then one project for
    each caller. None of these projects gets a council or a task.
    """
    return [prefix + SHARED_PROJECT_NAME, *(f"{prefix}c{number}" for number in range(plan.callers))]


class TrafficGenerator:
    """Generates the traffic of a chaos run with several callers, which sign with an operator's key.

    The names of the callers' projects begin with ``prefix``. With ``via``, the callers know only that address.
    """

    def __init__(
        self,
        cluster: ObservedCluster,
        key: Key,
        journal: HistoryJournal,
        plan: Plan,
        seed: int = 0,
        prefix: str = "",
        via: str | None = None,
    ) -> None:
        self._cluster = ObservedCluster(cluster.cluster_id, {LOAD_BALANCER: via}, cluster.token) if via else cluster
        self._key = key
        self._journal = journal
        self._pause = plan.pause
        self._must_be_answered = plan.answered
        self.network = CallerNetwork(HttpTransport(), plan.messages)
        nodes = list(self._cluster.nodes)
        shared, *own = list_project_names(plan, prefix)
        self._callers = [
            TrafficCaller(name, shared, nodes[number % len(nodes)], journal, random.Random(f"{seed}/{number}"))
            for number, name in enumerate(own)
        ]

    @property
    def endpoints(self) -> list[str]:
        """Return the addresses that the callers use."""
        return list(dict.fromkeys(self._cluster.endpoints))

    async def run(self, until: asyncio.Event, *others: Callable[[asyncio.Event], Coroutine[Any, Any, None]]) -> None:
        """Run all callers, and ``others`` that use the same network, until the event ``until`` is set.

        Return once all their late requests have arrived.
        """
        async with aclosing(self.network), AsyncExitStack() as stack:
            async with asyncio.TaskGroup() as group:
                for number, caller in enumerate(self._callers):
                    await caller.open_clients(
                        self._cluster, self._key, stack, self._choose_policy(number), self.network
                    )
                    group.create_task(caller.run(until, self._pause))
                for other in others:
                    group.create_task(other(until))
                await until.wait()
                self.network.stop_disturbing()
            await self.network.wait_for_late_requests()

    def _choose_policy(self, number: int) -> Policy:
        if self._must_be_answered:
            return Policy()
        return PATIENT_RETRY_POLICY if number < len(self._callers) // 3 else SHORT_RETRY_POLICY

    async def propose_until_accepted(self, project: str, transition: str, inputs: Mapping[str, str]) -> None:
        """Take an operator's step for other callers. Its messages are not disturbed.

        Raises:
            RunAborted: The cluster refuses the step.
        """
        cluster = self._cluster
        key = f"{transition}:{project}"
        transport = CallerTransport(self.network, None)
        async with Client(
            self.endpoints, key=self._key, token=cluster.token, policy=PATIENT_RETRY_POLICY, transport=transport
        ) as client:
            while True:
                start = time.monotonic()
                outcome: Outcome
                try:
                    outcome = await client.propose(transition, inputs=inputs, project=project, idem_key=key)
                except ClientError as error:
                    outcome = Unknown(key, str(error))
                asked = (project, key, transition, inputs_hash(dict(inputs)), next(iter(cluster.nodes)))
                self._journal.record_event(Attempt(*asked, start, time.monotonic(), **extract_history_fields(outcome)))
                if isinstance(outcome, Accepted):
                    return
                if isinstance(outcome, Refused) and outcome.code not in {Code.STALE_STATE, *NOT_ADMITTED_CODES}:
                    raise RunAborted(f"{transition} in {project} has failed: {explain_unaccepted_step(outcome)}")
                await asyncio.sleep(RETRY_PAUSE_SECONDS)


class TrafficCaller:
    """Simulates one client in a chaos run. The client contacts the node ``home`` before any other node."""

    def __init__(self, name: str, shared: str, home: str, journal: HistoryJournal, chance: random.Random) -> None:
        self._name = name
        self._shared = shared
        self._home = home
        self._journal = journal
        self._chance = chance
        self._heads: dict[str, str | None] = {name: None, shared: None}
        self._paused = dict.fromkeys(self._heads, False)
        self._index = 0
        self._serial = 0
        self._done: deque[CallerOperation] = deque(maxlen=50)

    async def open_clients(
        self, cluster: ObservedCluster, key: Key, stack: AsyncExitStack, patience: Policy, network: CallerNetwork
    ) -> None:
        """Open the caller's two clients.

        One signs with the operator's ``key`` and may contact all nodes. The other only reads, and contacts only the
        caller's home node.
        """
        mine = cluster.nodes[self._home]
        others = [url for url in cluster.endpoints if url != mine]
        self._transport = CallerTransport(network, random.Random(self._chance.random()))
        transport = direct_to_node(self._transport, cluster.get_relay_target(self._home))
        client = partial(Client, cluster_id=cluster.cluster_id, token=cluster.token, policy=patience)
        self._client = await stack.enter_async_context(client([mine, *others], key=key, transport=self._transport))
        self._reader = await stack.enter_async_context(client([mine], transport=transport))

    async def run(self, until: asyncio.Event, pause: float) -> None:
        """Perform random proposals and reads one after another, with ``pause`` seconds between them, until the
        event ``until`` is set.
        """
        await self._create_project(self._name)
        await self._create_project(self._shared)
        while not until.is_set():
            project = self._shared if self._chance.random() < SHARED_PROJECT_PROBABILITY else self._name
            if self._heads[project] is None or self._chance.random() < READ_PROBABILITY:
                await self._read_and_record(project)
            elif self._done and self._chance.random() < REPEAT_PROBABILITY:
                await self._propose_and_record(self._chance.choice(self._done))
            else:
                await self._propose_until_outcome_known(self._build_next_operation(project), until)
            await asyncio.sleep(pause)

    async def _create_project(self, project: str) -> None:
        operation = CallerOperation(project, f"create:{project}", "PROJECT_CREATED", {"brief": "chaos"})
        await self._propose_and_record(operation)

    def _build_next_operation(self, project: str) -> CallerOperation:
        self._serial += 1
        transition = "CONTROL_RESUMED" if self._paused[project] else "CONTROL_PAUSED"
        return CallerOperation(project, f"{self._name}:{self._serial}", transition, {"reason": "chaos"})

    async def _propose_until_outcome_known(self, operation: CallerOperation, until: asyncio.Event) -> None:
        """Propose ``operation``, and retry with the same idempotency key while the outcome is unknown.

        Give up at random, or when the event ``until`` is set.
        """
        while True:
            outcome = await self._propose_and_record(operation)
            if isinstance(outcome, Accepted):
                self._done.append(operation)
                return
            if isinstance(outcome, Refused):
                self._heads[operation.project] = None
                await asyncio.sleep(RETRY_PAUSE_SECONDS if outcome.code in NOT_ADMITTED_CODES else 0)
                return
            if until.is_set() or self._chance.random() < GIVE_UP_PROBABILITY:
                self._heads[operation.project] = None
                return

    async def _propose_and_record(self, operation: CallerOperation) -> Outcome:
        start = time.monotonic()
        copies = self._transport.copies
        outcome: Outcome
        try:
            outcome = await self._client.propose(
                operation.transition,
                inputs=operation.inputs,
                project=operation.project,
                idem_key=operation.key,
                decided_on=self._heads[operation.project] or EMPTY_PROJECT_STATE_HASH,
            )
        except ClientError as error:
            outcome = Unknown(operation.key, str(error))
        asked = (*operation[:3], inputs_hash(operation.inputs), self._home, start, time.monotonic())
        self._journal.record_event(Attempt(*asked, **extract_history_fields(outcome), session=self._name))
        if isinstance(outcome, Refused) and self._transport.copies > copies:  # the copy may still be accepted
            self._journal.record_event(Attempt(*asked, ProposalResponseKind.UNKNOWN))
        if isinstance(outcome, Accepted):
            self._index = max(self._index, outcome.index)
            if not outcome.duplicate or self._heads[operation.project] == outcome.state_pre_hash:
                self._heads[operation.project] = outcome.state_post_hash
                self._paused[operation.project] = operation.transition == "CONTROL_PAUSED"
        return outcome

    async def _read_and_record(self, project: str) -> None:
        local = self._heads[project] is not None and self._chance.random() < LOCAL_READ_PROBABILITY
        start = time.monotonic()
        try:
            if local:
                state = await self._reader.state(project, consistency="local", min_index=self._index)
            else:
                state = await self._client.state(project)
        except ClientError:
            await asyncio.sleep(RETRY_PAUSE_SECONDS)
            return
        if state is None:
            self._journal.record_event(Read(project, self._home, start, time.monotonic(), EMPTY_PROJECT_STATE_HASH))
            await self._create_project(project)
            return
        staleness = MAX_STALENESS_SECONDS if local else 0.0
        end = time.monotonic()
        self._journal.record_event(Read(project, state.node, start, end, state.state_hash, staleness, self._name))
        self._index = max(self._index, state.index)
        if not local:
            self._heads[project] = state.state_hash
            self._paused[project] = state.projection["Pause"]["Phase"] == "PAUSED"


def extract_history_fields(outcome: Outcome) -> dict[str, Any]:
    """Return the fields of an outcome that the history records."""
    match outcome:
        case Accepted():
            return {
                "verdict": ProposalResponseKind.ACCEPTED,
                "state_pre_hash": outcome.state_pre_hash,
                "state_post_hash": outcome.state_post_hash,
                "seq": outcome.seq,
            }
        case Refused() if outcome.code in NOT_ADMITTED_CODES:
            return {"verdict": ProposalResponseKind.NOT_ADMITTED, "code": outcome.code}
        case Refused():
            return {"verdict": ProposalResponseKind.REFUSED, "code": outcome.code, "head": outcome.state_hash}
        case Unknown():
            return {"verdict": ProposalResponseKind.UNKNOWN}
