"""Invites agents that speak WHOOSH's HTTP protocol to fill the open roles of a council, and checks their health.

Only committed state decides who is invited. The project must be forming a council and must not be blocked, a role must
be open, and the agent must have registered or been discovered (agent_discovery.py). Each such agent is sent an offer,
which WHOOSH calls an opportunity. The offer is repeated every ``rebroadcast_seconds``, until no role is open or the
deadline for forming the council has passed. A new agent or a new election causes an offer at once. An agent that does
not respond waits for the next repetition. Agents accept by claiming a role over HTTP, at any node; the body of their
response to the offer is not used.

Agents that register report their own addresses. So an address is parsed and rebuilt before it is used, and
`OutboundRules` permit only those that match the operator's patterns or were discovered.

When the fact that records an agent is about to expire, it is renewed if the agent passes a health check. This module
must never keep anything that the next leader would miss: a new leader invites all agents again.
"""

import math
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from heapq import heappop, heappush
from itertools import count, islice
from typing import Any, NamedTuple

import msgspec
import structlog

from cluster.common.received_text import sanitize_text
from cluster.network.outbound import OutboundBlocked, OutboundCall, OutboundClient, RemoteSystemBusy, UnreachableError
from cluster.providers.agent_discovery import AgentDiscovery
from cluster.providers.offer_queue import Offer, OfferQueue, Recipient
from cluster.providers.provider import LeaderTermContext, compute_renewal_time_ms
from cluster.providers.role_profiles import RoleProfile, resolve_role_profile
from cluster.providers.task_pool import ProviderTaskPool
from cluster.providers.whoosh_settings import (
    WHOOSH_PRINCIPAL_PREFIX,
    WhooshSettings,
    format_council_address,
    get_project_name,
    parse_base_url,
)
from cluster.runtime.exits import Redactor
from cluster.runtime.randomness import Entropy
from cluster.security.permissions import ALL_PROJECTS, compute_key_scope
from swoosh import limits, quorum
from swoosh.facts import StoredFact
from swoosh.hlc import HLC, format_timestamp
from swoosh.machine import Applied
from swoosh.merkle import MerkleMap
from swoosh.outcome import FactAccepted, Refused
from swoosh.reducer import explain_closed_gate
from swoosh.regions.council import build_council_poll, list_claimable_roles
from swoosh.state import ProjectOutline, ProjectRegions

POLL_SECONDS = 0.25
PROJECTS_BETWEEN_PAUSES = 8
RECHECKS_PER_POLL = 16
OFFERS_BETWEEN_PAUSES = 8
TIMEOUT_SECONDS = 5.0
OFFERS_PER_POLL, RENEWALS_PER_POLL = 32, 16
"""At most this many requests start in each poll. With the timeout, this also bounds the number of open requests. A
shared limit on open requests would let agents that hang use it up."""
HEALTH_CHECKS_PER_LIFETIME = 20
"""Sets how often an agent's health is checked: the interval is the lifetime of the agent's fact divided by this number.

Checks are made only in the last third of the lifetime, which still leaves enough checks to tolerate a lost response.
"""
ROLE_CLAIMED_TRANSITION = "COUNCIL_ROLE_CLAIMED"
OPPORTUNITY = "/api/v1/opportunities/council"
HEALTH_PATHS = ("/health", "/api/health")
"""An agent is healthy if one of these routes responds with success. CHORUS has only the second."""

_JSON_HEADERS = {"Content-Type": "application/json", "Accept": "application/json"}
_log = structlog.get_logger(__name__)


class FormingCouncil(NamedTuple):
    """Describes a council that is being formed. ``roles`` lists its open roles."""

    project: ProjectOutline
    regions: ProjectRegions
    roles: tuple[str, ...]

    @property
    def election_number(self) -> int:
        """Return the number of the council's current election within its project."""
        return self.regions.council.election

    @property
    def deadline_ms(self) -> int:
        """Return the deadline for forming the council, or 0 if it has none."""
        formation = self.regions.council.formation
        return formation.until_ms if formation else 0


