"""Takes one project through its life, with each step proposed over the public API by the role that the step requires.

This is for runs that test something else, such as an outside system or the time windows. One program acts as workers,
agents and electors, and their results are only names. Requests go to the current followers.
"""

from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from typing import Any

from chaos.live.ballot import build_certificate_inputs
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import ExpectationFailed
from swoosh import quorum
from swoosh.client import Accepted, Client, Refused
from swoosh.hashing import digest

PROJECT = "demo"
ROLES = {"architect": "agent-1", "developer": "agent-2", "tester": "agent-3"}
ELECTORS = ("elector-1", "elector-2", "elector-3")
TASKS = {"design": "agent-1", "build": "agent-2", "verify": "agent-3"}
TOOL = "mcp-search"
TOOL_VERSION = "1.4.2"
CONTENT, ENVIRONMENT, PLAN, ARTIFACT = (digest("demo", name) for name in ("content", "environment", "plan", "artifact"))


class ScriptedProject:
    """Holds a project, and a client for each identity that acts on it."""

    def __init__(self, cluster: LiveCluster) -> None:
        self.cluster = cluster
        self.leader = ""
        self._stack = AsyncExitStack()
        self._clients: dict[str, Client] = {}

    async def connect_to_followers(self) -> None:
        """Find the leader, and send to its followers from now on."""
        await self.close()
        self.leader = await self.cluster.wait_until_ready()
        followers = [node for node in self.cluster.running if node != self.leader]
        for name in ("proposer", "operator", "provider", *ROLES.values()):
            client = self.cluster.open_client(name, via=[*followers, self.leader])
            self._clients[name] = await self._stack.enter_async_context(client)

    async def close(self) -> None:
        """Release the connections."""
        await self._stack.aclose()

    async def propose_until_accepted(
        self, who: str, transition: str, inputs: Mapping[str, Any] | None = None, window: str = ""
    ) -> None:
        """Propose until the window of class ``window`` is open and the proposal accepted."""
        await self.cluster.wait_for(
            f"{transition} by {who}", lambda: self.propose_once(who, transition, inputs, window)
        )

    async def propose_once(self, who: str, transition: str, inputs: Mapping[str, Any] | None, window: str) -> bool:
        """Propose once. Return False if the window is closed."""
        outcome = await self._clients[who].propose(
            transition, inputs=inputs, project=PROJECT, window_id=await self.window_id(window), on_stale="resubmit"
        )
        if not isinstance(outcome, Accepted) and not self.is_closed(window, outcome):
            raise ExpectationFailed(f"{transition} by {who}: {outcome}{self.cluster.format_log_tails()}")
        return isinstance(outcome, Accepted)

    def is_closed(self, window: str, outcome: object) -> bool:
        """Return whether this refusal only says that it is too early."""
        return isinstance(outcome, Refused) and outcome.failing_guard in ("window_open", "new_window")

    async def report_fact(self, kind: str, subject: str, body: Mapping[str, Any]) -> None:
        """Report a fact, signed by a provider."""
        outcome = await self._clients["provider"].fact(kind, subject, body)
        if isinstance(outcome, Refused):
            raise ExpectationFailed(f"fact {kind}/{subject}: {outcome}{self.cluster.format_log_tails()}")

    async def wait_for_phase(self, region: str, phase: str) -> None:
        """Wait for the automatic proposals that follow from the facts."""

        async def has_reached() -> bool:
            return bool((await self.read_region(region))["Phase"] == phase)

        await self.cluster.wait_for(f"{region} to reach {phase}", has_reached)

    async def read_region(self, name: str) -> dict[str, Any]:
        """Return one region of the project, as a follower has it."""
        state = await self._clients["proposer"].state(PROJECT, projection=[name])
        found: dict[str, Any] = state.projection[name] if state else {}
        return found

    def list_principals(self, names: Sequence[str]) -> list[str]:
        """Return the principals of these keys."""
        return [self.cluster.load_key(name).principal for name in names]

    async def window_id(self, window: str) -> str:
        """Return the window that a transition of this class must name."""
        if window == "reverb":
            return str((await self.read_region("Execution"))["ActiveWindowID"])
        return "w" if window else ""


