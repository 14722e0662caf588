"""``swoosh init``: creates a ready cluster in a directory, or one node's first store on its own machine.

``serve`` never creates a store: a node that lost its store has forgotten its votes, and a new store would hide that.
``init`` overwrites nothing: a cluster's directory must be new or empty, and a node that has a store gets no other.

    DIR/cluster.json genesis.json license.json     names and addresses; the first state; a development license
    DIR/ca.crt ca.key                              the cluster's own authority; keep the key off the nodes
    DIR/<node>/swoosh.toml age.key recipients.txt  one node: configuration, the identity that decrypts its secrets,
    DIR/<node>/*.age *.crt                         its signing key and certificate key, encrypted; certificates
    DIR/<node>/store/ witness                      its store, with only the genesis state
    DIR/keys/*.pem                                 keys of people and programs
    DIR/offline.key                                decrypts every secret too: move it off the machine to a safe place

With ``--from-snapshot`` or ``--from-store``, the stores hold the state of an earlier cluster (cluster/integrity/
restore.py). Its people and programs keep their keys; DIR/keys has only a new admin's, and the one that signed the
development license.

With ``--genesis FILE --node ID``, DIR is one node's directory as above without ``store/`` and ``witness``, and these
two are created. This works only before the cluster has started. Once a member has entries in its log, a node without a
store may have forgotten votes, and must return with ``serve --rejoin``.
"""

from __future__ import annotations

import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from shlex import quote
from typing import Any

import click
import msgspec
from click.core import ParameterSource

from cluster import config
from cluster.cli.errors import in_one_line, run
from cluster.cli.messages import fail, say
from cluster.cli.options import FILE, FOLDER
from cluster.cli.output import output_option, show
from cluster.config import Address, Config
from cluster.http.peer_app import LOG
from cluster.integrity import restore, store_files
from cluster.integrity.restore import StateLoader
from cluster.network.node_list import SUMMARY
from cluster.network.outbound import PeerHttp, Unreachable
from cluster.network.peer_calls import Misunderstood
from cluster.network.ports import is_taken
from cluster.providers.system import is_http_url
from cluster.runtime.clock import Clock, SystemClock, within
from cluster.runtime.durable import new_file, sync_tree
from cluster.runtime.randomness import Entropy, SystemEntropy
from cluster.security import certificates, secret_files
from cluster.security.secret_files import write_private
from cluster.security.tls import PeerName
from swoosh import canonical
from swoosh import genesis as genesis_document
from swoosh.client import Key
from swoosh.genesis import Genesis, Registered
from swoosh.limits import CLUSTER_SIZES
from swoosh.principal import NODE_ROLES
from swoosh.settings import tidal_schedule

PEER_PORT_OFFSET = 100
WINDOWS = "tidal:60"
PORT_MAX = 65_535
_SAID_BY_AT = ("nodes", "host", "base_port")
_NOT_RESTORED = ("windows", "beginning", "node")
ASK_SECONDS = 3.0
CERTIFICATE_LIFE = timedelta(days=3650)
AUTHORITY_LIFE = 3 * CERTIFICATE_LIFE
CLOCK_SLACK = timedelta(days=1)
LICENSE_LIFE_MS = 365 * 24 * 3600 * 1000

KEY_ROLES: dict[str, tuple[str, ...]] = {
    "admin": ("admin",),
    "operator": ("operator",),
    "policy": ("policy",),
    "proposer": ("proposer:*",),
    **{f"agent-{number}": ("agent", "provider:agent") for number in (1, 2, 3)},
    **{f"elector-{number}": ("elector",) for number in (1, 2, 3)},
    "provider": ("provider:*",),
}
RESTORED_KEYS = ("admin", "provider")
"""The keys that a restored cluster gets anew."""


