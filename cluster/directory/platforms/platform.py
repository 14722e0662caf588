"""Defines what a platform's module must provide, and the description of a cluster that it gets.

A platform only computes: it may read files, but it writes none and starts no program. Its methods raise
``Misconfigured`` for bad input, with a message that says what to do.

The script ``apply`` is the same on all platforms. In the cluster's directory, it runs `swoosh prepare`, checks what
``REVISION_SCRIPT`` prints, and runs ``APPLY_SCRIPT``. Both scripts are run with `sh`, and get its arguments.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from importlib import import_module
from itertools import cycle
from pathlib import Path
from typing import ClassVar, NamedTuple

from cluster.config import Address
from cluster.config.file import ConfigFile
from cluster.directory.platforms.yaml_files import YamlChanges, quote_yaml
from cluster.runtime.paths import is_dir

HTTP_PORT = 8080
PEER_PORT = 8180
GENERATED_FOLDER = "generated"
APPLY_SCRIPT = "apply.sh"
"""Names the generated script that records the revision at the platform, and brings the nodes up to date."""
REVISION_SCRIPT = "revision.sh"
"""Names the generated script that prints the recorded revisions, separated by white space, or nothing if there is none.

It must work while all nodes are down, and fail if the platform cannot be asked.
"""
FAULT_SCRIPT = "fault.sh"
"""Names the generated script with which `swoosh chaos` lists, causes and undoes the platform's faults."""


class PlatformName(StrEnum):
    """Lists the values of `swoosh init --for`. Each is a module of this package, with an object ``PLATFORM``."""

    KUBERNETES = "kubernetes"
    COMPOSE = "compose"
    SWARM = "swarm"
    SYSTEMD = "systemd"


class ServiceKind(StrEnum):
    """Lists the parts of a cluster."""

    NODE = "node"
    BALANCER = "balancer"
    HELPER = "helper"
    BACKUP = "backup"


class Release(NamedTuple):
    """Describes the release of SWOOSH in a wheel or an image."""

    version: str
    statechart: int
    """Is the version of its newest statechart."""


@dataclass(frozen=True, slots=True)
class NodeLocation:
    """Says where a node runs."""

    name: str
    http: Address
    """The load balancer reaches the node here."""
    peer: Address
    """The other nodes reach it here."""
    machine: str | None = None
    """Is the machine that the user has named for it, if any."""


@dataclass(frozen=True, slots=True)
class NewDeployment:
    """Holds what the user has told `swoosh init --for` or `swoosh convert`."""

    directory: Path
    cluster_id: str
    nodes: tuple[NodeLocation, ...]
    image: str | None
    is_converted: bool = False
    """Says that the nodes already run from the released files in deploy/, and must keep their disks."""


@dataclass(frozen=True, slots=True)
class FileSet:
    """Lists the files that one recipient gets. They are all directly in ``folder``, which is an absolute path."""

    folder: Path
    digests: Mapping[str, str]
    """Maps each file's name to the SHA-256 of its content, in hexadecimal."""
    digest: str
    """Changes whenever a file is changed, added or removed."""


@dataclass(frozen=True, slots=True)
class NodeDescription:
    """Describes a node, which is a member or about to become one."""

    location: NodeLocation
    secrets: FileSet
    is_leaving: bool
    """Says that a change of members is removing the node. Its machine may be dead, so nothing waits for it."""