async def boot(project: ScriptedProject) -> None:
    """Create a project. The leader boots it once there is a license fact."""
    brief = {
        "brief": "Show one whole turn.",
        "repository": "https://example.org/demo.git",
        "planned_roles": list(ROLES),
    }
    await project.propose_until_accepted("proposer", "PROJECT_CREATED", brief)
    await project.wait_for_phase("Boot", "LICENSED")


async def ingest(project: ScriptedProject) -> None:
    """Ingest the sources as one pinned version."""
    await project.propose_until_accepted(
        "proposer", "INGESTION_SOURCES_RESOLVED", {"sources": ["ucxl://chorus:spec@demo/brief"]}
    )
    await project.propose_until_accepted("proposer", "INGESTION_FETCHED", {"content_hash": CONTENT})
    await project.propose_until_accepted("proposer", "INGESTION_VALIDATED", {"outcomes": {"schema": "ok"}})
    await project.propose_until_accepted("proposer", "INGESTION_INDEXED", {"content_hash": CONTENT})


async def seat(project: ScriptedProject) -> None:
    """Let agents claim the roles, and let electors sign that exact set of members."""
    for role, agent in ROLES.items():
        await project.report_fact("agent", project.list_principals([agent])[0], {"name": agent, "capabilities": [role]})
    electorate = project.list_principals(ELECTORS)
    profiles = {"roles": list(ROLES), "electorate": electorate, "threshold": quorum.majority(len(ELECTORS))}
    await project.propose_until_accepted("proposer", "COUNCIL_PROFILES_LOADED", profiles)
    for role, agent in ROLES.items():
        await project.propose_until_accepted(agent, "COUNCIL_ROLE_CLAIMED", {"role": role, "agent": agent})
    council = await project.read_region("Council")
    cluster = project.cluster
    voters = [cluster.load_key(name) for name in ELECTORS[: council["Threshold"]]]
    inputs = build_certificate_inputs(cluster.cluster_id, PROJECT, council, voters)
    await project.propose_until_accepted("proposer", "COUNCIL_QUORUM_CERT", inputs)


async def pin_tools(project: ScriptedProject) -> None:
    """Report that the tool responds, and pin its version."""
    await project.report_fact("tool", TOOL, {"reachable": True, "version": TOOL_VERSION})
    await project.propose_until_accepted(
        "proposer", "COUNCIL_TOOLING_SYNCED", {"content_hash": CONTENT, "pins": {TOOL: TOOL_VERSION}}
    )


async def provision(project: ScriptedProject) -> None:
    """Provision one asset. The leader reports the environment as healthy once its probe does."""
    await project.report_fact("capacity", "default", {"units_free": 100})
    wanted = [{"name": "runner", "kind": "container", "units": 4}]
    await project.propose_until_accepted("proposer", "ENVIRONMENT_CAPACITY_ALLOCATED", {"assets": wanted})
    step = {"asset": "runner", "effect": "runner-1"}
    await project.propose_until_accepted("proposer", "ENVIRONMENT_EFFECT_REQUESTED", step)
    await project.propose_until_accepted(
        "proposer", "ENVIRONMENT_EFFECT_CONFIRMED", {**step, "receipt": digest("demo", "receipt")}
    )
    await project.propose_until_accepted("proposer", "ENVIRONMENT_PROVISIONED", {"environment_hash": ENVIRONMENT})
    await project.report_fact("health", PROJECT, {"status": "green"})
    await project.wait_for_phase("Environment", "READY")


async def read_current_hashes(project: ScriptedProject) -> dict[str, str]:
    """Return the hashes of content, council and environment that a plan is based on."""
    members = (await project.read_region("Council"))["MemberSetHash"]
    return {"content_hash": CONTENT, "member_set_hash": members, "environment_hash": ENVIRONMENT}