class _Timetable:
    """Holds the earliest time that was asked for each name."""

    def __init__(self) -> None:
        self._times: dict[str, int] = {}
        self._heap: list[tuple[int, str]] = []

    def add(self, name: str, at_ms: int) -> None:
        if at_ms < self._times.get(name, math.inf):
            self._times[name] = at_ms
            heappush(self._heap, (at_ms, name))

    def take_due(self, now_ms: int) -> Iterator[str]:
        while self._heap and self._heap[0][0] <= now_ms:
            at_ms, name = heappop(self._heap)
            if self._times.get(name) == at_ms:
                del self._times[name]
                yield name


class AgentInviter:
    """Invites agents to the councils of all projects, and renews the facts of healthy agents.

    It runs as a provider on the leader.
    """

    name = "agents"

    def __init__(self, whoosh: WhooshSettings, outside: OutboundClient, entropy: Entropy, redact: Redactor) -> None:
        """Create the provider. ``redact`` removes secrets from the offers that it sends."""
        self._whoosh = whoosh
        self._outside = outside
        self._entropy = entropy
        self._redact = redact
        self._reset_for_new_term()
        self.problem: str | None = None
        self.counts: Counter[str] = Counter()

    def _reset_for_new_term(self) -> None:
        """Forget everything from an earlier term, because a new leader may rely only on committed state."""
        self._changed_projects: dict[str, None] = {}
        self._forming: dict[str, None] = {}
        self._to_recheck: dict[str, None] = {}
        """The forming councils whose open roles may have changed although their projects have not."""
        self._deadlines = _Timetable()
        self._previous_facts: MerkleMap[StoredFact] = MerkleMap()
        self._agents_by_fact_key: dict[str, str] = {}
        self._live_urls: dict[str, str | None] = {}
        """The base URL of each agent whose unexpired fact has an address."""
        self._expiring: dict[str, None] = {}
        self._agent_reviews = _Timetable()
        self._identities: object = None
        self._chart: object = None
        self._polled_ms = 0
        self._discovered: list[str] = []
        self._only_discovered: dict[str, Recipient] = {}
        self._offers = OfferQueue()
        self._offer_numbers = count()
        self._last_offer: tuple[dict[str, Any], bytes] | None = None
        self._errors: dict[str, str] = {}
        """The error of the last request, for each agent that could not be reached."""
        self._expired_elections: dict[str, int] = {}
        """For each project, the election that still had open roles at its deadline."""

    async def run(self, leadership: LeaderTermContext) -> None:
        """Send offers to agents and renew their facts, until cancelled."""
        pool, lookups = (ProviderTaskPool(leadership.clock, self._entropy, concurrency=math.inf) for _ in range(2))
        discovery = AgentDiscovery(self._whoosh.discover, self._outside)
        self._reset_for_new_term()
        self._changed_projects = dict.fromkeys(leadership.machine.project_ids())
        leadership.on_applied.append(self._on_applied)
        try:
            while True:
                pool.remove_finished_tasks()
                if leadership.has_caught_up:  # before that, a finished council may look as if it were being formed
                    discovery.start_due_lookups(lookups, leadership.clock)
                    await self._start_due_requests(leadership, pool, discovery.endpoints)
                self.problem = (
                    "; ".join(filter(None, map(_summarize_errors, (discovery.lookup_errors, self._errors)))) or None
                )
                await leadership.clock.sleep(POLL_SECONDS)
        finally:
            leadership.on_applied.remove(self._on_applied)
            pool.cancel_running_tasks()
            lookups.cancel_running_tasks()

    def _on_applied(self, applied: Applied) -> None:
        """Watch the projects that a log entry has changed, because they may have started to form a council."""
        self._changed_projects.update((record.project, None) for record, _ in applied.records)

    # --- scheduling requests ------------------------------------------------------------------------------------------

    async def _start_due_requests(
        self, leadership: LeaderTermContext, pool: ProviderTaskPool, discovered: list[str]
    ) -> None:
        is_all_outdated = self._note_shared_changes(leadership)
        self._update_recipients(leadership, discovered, is_all_outdated=is_all_outdated)
        if is_all_outdated:
            self._to_recheck |= self._forming
        for number, project_id in enumerate(self._take_projects_to_check(leadership.now_ms), 1):
            self._to_recheck.pop(project_id, None)
            if forming := self._find_council_to_fill(leadership, project_id):
                self._offers.open_election(project_id, forming.election_number)
            else:
                self._offers.close_election(project_id)
            if number % PROJECTS_BETWEEN_PAUSES == 0:
                await leadership.clock.sleep(0)  # let callers go first
        if self._errors:  # keep an error only as long as a later request to that agent can clear it
            invited = self._only_discovered if self._offers else {}
            self._errors = {
                agent: error for agent, error in self._errors.items() if agent in self._live_urls or agent in invited
            }
        renewals = {
            f"health of {agent}": partial(self._renew_fact_if_agent_healthy, leadership, agent)
            for agent in self._expiring
        }
        pool.forget_tasks_except(renewals)
        for name in pool.select_due_tasks(renewals)[:RENEWALS_PER_POLL]:
            pool.start_if_due(name, renewals[name])
        for number, offer in enumerate(self._offers.take_due(leadership.clock.monotonic(), OFFERS_PER_POLL), 1):
            pool.start_if_due(f"offer {next(self._offer_numbers)}", partial(self._send_offer, leadership, offer))
            if number % OFFERS_BETWEEN_PAUSES == 0:
                await leadership.clock.sleep(0)
        self._last_offer = None  # the policy for secrets may change

    def _note_shared_changes(self, leadership: LeaderTermContext) -> bool:
        """Return whether the keys or the statechart have changed since the last poll, or the clock has gone back."""
        identities = leadership.registry.cluster.identities
        chart = leadership.machine.chart
        now_ms = leadership.now_ms
        has_changed = identities is not self._identities or chart is not self._chart or now_ms < self._polled_ms
        self._identities = identities
        self._chart = chart
        self._polled_ms = now_ms
        return has_changed

    def _update_recipients(
        self, leadership: LeaderTermContext, discovered: list[str], *, is_all_outdated: bool
    ) -> None:
        """Review the agents whose facts have changed or aged. One that was only discovered goes by its URL."""
        agents = set(self._agent_reviews.take_due(leadership.now_ms))
        facts = leadership.registry.facts.entries
        for key, fact in facts.iter_changes_since(self._previous_facts):
            if fact is None and key in self._agents_by_fact_key:
                agents.add(self._agents_by_fact_key.pop(key))
            elif fact is not None and fact.kind == "agent":
                self._agents_by_fact_key[key] = fact.subject
                agents.add(fact.subject)
        self._previous_facts = facts
        if is_all_outdated:
            agents.update(self._agents_by_fact_key.values())
        changes = {agent: self._review_agent(leadership, agent) for agent in sorted(agents)}
        if (changes and discovered) or discovered != self._discovered:
            self._discovered = list(discovered)
            registered = set(self._live_urls.values())
            changes |= dict.fromkeys(self._only_discovered)
            self._only_discovered = {
                url: Recipient(url, url, ALL_PROJECTS) for url in discovered if url not in registered
            }
            changes |= self._only_discovered
        self._offers.update_recipients(changes)

    def _review_agent(self, leadership: LeaderTermContext, agent: str) -> Recipient | None:
        """Return an agent as a recipient if it is alive and has an address, and plan its health checks.

        Agents that have a key of their own get no checks, because they renew their facts themselves.
        """
        now_ms = leadership.now_ms
        fact = leadership.registry.get_newest_fact("agent", agent)
        identity = leadership.registry.cluster.identities.entries.get(agent)
        self._expiring.pop(agent, None)
        if (
            fact is None
            or now_ms >= fact.expires_at
            or not fact.body.get("endpoint")
            or (identity and identity.revoked)
        ):
            self._live_urls.pop(agent, None)
            return None
        self._live_urls[agent] = parse_base_url(fact.body["endpoint"])
        renewal_ms = compute_renewal_time_ms(fact)
        if now_ms >= renewal_ms and agent.startswith(WHOOSH_PRINCIPAL_PREFIX):
            self._expiring[agent] = None
        self._agent_reviews.add(agent, renewal_ms if now_ms < renewal_ms else fact.expires_at)
        return Recipient(agent, fact.body["endpoint"], compute_key_scope(identity) if identity else ALL_PROJECTS)

    def _take_projects_to_check(self, now_ms: int) -> list[str]:
        """Return the changed projects, and a few of the councils that must be checked again."""
        self._to_recheck |= dict.fromkeys(self._deadlines.take_due(now_ms))
        due = self._changed_projects | dict.fromkeys(islice(self._to_recheck, RECHECKS_PER_POLL))
        self._changed_projects = {}
        return list(due)

    def _find_council_to_fill(self, leadership: LeaderTermContext, project_id: str) -> FormingCouncil | None:
        """Return the project's council if agents should be invited to it now, and otherwise None."""
        forming = find_forming_council(leadership, project_id)
        if forming is None:
            self._forming.pop(project_id, None)
            self._expired_elections.pop(project_id, None)
            return None
        self._forming[project_id] = None
        if not forming.roles:
            return None
        if 0 < forming.deadline_ms <= leadership.now_ms:
            self._log_missed_deadline(forming)
            return None
        if forming.deadline_ms:
            self._deadlines.add(project_id, forming.deadline_ms)
        return forming

    def _log_missed_deadline(self, forming: FormingCouncil) -> None:
        project_id = forming.project.id
        election = forming.election_number
        if self._expired_elections.get(project_id) != election:
            self._expired_elections[project_id] = election
            fields = {"project": project_id, "election": election, "open_roles": forming.roles}
            _log.warning("the time to form a council is over, and nobody is asked any more", **fields)

    # --- sending requests ---------------------------------------------------------------------------------------------

    async def _send_offer(self, leadership: LeaderTermContext, offer: Offer) -> float:
        """Send an agent the offer to join a council, if that still has open roles. The queue repeats it."""
        project_id = offer.election.project
        agent, endpoint = offer.recipient.agent, offer.recipient.endpoint
        if forming := self._find_council_to_fill(leadership, project_id):
            await self._send_request(agent, "POST", endpoint, [OPPORTUNITY], self._encode_offer(forming), project_id)
        else:
            self._offers.close_election(project_id)
        self._offers.finish(offer, leadership.clock.monotonic() + self._whoosh.rebroadcast_seconds)
        return math.inf

    def _encode_offer(self, forming: FormingCouncil) -> bytes:
        """Most offers are the same as the last one, and the search for secrets in a long brief takes a while."""
        offer = build_council_offer(forming, self._whoosh.profiles)
        if self._last_offer is None or self._last_offer[0] != offer:
            self._last_offer = offer, msgspec.json.encode(self._redact(offer)[0])
        return self._last_offer[1]

    async def _renew_fact_if_agent_healthy(self, leadership: LeaderTermContext, agent: str) -> float:
        """Check an agent's health, and renew its fact if it responds. Return the seconds until the next check."""
        fact = leadership.registry.get_newest_fact("agent", agent)
        if fact is not None and await self._send_request(agent, "GET", fact.body["endpoint"], HEALTH_PATHS):
            # A newer fact may have arrived during the request.
            latest = leadership.registry.get_newest_fact("agent", agent) or fact
            answer = await leadership.record_fact_if_changed_or_due(
                "agent", agent, latest.body, lives_ms=self._whoosh.agent_seconds * 1000
            )
            if isinstance(answer, FactAccepted):
                self.counts["renewed"] += 1
        return max(1.0, self._whoosh.agent_seconds / HEALTH_CHECKS_PER_LIFETIME)

    async def _send_request(
        self,
        agent: str,
        method: str,
        endpoint: str,
        paths: Sequence[str],
        body: bytes | None = None,
        project: str | None = None,
    ) -> bool:
        """Send an HTTP request to an agent. Return whether the agent responded with success or said that it is busy.

        If the agent refuses one of ``paths`` with a client error, try the next.
        """
        base = parse_base_url(endpoint)
        if base is None:
            return self._record_failure(agent, "blocked", f"its endpoint {endpoint[:120]!r} is not http(s)://host:port")
        path, *fallbacks = paths
        call = OutboundCall(self.name, method, base + path, body, _JSON_HEADERS, project, TIMEOUT_SECONDS)
        try:
            reply = await self._outside.send_request(call)
        except RemoteSystemBusy:  # it answered, so it is running
            return True
        except OutboundBlocked as error:
            return self._record_failure(agent, "blocked", str(error))
        except UnreachableError as error:
            return self._record_failure(agent, "failed", str(error))
        if fallbacks and 400 <= reply.status < 500:
            return await self._send_request(agent, method, endpoint, fallbacks, body, project)
        if not 200 <= reply.status < 300:
            excerpt = " ".join(sanitize_text(reply.body[:120].decode("utf-8", "replace")).split())
            return self._record_failure(agent, "failed", f"{base}{path} answers {reply.status} {excerpt}".strip())
        self.counts["answered"] += 1
        if self._errors.pop(agent, None) is not None:
            _log.info("agent answers again", agent=agent)
        return True

    def _record_failure(self, agent: str, kind: str, reason: str) -> bool:
        self.counts[kind] += 1
        reason = reason.removeprefix(f"{self.name}: ")  # `/health` names the provider already
        if agent not in self._errors:  # log an outage once, not at every request
            _log.warning("agent is not reached", agent=agent, reason=reason)
        self._errors[agent] = reason
        return False


