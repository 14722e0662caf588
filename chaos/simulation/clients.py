"""Simulates the clients of a run. They use the real SDK on a few projects, and record every response in a history.

A client decides on the state that it last read, which may be stale. It may retry, and it knows only what the SDK
returns. A call is one entry of the history, however many attempts the SDK has made.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

import msgspec

from chaos.simulation import board
from chaos.simulation.context import Context, derive_node_key
from chaos.simulation.node import KEY_SECONDS
from chaos.simulation.plan import Step
from chaos.simulation.retention import marker_text
from chaos.simulation.retention.old_requests import OldRequests, RecordingHttp
from chaos.workload.solo import next_chart
from cluster.chaos.checker.history import Attempt, HistoryEvent, ProposalResponseKind, Read
from cluster.runtime.randomness import SeededEntropy
from swoosh.client import Client
from swoosh.client.answers import Accepted, Outcome, Refused, Rejected, Unavailable
from swoosh.client.client import Draft
from swoosh.client.retry import Policy
from swoosh.hashing import GENESIS_STATE_HASH, digest
from swoosh.principal import NODE_ROLES
from swoosh.proposal import CLUSTER, inputs_hash
from swoosh.state import EMPTY_PROJECT_STATE_HASH, MergeQueue

STALENESS_SECONDS = 5.0 + 1.0
"""A local read may be this old: the default of `max_staleness`, plus the time that the response takes."""
RETRIES = Policy(budget=8.0, attempt=3.0)
PATIENT_CLIENTS = ("c10", "c11", "c12")
"""These clients have the SDK's default timeouts, and call only the nodes that are members at their first call."""
POOLS = ("east", "west")
ASSETS = ("disk", "vm")
STEPS_AT_A_TIME = 3
REVERT_PROBABILITY = 0.15
CHECK_PASS_PROBABILITY = 0.8
RESET_PROBABILITY = 0.4
_ROLE_BY_STEP = {
    "fact": "provider",
    "load": "provider",
    "setting": "admin",
    "activate": "admin",
    "new_keys": "admin",
    "period": "admin",
}