@dataclass(frozen=True, slots=True)
class Plan:
    """The cluster to create. Node i (from 1) serves callers on port ``base_port`` + i, and members 100 ports above.

    If ``at`` gives the address of each node, the nodes use these addresses and listen on all their interfaces.
    """

    nodes: int
    host: str = "127.0.0.1"
    base_port: int = 8100
    at: tuple[Address, ...] = ()
    settings: Mapping[str, Any] = field(default_factory=dict)
    insecure: bool = False
    replaces: str = ""
    """The URL of a running WHOOSH, which answers its callers at first."""
    people: Mapping[str, tuple[str, ...]] = field(default_factory=lambda: KEY_ROLES)
    """{name: roles} of the people and programs that get a key."""
    private: bool = False
    """Only admins and invited keys may read."""

    def addresses(self) -> dict[str, tuple[Address, Address]]:
        """{node id: (http, peer)}, the addresses at which others reach the nodes."""
        numbers = range(1, self.nodes + 1)
        places = self.at or tuple((self.host, self.base_port + number) for number in numbers)
        return {
            f"node-{number}": ((host, port), (host, port + PEER_PORT_OFFSET))
            for number, (host, port) in zip(numbers, places, strict=True)
        }

    def listens(self, address: Address) -> Address:
        """The address to listen on for a node that others reach at ``address``."""
        return ("", address[1]) if self.at else address


@click.command(epilog="Example: swoosh init my-cluster --nodes 3")
@click.argument("directory", type=click.Path(file_okay=False, path_type=Path))
@click.option(
    "--nodes",
    type=click.Choice([str(size) for size in CLUSTER_SIZES]),
    default="3",
    show_default=True,
    help="How many nodes the cluster has. `swoosh member change` changes that later.",
)
@click.option(
    "--base-port",
    type=click.IntRange(1, 65_000),
    default=8100,
    show_default=True,
    help="Node 1 listens on this port plus 1, node 2 on this port plus 2, and so on.",
)
@click.option("--host", default="127.0.0.1", show_default=True, help="Where the nodes listen and find each other.")
@click.option(
    "--at",
    multiple=True,
    metavar="HOST:PORT",
    help="The address at which a node serves callers. Give it once for each node, instead of --nodes, --host and "
    "--base-port. The nodes talk to each other on PORT + 100.",
)
@click.option(
    "--windows",
    default=WINDOWS,
    show_default=True,
    help="What defines the time windows of councils: tidal:SECONDS, always_open, or backbeat.",
)
@click.option("--insecure-signers", is_flag=True, help="Development only: unknown signers may propose without signing.")
@click.option(
    "--replaces",
    default="",
    metavar="URL",
    help="A running WHOOSH that this cluster will replace. It answers its callers until `swoosh rollout switch`.",
)
@click.option(
    "--genesis",
    "beginning",
    type=FILE,
    help="With --node: create only that node's store, from this genesis.json. DIRECTORY must have the node's "
    "swoosh.toml, key and certificate.",
)
@click.option("--node", help="With --genesis: which node.")
@click.option(
    "--from-snapshot",
    type=click.Path(exists=True, path_type=Path),
    help="Begin with the state in this backup, or in this snapshot's directory.",
)
@click.option(
    "--from-store", type=FOLDER, help="Begin with the state that a node of a lost cluster left in this directory."
)
@output_option
@click.pass_context
def init(
    context: click.Context,
    directory: Path,
    nodes: str,
    base_port: int,
    host: str,
    at: tuple[str, ...],
    windows: str,
    insecure_signers: bool,
    replaces: str,
    beginning: Path | None,
    node: str | None,
    from_snapshot: Path | None,
    from_store: Path | None,
    output: str,
) -> None:
    """Create a cluster in DIRECTORY, ready for `swoosh serve`."""
    source = _source(context, from_snapshot, from_store)
    if (beginning is None) != (node is None):
        raise click.UsageError("--genesis and --node must be given together")
    if beginning is not None and node is not None:
        _make_first_store(directory, beginning, node)
        return
    if at and any(context.get_parameter_source(name) is ParameterSource.COMMANDLINE for name in _SAID_BY_AT):
        raise click.UsageError(
            "--at says how many nodes there are and where: leave out --nodes, --host and --base-port"
        )
    places = places_of(at)
    if replaces and not is_http_url(replaces):
        raise click.BadParameter(f"--replaces: expected http(s)://host[:port], got {replaces[:80]!r}")
    where = (len(places) or int(nodes), host, base_port, places)
    plan = Plan(*where, window_settings(windows), insecure_signers, replaces)
    with in_one_line():
        cluster = create(directory, plan, SystemClock(), SystemEntropy(), source)
    rows = [(each["id"], each["http"], each["peer"]) for each in cluster["nodes"]]
    show(output, cluster, ("NODE", "HTTP", "PEER"), rows)
    if "origin" in cluster:
        say(f"Restored the state of {cluster['origin']['cluster_id']}: {cluster['origin']['known']}.")
    say(f"Made {cluster['cluster_id']} in {directory}. Start each node:")
    for each in cluster["nodes"]:
        say(f"  swoosh serve --config {quote(str(directory / each['config']))}")
    if replaces and source:
        admin = quote(str(directory / "keys" / "admin.pem"))
        say(f"To let WHOOSH answer at first: swoosh rollout switch all legacy --key {admin}")
    if insecure_signers:
        say("INSECURE: this cluster accepts unsigned proposals. Never for production.")
    taken = [config.format_address(each) for pair in plan.addresses().values() for each in pair if is_taken(each)]
    if taken:
        say(
            f"WARNING: another program uses {', '.join(taken)}, so nodes with these addresses cannot start. Stop it, "
            f"or remove {directory} and choose other ports with {'--at' if at else '--base-port'}."
        )


