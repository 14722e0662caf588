"""Defines ``Context``, which holds what all parts of one simulated run share."""

import ssl
from dataclasses import dataclass, field

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from chaos.simulation.http import Server
from chaos.simulation.keyed_random import KeyedRandom
from chaos.simulation.log import EventLog
from chaos.simulation.network import Network
from chaos.simulation.plan import SKEW_MS, HttpFaultRates, Plan
from chaos.simulation.virtual_time import EPOCH_US, NodeClock, VirtualLoop
from chaos.workload.solo import next_build, the_chart
from cluster.directory.per_node_creation import KEY_ROLES
from cluster.security.node_key import NodeKey
from cluster.security.tls import PeerPortTlsContext
from swoosh import genesis as genesis_document
from swoosh.chart import Chart
from swoosh.client import Key
from swoosh.genesis import Genesis, GenesisIdentity
from swoosh.hashing import compute_raw_sha256
from swoosh.principal import NODE_ROLES

GRACE_MS = 3_000


@dataclass(kw_only=True)
class Context:
    """Holds a run's plan, its clock, its random numbers, its network, and the identity of its cluster."""

    plan: Plan
    loop: VirtualLoop
    clock: NodeClock
    """Clients and outside systems use this clock."""
    rng: KeyedRandom
    log: EventLog
    network: Network
    chart: Chart
    """Contains every version of the statechart that may become active."""
    genesis: Genesis
    cluster_id: str
    node_keys: dict[str, NodeKey]
    """Holds the key that is in each node's key file."""
    client_keys: dict[str, Key]
    """Holds the clients' keys by role, such as operator, admin and provider."""
    http_fault_rates: HttpFaultRates
    """Says what share of HTTP requests is currently lost or duplicated."""
    configurations: dict[int, tuple[str, ...]]
    """Holds each set of members so far, by the log index after which that set took effect."""
    next_members: tuple[str, ...] = ()
    """While an operator changes the members, this names the new members."""
    jumps: list[tuple[int, int]] = field(default_factory=list)
    """For each jump of all clocks, this holds their time after the jump and the size of the jump, in milliseconds."""
    servers: dict[str, Server] = field(default_factory=dict)
    """Holds the process of each node that is running."""
    peer_context: PeerPortTlsContext = field(default_factory=lambda: PeerPortTlsContext(ssl.PROTOCOL_TLS_SERVER))

    @property
    def names(self) -> tuple[str, ...]:
        """Return the names of all nodes, whether they are members or not."""
        return self.plan.names

    @property
    def members(self) -> tuple[str, ...]:
        """Return the newest set of members that any node has applied."""
        return self.configurations[max(self.configurations)]

    def convert_to_true_ms(self, shown_ms: int) -> int:
        """Return the true time at which all clocks showed ``shown_ms``."""
        return shown_ms - sum(size for after_ms, size in self.jumps if after_ms <= shown_ms)

    def get_members_at(self, index: int) -> tuple[str, ...]:
        """Return the members that had to commit the log entry with this index."""
        return self.configurations[max(seal for seal in self.configurations if seal < index)]


def make_context(plan: Plan, loop: VirtualLoop, log: EventLog) -> Context:
    """Return the context with which a run begins."""
    rng = KeyedRandom(plan.seed)
    node_keys = {name: derive_node_key(f"{plan.seed}/{name}") for name in plan.names}
    client_keys = {name: Key.from_seed(compute_raw_sha256(name.encode())) for name in KEY_ROLES}
    first = plan.names[: plan.nodes]
    nodes = [GenesisIdentity(name, node_keys[name].principal, NODE_ROLES) for name in first]
    clients = [GenesisIdentity(name, key.principal, KEY_ROLES[name]) for name, key in client_keys.items()]
    skew = {} if plan.max_skew_ms == SKEW_MS else {"max_skew_ms": plan.max_skew_ms}
    genesis = Genesis(
        nonce=f"{plan.seed:0{2 * genesis_document.NONCE_BYTES}x}"[-2 * genesis_document.NONCE_BYTES :],
        nodes=first,
        identities=(*nodes, *clients),
        settings={"auto_rejoin": plan.auto_rejoin, "license_grace_ms": GRACE_MS, **skew},
        chart_hash=the_chart().hash,
        insecure=False,
        created_ms=EPOCH_US // 1000,
    )
    return Context(
        plan=plan,
        loop=loop,
        clock=NodeClock(loop, lambda callback: callback()),
        rng=rng,
        log=log,
        network=Network(plan.names, loop, rng, plan.latency),
        chart=next_build(),
        genesis=genesis,
        cluster_id=genesis_document.cluster_id(genesis),
        node_keys=node_keys,
        client_keys=client_keys,
        http_fault_rates=plan.http,
        configurations={0: first},
    )


def derive_node_key(seed: str) -> NodeKey:
    """Return a node's key. The same seed always gives the same key."""
    return NodeKey.from_private_key(Ed25519PrivateKey.from_private_bytes(compute_raw_sha256(seed.encode())))
