"""A cluster of one machine for the workers: the real chart and reducer, asked through the real SDK, without a network.

All other participants follow the policy of chaos/workload/steer.py. They make one move at each request, so the state
changes between a worker's read and its proposal. The clock moves when a worker sleeps. A worker can be killed at any
proposal.
"""

import json
from collections.abc import AsyncIterator, Callable, Mapping
from itertools import cycle
from typing import Any
from urllib.parse import parse_qs, parse_qsl, urlsplit

import msgspec

from chaos.workload import steer
from chaos.workload.solo import Solo, the_chart
from cluster.common.slices import run_without_pauses
from cluster.helper.common import StepDecider, WorkerDone, run_worker_loop
from cluster.http import responses
from cluster.http.bodies import board
from cluster.http.windows import describe_open_windows
from cluster.node.boards import BoardVersionCache, IndexedBoardCache
from cluster.runtime.clock import SystemClock
from cluster.shhh.policy import BUILT_IN
from swoosh import state
from swoosh.client import Client, Key, State
from swoosh.client.transport import ClientEntropy, HttpReply
from swoosh.council_description import build_board_council
from swoosh.entry import FactItem, ProposalItem
from swoosh.facts import LeaseId
from swoosh.heartbeats import is_renewable, list_expired_leases
from swoosh.outcome import Code, Refused

PROJECT = "default"
WORKERS = (
    *("INGESTION_", "COUNCIL_TOOLING_SYNCED", "EXECUTION_BEGUN", "EXECUTION_PLAN_LOCKED"),
    *("EXECUTION_REVIEW_OPENED", "EXECUTION_REVIEW_REJECTED", "EXECUTION_APPROVED"),
    *("EXECUTION_SUBMITTED", "EXECUTION_NEXT_WINDOW"),
)
"""Transitions that only workers propose here, by the start of their names."""
BEATS = ("plan", "plan", "review")


class Killed(BaseException):
    """Ends a worker as SIGKILL would, within one process."""


