"""Whole nodes in one process: the group of raft_group.py with the real machine, store and queue on each.

Questions to other members reach their handlers without HTTP. tests/node/test_forwarder.py tests those that are lost on
the way.
"""

import asyncio
from collections.abc import AsyncIterable, Callable, Iterable, Sequence
from functools import partial
from types import SimpleNamespace
from typing import Any
from urllib.parse import parse_qsl

import msgspec

from chaos.simulation.node_config import build_node_config
from chaos.simulation.process import ProcessEnded
from chaos.workload.solo import Solo, key_of, the_chart
from cluster import config as config_of
from cluster.http.peer_app import PEER_CALL_HANDLERS
from cluster.http.request import NODE_APP_KEY
from cluster.integrity import verify
from cluster.network.outbound import OutboundCall, OutboundRules, Reply, UnreachableError
from cluster.node.node import Node
from cluster.node.parts import DEFAULT_INTERVALS, NodeDependencies, NodeIntervals
from cluster.providers.provider import Provider
from cluster.providers.whoosh_settings import WhooshSettings
from cluster.raft import install
from cluster.raft.retention import DEFAULT_LOG_LIMITS, LogRetentionLimits
from cluster.runtime import exits
from cluster.runtime.randomness import SeededEntropy
from cluster.security.node_key import NodeKey
from cluster.storage.kv import KeyValue
from cluster.storage.purge import MemoryErasurePurger
from cluster.storage.store import INITIAL_POSITION
from cluster.storage.store import Store as StateStore
from swoosh import genesis, principal, state
from swoosh.chart import Chart
from swoosh.entry import Item, ProposalItem
from swoosh.errors import CorruptDataError
from swoosh.outcome import Accepted, Answer
from swoosh.principal import NODE_ROLES
from swoosh.proposal import CLUSTER, DEFAULT_PROJECT
from swoosh.snapshot import SnapshotManifest
from tests.helpers.raft.raft_group import Hosts, OurHost, RaftProcess

ANSWER_SECONDS = 10.0
ANSWERING: dict[str, Any] = {call.path: (call, handler) for call, handler in PEER_CALL_HANDLERS}


class NodeHost(OurHost):
    """A machine on which a whole node runs."""

    cluster: Group
    node: Node
    chart: Chart | None = None
    """The charts of this node's build; None means the one of the group."""
    free_bytes = 1 << 40

    def __init__(self, cluster: Group, name: str) -> None:
        self.cluster_id = cluster.people.machine.cluster_id
        self.beginning = cluster.people.genesis
        """The first rows of its store."""
        super().__init__(cluster, name)

    def new_process(self) -> NodeProcess:
        return NodeProcess(self)

    def initialize_store(self, incarnation: bytes, *, rejoining: bool) -> None:
        super().initialize_store(incarnation, rejoining=rejoining)
        document = {"genesis": genesis.encode(self.beginning)}
        StateStore.create(
            self.kv, genesis.build_initial_rows(self.beginning, self.cluster.people.chart), INITIAL_POSITION, document
        )

    def verify_received_store(self, store: KeyValue, manifest: SnapshotManifest) -> str | None:
        report = verify.verify_checkpoint_against_manifest(store, self.chart or self.cluster.people.chart, manifest)
        return str(report.findings) if report.findings else None


class NodeProcess(RaftProcess):
    """One process of a whole node."""

    host: NodeHost

    def build(self) -> None:
        host = self.host
        cluster = self.host.cluster
        people = cluster.people
        install.finish_snapshot_install(host.place, host.witness, cluster_id=host.cluster_id, node=self.name)
        config = build_node_config(
            self.name,
            host.cluster_id,
            keys={"scrub_seconds": cluster.scrub_period, "projects_per_signer": cluster.projects_per_signer},
            keep=cluster.keep,
            install_rate=cluster.bytes_per_second,
            outbound=config_of.OutboundSection(allow=tuple(cluster.reachable)),
            whoosh=WhooshSettings(agents=tuple(cluster.agents)),
        )
        parts = NodeDependencies(
            clock=self.clock,
            entropy=SeededEntropy(f"{cluster.seed}/{self.name}/{host.starts}"),
            key=NodeKey.from_private_key(people.keys[self.name if cluster.voting else "n1"]),
            kv=host.kv,
            witness=host.witness,
            syncer=self.syncer,
            shelf=host.shelf,
            place=host.place,
            purger=MemoryErasurePurger(host.kv),
            transport=self.transport,
            peers=Neighbours(host),
            send=nothing_sent,
            events=host.open_event_history(self.clock),
            free_bytes=lambda: host.free_bytes,
        )
        providers = partial(cluster.providers, host)
        try:
            host.node = Node(
                config,
                people.genesis,
                host.chart or people.chart,
                parts,
                pace=cluster.pace,
                make_providers=providers,
            )
        except CorruptDataError as error:
            exits.exit_on_unhandled_error("the node cannot be put together", error)
        self.raft = host.raft = host.node.raft

    async def main(self) -> None:
        await self.host.node.start()