@dataclass(frozen=True, slots=True)
class ClusterDescription:
    """Describes a cluster whose files `swoosh prepare` has checked."""

    directory: Path
    """Is an absolute path."""
    cluster_id: str
    revision: str
    """Identifies this state of the directory, so that an outdated copy is noticed. It is valid as a label's value.

    Recording it must restart no node.
    """
    release_mark: str
    """Is recorded after the revision, as if it were another one. With it, an older release refuses to apply."""
    nodes: tuple[NodeDescription, ...]
    """During a change of members, this has both the present and the next ones."""
    config: FileSet
    helper: FileSet
    backup: FileSet
    settings: ConfigFile
    """Is the shared `swoosh.toml`, as the first node reads it."""
    tls_names: tuple[str, ...]
    """Lists the DNS names and IP addresses in the certificate for callers."""
    tls_pin: str | None
    """Is the pin of that certificate's key, for an address such as ``https://PIN@swoosh:8080``."""
    is_tls_only_for_pinning: bool
    """Says that SWOOSH has made that certificate, so that programs which know no pins do not trust it."""
    is_restored: bool
    """Says that `swoosh restore` has given this directory its cluster id, so the earlier volumes must not be used."""

    @property
    def has_tls(self) -> bool:
        """Return whether the nodes offer TLS to callers. ``settings.http.plain_http`` says whether they require it."""
        return bool(self.settings.http.tls_certificate)

    def choose_disks(self, named: dict[str, str], converted: dict[str, str]) -> dict[str, str]:
        """Combine the settings `disks` and `converted_disks`. After a restore, the latter hold another cluster."""
        return named if self.is_restored else converted | named


class Platform(ABC):
    """Adapts a cluster's directory to one way of running nodes."""

    settings_file: ClassVar[str]
    """Names the file in the cluster's directory in which the user sets the image, ports and placement."""
    address_setting: ClassVar[str] = "host"
    """Names the key in that file that says where commands and invited machines reach the cluster."""

    @abstractmethod
    def locate_node(self, name: str, machine: str | None) -> NodeLocation:
        """Choose the addresses of a new node. ``machine`` is the text from `--at`, or from `NAME=MACHINE`."""

    def check_members(self, nodes: Sequence[NodeLocation]) -> None:  # noqa: B027
        """Raise ``Misconfigured`` if the platform cannot run exactly these nodes."""

    def list_trusted_proxies(self, deployment: NewDeployment) -> tuple[str, ...]:
        """Return the first value of `http.trusted_proxies`."""
        return ()

    @abstractmethod
    def render_settings(self, deployment: NewDeployment) -> str:
        """Return the first text of ``settings_file``, which SWOOSH never overwrites."""

    @abstractmethod
    def find_endpoint(self, directory: Path, nodes: Sequence[NodeLocation]) -> Address:
        """Return the one address at which the workstation reaches the cluster, according to ``settings_file``."""

    @abstractmethod
    def render_files(self, cluster: ClusterDescription) -> Mapping[str, bytes]:
        """Return the content of ``GENERATED_FOLDER`` by relative path, with the scripts and without private keys."""

    def list_balancer_hosts(self, directory: Path, nodes: Sequence[NodeLocation]) -> Sequence[str]:
        """List the machines that are known to have a load balancer at the endpoint's port."""
        return ()

    def locate_balancers(self, cluster: ClusterDescription) -> dict[str, Address]:
        """Map each node to a load balancer: that on its own machine, if machines are reached by their names."""
        nodes = [each.location for each in cluster.nodes]
        host, port = self.find_endpoint(cluster.directory, nodes)
        hosts = self.list_balancer_hosts(cluster.directory, nodes)
        return {
            node.name: (node.machine if node.machine and {host, node.machine} <= {*hosts} else host, port)
            for node in nodes
        }

    @abstractmethod
    def find_mistakes(self, directory: Path, nodes: Sequence[NodeLocation]) -> Iterator[str]:
        """Yield what is well-formed in ``settings_file``, but would fail at the platform."""

    @abstractmethod
    def map_settings_to_commands(self, directory: Path) -> Mapping[str, Sequence[str]]:
        """Map each key of ``settings_file`` that goes into a command to those words after `swoosh` that it affects."""

    def list_warnings(self, cluster: ClusterDescription) -> Sequence[str]:
        """List what is probably a mistake in ``settings_file``, but must not stop a repair."""
        return ()

    def read_named_disks(self, directory: Path) -> Mapping[str, str]:
        """Read the disks that the user has named for services in ``settings_file``. A restore cannot replace these."""
        return {}

    def read_release(self, directory: Path) -> Release | None:
        """Return the release that the nodes get, or None if it is in an image that ``APPLY_SCRIPT`` must run."""
        return None

    def map_nodes_to_machines(self, directory: Path, nodes: Sequence[NodeLocation]) -> Mapping[str, str]:
        """Return the machines that the user has named for ``nodes``."""
        return {}

    def map_jobs_to_machines(self, directory: Path) -> Mapping[ServiceKind, Sequence[str]]:
        """Return the machines that the user has named for the helper and for the backups."""
        return {}

    def plan_move(self, directory: Path, old: Sequence[NodeLocation], new: Sequence[NodeLocation]) -> YamlChanges:
        """Return the changes of ``settings_file`` with which the ``new`` nodes take the place of the ``old`` ones."""
        return {}

    def list_commands_before_bootstrap(self, directory: Path) -> tuple[str, ...]:
        """Return what a person must type between ``apply`` and `swoosh bootstrap`, such as forwarding a port."""
        return ()