class Clients:
    """Runs all clients of one run, and keeps the history of their calls."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.history: list[HistoryEvent] = []
        self.old_requests = OldRequests(context)
        self._clients: dict[str, Client] = {}
        self._sent_proposals: list[tuple[str, str, dict[str, Any], str]] = []
        self._heads: dict[str, list[str]] = {}
        self._pauses: dict[str, list[tuple[str, int, str]]] = {}
        """Holds the hash, epoch and phase of each project's region `Pause`, as each read has returned them."""
        self._newest_index_seen: Counter[str] = Counter()
        """Holds the newest index that each client has received. Its later reads must not be older."""
        self._serial = 0
        self.pending_calls: dict[asyncio.Task[None], None] = {}
        """Holds the calls that wait for a response. The dictionary serves as an ordered set."""

    def start_step(self, step: Step) -> None:
        """Start the call that a step of the plan names. Do nothing if the step is not a client's."""
        actions: dict[str, Callable[[Client, str, str], Awaitable[None]]] = {
            "move": self._propose_next_transition,
            "stale": self._propose_on_stale_head,
            "again": self._retry_earlier_proposal,
            "reuse": self._reuse_idempotency_key,
            "batch": self._propose_batch,
            "dry_run": self._propose_dry_run,
            "read": self._read_linearizably,
            "local_read": self._read_locally,
            "fact": self._report_fact,
            "setting": self._change_setting,
            "provision": self._advance_environment,
            "activate": self._activate_next_chart,
            "apart": self._propose_on_partial_state,
            "rules": self._change_board_rules,
            "board": self._take_task_through_queue,
            "new_keys": self._rotate_node_keys,
            "period": partial(self._set_retention_period, step.with_.get("inputs", {})),
            "plant": self._write_marker_text,
            "erase": self._close_and_erase_project,
            "old_request": partial(self._resend_old_request, step.with_.get("of", "")),
            "old_text": self._resend_request_with_marker,
            "drop_task": self._add_and_drop_task,
            "load": self._report_fact_as_load,
        }
        action = actions.get(step.do)
        if action is None:
            return
        task = self._context.loop.create_task(self._run_action(action, step))
        self.pending_calls[task] = None
        task.add_done_callback(lambda done: self.pending_calls.pop(done, None))

    async def _run_action(self, action: Callable[[Client, str, str], Awaitable[None]], step: Step) -> None:
        with suppress(Unavailable, Rejected):  # nothing was proposed
            await action(
                self.get_client(step.to, _ROLE_BY_STEP.get(step.do, "operator")), step.to, step.with_["project"]
            )

    async def propose_transition(
        self,
        name: str,
        transition: str,
        inputs: dict[str, Any],
        project: str = CLUSTER,
        role: str = "admin",
        key: str | None = None,
    ) -> Outcome:
        """Propose a transition, by default on ``@cluster``, as an admin, and with a new idempotency key."""
        key = key or self._create_idempotency_key(name)
        return await self._propose_and_record(self.get_client(name, role), name, project, transition, inputs, key, None)

    def get_client(self, name: str, role: str) -> Client:
        """Return the SDK's client for one caller in one role. Create it at the first call."""
        who = f"{name}-{role}"
        if who not in self._clients:
            context = self._context
            first = int(name.removeprefix("c")) % len(context.names)
            nodes = [*context.names[first:], *context.names[:first]]
            self._clients[who] = Client(
                [f"http://{node}" for node in nodes if name not in PATIENT_CLIENTS or node in context.members],
                key=context.client_keys[role],
                cluster_id=context.cluster_id,
                policy=Policy() if name in PATIENT_CLIENTS else RETRIES,
                clock=context.clock,
                entropy=SeededEntropy(f"{context.plan.seed}/{who}"),
                transport=RecordingHttp(context, who, self.old_requests),
            )
        return self._clients[who]

    # --- the steps of a plan ------------------------------------------------------------------------------------------

    async def _propose_next_transition(self, client: Client, name: str, project: str) -> None:
        """Read the project's HEAD, and propose the next transition as decided on that HEAD."""
        head, phase = await self._read_head_and_phase(client, name, project)
        await self._propose_with_new_key(client, name, project, _choose_next_transition(phase), head)

    async def _propose_on_stale_head(self, client: Client, name: str, project: str) -> None:
        """Propose a transition decided on an old HEAD."""
        heads = self._heads.get(project, [EMPTY_PROJECT_STATE_HASH])
        head = self._context.rng.pick_one(heads[-5:], "stale", self._serial)
        await self._propose_with_new_key(
            client, name, project, "CONTROL_PAUSED" if head != EMPTY_PROJECT_STATE_HASH else "PROJECT_CREATED", head
        )

    async def _propose_on_partial_state(self, client: Client, name: str, project: str) -> None:
        """Propose a transition that is decided only on the region `Pause`, as a recent read has returned it."""
        state = await client.state(project, projection=("Pause", "Epoch"))
        if state is None:
            return
        seen = self._pauses.setdefault(project, [])
        seen.append(
            (state.hash_of("Pause"), state.projection["Epoch"].get("Pause", 0), state.projection["Pause"]["Phase"])
        )
        part, epoch, phase = self._context.rng.pick_one(seen[-5:], "apart", self._serial)
        transition = _choose_next_transition(phase)
        key = self._create_idempotency_key(name)
        await self._propose_and_record(
            client, name, project, transition, self._build_inputs(transition), key, part, saw=epoch
        )

    async def _retry_earlier_proposal(self, client: Client, name: str, project: str) -> None:
        """Repeat an earlier proposal with its idempotency key, as a client does that has received no response."""
        if not self._sent_proposals:
            return await self._propose_next_transition(client, name, project)
        where, transition, inputs, key = self._context.rng.pick_one(
            self._sent_proposals[-20:], "again", len(self._sent_proposals)
        )
        await self._propose_and_record(client, name, where, transition, inputs, key, None)
        return None

    async def _reuse_idempotency_key(self, client: Client, name: str, project: str) -> None:
        """Propose other inputs with an idempotency key that was used before."""
        if self._sent_proposals:
            where, transition, _, key = self._context.rng.pick_one(
                self._sent_proposals[-20:], "reuse", len(self._sent_proposals)
            )
            await self._propose_and_record(client, name, where, transition, {"reason": "another story"}, key, None)

    async def _propose_batch(self, client: Client, name: str, project: str) -> None:
        """Propose two transitions under one signature. The second builds on the first."""
        head, phase = await self._read_head_and_phase(client, name, project)
        first = _choose_next_transition(phase)
        second = "CONTROL_RESUMED" if first == "CONTROL_PAUSED" else "CONTROL_PAUSED"
        pairs = [
            (transition, self._build_inputs(transition), self._create_idempotency_key(name))
            for transition in (first, second)
        ]
        drafts = [
            Draft(t, i, project, idem_key=k, decided_on=head if n == 0 else None) for n, (t, i, k) in enumerate(pairs)
        ]
        start = self._context.loop.time()
        outcomes = await self._await_outcomes(client.batch(drafts), start, name, project, pairs)
        for (transition, inputs, key), outcome in zip(pairs, outcomes, strict=True):
            self._record_attempt(name, project, transition, inputs, key, start, outcome)

    async def _propose_dry_run(self, client: Client, name: str, project: str) -> None:
        """Propose a transition as a dry run, which must not change anything."""
        head, phase = await self._read_head_and_phase(client, name, project)
        await client.propose(
            _choose_next_transition(phase),
            inputs=self._build_inputs(_choose_next_transition(phase)),
            project=project,
            decided_on=head,
            dry_run=True,
            idem_key=f"dry-{self._create_idempotency_key(name)}",
        )

    async def _read_linearizably(self, client: Client, name: str, project: str) -> None:
        await self._read_head_and_phase(client, name, project)

    async def _read_locally(self, client: Client, name: str, project: str) -> None:
        start = self._context.loop.time()
        state = await client.state(project, consistency="local", min_index=self._newest_index_seen[name])
        if state is not None:
            end = self._context.loop.time()
            self.history.append(Read(project, state.node, start, end, state.state_hash, STALENESS_SECONDS, name))
            self._heads.setdefault(project, []).append(state.state_hash)
            self._newest_index_seen[name] = max(self._newest_index_seen[name], state.index)

    async def _report_fact(self, client: Client, name: str, project: str) -> None:
        """Report a fact about the capacity of a pool."""
        self._serial += 1
        await client.fact("capacity", POOLS[self._serial % 2], {"units_free": self._serial})

    async def _report_fact_as_load(self, client: Client, name: str, project: str) -> None:
        """Report a fact that no other call in flight can overtake, so that each call needs a log entry."""
        self._serial += 1
        await client.fact("capacity", f"load-{self._serial % 32}", {"units_free": self._serial})

    async def _change_setting(self, client: Client, name: str, project: str) -> None:
        """Change a setting of the cluster."""
        days = 1 + self._serial % 30
        inputs = {"name": "project_quota_units", "value": days}
        key = self._create_idempotency_key(name)
        await self._propose_and_record(client, name, CLUSTER, "SETTING_SET", inputs, key, None)

    async def _change_board_rules(self, client: Client, name: str, project: str) -> None:
        """Change the number of approvals that a board requires. That changes the board's hash, and little else."""
        inputs = {"approvals": 1 + self._serial % 2}
        key = self._create_idempotency_key(name)
        await self._propose_and_record(client, name, project, "TASKS_CONFIGURED", inputs, key, None)

    async def _take_task_through_queue(self, client: Client, name: str, project: str) -> None:
        """Take a new task through the merge queue, as far as its steps are accepted."""
        state = await client.state(project, projection=("Tasks",))
        if state is None:
            return
        task = self._create_idempotency_key(name)
        rng = self._context.rng
        queue = msgspec.convert(state.projection["Tasks"].get("Queue", {}), MergeQueue)
        passes = rng.draw_fraction("check passes", task) < CHECK_PASS_PROBABILITY
        resets = rng.draw_fraction("resets", task) < RESET_PROBABILITY
        for transition, inputs in board.generate_task_steps(task, queue, passes=passes, resets=resets):
            outcome = await self._propose_and_record(
                client, name, project, transition, inputs, self._create_idempotency_key(name), GENESIS_STATE_HASH
            )
            if not isinstance(outcome, Accepted):
                return

    async def _add_and_drop_task(self, client: Client, name: str, project: str) -> None:
        """Add a task and drop it, which is the quickest way to get a finished task."""
        task = self._create_idempotency_key(name)
        added = {"tasks": [{"id": task, "title": "a story"}]}
        for transition, inputs in ("TASKS_ADDED", added), ("TASK_DROPPED", {"task": task, "reason": "a story"}):
            await self._propose_and_record(
                client, name, project, transition, inputs, self._create_idempotency_key(name), GENESIS_STATE_HASH
            )

    async def _activate_next_chart(self, client: Client, name: str, project: str) -> None:
        """Activate the statechart of the next version."""
        chart = next_chart()
        inputs = {"chart_hash": chart.hash, "version": chart.version, "supported_by": list(self._context.names)}
        await self._propose_and_record(
            client, name, CLUSTER, "CHART_ACTIVATED", inputs, self._create_idempotency_key(name), None
        )

    async def _rotate_node_keys(self, client: Client, name: str, project: str) -> None:
        """Give one node after the other a new key, and revoke its old one."""
        context = self._context
        for node, old in [(node, context.node_keys[node]) for node in context.members]:
            new = derive_node_key(old.principal)
            inputs = {"name": node, "principal": new.principal, "roles": list(NODE_ROLES)}
            added = await self._propose_and_record(
                client, name, CLUSTER, "IDENTITY_ADDED", inputs, self._create_idempotency_key(name), None
            )
            if isinstance(added, Accepted):
                context.node_keys[node] = new
                await context.clock.sleep(2 * KEY_SECONDS)
                inputs = {"principal": old.principal}
                await self._propose_and_record(
                    client, name, CLUSTER, "IDENTITY_REVOKED", inputs, self._create_idempotency_key(name), None
                )

    async def _advance_environment(self, client: Client, name: str, project: str) -> None:
        """Take the next few steps of an environment: provision asset by asset, then revert them."""
        for _ in range(STEPS_AT_A_TIME):
            state = await client.state(project, projection=("Environment",))
            gives_up = self._context.rng.draw_fraction("gives up", self._serial) < REVERT_PROBABILITY
            step = None if state is None else _choose_environment_step(state.projection["Environment"], gives_up)
            if state is None or step is None:
                return
            transition, inputs = step
            await self._propose_and_record(
                client, name, project, transition, inputs, self._create_idempotency_key(name), state.state_hash
            )

    async def _set_retention_period(self, inputs: dict[str, Any], client: Client, name: str, project: str) -> None:
        """Set the retention period of the cluster or of a project."""
        transition = "CLUSTER_RETENTION_SET" if project == CLUSTER else "RETENTION_SET"
        await self._propose_and_record(
            client, name, project, transition, inputs, self._create_idempotency_key(name), None
        )

    async def _write_marker_text(self, client: Client, name: str, project: str) -> None:
        """Write the marker text into a project's brief, idempotency keys, tasks and refusals."""
        text = marker_text.build_marker_text(project)

        async def propose(transition: str, inputs: dict[str, Any]) -> None:
            await self._propose_and_record(
                client,
                name,
                project,
                transition,
                inputs,
                f"{text}-{self._create_idempotency_key(name)}",
                GENESIS_STATE_HASH,
            )

        await propose("PROJECT_CREATED", {"brief": text})
        await client.ready(project)
        for _ in range(2):  # the second is refused, since the id is taken
            await propose("TASKS_ADDED", {"tasks": [{"id": text, "title": text}]})

    async def _close_and_erase_project(self, client: Client, name: str, project: str) -> None:
        """Close a project, and erase it. The erasure is refused if the project could not be closed."""
        reason = {"reason": marker_text.build_marker_text(project)}
        await self._propose_and_record(
            client, name, project, "PROJECT_CLOSED", reason, self._create_idempotency_key(name), None
        )
        await self._propose_and_record(
            self.get_client(name, "admin"),
            name,
            project,
            "PROJECT_ERASED",
            {},
            self._create_idempotency_key(name),
            None,
        )

    async def _resend_old_request(self, transition: str, client: Client, name: str, project: str) -> None:
        """Send an applied request again, byte for byte. If ``transition`` is not empty, choose a request for it."""
        await self.old_requests.resend_one(containing=transition)

    async def _resend_request_with_marker(self, client: Client, name: str, project: str) -> None:
        """Send a request with the marker text again, byte for byte, before or after the project's erasure."""
        await self.old_requests.resend_one(containing=marker_text.build_marker_text(project))

    # --- the history --------------------------------------------------------------------------------------------------

    async def _read_head_and_phase(self, client: Client, name: str, project: str) -> tuple[str, str]:
        """Return HEAD and the phase of the region `Pause`. The phase is empty if the project does not exist."""
        start = self._context.loop.time()
        state = await client.state(project, projection=("Pause",))
        head = EMPTY_PROJECT_STATE_HASH if state is None else state.state_hash
        node = name if state is None else state.node
        self.history.append(Read(project, node, start, self._context.loop.time(), head, session=name))
        self._newest_index_seen[name] = max(self._newest_index_seen[name], 0 if state is None else state.index)
        self._heads.setdefault(project, []).append(head)
        return head, "" if state is None else state.projection["Pause"]["Phase"]

    async def _propose_with_new_key(self, client: Client, name: str, project: str, transition: str, head: str) -> None:
        inputs = self._build_inputs(transition)
        key = self._create_idempotency_key(name)
        self._sent_proposals.append((project, transition, inputs, key))
        await self._propose_and_record(client, name, project, transition, inputs, key, head)

    async def _propose_and_record(
        self,
        client: Client,
        name: str,
        project: str,
        transition: str,
        inputs: dict[str, Any],
        key: str,
        head: str | None,
        *,
        saw: int | None = None,
    ) -> Outcome:
        start = self._context.loop.time()
        call = client.propose(transition, inputs=inputs, project=project, idem_key=key, decided_on=head)
        [outcome] = await self._await_outcomes(_await_as_list(call), start, name, project, [(transition, inputs, key)])
        self._record_attempt(name, project, transition, inputs, key, start, outcome, saw)
        return outcome

    async def _await_outcomes(
        self,
        call: Awaitable[list[Outcome]],
        start: float,
        name: str,
        project: str,
        sent: list[tuple[str, dict[str, Any], str]],
    ) -> list[Outcome]:
        """Return a call's outcomes. If the end of the run cancels the call, record its outcomes as unknown."""
        try:
            return await call
        except asyncio.CancelledError:
            for transition, inputs, key in sent:
                self._record_attempt(name, project, transition, inputs, key, start, None)
            raise

    def _record_attempt(
        self,
        name: str,
        project: str,
        transition: str,
        inputs: dict[str, Any],
        key: str,
        start: float,
        outcome: Outcome | None,
        saw: int | None = None,
    ) -> None:
        asked = (project, key, transition, inputs_hash(inputs), name, start, self._context.loop.time())
        match outcome:
            case Accepted():
                event = Attempt(
                    *asked,
                    verdict=ProposalResponseKind.ACCEPTED,
                    state_pre_hash=outcome.state_pre_hash,
                    state_post_hash=outcome.state_post_hash,
                    seq=outcome.seq,
                    session=name,
                    saw=saw,
                )
                self._newest_index_seen[name] = max(self._newest_index_seen[name], outcome.index)
            case Refused():
                event = Attempt(
                    *asked, verdict=ProposalResponseKind.REFUSED, code=outcome.code, head=outcome.state_hash
                )
            case _:
                event = Attempt(*asked, verdict=ProposalResponseKind.UNKNOWN)
        self.history.append(event)

    def _create_idempotency_key(self, name: str) -> str:
        self._serial += 1
        return f"{name}-{self._serial}"

    def _build_inputs(self, transition: str) -> dict[str, Any]:
        return {"brief": "a story"} if transition == "PROJECT_CREATED" else {"reason": "a story"}


