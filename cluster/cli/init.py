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
from cluster.cli.errors import exit_on_storage_error, run_async_command
from cluster.cli.messages import exit_with_error, print_message
from cluster.cli.options import EXISTING_FILE, EXISTING_FOLDER
from cluster.cli.output import output_option, print_result
from cluster.config import Address, NodeConfig
from cluster.http.peer_app import LAST_LOG_INDEX_CALL
from cluster.integrity import restore, store_files
from cluster.integrity.restore import StateLoader
from cluster.network.node_list import NODE_LIST_FILE_NAME
from cluster.network.outbound import PeerHttpClient, UnreachableError
from cluster.network.peer_calls import IncompatiblePeerError
from cluster.network.ports import is_port_in_use
from cluster.providers.system import is_http_url
from cluster.runtime.clock import Clock, SystemClock, run_with_timeout
from cluster.runtime.durable import replace_file_atomically, sync_tree_to_disk
from cluster.runtime.paths import exists, is_dir
from cluster.runtime.randomness import Entropy, SystemEntropy
from cluster.security import certificates, secret_files
from cluster.security.secret_files import write_private_file
from cluster.security.tls import PeerName
from swoosh import canonical
from swoosh import genesis as genesis_document
from swoosh.client import Key, dns
from swoosh.genesis import Genesis, GenesisIdentity
from swoosh.limits import CLUSTER_SIZES
from swoosh.principal import NODE_ROLES
from swoosh.settings import tidal_schedule

PEER_PORT_OFFSET = 100
DEFAULT_WINDOWS = "tidal:60"
MAX_PORT = 65_535
_OPTIONS_REPLACED_BY_AT = ("nodes", "host", "base_port")
_OPTIONS_INVALID_WITH_RESTORE = ("windows", "beginning", "node")
PEER_QUERY_TIMEOUT_SECONDS = 3.0
CERTIFICATE_LIFETIME = timedelta(days=3650)
AUTHORITY_LIFETIME = 3 * CERTIFICATE_LIFETIME
CLOCK_SKEW_ALLOWANCE = timedelta(days=1)
LICENSE_LIFETIME_MS = 365 * 24 * 3600 * 1000

KEY_ROLES: dict[str, tuple[str, ...]] = {
    "admin": ("admin",),
    "operator": ("operator",),
    "policy": ("policy",),
    "proposer": ("proposer:*",),
    **{f"agent-{number}": ("agent", "provider:agent") for number in (1, 2, 3)},
    **{f"elector-{number}": ("elector",) for number in (1, 2, 3)},
    "provider": ("provider:*",),
}
KEYS_REGENERATED_ON_RESTORE = ("admin", "provider")
"""Names the keys that are newly generated when a cluster is restored from the state of an earlier cluster."""


