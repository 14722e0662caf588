"""Votes on councils that the cluster forms by itself (docs/councils.md#let-the-cluster-form-a-council).

If the proposer of a council names no electors, the cluster's nodes vote. Each node votes for what *its own* applied
state shows. So a council forms only once a majority of the nodes has seen an agent present in every planned role. The
leader keeps votes in memory only, so a node repeats its vote while the election lasts. providers/hmmm_votes.py counts
the votes.

The leader alone does not seat a council, because one key could then seat anybody. Agents that hold no keys do not vote,
because a node would have to sign for them.

This module must never vote for a set of council members that it has not checked in its own state, or for a council
whose electors are people.
"""

from collections.abc import Awaitable, Callable
from typing import Any

import structlog
from msgspec.structs import asdict

from cluster.providers.hmmm_votes import TallyResult
from cluster.providers.provider import NodeSigner
from cluster.providers.watchlist import ProjectWatchlist
from cluster.runtime.clock import WakeupSignal
from swoosh import quorum
from swoosh.catalog import SharedRegistry
from swoosh.machine import Applied
from swoosh.outcome import Refused
from swoosh.quorum import SubmittedVote
from swoosh.regions.council import CouncilPoll, build_council_poll
from swoosh.state import Council, Formation, ProjectRegions

CHECK_SECONDS = 0.25
IDLE_SECONDS = 60.0
VOTE_REPEAT_SECONDS = 2.0
PROJECTS_BETWEEN_PAUSES = 8
VOTE_TIMEOUT_SECONDS = 2.0

_log = structlog.get_logger(__name__)

VoteSender = Callable[[str, SubmittedVote | None, float], Awaitable[TallyResult]]
"""Sends a vote on a project's council to the leader, as `ProposalSubmitter.send_vote_and_get_tally` does."""


def build_council_inputs(registry: SharedRegistry, roles: tuple[str, ...], formation: Formation) -> dict[str, Any]:
    """Build the inputs of COUNCIL_PROFILES_LOADED for a council that a majority of the nodes will elect."""
    entries = registry.cluster.identities.entries.items()
    nodes = sorted(
        name for name, identity in entries if {"node", "elector"} <= set(identity.roles) and not identity.revoked
    )
    return {
        "roles": list(roles),
        "electorate": nodes,
        "threshold": quorum.majority(len(nodes)),
        "formation": build_formation_inputs(formation),
    }


def build_formation_inputs(formation: Formation) -> dict[str, Any]:
    """Convert a `Formation` to the input of a transition. Leave out unset values."""
    inputs: dict[str, Any] = {"optional_roles": list(formation.optional_roles), "until_ms": formation.until_ms}
    if formation.project_name:
        inputs["project_name"] = formation.project_name
    if formation.descriptions:
        inputs["descriptions"] = [{**asdict(each), "skills": list(each.skills)} for each in formation.descriptions]
    return inputs


def is_agent_present(registry: SharedRegistry, principal: str, now_ms: int) -> bool:
    """Return whether an agent is registered, either with a key of its own or by a fact that has not expired."""
    identity = registry.get_active_identity(principal)
    fact = registry.get_newest_fact("agent", principal)
    return (identity is not None and "agent" in identity.roles) or (fact is not None and now_ms < fact.expires_at)


class AutomaticCouncilVoter:
    """Watches the councils that are being formed, and casts this node's vote on them."""

    def __init__(self, signer: NodeSigner, send_vote: VoteSender) -> None:
        self._signer = signer
        self._send_vote = send_vote
        self._machine = signer.machine
        self._clock = signer.clock
        self._watched = ProjectWatchlist()
        self._bell = WakeupSignal()
        self._last_votes: dict[str, tuple[CouncilPoll, float]] = {}
        """The last vote on each project, and when it was sent."""

    def on_applied(self, applied: Applied) -> None:
        """Watch the projects that a log entry has changed, because they may have started to form a council."""
        self._watched.mark_active(record.project for record, _ in applied.records)
        if self._watched:
            self._bell.wake()

    async def run(self) -> None:
        """Vote on each council that is being formed once its roles are filled, until cancelled."""
        self._watched.mark_active(self._machine.project_ids())
        while True:
            for number, project_id in enumerate(self._watched.select_projects_for_pass(), 1):
                await self._vote_if_due(project_id)
                if number % PROJECTS_BETWEEN_PAUSES == 0:
                    await self._clock.sleep(0)
            if not self._watched:
                await self._bell.wait_for_wakeup(self._clock, IDLE_SECONDS)
            await self._clock.sleep(CHECK_SECONDS)

    async def _vote_if_due(self, project_id: str) -> None:
        council = self._get_forming_council(project_id)
        if council is None:
            self._watched.drop(project_id)
            self._last_votes.pop(project_id, None)
            return
        motion_poll = self._find_poll_to_approve(project_id, council)
        if motion_poll is None:
            self._watched.mark_idle(project_id)
            return
        if not self._is_vote_due(project_id, motion_poll):
            return
        self._last_votes[project_id] = (motion_poll, self._clock.monotonic())
        tally = await self._send_vote(
            project_id, self._signer.sign_vote(motion_poll), self._clock.monotonic() + VOTE_TIMEOUT_SECONDS
        )
        if isinstance(tally, Refused):
            _log.info("vote not counted", project=project_id, election=motion_poll.election, reasons=tally.reasons)

    def _get_forming_council(self, project_id: str) -> Council | None:
        project = self._machine.read_outline(project_id) if self._machine.is_electing_council(project_id) else None
        if project is None or not isinstance(project.regions, ProjectRegions):
            return None
        council = project.regions.council
        return council if council.phase == "ELECT" and council.formation is not None else None

    def _find_poll_to_approve(self, project_id: str, council: Council) -> CouncilPoll | None:
        """Return the poll in which this node may vote to approve the council now.

        Return None if a role is still open, if the agent of a role is not present, or if this node is not an elector.
        """
        registry = self._machine.registry
        approval = build_council_poll(
            project_id, council, quorum.APPROVE_MOTION, registry.cluster.identities.entries.get
        )
        if isinstance(approval, Refused) or approval.lacking or self._signer.principal not in approval.electors:
            return None
        now_ms = self._signer.now_ms
        return (
            approval if all(is_agent_present(registry, each.principal, now_ms) for each in approval.members) else None
        )

    def _is_vote_due(self, project_id: str, motion_poll: CouncilPoll) -> bool:
        last_poll, at = self._last_votes.get(project_id, (None, 0.0))
        return last_poll != motion_poll or self._clock.monotonic() >= at + VOTE_REPEAT_SECONDS
