"""Connects a repository to its cluster, which is either the repository's own cluster on this machine or a cluster
that runs elsewhere.
"""

import dataclasses
import shutil
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import unquote

from msgspec.structs import replace

from cluster.agents.forges.registry import TOKEN_VARIABLES
from cluster.agents.local.project import create_project, read_repository_address
from cluster.agents.local.server import ServerOperations
from cluster.agents.page.address import get_page_token_path as page_token_file
from cluster.agents.policy.startup.start import ProjectRights
from cluster.agents.project_repository import read_project_repository
from cluster.common.roles import ADMIN, MERGING_ROLES
from cluster.identities import read_identities
from cluster.local_cluster.connecting import are_own_nodes_stopped
from cluster.local_cluster.copies import (
    find_original_repository,
    raise_if_copy_uses_original_cluster,
    record_folder_identity,
)
from cluster.local_cluster.files import get_runner_marker_path
from cluster.local_cluster.home import ClusterMembershipFile, RepositoryHome
from cluster.local_cluster.listening import choose_listen_address
from cluster.local_cluster.node_ports import (
    PortLock,
    choose_base_port,
    find_ports_in_use,
    read_node_ports,
    reserve_base_port,
    write_node_ports,
)
from cluster.local_cluster.nodes import LocalNodeSupervisor
from cluster.local_cluster.pinned_key import add_known_tls_pin_to_addresses, prepare_tls_variables
from cluster.network.node_list import NODE_LIST_FILE_NAME, NodeList
from cluster.network.repositories import normalize_repository_address
from cluster.runtime.clock import Clock, SystemClock
from cluster.runtime.paths import exists, is_file
from swoosh.client import Board, Client, Key, Policy
from swoosh.client.pins import extract_pin
from swoosh.delegation import REGISTRAR
from swoosh.guards import holds
from swoosh.proposal import CLUSTER
from swoosh.read_tokens import parse_key_token
from swoosh.task_ids import derive_task_id

START_TIMEOUT_SECONDS = 30.0
"""Limits how long a request may take while the nodes start."""


@dataclass(frozen=True, slots=True)
class LocalClusterOptions:
    """Holds the size and first port of the repository's own cluster. None means the default, or the existing value.

    ``hosts`` are the host names to which the nodes respond in this run, besides localhost. ``listen`` is the IP address
    at which the nodes serve other machines. It is empty to serve no other machines, and None to reuse the last run's
    address.
    """

    nodes: int | None = None
    port: int | None = None
    hosts: tuple[str, ...] = ()
    listen: str | None = None


@dataclass(frozen=True, slots=True)
class ClusterJoinOptions:
    """Identifies a remote cluster to join, and the user's key for it."""

    endpoints: tuple[str, ...]
    key: Key
    token_file: Path | None = None
    project: str | None = None
    key_file: Path | None = None


def _format_tls_pin_lost_warning(endpoints: Sequence[str], earlier: Sequence[str]) -> str:
    is_plain = any(each.startswith("http://") for each in endpoints)
    how = "plain HTTP, which others on the network can read" if is_plain else "TLS without a pin"
    return (
        f"The server at {', '.join(endpoints)} does not show the key that this repository had pinned, so SWOOSH now "
        f"uses {how}. To go back, join again with the earlier address: {', '.join(earlier)}"
    )