def _source(context: click.Context, from_snapshot: Path | None, from_store: Path | None) -> StateLoader | None:
    """The earlier cluster whose state is asked for, if any."""
    given = [name for name in _NOT_RESTORED if context.get_parameter_source(name) is ParameterSource.COMMANDLINE]
    if (from_snapshot or from_store) and (given or (from_snapshot and from_store)):
        raise click.UsageError(
            "give only one of --from-snapshot and --from-store, and leave out --windows (the settings are "
            "restored) and --genesis"
        )
    if from_store is not None:
        return partial(restore.load_from_store, from_store)
    return None if from_snapshot is None else partial(restore.load_from_snapshot, from_snapshot)


def create(
    directory: Path, plan: Plan, clock: Clock, entropy: Entropy, source: StateLoader | None = None
) -> dict[str, Any]:
    """Create all files of a cluster, with the state from ``source`` if it is given. Returns the content of
    ``cluster.json``. After an error, nothing is left.

    Raises:
        FileExistsError: the directory is not empty.
        OSError: something cannot be written.
        Corrupt: the state cannot be restored.
    """
    directory.mkdir(parents=True, exist_ok=True)
    if any(directory.iterdir()):
        raise FileExistsError(f"{directory} is not empty; a cluster is made in a new directory")
    try:
        return _create(directory, plan, clock, entropy, source)
    except BaseException:
        for path in directory.iterdir():
            (shutil.rmtree if path.is_dir() else Path.unlink)(path)
        raise


def _create(directory: Path, plan: Plan, clock: Clock, entropy: Entropy, source: StateLoader | None) -> dict[str, Any]:
    chart, addresses = config.packaged_chart(), plan.addresses()
    earlier = None if source is None else source(directory / "restoring", chart)
    node_keys = {node: Key.generate() for node in addresses}
    keys = {name: Key.generate() for name in (plan.people if earlier is None else RESTORED_KEYS)}
    genesis = Genesis(
        nonce=entropy.token(genesis_document.NONCE_BYTES).hex(),
        nodes=tuple(addresses),
        identities=(
            *(Registered(name, key.principal, NODE_ROLES) for name, key in node_keys.items()),
            *(Registered(name, key.principal, plan.people[name]) for name, key in keys.items()),
        ),
        settings=dict(plan.settings),
        chart_hash=chart.hash if earlier is None else earlier.chart_hash,
        insecure=plan.insecure,
        created_ms=clock.wall_us() // 1000,
        origin=msgspec.UNSET if earlier is None else earlier.origin,
        routes="legacy" if plan.replaces and earlier is None else msgspec.UNSET,
    )
    cluster_id = genesis_document.cluster_id(genesis)
    _write(directory / ".gitignore", b"*\n")  # keeps the private keys out of git if this is in a checkout
    _write(directory / "genesis.json", genesis_document.encode(genesis))
    license = development_license(keys["provider"], cluster_id, genesis.created_ms)
    _write(directory / "license.json", canonical.encode(license))
    (directory / "keys").mkdir(mode=0o700)
    for name, key in keys.items():
        write_private(directory / "keys" / f"{name}.pem", key.pem())
    _write_nodes(directory, cluster_id, plan, node_keys, clock)
    homes = [config.load(directory / node / "swoosh.toml", {}) for node in addresses]
    if earlier is None:
        for settings in homes:
            store_files.create_store(settings, genesis, chart, entropy)
    else:
        restore.create_restored_stores(homes, earlier, genesis, chart, entropy, clock.wall_us())
    cluster = summary(cluster_id, addresses)
    if earlier is not None:
        origin = earlier.origin
        cluster["origin"] = {
            "cluster_id": genesis_document.cluster_id(origin.genesis),
            "index": origin.index,
            "cluster_hash": origin.cluster_hash,
            "known": earlier.completeness,
        }
    _write(directory / SUMMARY, canonical.encode(cluster))
    sync_tree(directory)
    return cluster