def _summarize_errors(errors: Mapping[str, str]) -> str:
    """Summarise the ``errors`` of agents in one line for `/health`.

    The line gives the error of the alphabetically first agent, and the number of other errors.
    """
    if not errors:
        return ""
    first = min(errors)
    more = len(errors) - 1
    return f"{first}: {errors[first]}" + (f"; and {more} more cannot be reached" if more else "")


def find_forming_council(leadership: LeaderTermContext, project_id: str) -> FormingCouncil | None:
    """Return the council that the cluster is forming for a project.

    Return None if there is no such council, if the council takes its work from the task board, or if its roles cannot
    be claimed now.
    """
    machine = leadership.machine
    project = machine.read_outline(project_id) if machine.is_electing_council(project_id) else None
    regions = None if project is None else project.regions
    if project is None or not isinstance(regions, ProjectRegions):
        return None
    council = regions.council
    gates = machine.chart.project.transitions[ROLE_CLAIMED_TRANSITION].gates
    if council.phase != "ELECT" or council.formation is None or council.board:
        return None
    approval_poll = build_council_poll(
        project_id, council, quorum.APPROVE_MOTION, leadership.registry.cluster.identities.entries.get
    )
    if isinstance(approval_poll, Refused) or any(explain_closed_gate(gate.closed_while, project) for gate in gates):
        return None
    filled_roles = {member.role for member in approval_poll.members}
    return FormingCouncil(
        project, regions, tuple(role for role in list_claimable_roles(council) if role not in filled_roles)
    )