def load_platform(name: PlatformName) -> Platform:
    """Return the platform with this name."""
    platform: Platform = import_module(f"{__package__}.{name}").PLATFORM
    return platform


def pair_machines(old: Iterable[str], new: Iterable[str]) -> dict[str, str]:
    """Map each of the ``old`` machines that is not among the ``new`` ones to the new machine that gets its jobs."""
    old = list(dict.fromkeys(old))
    new = list(dict.fromkeys(new))
    successors = [machine for machine in new if machine not in old] or new
    lost = (machine for machine in old if machine not in new)
    return dict(zip(lost, cycle(successors)))


def warn_of_missing_jobs(*, has_helper: bool, has_backups: bool, settings_file: str) -> Iterator[str]:
    """Yield a warning for each job that no machine does."""
    if not has_backups:
        yield f"no backups are made, because {settings_file} gives that job to no machine"
    if not has_helper:
        yield f"no helper runs, because {settings_file} gives that job to no machine. Only a runner then merges work"


def build_node_variables(node: str, *, secrets: str, data: str) -> dict[str, str]:
    """Return the variables of a node that finds its own files in the folder ``secrets``, and its store in ``data``."""
    return {
        "SWOOSH_NODE": node,
        "SWOOSH_DATA": data,
        "SWOOSH_IDENTITY": f"{secrets}/age.key",
        "SWOOSH_KEY": f"{secrets}/node.pem.age",
        "SWOOSH_PEER_CERTIFICATES": secrets,
    }


def build_client_variables(cluster: ClusterDescription, *urls: str) -> dict[str, str]:
    """Return the variables with which the helper and the backups reach their own cluster, and no other."""
    return {"SWOOSH_ENDPOINTS": " ".join(urls), "SWOOSH_CLUSTER_ID": cluster.cluster_id}


def render_converted_disks(deployment: NewDeployment, parent: str) -> str:
    """Return the setting that keeps converted nodes in their folders below ``parent``. A new cluster has none."""
    if not deployment.is_converted:
        return ""
    return (
        "\n# The nodes keep these folders until a restore. If you remove a node here, it gets an empty disk.\n"
        f"converted_disks: {quote_yaml({node.name: f'{parent}/{node.name}' for node in deployment.nodes})}\n"
    )


def find_deploy_path(name: str) -> Path:
    """Return the file or folder ``name`` of deploy/, which is in this package, or at the top of a source tree."""
    package = Path(__file__).parents[1]
    return (package if is_dir(package / "deploy") else package.parents[1]) / "deploy" / name


def read_shared_scripts(*names: str) -> dict[str, bytes]:
    """Read these files of deploy/apply."""
    return {name: find_deploy_path(f"apply/{name}").read_bytes() for name in names}


def read_deploy_folder(name: str, *, into: str) -> dict[str, bytes]:
    """Read all files below the folder ``name`` of deploy/, and return them by their paths below ``into``."""
    folder = find_deploy_path(name)
    paths = (path for path in sorted(folder.rglob("*")) if not is_dir(path))
    return {str(into / path.relative_to(folder)): path.read_bytes() for path in paths}
