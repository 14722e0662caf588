"""Causes the faults of drills that no chaos plan has.

Each fault lasts during its block, and yields the affected nodes. Then it carries out the remedy that the manual gives.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, closing
from dataclasses import dataclass

from chaos.live.nemesis import Nemesis
from chaos.live.outside import Haproxy, Prometheus
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.plan import FaultKind, FaultStep, FaultTarget
from cluster.chaos.programs import SWOOSH_COMMAND, BackgroundProgram, ExpectationFailed, run_swoosh_checked
from cluster.events.history import CRASH_LOOP_CRASHES
from cluster.runtime.together import cancel_and_wait
from swoosh.client import Accepted, Board, Outcome, Refused
from swoosh.proposal import CLUSTER

RESTART_SECONDS = 22.0
"""Each node of a rolling restart stays away this long, so that together they outlast SwooshNoMajorityToLose's wait."""


@dataclass(frozen=True)
class Deployment:
    """Holds the running programs of a drill."""

    nemesis: Nemesis
    balancer: Haproxy
    prometheus: Prometheus

    @property
    def cluster(self) -> LiveCluster:
        return self.nemesis.cluster


Fault = Callable[[Deployment], AbstractAsyncContextManager[Sequence[str]]]


@asynccontextmanager
async def run_plan_step(deployment: Deployment, step: FaultStep) -> AsyncIterator[Sequence[str]]:
    fault = await deployment.nemesis.begin_fault(step)
    try:
        yield fault.nodes
    finally:
        await deployment.nemesis.end_fault(fault)


@asynccontextmanager
async def restart_in_turn(deployment: Deployment) -> AsyncIterator[Sequence[str]]:
    step = FaultStep(do=FaultKind.STOP, to=FaultTarget.IN_TURN, after=0, hold=RESTART_SECONDS, times=3)
    await deployment.nemesis.run_steps([step])
    yield deployment.cluster.running


@asynccontextmanager
async def keep_freezing_leader(deployment: Deployment) -> AsyncIterator[Sequence[str]]:
    cluster = deployment.cluster
    leader = await cluster.wait_until_ready()

    async def freeze() -> None:
        while True:
            cluster.pause_node(leader)
            await asyncio.sleep(0.4)
            cluster.resume_node(leader)
            await asyncio.sleep(0.2)

    freezing = asyncio.create_task(freeze())
    try:
        yield [leader]
    finally:
        await cancel_and_wait([freezing])
        cluster.resume_node(leader)


@asynccontextmanager
async def keep_killing_follower(deployment: Deployment) -> AsyncIterator[Sequence[str]]:
    cluster = deployment.cluster
    leader = await cluster.wait_until_ready()
    victim = next(node for node in cluster.running if node != leader)
    for _ in range(CRASH_LOOP_CRASHES):
        cluster.kill(victim)
        cluster.start(victim)
        await cluster.wait_until_ready()
    yield [victim]


@asynccontextmanager
async def keep_changing_leader(deployment: Deployment) -> AsyncIterator[Sequence[str]]:
    for _ in range(7):
        await deployment.cluster.wait_until_ready()
        await asyncio.to_thread(deployment.cluster.run_cluster_command, "leader", "transfer")
    yield []


@asynccontextmanager
async def kill_balancer(deployment: Deployment) -> AsyncIterator[Sequence[str]]:
    deployment.balancer.close()
    yield []
    deployment.balancer.start()


@asynccontextmanager
async def kill_helper(deployment: Deployment) -> AsyncIterator[Sequence[str]]:
    cluster = deployment.cluster
    options = ("--endpoint", deployment.balancer.url, "--key", cluster.keys / "proposer.pem")
    with closing(BackgroundProgram(cluster.directory / "helper.log", *SWOOSH_COMMAND, "helper", *options)) as helper:
        helper.start()
        await cluster.wait_for("the helper", lambda: deployment.prometheus.query_labels("swoosh_helpers > 0"))
        helper.close()
        yield []
        helper.start()
        await cluster.wait_for("the helper", lambda: deployment.prometheus.query_labels("swoosh_helpers > 0"))