# --- one node elsewhere -----------------------------------------------------------------------------------------------


def _make_first_store(home: Path, beginning: Path, node: str) -> None:
    try:
        settings = config.load(home / "swoosh.toml")
        if settings.node_id != node:
            fail(f"{home} is the directory of {settings.node_id}, not of {node}")
        if not settings.genesis_path.exists():
            _write(settings.genesis_path, beginning.read_bytes())
        genesis, chart = settings.genesis(), config.packaged_chart()
        if genesis.origin:
            fail("this cluster was restored: bring the node's whole directory here, with the store that init made")
        if genesis_document.encode(genesis) != beginning.read_bytes():
            fail(f"{beginning} is not the genesis that {home / 'swoosh.toml'} names")
        if set(settings.members) != set(genesis.nodes):
            fail(
                f"members: {sorted(settings.members)}, but the genesis names {sorted(genesis.nodes)}. If the members "
                "have changed, make the store with swoosh serve --rejoin"
            )
        run(_check_nothing_began(settings, SystemClock()))
        store_files.create_store(settings, genesis, chart, SystemEntropy())
    except (config.Misconfigured, OSError) as error:
        fail(str(error))
    file = quote(str(home / "swoosh.toml"))
    say(f"Made the store of {node}.{settings.cluster_id}. Start it: swoosh serve --config {file}")


async def _check_nothing_began(settings: Config, clock: Clock) -> None:
    """Make sure that no other member has started, from the length of its log. An unused log has one entry."""
    peers = PeerHttp(settings.credentials(), settings.cluster_id, settings.members)
    try:
        for peer in sorted(settings.members.keys() - {settings.node_id}):
            try:
                last = await within(clock, ASK_SECONDS, LOG.ask(peers, peer, ""))
            except Misunderstood as error:
                fail(f"{error}; cannot tell whether the cluster has started")
            except (Unreachable, TimeoutError):
                say(f"{peer} does not answer; assuming that it has not started either")
                continue
            if last > 1:
                fail(
                    f"the cluster has started: the log of {peer} has {last} entries. {settings.node_id} may have voted "
                    "in it. Use swoosh serve --rejoin, then swoosh member replace"
                )
    finally:
        await peers.close()


# --- what a cluster is made of ----------------------------------------------------------------------------------------


def development_license(provider: Key, cluster_id: str, now_ms: int, life_ms: int = LICENSE_LIFE_MS) -> dict[str, Any]:
    """A development license: a fact signed by the provider, which a node's built-in license provider repeats."""
    until = now_ms + life_ms
    fact = {
        "kind": "license",
        "subject": cluster_id,
        "observed_at": now_ms,
        "seq": 0,
        "expires_at": until,
        "body": {"license_id": "development", "status": "active", "valid_until": until},
        "provider": provider.principal,
    }
    return provider.sign_fact(fact, cluster_id)