async def join_cluster(
    home: RepositoryHome, wanted: ClusterJoinOptions, warn: Callable[[str], None] = lambda _: None
) -> None:
    """Join the repository to a cluster that runs elsewhere. Record the membership only once its project has responded.

    Also record the keys of its admins, so that an audit in this repository knows the whole team.

    Raises:
        ValueError: the repository has its own cluster, the project belongs to another repository, or the key may not
            create it.
    """
    require_no_own_cluster(home)
    repository = await read_repository_address(home)
    earlier = home.read_membership() if exists(home.cluster_file) else ClusterMembershipFile()
    wanted = dataclasses.replace(
        wanted, endpoints=await add_known_tls_pin_to_addresses(wanted.endpoints, earlier.endpoints, SystemClock())
    )
    if any(map(extract_pin, earlier.endpoints)) and (
        unpinned := [each for each in wanted.endpoints if not extract_pin(each)]
    ):
        warn(_format_tls_pin_lost_warning(unpinned, earlier.endpoints))
    if not _is_joining_again(home, earlier, wanted):
        earlier = ClusterMembershipFile()  # another cluster
    project = wanted.project or earlier.project or _derive_project_name(parse_repository_name(repository))
    earlier_token = "" if _read_token_owner(earlier) else earlier.token_file
    token_file = str(wanted.token_file.absolute()) if wanted.token_file else earlier_token
    membership = ClusterMembershipFile(wanted.endpoints, project, token_file=token_file)
    policy = Policy(budget=START_TIMEOUT_SECONDS)
    async with Client(wanted.endpoints, key=wanted.key, token=membership.read_token(), policy=policy) as client:
        if (await read_own_rights(client, project)).may_merge:
            await create_project(client, home, project)
        named = (await read_project_repository(Board(client, project))).current
        admins = await list_admin_keys(client)
    if (project != earlier.project or find_original_repository(home)) and normalize_repository_address(
        named
    ) != normalize_repository_address(repository):
        raise ValueError(
            f"the cluster has a project {project} already, for {named or 'no repository'}, and this is {repository}; "
            "choose another name with --project"
        )
    detach_copy_from_original(home)
    if project != earlier.project:
        get_runner_marker_path(home).unlink(missing_ok=True)
    home.store_cluster_membership(membership, wanted.key)
    home.record_admin_keys(admins)
    if wanted.key_file and is_file(wanted.key_file) and not wanted.key_file.resolve().is_relative_to(home.folder):
        home.hide_from_agents(wanted.key_file)


def detach_copy_from_original(home: RepositoryHome) -> None:
    """If the repository is a copy of another, make it independent: delete the copied agent keys, and record a new
    identity. Call this when the copy joins a cluster.
    """
    if find_original_repository(home):
        home.delete_agent_keys()
        record_folder_identity(home, is_new=True)


def require_no_own_cluster(home: RepositoryHome) -> None:
    """Raise a ValueError if the repository has a cluster of its own, and so cannot join another."""
    if exists(home.cluster_file) and exists(home.nodes_folder):
        raise ValueError(
            f"{home.top} has a cluster of its own; to leave it, move {home.folder} to a safe place, with all tasks and "
            "their signed history"
        )
    shutil.rmtree(home.nodes_folder, ignore_errors=True)  # what an interrupted first start has left


async def read_own_rights(client: Client, project: str) -> ProjectRights:
    """Return the rights that the client's key has in ``project``.

    A key that did not come from an invitation is assumed to have a colleague's rights. The cluster still refuses
    whatever that key may not do.
    """
    identity = (await read_identities(client)).get(client.principal)
    may_merge = any(holds(identity, role, project) for role in MERGING_ROLES)
    return ProjectRights.AGENTS if holds(identity, REGISTRAR, project) and not may_merge else ProjectRights.COLLEAGUE


async def list_admin_keys(client: Client) -> list[str]:
    """Return the public keys of the cluster's admins."""
    return [key for key, identity in (await read_identities(client)).items() if holds(identity, ADMIN, CLUSTER)]


def parse_repository_name(address: str) -> str:
    """Return the last part of a repository's address, which `git clone` uses as the folder's name."""
    return address.replace(":", "/").rstrip("/").rpartition("/")[2].removesuffix(".git")


def _read_token_owner(membership: ClusterMembershipFile) -> str | None:
    """Return the public key that the membership's read token belongs to, if that key has issued the token itself.

    Return None if there is no read token, or if the token comes from the nodes' configuration.
    """
    with suppress(OSError):
        if token := parse_key_token(membership.read_token() or ""):
            return token.principal
    return None


def _is_joining_again(home: RepositoryHome, earlier: ClusterMembershipFile, wanted: ClusterJoinOptions) -> bool:
    """Return whether ``wanted`` is the repository's present cluster: at a known address, or with its stored key."""
    if {*wanted.endpoints} & {*earlier.endpoints}:
        return True
    if earlier.token_file:
        return _read_token_owner(earlier) == wanted.key.principal
    is_stored = wanted.key_file is None or wanted.key_file.resolve().is_relative_to(home.folder.resolve())
    return is_stored and is_file(Path(earlier.key)) and home.load_signing_key().principal == wanted.key.principal


