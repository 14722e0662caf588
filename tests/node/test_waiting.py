"""A node with an empty disk gets a store only from an admin's orders or from a cluster with a leader."""

import asyncio
import shutil
from contextlib import asynccontextmanager, closing

import aiohttp
import msgspec
import pytest

from cluster import config
from cluster.cli.operations import bootstrapping
from cluster.cli.operations.bootstrapping import Bootstrapper, BootstrapRefused
from cluster.http.listener import HttpListener
from cluster.http.request import ListenerLimits
from cluster.http.waiting_app import build_waiting_app
from cluster.integrity import store_files
from cluster.integrity.empty_disk import EmptyDataDirectory, move_committed_store
from cluster.integrity.store_files import StoreIdentity
from cluster.network.node_list import TARGET_NODE_HEADER
from cluster.network.outbound import UnreachableError
from cluster.node import waiting
from cluster.node.waiting import BootstrapOrder, BootstrapStep, PeerWithoutStore, PeerWithStore, StorePhase, WaitingNode
from cluster.runtime import exits
from cluster.runtime.clock import SystemClock
from cluster.runtime.randomness import SystemEntropy
from cluster.runtime.together import cancel_and_wait
from cluster.storage.bootstrap import Bootstrap, read_bootstrap
from cluster.storage.kv import RocksKeyValue
from swoosh.client import Key
from swoosh.client.transport import HttpReply, RequestNotSent
from swoosh.errors import Malformed
from tests.helpers.node.terminal import swoosh
from tests.http.conftest import described

CHART = config.packaged_chart()


class Machine:
    """Runs node-1 on an empty disk. `peers` has what the other members answer."""

    def __init__(self, directory, data):
        self.directory = directory
        self.peers = {}
        self.polls = 0
        variables = {"SWOOSH_DATA": str(data), "SWOOSH_EMPTY_DISK": "wait"}
        self.settings = config.load_config(directory / "node-1" / "swoosh.toml", variables)
        self.restart()
        self.stores = {"node-1": self.disk.store_id, "node-2": "2" * 32, "node-3": "3" * 32}
        self.bootstrap = Bootstrap(self.settings.cluster_id, self.stores)

    def restart(self):
        genesis = self.settings.load_genesis()
        self.disk = EmptyDataDirectory(self.settings, genesis, CHART, SystemEntropy())
        self.node = WaitingNode(self.settings, genesis, self.disk, self, SystemClock())

    async def send(self, peer, path, body):
        self.polls += 1
        if peer not in self.peers:
            raise UnreachableError("connection refused")
        return 200, msgspec.msgpack.encode(self.peers[peer])

    def sign(self, step, key="admin", stores=None, **piece):
        signer = Key.load(self.directory / "keys" / f"{key}.pem")
        order = BootstrapOrder(step, stores or self.stores, signer.principal, **piece)
        signature = signer.sign_order(order.list_signed_fields(), self.settings.cluster_id)["signature"]
        return msgspec.structs.replace(order, signature=signature)

    @asynccontextmanager
    async def running(self):
        task = asyncio.create_task(self.node.run())
        try:
            yield task
        finally:
            await cancel_and_wait([task])

    def open_store(self):
        move_committed_store(self.settings)
        condition = store_files.diagnose_store(self.settings, CHART)
        assert condition.exit_code is None, condition
        with closing(RocksKeyValue.open(self.settings.store_path)) as kv:
            return condition.rejoining, read_bootstrap(kv)


async def until(condition):
    while not condition():
        await SystemClock().sleep(0.005)


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    path = tmp_path_factory.mktemp("cluster")
    assert swoosh("init", str(path)).exit_code == 0
    return path


@pytest.fixture
def machine(directory, tmp_path, monkeypatch):
    monkeypatch.setattr(waiting, "POLL_SECONDS", 0.005)
    monkeypatch.setattr(bootstrapping, "PAUSE_SECONDS", 0.005)
    (tmp_path / "lost+found").mkdir()
    return Machine(directory, tmp_path)


async def test_a_store_counts_only_once_it_is_prepared_and_committed(machine):
    async with machine.running() as task:
        assert machine.node.carry_out(machine.sign(BootstrapStep.COMMIT)).phase is StorePhase.EMPTY
        machine.node.carry_out(machine.sign(BootstrapStep.PREPARE))
        await until(lambda: machine.node.status.phase is StorePhase.PREPARED)
        move_committed_store(machine.settings)
        assert store_files.list_store_parts(machine.settings) == []
        machine.node.carry_out(machine.sign(BootstrapStep.COMMIT))
        await task
    assert machine.open_store() == (False, machine.bootstrap)