@dataclass(frozen=True, slots=True)
class Plan:
    """Describes the cluster that `swoosh init` creates.

    Node i, counting from 1, serves callers on port ``base_port`` + i, and serves the other nodes on a port that is 100
    higher. If ``at`` gives the address of each node, the nodes use those addresses instead, and listen on all their
    interfaces.
    """

    nodes: int
    host: str = "127.0.0.1"
    base_port: int = 8100
    at: tuple[Address, ...] = ()
    settings: Mapping[str, Any] = field(default_factory=dict)
    insecure: bool = False
    replaces: str = ""
    """Holds the URL of the running WHOOSH that the new cluster will replace.

    That WHOOSH keeps serving its callers at first.
    """
    people: Mapping[str, tuple[str, ...]] = field(default_factory=lambda: KEY_ROLES)
    """Maps the name of each person or program that gets a signing key to the roles of that key."""
    private: bool = False
    """Says whether only admins and invited keys may read from the cluster."""

    def compute_node_addresses(self) -> dict[str, tuple[Address, Address]]:
        """Map each node's id to the HTTP address and the peer address at which others reach it."""
        numbers = range(1, self.nodes + 1)
        places = self.at or tuple((self.host, self.base_port + number) for number in numbers)
        return {
            f"node-{number}": ((host, port), (host, port + PEER_PORT_OFFSET))
            for number, (host, port) in zip(numbers, places, strict=True)
        }

    def get_listen_address(self, address: Address) -> Address:
        """Return the address on which a node must listen so that others can reach it at ``address``."""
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
    default=DEFAULT_WINDOWS,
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
    type=EXISTING_FILE,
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
    "--from-store",
    type=EXISTING_FOLDER,
    help="Begin with the state that a node of a lost cluster left in this directory.",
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
    source = _choose_restore_source(context, from_snapshot, from_store)
    if (beginning is None) != (node is None):
        raise click.UsageError("--genesis and --node must be given together")
    if beginning is not None and node is not None:
        _create_node_store_from_genesis(directory, beginning, node)
        return
    if at and any(
        context.get_parameter_source(name) is ParameterSource.COMMANDLINE for name in _OPTIONS_REPLACED_BY_AT
    ):
        raise click.UsageError(
            "--at says how many nodes there are and where: leave out --nodes, --host and --base-port"
        )
    places = parse_node_addresses(at)
    if replaces and not is_http_url(replaces):
        raise click.BadParameter(f"--replaces: expected http(s)://host[:port], got {replaces[:80]!r}")
    where = (len(places) or int(nodes), host, base_port, places)
    settings = parse_window_settings(windows) | ({"council_plan": "brief"} if replaces and not source else {})
    plan = Plan(*where, settings, insecure_signers, replaces)
    with exit_on_storage_error():
        cluster = create(directory, plan, SystemClock(), SystemEntropy(), source)
    rows = [(each["id"], each["http"], each["peer"]) for each in cluster["nodes"]]
    print_result(output, cluster, ("NODE", "HTTP", "PEER"), rows)
    if "origin" in cluster:
        print_message(f"Restored the state of {cluster['origin']['cluster_id']}: {cluster['origin']['known']}.")
        _print_statechart_upgrade_advice(directory)
    print_message(f"Made {cluster['cluster_id']} in {directory}. Start each node:")
    for each in cluster["nodes"]:
        print_message(f"  swoosh serve --config {quote(str(directory / each['config']))}")
    if replaces and source:
        admin = quote(str(directory / "keys" / "admin.pem"))
        print_message(f"To let WHOOSH answer at first: swoosh rollout switch all legacy --key {admin}")
    if insecure_signers:
        print_message("INSECURE: this cluster accepts unsigned proposals. Never for production.")
    taken = [
        config.format_address(each)
        for pair in plan.compute_node_addresses().values()
        for each in pair
        if is_port_in_use(each)
    ]
    if taken:
        print_message(
            f"WARNING: another program uses {', '.join(taken)}, so nodes with these addresses cannot start. Stop it, "
            f"or remove {directory} and choose other ports with {'--at' if at else '--base-port'}."
        )


def _print_statechart_upgrade_advice(directory: Path) -> None:
    """Tell the operator how to upgrade if the restored cluster in ``directory`` uses an outdated statechart.

    The older statechart stays active until that upgrade.
    """
    newest, genesis = (
        config.packaged_chart(),
        genesis_document.decode_genesis((directory / "genesis.json").read_bytes()),
    )
    if genesis.chart_hash != newest.hash and (active := newest.find_by_hash(genesis.chart_hash)):
        print_message(
            f"It runs the older statechart {active.version}, without the features of statechart {newest.version}. Once "
            f"the nodes run: swoosh upgrade activate --key {quote(str(directory / 'keys' / 'admin.pem'))}"
        )


def _choose_restore_source(
    context: click.Context, from_snapshot: Path | None, from_store: Path | None
) -> StateLoader | None:
    """Return a function that loads an earlier cluster's state from the path of --from-snapshot or --from-store.

    Return None if neither option is given.
    """
    given = [
        name
        for name in _OPTIONS_INVALID_WITH_RESTORE
        if context.get_parameter_source(name) is ParameterSource.COMMANDLINE
    ]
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
    """Create all files of a cluster in ``directory``, and return the content of ``cluster.json``.

    If ``source`` is given, the cluster starts with the earlier state that ``source`` loads.

    After an error, the files written so far are deleted.

    Raises:
        FileExistsError: The directory is not empty.
        OSError: A file cannot be written.
        CorruptDataError: The state cannot be restored.
    """
    directory.mkdir(parents=True, exist_ok=True)
    if any(directory.iterdir()):
        raise FileExistsError(f"{directory} is not empty; a cluster is made in a new directory")
    try:
        return _write_cluster_files(directory, plan, clock, entropy, source)
    except BaseException:
        for path in directory.iterdir():
            (shutil.rmtree if is_dir(path) else Path.unlink)(path)
        raise


