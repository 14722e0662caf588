"""A starting node gives callers no wrong answers, and shows no data that is not on disk."""

from collections.abc import Callable
from typing import Any

import msgspec
import pytest
from aiohttp import web
from aiohttp.test_utils import make_mocked_request

from cluster.http.app import build_public_app
from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from cluster.storage.kv import ColumnFamily, KeyValueBatch, PutOperation
from cluster.telemetry.metrics import Metrics
from swoosh import wal
from swoosh.machine import Applied
from swoosh.outcome import Accepted, Answer
from tests.helpers.raft.group import Group, NodeHost, accepted

READS = ("/state?consistency=local", "/projects", "/wal", "/decisions", "/rejections", "/health", "/health/live")
PROBES = ("/health/ready", "/leader", "/follower", "/metrics", "/transitions/nobody", "/watch?from=0")


class Caller:
    """Sends requests to one process of a node, as through its public address."""

    def __init__(self, group: Group, host: NodeHost) -> None:
        self.group = group
        self.metrics = Metrics(host.node.chart)
        self.app = build_public_app(host.node, self.metrics)
        self.app.freeze()

    def get(self, path: str) -> tuple[int, Any]:
        request = make_mocked_request("GET", path, app=self.app)
        response = self.group.wait(self.app._handle(request))
        assert isinstance(response, web.Response), path
        body = response.body
        if not isinstance(body, bytes) or response.content_type != "application/json":
            return response.status, None
        return response.status, msgspec.json.decode(body)


def chain_of(host: NodeHost, project: str) -> dict[str, int]:
    """{state hash: sequence number} of all states that a project had."""
    records = [wal.decode_wal_record(data) for data in host.node.store.wal(project, 0, 10**6)]
    return {records[0].state_pre_hash: 0, **{record.state_post_hash: record.seq for record in records}}


@pytest.mark.extended
def test_a_starting_node_answers_correctly_or_says_that_it_is_cold() -> None:
    """The node is polled during start, replay and catching up. Each 200 must show a state of the chain, never an older
    one than before."""
    with Group(151) as group:
        leader = group.leading()
        victim = next(host for host in group.live() if host is not leader)
        accepted(group.propose(leader.name, group.create("atlas")))
        for _ in range(30):
            group.propose(leader.name, group.load(leader.name, "atlas"))  # the automatic proposal is sometimes quicker
        group.converge()
        status, served = Caller(group, victim).get("/state?project=atlas&consistency=local")
        assert status == 200
        victim.kill()
        for _ in range(5):
            group.propose(leader.name, group.load(leader.name, "atlas"))
        before = chain_of(leader, "atlas")
        victim.start()
        caller = Caller(group, victim)
        answers: list[tuple[int, Any]] = []
        while not answers or answers[-1][0] != 200:
            answers.append(caller.get("/state?project=atlas&consistency=local"))
            if not victim.node.health.has_caught_up:
                check_cold(caller, lambda: victim.node.health.has_caught_up)
            group.run(0.002)
            assert len(answers) < 10_000
        cold = [body for status, body in answers if status != 200]
        assert len(cold) > 5 and all(body["status"] == "cold" and body["missing"] for body in cold)
        chain = chain_of(leader, "atlas")
        found = answers[-1][1]["state_hash"]
        assert chain[found] >= max(before.values()) >= chain[served["state_hash"]]
        for path in READS:
            assert caller.get(path)[0] == 200, path


def check_cold(caller: Caller, caught_up: Callable[[], bool] = lambda: False) -> None:
    for path in (*READS, *PROBES):
        status, body = caller.get(path)
        if caught_up():  # while it was asked
            return
        if path in ("/health", "/health/live", "/metrics"):
            assert status == 200, path
            assert body is None or (body["status"] == "cold" and body["state_hash"] is body["cluster_hash"] is None)
        else:
            assert status == 503, path
            assert path in PROBES or (body["status"], body["code"]) == ("cold", "COLD"), path


# --- durable before visible -------------------------------------------------------------------------------------------


@pytest.mark.parametrize("nodes", [1, 3])
def test_changes_stay_invisible_if_the_sync_fails(nodes: int) -> None:
    """State, metrics, events and answers do not change, and the node stops."""
    with Group(154, nodes=nodes) as group:
        leader = group.leading()
        accepted(group.propose(leader.name, group.create("atlas")))
        group.run(1.0)
        caller = Caller(group, leader)
        seen = list[Applied]()
        leader.node.on_applied.append(seen.append)
        node = leader.node
        position = leader.node.machine.position
        cluster_hash = leader.node.machine.cluster_hash
        exposed = caller.metrics.render_prometheus_text()
        write = leader.kv.write

        def failing(batch: KeyValueBatch, *, sync: bool) -> None:
            if sync and any(isinstance(op, PutOperation) and op.family is ColumnFamily.LOG for op in batch.operations):
                exits.exit_fatally(ExitCode.DISK, "store write failed")
            write(batch, sync=sync)

        leader.kv.write = failing  # type: ignore[method-assign]
        heard: list[Answer] = []
        asked = group.ask(leader.name, group.create("gemini"))
        asked.add_done_callback(lambda task: heard.extend([] if task.cancelled() else task.result()))
        group.run_until(lambda: not leader.alive)
        assert leader.stopped is not None and leader.stopped.code is ExitCode.DISK
        assert node.machine.project("gemini") is None
        assert (node.machine.position, node.machine.cluster_hash) == (position, cluster_hash)
        assert not seen and not any(isinstance(answer, Accepted) for answer in heard)
        assert caller.metrics.render_prometheus_text().split(b"swoosh_raft")[0] == exposed.split(b"swoosh_raft")[0]
        asked.cancel()