def _choose_next_transition(phase: str) -> str:
    """Return the transition that a project can make next, given the phase of its region `Pause`."""
    if not phase:
        return "PROJECT_CREATED"
    return "CONTROL_RESUMED" if phase == "PAUSED" else "CONTROL_PAUSED"


def _choose_environment_step(environment: Mapping[str, Any], gives_up: bool) -> tuple[str, dict[str, Any]] | None:
    """Return the step that an operator would propose next for an environment in this state.

    With `gives_up`, the operator reverts the assets that are being provisioned. Return None if the environment waits
    for the provisioner.
    """
    phase = environment["Phase"]
    states = {name: held["State"] for name, held in environment["Assets"].items()}
    if phase == "ALLOCATE":
        wanted = [{"name": asset, "kind": "vm", "units": 1} for asset in ASSETS]
        return "ENVIRONMENT_CAPACITY_ALLOCATED", {"assets": wanted}
    if phase == "READY":
        return "ENVIRONMENT_DEGRADED", {"reason": "a story"}
    if phase not in ("PROVISION", "DEGRADED"):
        return None
    back = phase == "DEGRADED" or gives_up or "REVERTED" in states.values()
    transition = "ENVIRONMENT_EFFECT_REVERT_REQUESTED" if back else "ENVIRONMENT_EFFECT_REQUESTED"
    for asset, state in sorted(states.items()):
        if state == "REVERTING" or (state == "REQUESTED" and not gives_up):
            return None
        if state in (("CONFIRMED", "REQUESTED") if back else ("ALLOCATED",)):
            return transition, {"asset": asset, "effect": f"{transition[12:]}-{asset}"}
    if back:
        return "ENVIRONMENT_DEPROVISIONED", {"reason": "a story"}
    return "ENVIRONMENT_PROVISIONED", {"environment_hash": digest("environment", sorted(states))}


async def _await_as_list(call: Awaitable[Outcome]) -> list[Outcome]:
    return [await call]