def _write_cluster_files(
    directory: Path, plan: Plan, clock: Clock, entropy: Entropy, source: StateLoader | None
) -> dict[str, Any]:
    chart, addresses = config.packaged_chart(), plan.compute_node_addresses()
    earlier = None if source is None else source(directory / "restoring", chart)
    node_keys = {node: Key.generate() for node in addresses}
    keys = {name: Key.generate() for name in (plan.people if earlier is None else KEYS_REGENERATED_ON_RESTORE)}
    genesis = Genesis(
        nonce=entropy.generate_token_bytes(genesis_document.NONCE_BYTES).hex(),
        nodes=tuple(addresses),
        identities=(
            *(GenesisIdentity(name, key.principal, NODE_ROLES) for name, key in node_keys.items()),
            *(GenesisIdentity(name, key.principal, plan.people[name]) for name, key in keys.items()),
        ),
        settings=dict(plan.settings),
        chart_hash=chart.hash if earlier is None else earlier.chart_hash,
        insecure=plan.insecure,
        created_ms=clock.wall_us() // 1000,
        origin=msgspec.UNSET if earlier is None else earlier.origin,
        routes="legacy" if plan.replaces and earlier is None else msgspec.UNSET,
    )
    cluster_id = genesis_document.cluster_id(genesis)
    _write_new_file(directory / ".gitignore", b"*\n")  # keeps the private keys out of git if this is in a checkout
    _write_new_file(directory / "genesis.json", genesis_document.encode(genesis))
    license = sign_development_license(keys["provider"], cluster_id, genesis.created_ms)
    _write_new_file(directory / "license.json", canonical.encode(license))
    (directory / "keys").mkdir(mode=0o700)
    for name, key in keys.items():
        write_private_file(directory / "keys" / f"{name}.pem", key.pem())
    _write_node_directories(directory, cluster_id, plan, node_keys, clock)
    homes = [config.load_config(directory / node / "swoosh.toml", {}) for node in addresses]
    if earlier is None:
        for settings in homes:
            store_files.create_store(settings, genesis, chart, entropy)
    else:
        restore.create_restored_stores(homes, earlier, genesis, chart, entropy, clock.wall_us())
    cluster = build_cluster_summary(cluster_id, addresses)
    if earlier is not None:
        origin = earlier.origin
        cluster["origin"] = {
            "cluster_id": genesis_document.cluster_id(origin.genesis),
            "index": origin.index,
            "cluster_hash": origin.cluster_hash,
            "known": earlier.completeness,
        }
    _write_new_file(directory / NODE_LIST_FILE_NAME, canonical.encode(cluster))
    sync_tree_to_disk(directory)
    return cluster


# --- one node elsewhere -----------------------------------------------------------------------------------------------


def _create_node_store_from_genesis(home: Path, beginning: Path, node: str) -> None:
    try:
        settings = config.load_config(home / "swoosh.toml")
        if settings.node_id != node:
            exit_with_error(f"{home} is the directory of {settings.node_id}, not of {node}")
        if not exists(settings.genesis_path):
            _write_new_file(settings.genesis_path, beginning.read_bytes())
        genesis, chart = settings.load_genesis(), config.packaged_chart()
        if genesis.origin:
            exit_with_error(
                "this cluster was restored: bring the node's whole directory here, with the store that init made"
            )
        if genesis_document.encode(genesis) != beginning.read_bytes():
            exit_with_error(f"{beginning} is not the genesis that {home / 'swoosh.toml'} names")
        if set(settings.members) != set(genesis.nodes):
            exit_with_error(
                f"members: {sorted(settings.members)}, but the genesis names {sorted(genesis.nodes)}. If the members "
                "have changed, make the store with swoosh serve --rejoin"
            )
        run_async_command(_exit_if_cluster_has_started(settings, SystemClock()))
        store_files.create_store(settings, genesis, chart, SystemEntropy())
    except (config.Misconfigured, OSError) as error:
        exit_with_error(str(error))
    file = quote(str(home / "swoosh.toml"))
    print_message(f"Made the store of {node}.{settings.cluster_id}. Start it: swoosh serve --config {file}")


async def _exit_if_cluster_has_started(settings: NodeConfig, clock: Clock) -> None:
    """End the command if another member's log shows that the cluster has already started.

    The log of a cluster that has not started has only one entry.
    """
    peers = PeerHttpClient(settings.load_peer_credentials(), settings.cluster_id, settings.members)
    try:
        for peer in sorted(settings.members.keys() - {settings.node_id}):
            host, _ = settings.members[peer]
            await dns.wait_for_first_answer(host)
            try:
                last = await run_with_timeout(
                    clock, PEER_QUERY_TIMEOUT_SECONDS, LAST_LOG_INDEX_CALL.send_to_peer(peers, peer, "")
                )
            except IncompatiblePeerError as error:
                exit_with_error(f"{error}; cannot tell whether the cluster has started")
            except (UnreachableError, TimeoutError):
                print_message(
                    dns.add_lookup_problem(f"{peer} does not answer; assuming that it has not started either", host)
                )
                continue
            if last > 1:
                exit_with_error(
                    f"the cluster has started: the log of {peer} has {last} entries. {settings.node_id} may have voted "
                    "in it. Use swoosh serve --rejoin, then swoosh member replace"
                )
    finally:
        await peers.close()


# --- what a cluster is made of ----------------------------------------------------------------------------------------


