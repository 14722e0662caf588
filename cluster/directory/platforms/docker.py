"""Defines the services and scripts that Compose and Swarm have in common.

The two differ in how files reach a container, in their networks, and in placement. The order of restarts is in
deploy/apply/apply.sh.
"""

import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import ip_network
from pathlib import Path
from typing import Annotated, Any, ClassVar

import msgspec
from msgspec.structs import replace

from cluster.common.addresses import format_address
from cluster.config.values import Address, Misconfigured, require_host
from cluster.directory.platforms.balancer import PUBLIC_PORT, build_balancer_url
from cluster.directory.platforms.bundles import Bundle, bundle_file_set, compute_short_digest
from cluster.directory.platforms.compose_keys import find_service_mistakes
from cluster.directory.platforms.platform import (
    APPLY_SCRIPT,
    FAULT_SCRIPT,
    HTTP_PORT,
    PEER_PORT,
    REVISION_SCRIPT,
    ClusterDescription,
    NewDeployment,
    NodeDescription,
    NodeLocation,
    Platform,
    PlatformName,
    ServiceKind,
    build_client_variables,
    build_node_variables,
    find_deploy_path,
    read_shared_scripts,
    render_converted_disks,
)
from cluster.directory.platforms.yaml_files import GENERATED_NOTICE, YamlChanges, quote_yaml, read_settings

SETTINGS_FILE = "docker.yaml"
BALANCER_SERVICE = "swoosh"
DIGEST_LABEL = "swoosh.digest"
CONFIG_PATH = "/etc/swoosh"
SECRETS_PATH = "/run/secrets"
DATA_PATH = "/app/data"
_MOUNT_RECORDS_PATH = "/app/mounts"
_LOGGING = {"driver": "json-file", "options": {"max-size": "50m", "max-file": "5"}}
_SCRIPTS = (
    *(APPLY_SCRIPT, REVISION_SCRIPT, FAULT_SCRIPT, "fetch.sh", "fetch-backup.sh"),
    *("common.sh", "place.sh", "neighbours.sh", "check-folder.sh", "probe.py"),
)

ShellCalls = Iterable[Sequence[str]]
"""Lists calls of the scripts' functions, each with its arguments."""
Definition = dict[str, Any]
"""Holds a part of a Compose file."""
Port = Annotated[int, msgspec.Meta(ge=1, le=65_535)]
Disk = Annotated[
    str,
    msgspec.Meta(
        pattern=r"^(\w[\w.-]+|\.?/[^:$]+)$",
        description="the name of a volume, or a path that begins with / or ./ and has no : or $",
    ),
]