def test_an_order_needs_an_admin_and_names_this_store_among_all(machine):
    data = machine.sign(BootstrapStep.DATA, data=b"piece")
    for order, reason in (
        (machine.sign(BootstrapStep.PREPARE, key="operator"), "only an admin's key"),
        (msgspec.structs.replace(data, order=BootstrapStep.PREPARE), "the signature does not match"),
        (msgspec.structs.replace(data, data=b"other"), "the signature does not match"),
        (machine.sign(BootstrapStep.PREPARE, stores=machine.stores | {"node-1": "1" * 32}), "must name the store"),
        (machine.sign(BootstrapStep.PREPARE, stores={"node-1": machine.disk.store_id}), "must name the store"),
    ):
        with pytest.raises(Malformed, match=reason):
            machine.node.carry_out(order)
    assert (machine.node.status.phase, machine.node.status.received_bytes) == (StorePhase.EMPTY, 0)


def test_the_admin_of_one_project_cannot_bootstrap(machine):
    genesis = machine.node.genesis
    limited = tuple(msgspec.structs.replace(each, projects=("atlas",)) for each in genesis.identities)
    machine.node.genesis = msgspec.structs.replace(genesis, identities=limited)
    with pytest.raises(Malformed, match="only an admin's key"):
        machine.node.carry_out(machine.sign(BootstrapStep.PREPARE))


class ScriptedNodes:
    """Answers a bootstrap as three nodes do. Those in `late` miss one request, and those in `failing` get no store."""

    def __init__(self, machine, *, late=(), failing=()):
        self.machine = machine
        self.late = set(late)
        self.failing = failing
        self.stores = {**machine.stores}
        self.phases = dict.fromkeys(machine.stores, StorePhase.EMPTY)
        self.orders = []

    async def request(self, method, url, *, headers, body, timeout):
        node = headers[TARGET_NODE_HEADER]
        if node in self.late:
            self.late.remove(node)
            raise RequestNotSent("connection refused")
        if body:
            self.orders.append(step := msgspec.json.decode(body, type=BootstrapOrder).order)
            reached = StorePhase.COMMITTED if step is BootstrapStep.COMMIT else StorePhase.PREPARED
            self.phases[node] = StorePhase.FAILED if node in self.failing else reached
        disk = waiting.EmptyDiskStatus(self.stores[node], self.phases[node], 0)
        state = {"bootstrap": self.machine.bootstrap.hash} if disk.phase == "committed" else {"empty_disk": disk}
        health = {"node": node, "cluster_id": self.machine.settings.cluster_id, "missing": [], **state}
        return HttpReply(200, {}, msgspec.json.encode(disk if body else health))

    async def bootstrap(self, recorded=None, patience=0):
        await Bootstrapper(
            genesis=self.machine.node.genesis,
            key=Key.generate(),
            recorded=recorded,
            record=print,
            backup=None,
            endpoints=["http://swoosh.test"],
            transport=self,
            clock=SystemClock(),
            patience=patience,
            report=print,
        ).run()


async def test_no_node_is_told_to_commit_while_another_cannot_prepare(machine):
    nodes = ScriptedNodes(machine, failing=["node-3"])
    with pytest.raises(BootstrapRefused, match="node-3 cannot make its store"):
        await nodes.bootstrap()
    assert nodes.orders == [BootstrapStep.PREPARE] * 3


async def test_an_interrupted_bootstrap_is_finished_although_a_node_that_lost_its_disk_answers_first(machine):
    nodes = ScriptedNodes(machine, late=["node-2", "node-3"])
    nodes.stores["node-1"], nodes.phases["node-2"] = "1" * 32, StorePhase.COMMITTED
    with pytest.raises(BootstrapRefused, match="has begun, but with another store on node-1"):
        await nodes.bootstrap(machine.bootstrap, patience=100)
    assert list(nodes.phases.values()) == [StorePhase.EMPTY, StorePhase.COMMITTED, StorePhase.COMMITTED]


@pytest.mark.parametrize("patience", [0, 100])
async def test_a_lost_disk_rules_out_a_recorded_bootstrap_that_no_node_has_begun(machine, patience):
    nodes = ScriptedNodes(machine, late=["node-2"])
    nodes.stores["node-1"] = "1" * 32
    with pytest.raises(BootstrapRefused, match="another store on node-1, so nothing was changed"):
        await nodes.bootstrap(machine.bootstrap, patience)
    assert nodes.orders == []