class World(SystemClock):
    """One project, all its participants, and the clock.

    Attributes:
        dies: how many proposals from now the worker is killed, and whether the cluster still hears the last of them.
        said: the messages of the workers.
        sent: every proposal a worker sent.
        forbidden: what the nodes' policy allows in no proposal.
    """

    def __init__(self, *, windows: str = "always_open") -> None:
        self.solo = Solo(the_chart(), settings={"window_source": windows})
        self.dies: tuple[int, bool] | None = None
        self.said: list[str] = []
        self.sent: list[dict[str, Any]] = []
        self.busy = True
        self.forbidden = "\0"
        self.policy = BUILT_IN
        self.versions = BoardVersionCache()
        self._indexed = IndexedBoardCache()
        self._beats = cycle(BEATS)
        self._slept = 0.0

    async def run(self, signer: str, decider: Callable[[Client], StepDecider]) -> WorkerDone:
        """Run a worker until it ends or is killed."""
        async with sdk(self, signer) as client:
            it = decider(client)
            return await run_worker_loop(client, PROJECT, it, clock=self, say=self.said.append)

    @property
    def regions(self) -> state.ProjectRegions:
        return self.solo.regions()

    def applied(self) -> list[tuple[str, str]]:
        """(transition, hash of its inputs) of all that workers got accepted, in order."""
        return [(each["transition_name"], each["inputs_hash"]) for each in self.wal() if _is_workers(each)]

    def wal(self) -> list[dict[str, Any]]:
        return [json.loads(data) for data in self.solo.source.records.get(PROJECT, [])]

    # --- time ---------------------------------------------------------------------------------------------------------

    def monotonic(self) -> float:
        return self._slept

    def wall_us(self) -> int:
        return self.solo.now_ms * 1000

    async def sleep(self, seconds: float) -> None:
        """Move the clock. If beats are used, send one each second."""
        await super().sleep(0)
        self._slept += seconds
        if self.solo.machine.registry.setting("window_source") == "backbeat":
            for _ in range(max(1, round(seconds))):
                steer.report_next_beat(self.solo, next(self._beats))
        else:
            self.solo.tick(round(seconds * 1000))
        if list_expired_leases(PROJECT, self.regions, self.solo.machine.registry, self.solo.now_ms):
            self.solo.propose("LEASES_EXPIRED")  # as the leader does

    # --- other participants -------------------------------------------------------------------------------------------

    def others_act(self) -> None:
        """One move of another participant. If it is a worker's turn, only report the facts that its move needs."""
        move = steer.next_move(self.solo)
        if not move.transition.startswith(WORKERS):
            steer.step(self.solo)
            return
        for said in move.facts:
            self.solo.fact(*said)

    def answer(self, method: str, url: str, body: bytes | None) -> tuple[int, dict[str, Any]]:
        parts = urlsplit(url)
        match method, parts.path:
            case "POST", "/transition":
                return self._judge(json.loads(body or b""))
            case "POST", "/admin/facts":
                return self._take_heartbeat(body or b"")
            case "GET", "/health":
                return 200, {"cluster_id": self.solo.machine.cluster_id}
            case "GET", "/wal":  # as behind a proxy that blocks it; a merger then goes on without certificates
                return 404, {"code": "NOT_FOUND"}
            case "GET", "/policy":
                return 200, {"policy": msgspec.to_builtins(self.policy.document), "policy_hash": self.policy.hash}
            case "GET", "/windows":
                active = self.regions.execution.active_window_id
                return 200, describe_open_windows(active, self.solo.machine.registry, self.solo.now_ms)
            case "GET", "/board" | "/board/excerpt":
                return self._board(parts.path, dict(parse_qsl(parts.query)))
            case _:
                query = parse_qs(parts.query)
                return 200, self._state(query["project"][0], query.get("projection", [""])[0])

    def _judge(self, sent: dict[str, Any]) -> tuple[int, dict[str, Any]]:
        self.sent.append(sent)
        if self.forbidden in str(sent["inputs"]):
            return responses.build_status_and_body(
                Refused(Code.QUARANTINED, ("a secret",), findings=({"rule": "secret"},))
            )
        (outcome,) = self.solo.apply(ProposalItem(msgspec.json.encode(sent, order="sorted"))).outcomes
        return responses.build_status_and_body(outcome)

    def _take_heartbeat(self, body: bytes) -> tuple[int, dict[str, Any]]:
        sent = json.loads(body)
        if not is_renewable(LeaseId.parse(sent["subject"]), self.regions, sent["expires_at"]):
            return responses.build_status_and_body(Refused(Code.FACT_REFUSED, ("no lease",)))
        (outcome,) = self.solo.apply(FactItem(body)).outcomes
        return responses.build_status_and_body(outcome)

    def _board(self, path: str, query: dict[str, str]) -> tuple[int, dict[str, Any]]:
        project = self.solo.machine.project(query["project"])
        assert project is not None
        council = build_board_council(state.as_project(project.regions), self.solo.machine.registry, self.solo.now_ms)
        node = {"policy_hash": self.policy.hash}
        if path == "/board":
            pieces = board.encode_board_changes(self.versions, project, council, query.get("since", ""), node)
        else:
            snapshot = run_without_pauses(self._indexed.build_snapshot_in_steps(project, council))
            pieces = board.encode_board_excerpt(
                snapshot, project, query.get("tasks", "").split(","), int(query["each"]), node
            )
        return 200, json.loads(b"".join(pieces))

    def _state(self, project: str, asked: str) -> dict[str, Any]:
        """The regions asked for, as a node serves them, or all."""
        held = self.solo.machine.project(project)
        assert held is not None
        served = state.SERVED_REGION_NAMES[type(held.regions)].values()
        names = [name for name in served if name in asked.split(",") or not asked]
        projection = {name: json.loads(b"".join(state.iter_region_json_chunks(held.regions, name))) for name in names}
        control = (
            {"Control": state.derive_control_flags(state.as_project(held.regions))}
            if "Control" in asked or not asked
            else {}
        )
        return {
            "state_hash": held.state_hash,
            "hlc_last": held.regions.hlc_last.hlc,
            "index": self.solo.machine.position.index,
            "node": "n1",
            "leader": "n1",
            "consistency": "linearizable",
            "region_hashes": held.region_hashes,
            "projection": projection | control,
        }


def sdk(world: World, signer: str, entropy: ClientEntropy | None = None) -> Client:
    """A client of the world. With the usual entropy, it can take each kind of step once."""
    key = Key(world.solo.keys[signer])
    return Client(["http://solo"], key=key, clock=world, entropy=entropy or _Even(), transport=_Wire(world))


def seen(world: World, project: str = PROJECT) -> State:
    """The project as a worker sees it."""
    return msgspec.convert(world.answer("GET", f"http://solo/state?project={project}", None)[1], State)


def _is_workers(record: dict[str, Any]) -> bool:
    name: str = record["transition_name"]
    return name.startswith(WORKERS)


class _Wire:
    """The transport between a worker and the world."""

    def __init__(self, world: World) -> None:
        self._world = world

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> HttpReply:
        world = self._world
        if world.busy:
            world.others_act()
        dying = world.dies if method == "POST" else None
        if dying == (0, False):
            raise Killed
        status, document = world.answer(method, url, body)
        if dying == (0, True):
            raise Killed
        if dying is not None:
            world.dies = (dying[0] - 1, dying[1])
        return HttpReply(status, {}, msgspec.json.encode(document))

    def lines(self, url: str, *, headers: Mapping[str, str], idle: float) -> AsyncIterator[bytes]:
        raise NotImplementedError

    async def close(self) -> None: ...


class _Even:
    """Random values that are always in the middle."""

    def random(self) -> float:
        return 0.5

    def generate_uuid(self) -> str:
        return "00000000-0000-4000-8000-000000000000"
