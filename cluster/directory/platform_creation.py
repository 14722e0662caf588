"""Creates a directory whose nodes share one configuration. platform_directory.py describes its files."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from cluster.config import Misconfigured, packaged_chart
from cluster.config.template import ROLE_FILE_NAME, render_shared_config_file
from cluster.directory.addresses import build_node_row, derive_listen_address
from cluster.directory.authority import build_authority_files, build_node_credentials, create_authority
from cluster.directory.caller_tls import build_caller_tls_files, create_caller_certificate
from cluster.directory.checks import check_nodes
from cluster.directory.files import (
    BACKUP_FOLDER,
    CONFIG_FILE_NAME,
    CONFIG_FOLDER,
    GENESIS_FILE_NAME,
    HELPER_FOLDER,
    IDENTITY_FILE_NAME,
    LICENSE_FILE_NAME,
    OFFLINE_KEY_FILE,
    RECIPIENTS_FILE_NAME,
    SHARED_CONFIG_FILE,
    fill_new_directory,
    place_in_folder,
    write_files,
    write_new_file,
)
from cluster.directory.genesis import GenesisOptions, build_genesis
from cluster.directory.licenses import PROVIDER_KEY_FILE, sign_license
from cluster.directory.platform_directory import PlatformDirectory, render_offline_recipients
from cluster.directory.platforms import prometheus
from cluster.directory.platforms.platform import (
    NewDeployment,
    NodeLocation,
    Platform,
    PlatformName,
    find_deploy_path,
    load_platform,
)
from cluster.directory.preparation import prepare_directory
from cluster.directory.summary import ADMIN_KEY_FILE, ClusterSummary, ReadsReview
from cluster.runtime.clock import Clock
from cluster.runtime.randomness import Entropy
from cluster.security.secret_files import generate_age_identity
from cluster.security.tls import PeerName
from swoosh import genesis as genesis_document
from swoosh.client import Key
from swoosh.genesis import Genesis, GenesisIdentity
from swoosh.limits import CLUSTER_SIZES
from swoosh.principal import BACKUP_ROLE, READER_ROLE


class StandardKey(NamedTuple):
    """Describes a signing key that every such directory has."""

    name: str
    file: str
    roles: tuple[str, ...]


ADMIN_KEY = StandardKey("admin", ADMIN_KEY_FILE, ("admin", "operator", "policy", "proposer:*"))
"""Commands with `--cluster DIRECTORY` sign with this key. An admin could give itself the other roles anyway."""
PROVIDER_KEY = StandardKey("provider", PROVIDER_KEY_FILE, ("provider:license",))
HELPER_KEY = StandardKey("helper", f"{HELPER_FOLDER}/helper.pem", ("proposer:*",))
BACKUP_KEY = StandardKey("backup", f"{BACKUP_FOLDER}/backup.pem", (BACKUP_ROLE,))
PROMETHEUS_KEY = StandardKey("prometheus", prometheus.KEY_FILE, (READER_ROLE,))
STANDARD_KEYS = (ADMIN_KEY, PROVIDER_KEY, HELPER_KEY, BACKUP_KEY, PROMETHEUS_KEY)


@dataclass(frozen=True, slots=True)
class PlatformPlan:
    """Describes the cluster that `swoosh init --for` creates. ``machines`` has one item for each node."""

    platform: PlatformName
    machines: Sequence[str | None]
    image: str | None = None
    options: GenesisOptions = field(default_factory=GenesisOptions)


def locate_nodes(
    platform: Platform, machines: Sequence[str | None], names: Sequence[str] = ()
) -> tuple[NodeLocation, ...]:
    """Place a new cluster's nodes, one on each of ``machines``. Without ``names``, they are numbered."""
    if len(machines) not in CLUSTER_SIZES:
        raise Misconfigured(f"a cluster has 1, 3 or 5 nodes, not {len(machines)}; give --at once for each")
    names = names or [f"node-{number}" for number in range(1, len(machines) + 1)]
    nodes = tuple(map(platform.locate_node, names, machines, strict=True))
    check_nodes(platform, nodes)
    return nodes


def create_for_platform(path: Path, plan: PlatformPlan, clock: Clock, entropy: Entropy) -> PlatformDirectory:
    """Create and prepare a cluster's directory. After an error, the files written so far are deleted."""
    platform = load_platform(plan.platform)
    nodes = locate_nodes(platform, plan.machines)
    node_keys = {node.name: Key.generate() for node in nodes}
    keys = {each: Key.generate() for each in STANDARD_KEYS}
    identities = (GenesisIdentity(each.name, key.principal, each.roles) for each, key in keys.items())
    genesis = build_genesis(node_keys, identities, plan.options, packaged_chart(), clock, entropy)
    rows = tuple(build_node_row(node, SHARED_CONFIG_FILE) for node in nodes)
    review = ReadsReview.FINISHED if plan.options.replaces else None
    summary = ClusterSummary(genesis_document.cluster_id(genesis), rows, platform=plan.platform, reads_review=review)
    directory = PlatformDirectory(path, summary)
    deployment = NewDeployment(path.absolute(), summary.cluster_id, nodes, plan.image)
    text = render_shared_config_file(
        cluster_id=summary.cluster_id,
        http=derive_listen_address(nodes[0].http),
        peer=derive_listen_address(nodes[0].peer),
        members={node.name: node.peer for node in nodes},
        proxies=platform.list_trusted_proxies(deployment),
        replaces=plan.options.replaces,
    )
    shared = {CONFIG_FILE_NAME: text.encode(), ROLE_FILE_NAME: find_deploy_path("roles/human-roles.yaml").read_bytes()}
    identity, offline = generate_age_identity()
    files = {
        OFFLINE_KEY_FILE: identity,
        RECIPIENTS_FILE_NAME: render_offline_recipients([offline]),
        **{f"{node}/{IDENTITY_FILE_NAME}": generate_age_identity()[0] for node in node_keys},
        **{each.file: key.pem() for each, key in keys.items()},
        **place_in_folder(CONFIG_FOLDER, shared),
    }
    with fill_new_directory(path):
        write_files(path, files)
        write_new_file(directory.settings_path, platform.render_settings(deployment).encode())
        tls = create_caller_certificate(directory.list_caller_hosts(), clock)
        tls_files = build_caller_tls_files(tls, directory.list_recipients(directory.names))
        write_files(path, place_in_folder(CONFIG_FOLDER, tls_files))
        directory.commit(summary, build_genesis_files(directory, genesis, node_keys, keys[PROVIDER_KEY], clock))
        prepare_directory(directory, clock)
    return directory


def build_genesis_files(
    directory: PlatformDirectory, genesis: Genesis, node_keys: Mapping[str, Key], provider: Key, clock: Clock
) -> dict[str, bytes | None]:
    """Return the files that belong to one cluster id: genesis, license, certificates and the nodes' keys."""
    cluster_id = genesis_document.cluster_id(genesis)
    authority = create_authority(cluster_id, clock)
    files = build_authority_files(authority)
    files[f"{CONFIG_FOLDER}/{GENESIS_FILE_NAME}"] = genesis_document.encode(genesis)
    files[f"{CONFIG_FOLDER}/{LICENSE_FILE_NAME}"] = sign_license(provider, cluster_id, clock)
    for node, key in node_keys.items():
        name = PeerName(node, cluster_id)
        recipients = directory.list_recipients([node])
        files |= place_in_folder(node, build_node_credentials(name, key, authority, recipients, clock))
    return files