def prepare_local_nodes(
    home: RepositoryHome,
    wanted: LocalClusterOptions,
    server: ServerOperations,
    port_lock: PortLock,
    clock: Clock,
    say: Callable[[str], None],
) -> LocalNodeSupervisor | None:
    """Return the nodes to run for this repository, or None if they run elsewhere.

    Create a cluster for a new repository. Keep ``port_lock`` open until the nodes have stopped.

    Raises:
        OSError: a port is in use, or this machine lacks the address.
        ValueError: the cluster has another size, or runs elsewhere and cannot listen here.
        CopiedRepositoryError: the repository must not use the cluster that runs elsewhere.
    """
    folder = home.nodes_folder
    if not exists(home.cluster_file):
        shutil.rmtree(folder, ignore_errors=True)  # what an interrupted first start has left
        size = wanted.nodes or 1
        base_port = choose_base_port(home, wanted.port, size, server, port_lock)
        key = server.create_cluster_files(folder, base_port, size)
        endpoints = NodeList.read(folder / NODE_LIST_FILE_NAME).endpoints
        home.store_cluster_membership(
            ClusterMembershipFile(endpoints, _derive_project_name(home.top.name)), Key.load(key)
        )
    if not exists(folder):
        raise_if_copy_uses_original_cluster(home)
        if wanted.listen:
            raise ValueError(f"the nodes of {home.top} run elsewhere; leave out --listen")
        return None
    if not are_own_nodes_stopped(home):
        raise OSError(f"a node of {home.top} is running already; stop the `swoosh serve` that runs it")
    listen = choose_listen_address(home, wanted.listen)
    original = find_original_repository(home)
    ports = _choose_existing_cluster_ports(
        home, wanted, server, port_lock, say, is_copy=original is not None, is_shared=listen is not None
    )
    tls = prepare_tls_variables(home, listen, wanted.hosts, clock)
    nodes = LocalNodeSupervisor(
        write_node_ports(folder, ports),
        clock,
        say,
        wanted.hosts,
        listen,
        variables=tls,
        hidden_variables=TOKEN_VARIABLES,
    )
    server.renew_license(folder, nodes.cluster_id)
    person = home.load_signing_key()
    earlier = home.read_membership()
    if _read_token_owner(earlier):  # an earlier release has stored it, and the key now makes its own
        home.store_cluster_membership(ClusterMembershipFile(nodes.endpoints, earlier.project), person)
    elif earlier.endpoints != nodes.endpoints:
        home.store_cluster_membership(replace(earlier, endpoints=nodes.endpoints), person)
    if original:
        page_token_file(home).unlink(missing_ok=True)  # an open tab of the original must not act here
        record_folder_identity(home, is_new=True)
        say(f"This is a copy of {original}. It has a board of its own, with the tasks as they were when it was copied.")
        if home.remote:
            say(f"Both push the branches swoosh/* to {home.remote}, so go on with only one of them.")
    return nodes


def _choose_existing_cluster_ports(
    home: RepositoryHome,
    wanted: LocalClusterOptions,
    server: ServerOperations,
    port_lock: PortLock,
    say: Callable[[str], None],
    *,
    is_copy: bool,
    is_shared: bool,
) -> list[int]:
    """Choose the ports of an existing cluster for this run.

    The cluster normally keeps its ports. It gets new ones if they are in use, or if the repository is a copy and they
    belong to its original. If the cluster ``is_shared``, other machines know its ports. A port that is in use is then
    replaced only with ``--port``.
    """
    earlier = ports = read_node_ports(home.nodes_folder)
    size = len(earlier) // 2
    used = find_ports_in_use(earlier)
    if not (used or is_copy or port_lock.try_acquire(earlier[0])):
        used = [earlier[0]]
    if wanted.nodes and wanted.nodes != size:
        raise ValueError(f"the cluster of {home.top} has {size} nodes; leave out --nodes {wanted.nodes}")
    if used and is_shared and not (wanted.port or is_copy):
        raise OSError(
            f"another program uses port {used[0]}, which belongs to the cluster of {home.top}. Stop it, or choose "
            "another one with --port and tell the machines that have joined"
        )
    if used or is_copy or wanted.port not in (None, earlier[0]):
        base_port = choose_base_port(home, wanted.port, size, server, port_lock, avoid=earlier)
        ports = server.list_cluster_ports(base_port, size)
    if ports != earlier:
        why = f"Another program uses port {used[0]}. " if used and not is_copy else ""
        say(f"{why}The cluster has port {ports[0]} from now on, instead of {earlier[0]}.")
        if is_shared and not is_copy:
            say("Each machine that has joined needs the new address: swoosh up --join URL --key .git/swoosh/key.pem")
    with suppress(OSError):  # a folder that was moved has lost its reservation
        reserve_base_port(home, ports[0] - 1)
    return ports


def _derive_project_name(name: str) -> str:
    return derive_task_id(unquote(name).removesuffix(".git"))