async def nothing_sent(call: OutboundCall, patience: float) -> Reply:
    raise OSError("this node has no way to outside systems")


class Neighbours:
    """From a node to the others. A question takes as long as a message, and is lost with the link."""

    def __init__(self, host: NodeHost) -> None:
        self._host = host

    async def send(self, peer: str, path: str, body: AsyncIterable[bytes] | None) -> tuple[int, bytes]:
        cluster = self._host.cluster
        await self._host.clock.sleep(cluster.random.uniform(*cluster.latency))
        if peer not in self._host.links or body is None:
            raise UnreachableError(f"{peer} is out of reach")
        name, _, query = path.partition("?")
        call, handler = ANSWERING[name]
        question = call.question.decode(b"".join([part async for part in body]))
        request: Any = SimpleNamespace(
            app={NODE_APP_KEY: cluster.node(peer)}, query=dict(parse_qsl(query, keep_blank_values=True))
        )
        try:
            answer = await cluster.call(cluster.host(peer), handler(request, self._host.name, question))
        except ProcessEnded:
            raise UnreachableError(f"{peer} has ended") from None
        return 200, msgspec.msgpack.encode(answer)


class Group(Hosts[NodeHost]):
    """Nodes n0, n1, … of one cluster, and the signers."""

    def __init__(
        self,
        seed: int,
        *,
        nodes: int = 3,
        pace: NodeIntervals = DEFAULT_INTERVALS,
        scrub_period: float = 86_400.0,
        keep: LogRetentionLimits = DEFAULT_LOG_LIMITS,
        bytes_per_second: int = install.DEFAULT_DOWNLOAD_BYTES_PER_SECOND,
        projects_per_signer: int = 0,
        providers: Callable[[NodeHost, OutboundRules, StateStore], Iterable[Provider]] = lambda host, rules, store: (),
        reachable: Sequence[str] = (),
        agents: Sequence[str] = (),
        voting: bool = False,
        **how: Any,
    ) -> None:
        """
        Args:
            pace: how often nodes take snapshots and compare checkpoints.
            keep: what stays of each log.
            bytes_per_second: how fast a node fetches a snapshot.
            providers: makes the providers of a host at each of its starts.
            reachable: addresses that providers may reach.
            agents: patterns of addresses where agents are.
            voting: give each node its own key, which is an elector's too.
        """
        self.providers = providers
        self.reachable = reachable
        self.agents = agents
        self.voting = voting
        self.projects_per_signer = projects_per_signer
        names = tuple(f"n{number}" for number in range(nodes))
        self.people = Solo(the_chart(), nodes=nodes)
        self.people.genesis = msgspec.structs.replace(self.people.genesis, nodes=names)
        if voting:
            self.people.genesis = with_voting(self.people, names)
        self.people.machine.cluster_id = genesis.cluster_id(self.people.genesis)
        self.serial = 0
        self.pace = pace
        self.scrub_period = scrub_period
        self.keep = keep
        self.bytes_per_second = bytes_per_second
        super().__init__(seed, nodes=nodes, **how)

    def make_host(self, name: str) -> NodeHost:
        return NodeHost(self, name)

    def host(self, name: str) -> NodeHost:
        return self.hosts[name]

    def node(self, name: str) -> Node:
        return self.host(name).node

    def leading(self) -> NodeHost:
        """Wait until every live node is ready and knows the leader."""
        self.run_until(lambda: self.leader() is not None)
        self.run_until(lambda: all(h.node.health.unready_reason is None for h in self.live()))
        leader = self.leader()
        assert leader is not None
        return leader

    def live(self) -> list[NodeHost]:
        return [host for host in self.hosts.values() if host.alive]

    def ask(self, name: str, *items: Item, within: float = ANSWER_SECONDS) -> asyncio.Task[list[Answer]]:
        """Submit items at a node. The result of the task is the answers."""
        node = self.node(name)
        return self.call(self.host(name), node.submitter.submit(items, node.clock.monotonic() + within))

    def answers(self, asked: asyncio.Task[list[Answer]], seconds: float = 2 * ANSWER_SECONDS) -> list[Answer]:
        self.run_until(asked.done, seconds)
        return asked.result()

    def propose(self, name: str, item: Item) -> Answer:
        (answer,) = self.answers(self.ask(name, item))
        return answer

    def create(self, project: str, **how: Any) -> ProposalItem:
        """PROJECT_CREATED, signed."""
        document = self.people.document("PROJECT_CREATED", {"brief": "a story"}, project=project, **how)
        return self.people.item(self._now(document))

    def load(self, name: str, project: str = DEFAULT_PROJECT, **how: Any) -> ProposalItem:
        """A transition of a project as this node has applied it: a pause or a resume, whichever may come next."""
        held = self.node(name).machine.project(project)
        assert held is not None
        paused = state.as_project(held.regions).pause.phase == "PAUSED"
        how = {"head": held.state_hash, **how}
        document = self.people.document(
            "CONTROL_RESUMED" if paused else "CONTROL_PAUSED", {"reason": "a story"}, project=project, **how
        )
        return self.people.item(self._now(document))

    def command(self, name: str, transition: str, inputs: dict[str, Any], project: str = CLUSTER) -> ProposalItem:
        """A command on @cluster, or on another project, as this node has applied it."""
        held = self.node(name).machine.project(project)
        assert held is not None
        document = self.people.document(transition, inputs, project=project, head=held.state_hash)
        return self.people.item(self._now(document))

    def _now(self, document: dict[str, Any]) -> dict[str, Any]:
        """Set the signers' clock to the current virtual time."""
        clock = self.live()[0].clock
        self.serial += 1
        self.people.now_ms = clock.wall_us() // 1000
        return {**document, "hlc": str(self.people.next_hlc("@none")._replace(counter=self.serial))}

    def converge(self) -> str:
        """Wait until every live node has applied the same entry. Returns their common hash."""
        leader = self.leading()
        self.run_until(lambda: {host.raft.applied_index for host in self.live()} == {leader.raft.last_index})
        hashes = {host.node.machine.cluster_hash for host in self.live()}
        assert len(hashes) == 1, {host.name: host.node.machine.cluster_hash for host in self.live()}
        return hashes.pop()

    def records(self, name: str, project: str = DEFAULT_PROJECT) -> list[bytes]:
        return list(self.node(name).store.wal(project, 0, 1_000))

    def __exit__(self, *_: object) -> None:
        super().__exit__()
        exits.disarm_failpoints()


def with_voting(people: Solo, names: Sequence[str]) -> genesis.Genesis:
    """A genesis in which each of these nodes has its own key, as `swoosh init` makes it."""
    people.keys |= {name: key_of(name) for name in names}
    principals = {name: principal.format_principal(people.keys[name].public_key().public_bytes_raw()) for name in names}
    others = [each for each in people.genesis.identities if each.name not in principals]
    nodes = [genesis.GenesisIdentity(name, who, NODE_ROLES) for name, who in principals.items()]
    return msgspec.structs.replace(people.genesis, identities=(*others, *nodes))


def restart(group: Group, name: str, build: Chart) -> NodeHost:
    """Restart a node with a build that has these charts."""
    host = group.host(name)
    host.kill()
    host.chart = build
    host.start()
    group.run(1.0)
    return host


def activation(group: Group, host: NodeHost, chart: Chart) -> ProposalItem:
    """A signed CHART_ACTIVATED for this chart, which lists all nodes as supporting it."""
    inputs = {"chart_hash": chart.hash, "version": chart.version, "supported_by": group.names}
    return group.command(host.name, "CHART_ACTIVATED", inputs)


def accepted(answer: Answer) -> Accepted:
    assert isinstance(answer, Accepted), answer
    return answer