def renew_license(directory: Path, cluster_id: str, clock: Clock) -> None:
    """Give the cluster in a directory that ``create`` made a fresh development license."""
    provider = Key.load(directory / "keys" / "provider.pem")
    license = development_license(provider, cluster_id, clock.wall_us() // 1000)
    (directory / "license.json").write_bytes(canonical.encode(license))


def _write_nodes(directory: Path, cluster_id: str, plan: Plan, node_keys: Mapping[str, Key], clock: Clock) -> None:
    addresses = plan.addresses()
    now = datetime.fromtimestamp(clock.wall_us() // 1_000_000, UTC)
    begin = now - CLOCK_SLACK
    authority = certificates.make_authority(cluster_id, not_before=begin, not_after=now + AUTHORITY_LIFE)
    certificates.write_authority(directory, authority)
    members = {node: peer for node, (_, peer) in addresses.items()}
    identity, offline = secret_files.new_identity()
    write_private(directory / "offline.key", identity)
    for node, (http, peer) in addresses.items():
        home = directory / node
        home.mkdir(mode=0o700)
        name = PeerName(node, cluster_id)
        certificate = certificates.make_node(authority, name, not_before=begin, not_after=now + CERTIFICATE_LIFE)
        credentials = certificates.write_node(home, authority.certificate, certificate)
        write_secrets(home, [offline], {config.TLS_KEY: credentials.key, "node.pem.age": node_keys[node].pem()})
        text = config.render(
            node=node,
            cluster_id=cluster_id,
            http=plan.listens(http),
            peer=plan.listens(peer),
            members=members,
            insecure=plan.insecure,
            replaces=plan.replaces,
            private=plan.private,
        )
        _write(home / "swoosh.toml", text.encode())


def write_secrets(home: Path, offline: Sequence[str], plain: Mapping[str, bytes]) -> None:
    """Create the node's identity, and encrypt its secrets for it and for the offline recipients."""
    identity, recipient = secret_files.new_identity()
    write_private(home / "age.key", identity)
    _write(home / "recipients.txt", "\n".join(["# this node", recipient, "# offline", *offline, ""]).encode())
    for name, content in plain.items():
        write_private(home / name, secret_files.seal(content, [recipient, *offline]))


def summary(cluster_id: str, addresses: Mapping[str, tuple[Address, Address]]) -> dict[str, Any]:
    """The content of ``cluster.json``."""
    nodes = [
        {
            "id": node,
            "http": f"http://{config.format_address(http)}",
            "peer": config.format_address(peer),
            "config": f"{node}/swoosh.toml",
        }
        for node, (http, peer) in addresses.items()
    ]
    return {"cluster_id": cluster_id, "nodes": nodes}


def places_of(at: tuple[str, ...]) -> tuple[Address, ...]:
    """The addresses in ``--at``, one per node.

    Raises:
        click.BadParameter: an address or the number of nodes is not valid, or two nodes need the same port.
    """
    places = tuple(config.parse_address(text) for text in at if config.is_address(text))
    if len(places) < len(at) or any(not 0 < port <= PORT_MAX - PEER_PORT_OFFSET for _, port in places):
        raise click.BadParameter(f"--at: expected HOST:PORT with a port up to {PORT_MAX - PEER_PORT_OFFSET}; got {at}")
    if at and len(at) not in CLUSTER_SIZES:
        raise click.BadParameter(f"--at: {len(at)} nodes; a cluster has {', '.join(map(str, CLUSTER_SIZES))}")
    if len({(host, port + offset) for host, port in places for offset in (0, PEER_PORT_OFFSET)}) < 2 * len(at):
        raise click.BadParameter(f"--at: two nodes need the same port; each takes PORT and PORT + {PEER_PORT_OFFSET}")
    return places


def window_settings(text: str) -> dict[str, Any]:
    """The settings for ``--windows``, as far as they differ from the defaults.

    Raises:
        click.BadParameter: the value is not valid.
    """
    kind, _, seconds = text.partition(":")
    if text in ("always_open", "backbeat"):
        return {"window_source": text}
    if kind == "tidal" and seconds.isascii() and seconds.isdecimal() and 1 <= int(seconds) <= 86_400:
        return {"window_source": "tidal", "tidal_schedule": tidal_schedule(int(seconds) * 1000)}
    raise click.BadParameter("--windows: expected tidal:SECONDS (1 to 86400), always_open or backbeat")


def _write(path: Path, data: bytes) -> None:
    with new_file(path) as draft:
        draft.write_bytes(data)
