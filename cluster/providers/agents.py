"""Asks agents that serve HTTP as WHOOSH's do to fill a council that the cluster forms, and checks that they are there.

Committed state alone decides what is asked. Needed are a project whose council is being formed and that is not held up,
an open role, and an agent that has registered or was discovered (agent_discovery.py). Each such agent is sent the
opportunity, and again after every ``rebroadcast_seconds``, until no role is open or the time to form the council is
over. A new agent or a new election is asked about at once. An agent that does not answer waits for its next turn.
Agents respond by claiming a role, over HTTP, at any node; their direct answers are not read.

Agents that register report their own addresses. So an address is parsed and rebuilt before it is used, and
`OutboundRules` permit only those that match the operator's patterns or were discovered.

When a fact is close to its end, it is renewed if the agent's own ``/health`` answers; otherwise it expires. This module
must never keep anything that the next leader would miss: a new leader asks all agents again.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Mapping
from functools import partial
from itertools import islice
from typing import Any, NamedTuple

import msgspec
import structlog

from cluster.network.outbound import Blocked, Busy, Call, Outbound, Unreachable
from cluster.network.received_text import clean
from cluster.providers.agent_discovery import AgentDiscovery
from cluster.providers.provider import Leadership, is_aging
from cluster.providers.role_profiles import Profile, profile_in
from cluster.providers.task_pool import TaskPool
from cluster.providers.watchlist import Watchlist
from cluster.providers.whoosh_settings import PREFIX, Whoosh, base_of, council_address, project_name
from cluster.runtime.exits import Redact
from cluster.runtime.randomness import Entropy
from swoosh import limits, quorum
from swoosh.facts import Known
from swoosh.hlc import HLC, time_text
from swoosh.machine import Applied
from swoosh.merkle import MerkleMap
from swoosh.outcome import FactAccepted, Refused
from swoosh.reducer import closing_phase
from swoosh.regions.council import poll, roles_of
from swoosh.state import Project, ProjectRegions

LOOK_SECONDS = 0.25
PROJECTS_BETWEEN_PAUSES = 16
TIMEOUT_SECONDS = 5.0
OFFERS_PER_LOOK, RENEWALS_PER_LOOK = 32, 16
"""How many requests begin at each look. With the timeout, this also bounds how many are open. A shared limit on open
requests would let agents that hang use it up."""
OPEN_PER_AGENT = 16
HEALTH_LOOKS = 20
"""The number of health checks in the life of a fact. Only those in its last third are made, so one answer may get
lost."""
CLAIMED = "COUNCIL_ROLE_CLAIMED"
OPPORTUNITY, HEALTH = "/api/v1/opportunities/council", "/health"

_JSON = {"Content-Type": "application/json", "Accept": "application/json"}
_log = structlog.get_logger(__name__)


class Job(NamedTuple):
    """A request to an agent. ``run`` sends it, and returns the seconds until it is due again."""

    agent: str
    run: Callable[[], Awaitable[float]]


class Opening(NamedTuple):
    """A council that is being formed, and its open roles."""

    project: Project
    regions: ProjectRegions
    roles: tuple[str, ...]

    @property
    def election(self) -> int:
        """The number of this election in the project."""
        return self.regions.council.election

    def is_over(self, now_ms: int) -> bool:
        """Whether the time to ask agents is over."""
        formation = self.regions.council.formation
        return formation is not None and 0 < formation.until_ms <= now_ms


class Agents:
    """All agents, for all projects."""

    name = "agents"

    def __init__(self, whoosh: Whoosh, outside: Outbound, entropy: Entropy, redact: Redact) -> None:
        """``redact`` is applied to the texts in what is sent."""
        self._whoosh, self._outside, self._entropy, self._redact = whoosh, outside, entropy, redact
        self._begin()
        self.trouble: str | None = None
        self.counts: Counter[str] = Counter()

    def _begin(self) -> None:
        """Start with no memory: a new leader knows only what is committed."""
        self._watched = Watchlist()
        self._board: MerkleMap[Known] = MerkleMap()
        self._agents: dict[str, Known] = {}
        self._faults: dict[str, str] = {}
        """Why each agent could not be reached the last time."""
        self._over: dict[str, int] = {}
        """For each project, the election that still had open roles when its time was over."""

    async def run(self, leadership: Leadership) -> None:
        """Ask agents and renew their facts, until cancelled."""
        pool, lookups = (TaskPool(leadership.clock, self._entropy, at_once=math.inf) for _ in range(2))
        discovery = AgentDiscovery(self._whoosh.discover, self._outside)
        self._begin()
        self._watched.wake(leadership.machine.project_ids())
        leadership.on_applied.append(self._on_applied)
        try:
            while True:
                pool.collect()
                if leadership.caught_up:  # before that, a finished council may look as if it were being formed
                    discovery.refresh(lookups, leadership.clock)
                    await self._look(leadership, pool, discovery.endpoints)
                self.trouble = "; ".join(filter(None, map(_summary, (discovery.faults, self._faults)))) or None
                await leadership.clock.sleep(LOOK_SECONDS)
        finally:
            leadership.on_applied.remove(self._on_applied)
            pool.cancel()
            lookups.cancel()

    def _on_applied(self, applied: Applied) -> None:
        """Look again at the projects that changed: a council may be forming there."""
        self._watched.wake(record.project for record, _ in applied.records)

    # --- due tasks ----------------------------------------------------------------------------------------------------

    async def _look(self, leadership: Leadership, pool: TaskPool, discovered: list[str]) -> None:
        present = self._present(leadership)
        renewals, offers = dict(self._renewals(leadership, present)), dict[str, Job]()
        endpoints: dict[str, str] = {}
        for number, project_id in enumerate(self._watched.turn(), 1):
            opening = self._asking(leadership, project_id)
            if opening is not None:
                endpoints = endpoints or _endpoints(present, discovered)
                offers.update(self._offers(opening, endpoints))
            if number % PROJECTS_BETWEEN_PAUSES == 0:
                await leadership.clock.sleep(0)  # let callers go first
        # A fault counts only while a later request can clear it.
        called = {known.subject for known in present} | endpoints.keys()
        self._faults = {agent: fault for agent, fault in self._faults.items() if agent in called}
        pool.retain(renewals.keys() | offers.keys())
        _start(pool, renewals, RENEWALS_PER_LOOK)
        _start(pool, offers, OFFERS_PER_LOOK)

    def _present(self, leadership: Leadership) -> list[Known]:
        """The facts of registered agents that have reported an address, by principal."""
        board, registry = leadership.registry.facts.entries, leadership.registry
        for key, known in board.changes_since(self._board):
            if known is None:
                self._agents.pop(key, None)
            elif known.kind == "agent":
                self._agents[key] = known
        self._board = board
        identities, now_ms = registry.cluster.identities.entries, leadership.now_ms
        found = []
        for known in self._agents.values():
            identity = identities.get(known.subject)
            is_live = now_ms < known.expires_at and registry.fact("agent", known.subject) is not None
            if is_live and known.body.get("endpoint") and (identity is None or not identity.revoked):
                found.append(known)
        return sorted(found, key=lambda known: known.subject)

    def _renewals(self, leadership: Leadership, present: list[Known]) -> Iterator[tuple[str, Job]]:
        """The facts that are close to their end. Agents with a key of their own renew their facts themselves."""
        for known in present:
            if known.subject.startswith(PREFIX) and is_aging(known, leadership.now_ms):
                yield f"health of {known.subject}", Job(known.subject, partial(self._renew, leadership, known.subject))

    def _asking(self, leadership: Leadership, project_id: str) -> Opening | None:
        """The roles that agents are asked to fill, or None.

        A project without a council being formed is not checked again until it changes.
        """
        opening = opening_of(leadership, project_id)
        if opening is None:
            self._watched.drop(project_id)
            self._over.pop(project_id, None)
        elif opening.roles and opening.is_over(leadership.now_ms):
            self._note_over(opening)
            self._watched.rest(project_id)
        elif opening.roles:
            return opening
        return None

    def _note_over(self, opening: Opening) -> None:
        project_id, election = opening.project.id, opening.election
        if self._over.get(project_id) != election:
            self._over[project_id] = election
            told = {"project": project_id, "election": election, "open_roles": opening.roles}
            _log.warning("the time to form a council is over, and nobody is asked any more", **told)

    def _offers(self, opening: Opening, endpoints: Mapping[str, str]) -> Iterator[tuple[str, Job]]:
        """One offer for each agent. Its name contains everything that would make it a new offer."""
        for agent, endpoint in endpoints.items():
            name = f"{opening.project.id} {opening.election} {agent} {endpoint}"
            yield name, Job(agent, partial(self._ask, opening, agent, endpoint))

    # --- tasks --------------------------------------------------------------------------------------------------------

    async def _ask(self, opening: Opening, agent: str, endpoint: str) -> float:
        """Send an agent the opportunity. Returns the seconds until it is asked again."""
        told, _ = self._redact(opportunity(opening, self._whoosh.profiles))
        await self._reach(agent, "POST", endpoint, OPPORTUNITY, msgspec.json.encode(told), opening.project.id)
        return self._whoosh.rebroadcast_seconds

    async def _renew(self, leadership: Leadership, agent: str) -> float:
        """Check whether an agent answers, and renew its fact if so. Returns the seconds until the next check."""
        known = leadership.registry.fact("agent", agent)
        if known is not None and await self._reach(agent, "GET", known.body["endpoint"], HEALTH):
            said = leadership.registry.fact("agent", agent) or known  # there may be a newer one
            answer = await leadership.observe("agent", agent, said.body, lives_ms=self._whoosh.agent_seconds * 1000)
            if isinstance(answer, FactAccepted):
                self.counts["renewed"] += 1
        return max(1.0, self._whoosh.agent_seconds / HEALTH_LOOKS)

    async def _reach(
        self, agent: str, method: str, endpoint: str, path: str, body: bytes | None = None, project: str | None = None
    ) -> bool:
        """Send a request to an agent. Returns whether it accepted."""
        base = base_of(endpoint)
        if base is None:
            return self._missed(agent, "blocked", f"its endpoint {endpoint[:120]!r} is not http(s)://host:port")
        call = Call(self.name, method, base + path, body, _JSON, project, TIMEOUT_SECONDS)
        try:
            reply = await self._outside.request(call)
        except Busy:  # it answered, so it is running
            return True
        except Blocked as error:
            return self._missed(agent, "blocked", str(error))
        except Unreachable as error:
            return self._missed(agent, "failed", str(error))
        if not 200 <= reply.status < 300:
            said = " ".join(clean(reply.body[:120].decode("utf-8", "replace")).split())
            return self._missed(agent, "failed", f"{base}{path} answers {reply.status} {said}".strip())
        self.counts["answered"] += 1
        if self._faults.pop(agent, None) is not None:
            _log.info("agent answers again", agent=agent)
        return True

    def _missed(self, agent: str, kind: str, reason: str) -> bool:
        self.counts[kind] += 1
        reason = reason.removeprefix(f"{self.name}: ")  # `/health` names the provider already
        if agent not in self._faults:  # log an outage once, not at every turn
            _log.warning("agent is not reached", agent=agent, reason=reason)
        self._faults[agent] = reason
        return False


def _endpoints(registered: list[Known], discovered: list[str]) -> dict[str, str]:
    """The endpoint of each agent, by its principal. One that was only discovered goes by its endpoint."""
    endpoints = {known.subject: known.body["endpoint"] for known in registered}
    taken = set(map(base_of, endpoints.values())) if discovered else ()
    return endpoints | {endpoint: endpoint for endpoint in discovered if endpoint not in taken}


def _start(pool: TaskPool, jobs: Mapping[str, Job], most: int) -> None:
    """Start up to ``most`` of the jobs that are due, except for agents that have too many open requests."""
    open_to = Counter(jobs[name].agent for name in pool.running if name in jobs)
    for name in islice((name for name in pool.due(jobs) if open_to[jobs[name].agent] < OPEN_PER_AGENT), most):
        open_to[jobs[name].agent] += 1
        pool.begin(name, jobs[name].run)


def _summary(faults: Mapping[str, str]) -> str:
    """One line for `/health`: the first fault by name, and the number of others."""
    if not faults:
        return ""
    first, more = min(faults), len(faults) - 1
    return f"{first}: {faults[first]}" + (f"; and {more} more cannot be reached" if more else "")


def opening_of(leadership: Leadership, project_id: str) -> Opening | None:
    """The council that the cluster is forming for a project. None if there is none, or if roles cannot be claimed
    now."""
    project = leadership.machine.project(project_id)
    regions = None if project is None else project.regions
    if project is None or not isinstance(regions, ProjectRegions):
        return None
    council, gates = regions.council, leadership.machine.chart.project.transitions[CLAIMED].gates
    if council.phase != "ELECT" or council.formation is None:
        return None
    found = poll(project_id, council, quorum.APPROVE, leadership.registry.cluster.identities.entries.get)
    if isinstance(found, Refused) or any(closing_phase(gate.closed_while, project) for gate in gates):
        return None
    held = {member.role for member in found.members}
    return Opening(project, regions, tuple(role for role in roles_of(council) if role not in held))


def opportunity(opening: Opening, profiles: Mapping[str, Profile]) -> dict[str, Any]:
    """The message to agents about a council that is being formed, in WHOOSH's format.

    ``core_roles`` lists all roles that must be filled, ``metadata.open_roles`` those that are still open. If the
    formation has no end, the deadline is the latest possible time.
    """
    meta, council = opening.regions.meta, opening.regions.council
    assert council.formation is not None, "only such councils are formed"

    def offered(names: tuple[str, ...], *, required: bool) -> list[dict[str, Any]]:
        return [profile_in(opening.regions, name, profiles).offered(required=required) for name in names]

    return {
        "council_id": opening.project.id,
        "project_name": project_name(opening.project.id, opening.regions),
        "repository": meta.repository,
        "project_brief": meta.brief,
        "core_roles": offered(council.planned_roles, required=True),
        "optional_roles": offered(council.formation.optional_roles, required=False),
        "ucxl_address": council_address(opening.project.id),
        "formation_deadline": time_text(council.formation.until_ms or limits.HLC_MS_MAX),
        "created_at": time_text(HLC.parse(meta.created_hlc).ms),
        "metadata": {"election": council.election, "open_roles": list(opening.roles)},
    }
