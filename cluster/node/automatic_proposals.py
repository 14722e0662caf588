"""Proposes what follows from the facts, without a caller. It runs on the leader only.

Guards read facts, but a new fact changes no state by itself: someone must propose the transition. This module compares
each project with the facts. It tries on committed state whether a duty of the node role would be accepted, and if so
proposes it with the node's key.

Facts undo only what facts did: whatever a person signed stays until a person signs otherwise. The guards enforce that,
so it holds for every signer.

The idempotency key is ``steward:<transition>:<epoch of the region>``: two nodes that see the same state propose the
same operation, and it is applied once. At most one batch is in flight, and only proposals that change something are
sent.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from math import inf
from typing import Any, NamedTuple

from cluster.node.automatic_votes import is_present, profiles
from cluster.providers.environment import is_from_receiver
from cluster.providers.provider import Leadership
from cluster.providers.whoosh_settings import PREFIX
from cluster.runtime.clock import Bell
from swoosh import log_time
from swoosh.entry import Item
from swoosh.machine import Applied, Layer, Machine
from swoosh.outcome import Accepted
from swoosh.outlook import holds
from swoosh.proposal import DEFAULT_PROJECT, STEWARD_KEY
from swoosh.reducer import Place
from swoosh.regions.license import is_active
from swoosh.regions.members import FINISHED
from swoosh.state import SERVED, AttemptCause, AttemptOutcome, BoardTask, Project, ProjectRegions, Task

PACE_SECONDS = 0.05
SWEEP_SECONDS = 0.5
SWEEP_PROJECTS = 200
PROJECTS_BETWEEN_PAUSES = 16
BATCH_MAX = 64
GRACE_MS = 60_000
"""How long agents get to renew their claims after an outage. The slowest renew a claim every 20 s."""
GAP_MS = 1_500
"""If this much time passes between two sweeps, the node was frozen or its machine slept, so no agent could reach it."""


class ProjectSummary(NamedTuple):
    """The few values that show quickly whether a duty can be due. ``health`` comes from the newest fact, if there is
    one that concerns the environment."""

    regions: ProjectRegions
    licensed: bool
    health: str | None


class Duty(NamedTuple):
    """A transition that the node role must propose when it is due. ``may_be_due`` is a cheap first test; the guards
    decide."""

    transition: str
    may_be_due: Callable[[ProjectSummary], bool]
    inputs: Callable[[ProjectRegions, Machine], dict[str, Any]]


def _no_inputs(_: ProjectRegions, __: Machine) -> dict[str, Any]:
    return {}


def _health_is_news(seen: ProjectSummary) -> bool:
    """Whether the environment is healthy, and that changes the phase or the content for which it was found healthy.
    What an operator took out of service stays so."""
    held, pinned = seen.regions.environment, seen.regions.ingestion.content_hash
    if not pinned or held.withdrawn_by:
        return False
    if seen.health is None:  # without assets and without a report, nothing can keep it out of service
        return held.phase == "DEGRADED" and not held.assets
    in_phase = held.phase in ("HEALTHCHECK", "DEGRADED") or (held.phase == "READY" and held.basis != pinned)
    return seen.health == "green" and in_phase


def _council_sits(seen: ProjectSummary) -> bool:
    return seen.regions.lifecycle.phase == "EXECUTION" and bool(seen.regions.council.members)


def _council_is_asked_for(seen: ProjectSummary) -> bool:
    wanted, phases = seen.regions.meta.formation, (seen.regions.lifecycle.phase, seen.regions.council.phase)
    return wanted is not None and phases == ("PROJECT_LIFECYCLE", "PLAN_ROLES")


def _profiles(regions: ProjectRegions, machine: Machine) -> dict[str, Any]:
    assert regions.meta.formation is not None
    return profiles(machine.registry, regions.meta.planned_roles, regions.meta.formation)


DUTIES = (
    Duty(
        "BOOT_CONFIGURED",
        lambda s: s.regions.boot.phase == "UNINITIALIZED",
        lambda _, machine: {"chart_hash": machine.chart.hash},
    ),
    Duty("BOOT_LICENSE_GRANTED", lambda s: s.licensed and s.regions.boot.phase == "LICENSE_CHECK", _no_inputs),
    Duty("LICENSE_RENEWED", lambda s: s.licensed and s.regions.license.phase in ("GRACE", "EXPIRED"), _no_inputs),
    # This comes before the grace period, because a denied license gets none.
    Duty("LICENSE_EXPIRED", lambda s: not s.licensed and s.regions.license.phase in ("ACTIVE", "GRACE"), _no_inputs),
    Duty("LICENSE_GRACE", lambda s: not s.licensed and s.regions.license.phase == "ACTIVE", _no_inputs),
    Duty("COUNCIL_PROFILES_LOADED", _council_is_asked_for, _profiles),
    Duty("EXECUTION_QUORUM_LOST", lambda s: s.regions.recovery.phase == "STEADY" and _council_sits(s), _no_inputs),
    Duty("CONTROL_RECOVERED", lambda s: s.regions.recovery.phase == "RECOVERY", _no_inputs),
    Duty("ENVIRONMENT_HEALTHY", _health_is_news, lambda r, _: {"content_hash": r.ingestion.content_hash}),
    Duty(
        "ENVIRONMENT_DEGRADED",
        lambda s: s.health not in (None, "green") and s.regions.environment.phase in ("HEALTHCHECK", "READY"),
        lambda _, __: {"reason": "health facts are not green"},
    ),
)


class AutomaticProposals:
    """Checks all projects in turn and proposes what is due.

    Args:
        leadership: signs and submits proposals in this term.
        boots_default: whether to boot ``default`` as well.
        waiting: returns {member: incarnation} of the new stores that wait to replace lost ones.
    """

    def __init__(
        self,
        leadership: Leadership,
        *,
        boots_default: bool,
        waiting: Callable[[], Mapping[str, str]] = dict,
    ) -> None:
        self._leadership = leadership
        self._machine = leadership.machine
        self._clock = leadership.clock
        self._boots_default = boots_default
        self._waiting = waiting
        self._moved: dict[str, None] = {}
        self._bell = Bell()
        self._unswept: list[str] = []
        self._began_ms = leadership.now_ms
        self._open_since: dict[str, float] = {}
        """For each project that was on hold in this term: when that ended, or infinity."""
        self._awake_ms = self._began_ms
        """When this node was last seen to run."""
        self._gap_ended_ms = self._gap_grace_ends_ms = 0

    def on_applied(self, applied: Applied) -> None:
        """Check the projects that this entry changed before all others."""
        self._moved.update(dict.fromkeys(record.project for record, _ in applied.records))
        if self._moved:
            self._bell.ring()

    async def run(self) -> None:
        """Propose what is due, until cancelled: first for changed projects, then for all others in turn."""
        sweep_at = self._clock.monotonic()
        while True:
            if not self._moved:
                await self._bell.rest(self._clock, sweep_at - self._clock.monotonic())
            self._note_gap()
            moved, self._moved = self._moved, {}
            projects = list(moved)
            if self._clock.monotonic() >= sweep_at:
                sweep_at = self._clock.monotonic() + SWEEP_SECONDS
                projects += [project for project in self._next_slice() if project not in moved]
            items = await self._due_items(projects)
            if items:
                await self._leadership.submit(items)
            if moved:
                await self._clock.sleep(PACE_SECONDS)

    async def _due_items(self, projects: Iterable[str]) -> list[Item]:
        items: list[Item] = []
        registry = self._machine.registry
        licensed = is_active(registry.fact("license", registry.cluster_id), self._leadership.now_ms)
        for number, project_id in enumerate(projects, 1):
            if len(items) >= BATCH_MAX:
                self._moved[project_id] = None
            elif item := next(self._due(project_id, licensed), None):
                items.append(item)
            if number % PROJECTS_BETWEEN_PAUSES == 0:
                await self._clock.sleep(0)  # let callers go first
        return items

    def _next_slice(self) -> list[str]:
        """The next slice of all projects, so that time and facts reach each of them in turn. They are listed once for
        each turn, because that takes long if there are many."""
        waiting = self._unswept or self._machine.project_ids()
        self._unswept = waiting[SWEEP_PROJECTS:]
        return waiting[:SWEEP_PROJECTS]

    def _due(self, project_id: str, licensed: bool) -> Iterator[Item]:
        """What committed state would accept now: one item per project and round, since the next depends on the new
        state."""
        project = self._machine.project(project_id)
        if project is None:
            return
        if not isinstance(project.regions, ProjectRegions):
            if (change := project.regions.members.change) and change.sealed_at:
                yield from self._if_accepted(project, FINISHED, {"begun_at": change.begun_at})
            for node, incarnation in sorted(self._waiting().items()):
                yield from self._if_accepted(project, "MEMBER_REJOINED", {"node": node, "incarnation": incarnation})
            return
        if project.regions.lifecycle.phase == "TERMINATED":
            return
        self._note_hold(project)
        seen = ProjectSummary(project.regions, licensed, self._health(project_id, project.regions))
        for duty in DUTIES:
            if duty.may_be_due(seen) and (self._boots_default or not self._is_default_boot(project_id, duty)):
                inputs = duty.inputs(seen.regions, self._machine)
                yield from self._if_accepted(project, duty.transition, inputs)
        for name, behalf in self._expired_tasks(project_id, seen.regions):
            yield from self._if_accepted(project, "EXECUTION_TASK_RELEASED", {"task": name}, behalf=behalf)
        for name, task in self._ended_claims(project_id, seen.regions):
            behalf = task.owner if task.owner.startswith(PREFIX) else None
            inputs = {"task": name, "reason": f"{task.agent} was not heard in time", **self._lost_lease()}
            yield from self._if_accepted(project, "TASK_RETURNED", inputs, behalf=behalf)
        for inputs in self._elections_of_lost_nodes(seen.regions):
            yield from self._if_accepted(project, "COUNCIL_PROFILES_LOADED", inputs)
        for role, claimant in self._claims_of_lost_agents(seen.regions):
            yield from self._if_accepted(project, "COUNCIL_ROLE_RELEASED", {"role": role}, behalf=claimant)

    def _health(self, project_id: str, regions: ProjectRegions) -> str | None:
        """The last reported health. What the receiver said does not concern a project without assets."""
        registry = self._machine.registry
        fact = registry.fact("health", project_id)
        if fact is None or (not regions.environment.assets and is_from_receiver(registry, fact)):
            return None
        return str(fact.body["status"])

    def _is_default_boot(self, project_id: str, duty: Duty) -> bool:
        """Whether this duty boots ``default``. In a development cluster the first caller does that, as the v1.0.0 guide
        shows."""
        return project_id == DEFAULT_PROJECT and duty.transition.startswith("BOOT_")

    def _if_accepted(
        self, project: Project, transition: str, inputs: dict[str, Any], *, behalf: str | None = None
    ) -> Iterator[Item]:
        shape = self._machine.chart.of(project.id).transitions.get(transition)
        if shape is None:  # a chart of this build has it, the one in force does not
            return
        epoch = project.regions.epoch.get(SERVED[type(project.regions)][shape.region], 0)
        key = f"{STEWARD_KEY}{transition}:{epoch}"
        item = self._leadership.sign_proposal(project, transition, inputs, key=key, behalf=behalf)
        position = self._machine.position
        now_us = log_time.now_us(self._machine, self._clock.wall_us())
        place = Place(position.index + 1, position.term, max(position.stamp_us + 1, now_us))
        (outcome,) = Layer(self._machine, self._machine.chart).judge(place, item)
        if isinstance(outcome, Accepted) and not outcome.duplicate:
            yield item

    def _expired_tasks(self, project_id: str, regions: ProjectRegions) -> Iterator[tuple[str, str | None]]:
        """Tasks of the plan whose claim may have expired, or whose keyless agent has stopped reporting. Each comes with
        the agent in whose name it is returned."""
        if regions.execution.phase != "WORK":
            return
        now_ms = self._leadership.now_ms
        for name, task in regions.execution.tasks.items():
            if task.state == "CLAIMED" and self._is_gone(task.owner):
                yield name, task.owner
            elif _may_be_expired(task, now_ms) and self._could_be_heard(project_id, 0):
                yield name, None

    def _ended_claims(self, project_id: str, regions: ProjectRegions) -> Iterator[tuple[str, BoardTask]]:
        """Claims that were not extended, and claims of keyless agents that have stopped reporting."""
        now_ms = self._leadership.now_ms
        for name, task in regions.tasks.entries.where(_is_claimed):
            has_ended = task.expires_ms <= now_ms and self._could_be_heard(project_id, task.since_ms)
            if has_ended or self._is_gone(task.owner):
                yield name, task

    def _lost_lease(self) -> dict[str, Any]:
        """The inputs of TASK_RETURNED that say that a lease was lost. Before statechart 5, that is a failure."""
        if "TASK_ATTEMPT_RECORDED" not in self._machine.chart.project.transitions:
            return {"failed": True}
        return {"outcome": AttemptOutcome.INTERRUPTED.value, "cause": AttemptCause.LEASE.value}

    def _elections_of_lost_nodes(self, regions: ProjectRegions) -> Iterator[dict[str, Any]]:
        """A new election where the electors are nodes and too few of them still exist, as after a restore. After a
        change of members, the present nodes take the place of removed ones."""
        council, registry = regions.council, self._machine.registry
        if council.phase != "ELECT" or council.formation is None:
            return
        known = registry.cluster.identities.entries
        nodes = [known[elector] for elector in council.electorate if "node" in known[elector].roles]
        left = sum(not node.revoked for node in nodes)
        if len(nodes) == len(council.electorate) and (left < council.threshold or any(node.retired for node in nodes)):
            yield profiles(registry, council.planned_roles, council.formation)

    def _claims_of_lost_agents(self, regions: ProjectRegions) -> Iterator[tuple[str, str]]:
        """(role, claimant) of agents that a node reported and that were not heard for `whoosh.agent_seconds`. An agent
        with a key of its own need not report, so its claim stays."""
        if regions.council.phase != "ELECT":
            return
        for role, claim in sorted(regions.council.claims.items()):
            if self._is_gone(claim.principal):
                yield role, claim.principal

    def _is_gone(self, principal: str) -> bool:
        """Whether this is an agent without a key that was not heard for too long."""
        if not principal.startswith(PREFIX) or is_present(self._machine.registry, principal, self._leadership.now_ms):
            return False
        fact = self._machine.registry.fact("agent", principal)
        return self._could_be_heard("", 0 if fact is None else fact.observed_at)

    def _note_hold(self, project: Project) -> None:
        """Note whether a project is on hold, so that its agents cannot extend their claims."""
        shape = self._machine.chart.of(project.id).transitions.get("TASK_RETURNED")
        if shape is not None and any(holds(shape, project)):
            self._open_since[project.id] = inf
        elif self._open_since.get(project.id) == inf:
            self._open_since[project.id] = self._leadership.now_ms

    def _note_gap(self) -> None:
        """Notice if this node has not run for a while, and give agents time to be heard again.

        They get as long as the gap lasted, up to GRACE_MS. A fixed time would let a busy node that stalls once a minute
        keep the claims of dead agents for ever.
        """
        now_ms = self._leadership.now_ms
        gap_ms, self._awake_ms = now_ms - self._awake_ms, now_ms
        if gap_ms >= GAP_MS:
            self._gap_ended_ms = now_ms
            self._gap_grace_ends_ms = max(self._gap_grace_ends_ms, now_ms + min(gap_ms, GRACE_MS))

    def _could_be_heard(self, project_id: str, last_ms: int) -> bool:
        """Whether an agent that last reported at this time has had the chance to report again. No agent can report
        while there is no leader, while the leader is frozen or asleep, or while the project is on hold."""
        self._note_gap()  # the node may have been frozen in the middle of this sweep
        if last_ms < self._gap_ended_ms and self._awake_ms < self._gap_grace_ends_ms:
            return False
        since_ms = max(self._began_ms, self._open_since.get(project_id, 0))
        return last_ms >= since_ms or self._leadership.now_ms >= since_ms + GRACE_MS


def _is_claimed(task: BoardTask) -> bool:
    return task.state == "CLAIMED"


def _may_be_expired(task: Task, now_ms: int) -> bool:
    """A cheap first test; the guard decides by the entry's stamp and the last beat."""
    return task.state == "CLAIMED" and bool(task.expires_beat or (task.expires_ms and task.expires_ms <= now_ms))