class DockerSettings(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """Holds the user's settings file, whose comments explain the keys."""

    image: Annotated[
        str,
        msgspec.Meta(pattern=r"^\w[\w.:/@-]*$", description="the name of an image, such as registry.example/swoosh:1"),
    ]
    name: Annotated[
        str,
        msgspec.Meta(
            pattern=r"^[a-z0-9][a-z0-9_-]{0,19}$",
            description="1 to 20 lowercase letters, digits, - and _, beginning with a letter or digit",
        ),
    ] = "swoosh"
    host: str = "127.0.0.1"
    port: Port = PUBLIC_PORT
    network: str | None = None
    subnet: str
    disks: dict[str, Disk] = {}
    converted_disks: dict[str, Disk] = {}
    helper_options: tuple[str, ...] = ()
    overrides: dict[ServiceKind, Definition] = {}

    def __post_init__(self) -> None:
        require_host("host", self.host)
        try:
            ip_network(self.subnet, strict=False)
        except ValueError:
            raise ValueError("subnet: expected an IPv4 or IPv6 network, such as 10.231.1.0/24") from None


@dataclass(frozen=True, slots=True)
class Service:
    """Describes a service, as far as Compose and Swarm agree."""

    name: str
    kind: ServiceKind
    definition: Definition
    bundles: Mapping[str, Bundle]
    """Maps folders in the container to their files."""
    node: NodeLocation | None = None


class DockerPlatform(Platform):
    """Reads the settings that Compose and Swarm share."""

    settings_file = SETTINGS_FILE
    settings_type: ClassVar[type[DockerSettings]]

    def find_endpoint(self, directory: Path, nodes: Sequence[NodeLocation]) -> Address:
        settings = self._read_settings(directory)
        return settings.host, settings.port

    def find_mistakes(self, directory: Path, nodes: Sequence[NodeLocation]) -> Iterator[str]:
        for kind, definition in self._read_settings(directory).overrides.items():
            yield from find_service_mistakes(definition, f"overrides.{kind}")

    def map_settings_to_commands(self, directory: Path) -> Mapping[str, Sequence[str]]:
        return {"helper_options": ("helper", *self._read_settings(directory).helper_options)}

    def list_warnings(self, cluster: ClusterDescription) -> Sequence[str]:
        """Warn unless the nodes trust the load balancer's subnet."""
        subnet = ip_network(self._read_settings(cluster.directory).subnet, strict=False)
        if any(subnet.overlaps(ip_network(each, strict=False)) for each in cluster.settings.http.trusted_proxies):
            return []
        return [
            f"all callers share one rate limit, until http.trusted_proxies has {subnet}, the subnet in {SETTINGS_FILE}"
        ]

    def read_named_disks(self, directory: Path) -> Mapping[str, str]:
        return self._read_settings(directory).disks

    def plan_move(self, directory: Path, old: Sequence[NodeLocation], new: Sequence[NodeLocation]) -> YamlChanges:
        disks = self._read_settings(directory).disks
        kept = drop_former_nodes(disks, old, new)
        return {} if kept == disks else {("disks",): kept}

    def _read_settings(self, directory: Path) -> DockerSettings:
        return read_settings(directory / self.settings_file, self.settings_type)


def drop_former_nodes[ValueT](
    setting: Mapping[str, ValueT], old: Sequence[NodeLocation], new: Sequence[NodeLocation]
) -> dict[str, ValueT]:
    """Return a ``setting`` by service, without the ``old`` nodes that are not among the ``new`` ones."""
    former = {node.name for node in old} - {node.name for node in new}
    return {service: value for service, value in setting.items() if service not in former}


def locate_container(name: str, machine: str | None) -> NodeLocation:
    """Return a node's addresses in Docker's network, where `node-1` is `swoosh-1`."""
    host = f"swoosh-{name.removeprefix('node-')}"
    return NodeLocation(name, (host, HTTP_PORT), (host, PEER_PORT), machine)


def choose_subnet(deployment: NewDeployment, released: str) -> str:
    """Return a subnet that another cluster is unlikely to have. A converted one has the ``released`` subnet."""
    number = int(deployment.cluster_id[-8:], 16) % (4 * 254)
    return released if deployment.is_converted else f"10.{231 + number // 254}.{2 + number % 254}.0/24"


def render_common_settings(deployment: NewDeployment, *, host: str, subnet: str, released_disks: str) -> str:
    """Return the keys of ``DockerSettings``. The folders of a converted cluster's nodes are in ``released_disks``."""
    return f"""\
# How Docker runs this cluster. After a change, run ./apply.

# Give each release a tag of its own, since apply restarts a service only if its settings have changed.
image: {quote_yaml(deployment.image or "swoosh:latest")}

# The names of all containers, volumes and networks begin with this. Choose it before the first apply.
# A second cluster on the same machines needs its own name, port, subnet and network.
name: swoosh

# Your commands and invited machines reach the load balancer at this address. For other machines, host must be a name
# or address that they can reach. Docker publishes the port on every interface.
host: {quote_yaml(host)}
port: {PUBLIC_PORT}

# An existing network, such as chorus_net. Its containers can call http://swoosh:8080, and the nodes can call them.
network: null

# The network between the load balancer and the nodes. It must match http.trusted_proxies in config/swoosh.toml.
subnet: {subnet}

# Each node, the helper and the backups get a volume. Here you can name one of your own, or a folder that belongs to
# user 10001, as in {{backup: my-nfs-volume, node-1: /mnt/swoosh}}. A node does not start while the disk of its folder
# is not mounted.
disks: {{}}
{render_converted_disks(deployment, released_disks)}
# Options of `swoosh helper`. The files in helper/ are in /run/secrets, and those like .gitconfig also in its home.
helper_options: []

# Keys of a Compose file for the node, balancer, helper or backup. For example:
#   helper: {{image: my-image-with-tools}}
#   node: {{volumes: ["my-nfs-volume:/archive"]}}  # create it first, on each machine; user 10001 must be able to write
#   balancer: {{environment: {{SWOOSH_LB_RATE_PER_IP: 100}}}}
#   backup: {{logging: {{driver: journald}}}}  # by default, each container keeps the last 250 MB of its log
overrides: {{}}
"""


def check_service_names(cluster: ClusterDescription, key: str, names: Iterable[str]) -> None:
    """Raise ``Misconfigured`` unless each of ``names`` is a node, the helper or the backup."""
    known = [*(node.location.name for node in cluster.nodes), ServiceKind.HELPER, ServiceKind.BACKUP]
    if unknown := sorted(set(names) - set(known)):
        raise Misconfigured(f"{SETTINGS_FILE}: {key}: correct or remove {unknown[0]}; expected {', '.join(known)}")


def define_services(cluster: ClusterDescription, settings: DockerSettings, balancer: Bundle) -> list[Service]:
    """Define the nodes, the load balancer, the helper and the backups."""
    settings = replace(settings, disks=cluster.choose_disks(settings.disks, settings.converted_disks))
    check_service_names(cluster, "disks", settings.disks)
    return [
        *(_define_node(cluster, settings, node) for node in cluster.nodes),
        _define_balancer(cluster, settings, balancer),
        _define_client(cluster, settings, ServiceKind.HELPER, settings.helper_options),
        _define_client(cluster, settings, ServiceKind.BACKUP, (f"{DATA_PATH}/{cluster.cluster_id}",)),
    ]


def _define_node(cluster: ClusterDescription, settings: DockerSettings, node: NodeDescription) -> Service:
    location = node.location
    listen = {"SWOOSH_LISTEN_ADDR": f":{location.http[1]}", "SWOOSH_PEER_LISTEN": f":{location.peer[1]}"}
    # The volume's name has the cluster's id, so a restored cluster gets new volumes, and the old ones stay.
    disk = settings.disks.get(location.name, f"{settings.name}_{location.name}_{cluster.cluster_id}")
    definition: Definition = {
        "command": ["serve", "--config", f"{CONFIG_PATH}/swoosh.toml"],
        "environment": build_node_variables(location.name, secrets=SECRETS_PATH, data=DATA_PATH) | listen,
        "volumes": [_mount_disk(cluster, disk)],
        "healthcheck": _define_health_check(cluster, location.http[1], "--fail"),
    }
    if "/" in disk:
        records = _mount_disk(cluster, f"{settings.name}_{location.name}_mounts") | {"target": _MOUNT_RECORDS_PATH}
        definition["volumes"].append(records)
        definition["entrypoint"] = _build_entrypoint_requiring_disk(str(cluster.directory / disk))
    bundles = {
        CONFIG_PATH: bundle_file_set(cluster, cluster.config),
        SECRETS_PATH: bundle_file_set(cluster, node.secrets),
    }
    return Service(location.name, ServiceKind.NODE, definition, bundles, location)


def _build_entrypoint_requiring_disk(folder: str) -> list[str]:
    """Return the image's entrypoint, preceded by a check that the disk of the machine's ``folder`` is mounted."""
    script = find_deploy_path("apply/require-disk.sh").read_text()
    start = f'sh -c "$0" sh {DATA_PATH} "$1" {_MOUNT_RECORDS_PATH} && shift && exec env --block-signal=TERM swoosh "$@"'
    return [word.replace("$", "$$") for word in ("sh", "-c", start, script, folder)]


def define_balancer_alias(cluster: ClusterDescription) -> Definition:
    """Define the load balancer's own name on a shared network, where `swoosh` may lead to another cluster too."""
    return {"aliases": [cluster.cluster_id]}


def _define_balancer(cluster: ClusterDescription, settings: DockerSettings, bundle: Bundle) -> Service:
    definition = {
        "entrypoint": ["haproxy", "-W", "-db"],
        "command": ["-f", f"{CONFIG_PATH}/haproxy.cfg"],
        "working_dir": "/",
        "ports": [{"target": HTTP_PORT, "published": settings.port}],
        "volumes": [{"type": "tmpfs", "target": DATA_PATH}],  # or each container would leave an unnamed volume behind
        "healthcheck": _define_health_check(cluster, HTTP_PORT),  # a restart does not help while the nodes are down
        "stop_signal": "SIGUSR1",  # HAProxy then finishes its open requests
        "stop_grace_period": "1s",  # nothing listens on the port meanwhile
    }
    return Service(BALANCER_SERVICE, ServiceKind.BALANCER, definition, {CONFIG_PATH: bundle})


def _define_client(
    cluster: ClusterDescription, settings: DockerSettings, kind: ServiceKind, arguments: Sequence[str]
) -> Service:
    """Define the helper or the backup, each of which runs the script of its name."""
    script = find_deploy_path(f"apply/{kind}.sh").read_text()
    uses_alias = settings.network and not cluster.settings.http.hosts  # a list of hosts would lack the alias
    url = build_balancer_url(cluster, (cluster.cluster_id if uses_alias else BALANCER_SERVICE, HTTP_PORT))
    definition = {
        "entrypoint": ["sh", "-c"],
        "command": [word.replace("$", "$$") for word in (script, kind, *arguments)],
        "environment": build_client_variables(cluster, url) | {"HOME": DATA_PATH, "TMPDIR": DATA_PATH},
        "volumes": [_mount_disk(cluster, settings.disks.get(kind, f"{settings.name}_{kind}"))],
        "healthcheck": {"disable": True},  # the image's check is for a node
        "init": True,
    }
    keys = cluster.helper if kind is ServiceKind.HELPER else cluster.backup
    return Service(kind.value, kind, definition, {SECRETS_PATH: bundle_file_set(cluster, keys)})


def _mount_disk(cluster: ClusterDescription, disk: str) -> Definition:
    if "/" in disk:
        return {"type": "bind", "source": str(cluster.directory / disk), "target": DATA_PATH}
    return {"type": "volume", "source": disk, "target": DATA_PATH}


def _define_health_check(cluster: ClusterDescription, port: int, *options: str) -> Definition:
    """Define a check of liveness.

    Swarm publishes a container's name only after a check has passed. So the check runs often, and must not ask for
    readiness, for which the nodes need each other's names.
    """
    url = f"{'https' if cluster.has_tls else 'http'}://127.0.0.1:{port}/health/live"
    test = ["CMD", "curl", "--silent", "--insecure", "--noproxy", "*", *options, url]
    return {"test": test, "interval": "2s", "timeout": "10s", "retries": 30, "start_period": "10m"}


def finish_definition(service: Service, settings: DockerSettings, own: Definition) -> Definition:
    """Add the platform's ``own`` keys and the user's to a service, and label it with the digest of the result."""
    definition = {"image": settings.image, "read_only": True, "cap_drop": ["ALL"], "stop_grace_period": "30s"}
    for more in (service.definition, own, settings.overrides.get(service.kind, {})):
        definition = _merge_definitions(definition, more)
    definition.setdefault("logging", _LOGGING)
    return _merge_definitions(
        definition, {"labels": {DIGEST_LABEL: compute_short_digest((definition, settings.network))}}
    )


def _merge_definitions(base: Definition, more: Definition) -> Definition:
    """Merge mappings. Lists of mounts and constraints are joined, and other values are replaced."""
    merged = base | more
    for key in base.keys() & more.keys():
        if isinstance(base[key], dict) != isinstance(more[key], dict):
            raise Misconfigured(
                f"{SETTINGS_FILE}: overrides: write {key} as generated/ has it, such as {{NAME: VALUE}}"
            )
        if isinstance(base[key], dict):
            merged[key] = _merge_definitions(base[key], more[key])
        elif key in ("volumes", "constraints"):
            merged[key] = [*base[key], *more[key]]
    return merged


def list_volumes(definitions: Iterable[Definition]) -> list[str]:
    """List the named volumes that services mount. The user's may have the short form, `SOURCE:TARGET`."""
    mounts = (mount for each in definitions for mount in each["volumes"])
    sources = (str(mount.get("source", "") if isinstance(mount, dict) else mount).partition(":")[0] for mount in mounts)
    return [source for source in sources if source[:1].isalnum()]


def render_scripts(
    platform: PlatformName,
    cluster: ClusterDescription,
    settings: DockerSettings,
    services: Sequence[Service],
    definitions: Mapping[str, Definition],
    list_preparations: Callable[[Service], ShellCalls],
    checks: ShellCalls = (),
) -> dict[str, bytes]:
    """Return the scripts, and `cluster.sh`, which tells them about the cluster.

    ``checks`` run before anything changes. Swarm prepares the helper and the backups after the nodes' update.
    Compose starts no service until the volumes of all exist.
    """
    nodes = {each.name: each.node for each in services if each.node}
    leaving = {each.location for each in cluster.nodes if each.is_leaving}
    variables = {
        "name": settings.name,
        "image": settings.image,
        "cluster_id": cluster.cluster_id,
        "revision": cluster.revision,
        "release_mark": cluster.release_mark,
        "backups": definitions[ServiceKind.BACKUP]["volumes"][0]["source"],
        "nodes": " ".join(nodes),
        "leaving": " ".join(service for service, node in nodes.items() if node in leaving),
        "members": " ".join(f"{service}={node.name}" for service, node in nodes.items()),
        "addresses": " ".join(f"{node.name}={format_address(node.http)}" for node in nodes.values()),
        "digests": " ".join(f"{name}={each['labels'][DIGEST_LABEL]}" for name, each in definitions.items()),
    }
    checks = [*checks, ("require_subnet", settings.subnet)]
    if settings.network:
        checks.append(("require_network", settings.network))
    if "ports" not in settings.overrides.get(ServiceKind.BALANCER, {}):
        checks.append(("require_port", str(settings.port)))
    functions = {"check_platform": checks, "prepare_nodes": [], "prepare_helper": [], "prepare_backup": []}
    for each in services:
        is_late = platform is PlatformName.SWARM and each.kind in (ServiceKind.HELPER, ServiceKind.BACKUP)
        functions[f"prepare_{each.kind if is_late else 'nodes'}"] += list_preparations(each)
    lines = [*(f"{name}={shlex.quote(value)}" for name, value in variables.items()), ""]
    for name, calls in functions.items():
        lines += [f"{name}() {{", *dict.fromkeys(f"    {shlex.join(call)}" for call in calls or [(":",)]), "}\n"]
    files = read_shared_scripts(*_SCRIPTS) | {"platform.sh": find_deploy_path(f"apply/{platform}.sh").read_bytes()}
    return files | {"cluster.sh": (GENERATED_NOTICE + "\n".join(lines)).encode()}
