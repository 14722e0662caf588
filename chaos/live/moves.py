"""Chooses random transitions for a project, from the state that a node has served."""

import random
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from chaos.live.ballot import build_certificate_inputs
from cluster.chaos.live_cluster import LiveCluster
from swoosh import quorum
from swoosh.hashing import digest

AGENTS = ("agent-1", "agent-2", "agent-3")
ELECTORS = ("elector-1", "elector-2", "elector-3")
SIGNERS = ("admin", "proposer", "operator", "provider", "policy", *AGENTS, *ELECTORS)
ROLES = {"lead": "agent-1", "build": "agent-2", "test": "agent-3"}
TOOL = "git"
TOOL_VERSION = "2.48"

Regions = Mapping[str, Any]
"""Holds the projection of `GET /state`. It is empty if the state could not be read."""


class Move(NamedTuple):
    """Describes a transition to propose, and its signer."""

    transition: str
    inputs: Mapping[str, Any]
    signer: str = "proposer"
    window_id: str = ""


class PreparationMoves:
    """Ingests, elects and pauses. Every release knows these transitions, and they let no project grow."""

    query = "&projection=Lifecycle,Ingestion,Council,Pause"

    def __init__(self, cluster: LiveCluster) -> None:
        self.cluster_id = cluster.cluster_id
        self._keys = {name: cluster.load_key(name) for name in ELECTORS}

    def list_likely(self, project: str, regions: Regions, rng: random.Random) -> Sequence[Move]:
        """List moves that an existing project will probably accept."""
        if not regions or regions["Lifecycle"]["Phase"] == "BOOT" or regions["Pause"]["Phase"] == "PAUSED":
            return self._of_pause(project, regions, rng)
        [part] = rng.choices((self._of_ingestion, self._of_council, self._of_pause), (6, 6, 1))
        return part(project, regions, rng)

    def list_misplaced(self, project: str, regions: Regions, rng: random.Random) -> Sequence[Move]:
        """List moves without regard to holds."""
        parts = (self._of_ingestion, self._of_council, self._of_pause)
        return [move for part in parts for move in part(project, regions, rng)]

    def _of_pause(self, project: str, regions: Regions, rng: random.Random) -> Sequence[Move]:
        paused = regions.get("Pause", {}).get("Phase") == "PAUSED"
        return [Move("CONTROL_RESUMED" if paused else "CONTROL_PAUSED", {"reason": "a whim"}, "operator")]

    def _of_ingestion(self, project: str, regions: Regions, rng: random.Random) -> Sequence[Move]:
        held = regions.get("Ingestion", {})
        content = digest("workload", f"{project}/{rng.randrange(4)}")
        failed = Move("INGESTION_FAILED", {"reason": "unreadable"})
        match held.get("Phase"):
            case "FETCH":
                return [Move("INGESTION_FETCHED", {"content_hash": content})] * 4 + [failed]
            case "VALIDATE":
                return [Move("INGESTION_VALIDATED", {"outcomes": {"schema": "ok"}})] * 4 + [failed]
            case "INDEX":
                right = Move("INGESTION_INDEXED", {"content_hash": held.get("Candidate") or content})
                return [*[right] * 4, Move("INGESTION_INDEXED", {"content_hash": content}), failed]
            case "READY":
                back = Move("INGESTION_INDEX_ROLLED_BACK", {"reason": "the old one was better"})
                return [Move("INGESTION_REINDEX_REQUESTED", {"reason": "newer sources"})] * 2 + [back]
            case _:
                return [Move("INGESTION_SOURCES_RESOLVED", {"sources": [f"ucxl://corpus@{project}/{content[-8:]}"]})]

    def _of_council(self, project: str, regions: Regions, rng: random.Random) -> Sequence[Move]:
        held = regions.get("Council", {})
        reelection = Move("COUNCIL_REELECTION_CALLED", {"reason": "again"}, "operator")
        match held.get("Phase"):
            case "ELECT":
                role = rng.choice(list(ROLES))
                claim = Move("COUNCIL_ROLE_CLAIMED", {"role": role, "agent": ROLES[role]}, ROLES[role])
                released = Move("COUNCIL_ROLE_RELEASED", {"role": role}, "operator")
                certificate = Move("COUNCIL_QUORUM_CERT", self._votes(project, held, rng.randint(1, 3)))
                if len(held["Claims"]) == len(ROLES):
                    return [certificate, certificate, certificate, released]
                return [claim, claim, claim, claim, claim, claim, released, certificate]
            case "TOOLING_SYNC" | "READY":
                content = regions["Ingestion"]["ContentHash"] or digest("workload", f"{project}/0")
                pins = {"content_hash": content, "pins": {TOOL: TOOL_VERSION}}
                return [Move("COUNCIL_TOOLING_SYNCED", pins), reelection]
            case _:
                electorate = [self._keys[name].principal for name in ELECTORS]
                threshold = quorum.majority(len(ELECTORS))
                rules = {"roles": list(ROLES), "electorate": electorate, "threshold": threshold}
                return [Move("COUNCIL_PROFILES_LOADED", rules)]

    def _votes(self, project: str, council: Mapping[str, Any], voters: int) -> dict[str, Any]:
        """Return a certificate for the last known claims, with one to three votes. Two are enough."""
        return build_certificate_inputs(
            self.cluster_id, project, council, [self._keys[name] for name in ELECTORS[:voters]]
        )