def build_council_offer(forming: FormingCouncil, profiles: Mapping[str, RoleProfile]) -> dict[str, Any]:
    """Build the message that invites agents to a council, which WHOOSH calls an opportunity.

    ``core_roles`` lists all roles that must be filled, and ``metadata.open_roles`` lists the roles that are still open.
    If forming the council has no deadline, the message gives the latest possible time.
    """
    meta = forming.regions.meta
    council = forming.regions.council
    assert council.formation is not None, "only such councils are formed"

    def describe_roles(names: tuple[str, ...], *, required: bool) -> list[dict[str, Any]]:
        return [
            resolve_role_profile(forming.regions, name, profiles).to_offer_fields(required=required) for name in names
        ]

    return {
        "council_id": forming.project.id,
        "project_name": get_project_name(forming.project.id, forming.regions),
        "repository": meta.repository,
        "project_brief": meta.brief,
        "core_roles": describe_roles(council.planned_roles, required=True),
        "optional_roles": describe_roles(council.formation.optional_roles, required=False),
        "ucxl_address": format_council_address(forming.project.id),
        "formation_deadline": format_timestamp(council.formation.until_ms or limits.HLC_MS_MAX),
        "created_at": format_timestamp(HLC.parse(meta.created_hlc).ms),
        "metadata": {"election": council.election, "open_roles": list(forming.roles)},
    }