def test_the_id_and_received_data_outlive_a_restart_and_a_repeated_piece_is_ignored(machine):
    first = machine.sign(BootstrapStep.DATA, data=b"piece")
    machine.node.carry_out(first)
    machine.restart()
    assert machine.node.carry_out(first).received_bytes == 5
    assert machine.node.carry_out(machine.sign(BootstrapStep.DATA, offset=5, data=b"s")).received_bytes == 6


@pytest.mark.parametrize(
    ("peer", "reason"),
    [
        (lambda _: PeerWithoutStore(), "cannot reach node-3. If the cluster has run before, check that its disks are"),
        (lambda own: PeerWithStore(own, has_leader=True), "repeat `swoosh bootstrap`"),
        (lambda _: PeerWithStore(None, has_leader=False), "data on node-2 has no leader"),
    ],
)
async def test_the_node_stays_empty_and_names_the_next_command(machine, peer, reason):
    machine.peers["node-2"] = peer(machine.bootstrap)
    async with machine.running():
        await until(lambda: machine.polls > 6)
    assert reason in machine.node.reason and machine.node.status.phase is StorePhase.EMPTY


async def test_an_order_is_refused_while_a_member_has_other_data(machine):
    machine.peers["node-2"] = PeerWithStore(None, has_leader=False)
    async with machine.running():
        await until(lambda: machine.node.peer_disks)
        with pytest.raises(Malformed, match="has begun with other stores on node-2"):
            machine.node.carry_out(machine.sign(BootstrapStep.PREPARE))


@pytest.mark.parametrize("bootstrap", [Bootstrap("swoosh-a", {"node-1": "1" * 32}), None])
async def test_the_node_joins_the_cluster_that_has_a_leader_without_a_vote(machine, bootstrap):
    machine.peers["node-2"] = PeerWithStore(Bootstrap("swoosh-a", {"node-1": "f" * 32}), has_leader=False)
    machine.peers["node-3"] = PeerWithStore(bootstrap, has_leader=True)
    await machine.node.run()
    assert machine.open_store() == (True, bootstrap)


@pytest.mark.parametrize("moved", [1, 2, 3])
async def test_a_crash_while_the_store_is_moved_loses_nothing_and_its_id_is_used_once(machine, moved):
    def crash():
        raise InterruptedError

    await machine.disk.prepare_store(StoreIdentity(bytes.fromhex(machine.disk.store_id), False, machine.bootstrap))
    machine.disk.commit_store()
    exits.arm_failpoint("bootstrap.moving", moved, crash)
    with pytest.raises(InterruptedError):
        move_committed_store(machine.settings)
    assert machine.open_store() == (False, machine.bootstrap)
    store_files.move_store_aside(machine.settings)
    machine.restart()
    assert machine.disk.is_still_empty() and machine.disk.store_id != machine.stores["node-1"]


async def test_a_store_that_appears_is_never_replaced(machine, directory):
    await machine.disk.prepare_store(StoreIdentity(bytes(16)))
    machine.disk.commit_store()
    shutil.copytree(directory / "node-1" / "store", machine.settings.store_path)
    assert not machine.disk.is_still_empty()
    with pytest.raises(FileExistsError, match="has two stores"):
        move_committed_store(machine.settings)


async def test_callers_and_commands_learn_what_the_node_waits_for(machine):
    listener = HttpListener(build_waiting_app(machine.node, CHART), SystemClock(), ListenerLimits())
    await listener.start("127.0.0.1", 0)
    url = f"http://127.0.0.1:{listener.port}"
    try:
        async with aiohttp.ClientSession(url) as session:
            for path, status in {"/health/live": 200, "/health/ready": 503, "/state": 503, "/health": 200}.items():
                async with session.get(path) as response:
                    assert response.status == status
                    assert path == "/health/live" or "swoosh bootstrap" in await response.text()
            described("GET", "/health", 200, "application/json", await response.json())
        for command in ("status", "health", "member replace node-1"):
            options = ("--endpoint", url, "--key", str(machine.directory / "keys" / "admin.pem"))
            result = await asyncio.to_thread(swoosh, *command.split(), *options)
            assert result.exit_code != 0 and "swoosh bootstrap" in result.output, result.output
    finally:
        await listener.stop()