def sign_development_license(
    provider: Key, cluster_id: str, now_ms: int, life_ms: int = LICENSE_LIFETIME_MS
) -> dict[str, Any]:
    """Build a development license for a cluster, and sign it with the key ``provider``.

    The license has the form of a signed fact, which each node's built-in license provider reports to the cluster.
    """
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
    """Write a fresh development license for the cluster in ``directory``, which `swoosh init` has made."""
    provider = Key.load(directory / "keys" / "provider.pem")
    license = sign_development_license(provider, cluster_id, clock.wall_us() // 1000)
    (directory / "license.json").write_bytes(canonical.encode(license))


def _write_node_directories(
    directory: Path, cluster_id: str, plan: Plan, node_keys: Mapping[str, Key], clock: Clock
) -> None:
    addresses = plan.compute_node_addresses()
    now = datetime.fromtimestamp(clock.wall_us() // 1_000_000, UTC)
    begin = now - CLOCK_SKEW_ALLOWANCE
    authority = certificates.create_certificate_authority(
        cluster_id, not_before=begin, not_after=now + AUTHORITY_LIFETIME
    )
    certificates.write_authority_files(directory, authority)
    members = {node: peer for node, (_, peer) in addresses.items()}
    identity, offline = secret_files.generate_age_identity()
    write_private_file(directory / "offline.key", identity)
    for node, (http, peer) in addresses.items():
        home = directory / node
        home.mkdir(mode=0o700)
        name = PeerName(node, cluster_id)
        certificate = certificates.issue_node_certificate(
            authority, name, not_before=begin, not_after=now + CERTIFICATE_LIFETIME
        )
        credentials = certificates.write_node_certificates(home, authority.certificate, certificate)
        write_node_secrets(
            home, [offline], {config.TLS_KEY_FILE_NAME: credentials.key, "node.pem.age": node_keys[node].pem()}
        )
        text = config.render_config_file(
            node=node,
            cluster_id=cluster_id,
            http=plan.get_listen_address(http),
            peer=plan.get_listen_address(peer),
            members=members,
            insecure=plan.insecure,
            replaces=plan.replaces,
            private=plan.private,
        )
        _write_new_file(home / "swoosh.toml", text.encode())


def write_node_secrets(home: Path, offline: Sequence[str], plain: Mapping[str, bytes]) -> None:
    """Create an age identity in the node's directory ``home``.

    Write each secret in ``plain`` to a file there, encrypted for that identity and for the ``offline`` recipients.
    """
    identity, recipient = secret_files.generate_age_identity()
    write_private_file(home / "age.key", identity)
    _write_new_file(home / "recipients.txt", "\n".join(["# this node", recipient, "# offline", *offline, ""]).encode())
    for name, content in plain.items():
        write_private_file(home / name, secret_files.encrypt_for_recipients(content, [recipient, *offline]))


def build_cluster_summary(cluster_id: str, addresses: Mapping[str, tuple[Address, Address]]) -> dict[str, Any]:
    """Build the content of ``cluster.json``."""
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


def parse_node_addresses(at: tuple[str, ...]) -> tuple[Address, ...]:
    """Parse the addresses in ``--at``, one per node.

    Raises:
        click.BadParameter: An address or the number of nodes is not valid, or two nodes need the same port.
    """
    places = tuple(config.parse_address(text) for text in at if config.is_host_and_port(text))
    if len(places) < len(at) or any(not 0 < port <= MAX_PORT - PEER_PORT_OFFSET for _, port in places):
        raise click.BadParameter(f"--at: expected HOST:PORT with a port up to {MAX_PORT - PEER_PORT_OFFSET}; got {at}")
    if at and len(at) not in CLUSTER_SIZES:
        raise click.BadParameter(f"--at: {len(at)} nodes; a cluster has {', '.join(map(str, CLUSTER_SIZES))}")
    if len({(host, port + offset) for host, port in places for offset in (0, PEER_PORT_OFFSET)}) < 2 * len(at):
        raise click.BadParameter(f"--at: two nodes need the same port; each takes PORT and PORT + {PEER_PORT_OFFSET}")
    return places


def parse_window_settings(text: str) -> dict[str, Any]:
    """Convert the value of ``--windows`` to the settings that differ from the defaults.

    Raises:
        click.BadParameter: The value is not valid.
    """
    kind, _, seconds = text.partition(":")
    if text in ("always_open", "backbeat"):
        return {"window_source": text}
    if kind == "tidal" and seconds.isascii() and seconds.isdecimal() and 1 <= int(seconds) <= 86_400:
        return {"window_source": "tidal", "tidal_schedule": tidal_schedule(int(seconds) * 1000)}
    raise click.BadParameter("--windows: expected tidal:SECONDS (1 to 86400), always_open or backbeat")


def _write_new_file(path: Path, data: bytes) -> None:
    with replace_file_atomically(path) as draft:
        draft.write_bytes(data)