@asynccontextmanager
async def add_task_without_agents(deployment: Deployment) -> AsyncIterator[Sequence[str]]:
    async with deployment.cluster.open_client("operator") as client:
        board = Board(client, "default")
        _require(await board.add([{"id": "parser", "title": "Write the parser"}]), Accepted)
        yield []
    async with deployment.cluster.open_client("agent-1") as client:
        _require(await Board(client, "default").claim("parser", agent="agent-1", seconds=600), Accepted)


@asynccontextmanager
async def let_runner_lease_end(deployment: Deployment) -> AsyncIterator[Sequence[str]]:
    cluster = deployment.cluster
    async with cluster.open_client("admin") as admin, cluster.open_client("operator") as runner:
        _require(await admin.propose("RUNNERS_ENABLED"), Accepted)
        _require(await runner.propose("RUNNER_REPORTED", inputs={"lease_ms": 5_000, "active": True}), Accepted)
        yield []
        _require(await runner.propose("RUNNER_REPORTED", inputs={"lease_ms": 300_000, "active": True}), Accepted)


@asynccontextmanager
async def install_short_license(deployment: Deployment) -> AsyncIterator[Sequence[str]]:
    await asyncio.to_thread(run_swoosh_checked, "license", "new", deployment.cluster.directory, "--days", 20)
    yield []
    await asyncio.to_thread(run_swoosh_checked, "license", "new", deployment.cluster.directory)


@asynccontextmanager
async def use_revoked_key(deployment: Deployment) -> AsyncIterator[Sequence[str]]:
    cluster = deployment.cluster
    revocation = {"principal": cluster.load_key("proposer").principal, "reason": "it has leaked"}
    async with cluster.open_client("admin") as admin, cluster.open_client("proposer") as revoked:
        _require(await admin.propose("IDENTITY_REVOKED", inputs=revocation, project=CLUSTER), Accepted)
        await cluster.wait_for_equal_states()
        _require(await revoked.propose("PROJECT_CREATED", inputs={"brief": "b"}, project="late"), Refused)
    yield []


@asynccontextmanager
async def send_secret(deployment: Deployment) -> AsyncIterator[Sequence[str]]:
    reason = {"reason": "the key is AKIA" + "IOSFODNN7EXAMPLE"}
    async with deployment.cluster.open_client("operator") as client:
        _require(await client.propose("CONTROL_PAUSED", inputs=reason, on_stale="resubmit"), Refused)
    yield []
    options = deployment.cluster.build_client_options("policy")
    await asyncio.to_thread(run_swoosh_checked, "quarantine", "release", "--reason", "key changed", "--yes", *options)


@asynccontextmanager
async def report_failed_backup(deployment: Deployment) -> AsyncIterator[Sequence[str]]:
    async with deployment.cluster.open_client("admin") as client:
        _require(await client.propose("BACKUP_FAILED", inputs={"reason": "no room"}, project=CLUSTER), Accepted)
        yield []
        _require(await client.propose("BACKUP_FINISHED", inputs={"index": 1}, project=CLUSTER), Accepted)


def edit_configuration(text: str) -> Fault:
    """Return the fault that one follower has ``text`` at the end of its configuration."""

    @asynccontextmanager
    async def edit(deployment: Deployment) -> AsyncIterator[Sequence[str]]:
        leader = await deployment.cluster.wait_until_ready()
        node = next(each for each in deployment.cluster.nodes if each != leader)
        path = deployment.cluster.get_node_directory(node) / "swoosh.toml"
        original = path.read_text()
        path.write_text(f"{original}\n{text}\n")
        yield [node]
        path.write_text(original)

    return edit


def _require(outcome: Outcome, expected: type[Outcome]) -> None:
    if not isinstance(outcome, expected):
        raise ExpectationFailed(f"the fault could not be caused: {outcome}")
