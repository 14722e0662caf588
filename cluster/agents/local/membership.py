"""Gives a repository its cluster: one of its own on this machine, or one that runs elsewhere."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import unquote

from cluster.agents.home import Home, Membership, cache_folder
from cluster.agents.local.files import nodes_folder
from cluster.agents.local.nodes import LocalNodes
from cluster.agents.local.project import address_of, create_project
from cluster.agents.local.server import Server
from cluster.agents.local.sharing import choose_address
from cluster.agents.policy.start import Rights
from cluster.agents.receipts.registry import read_identities
from cluster.agents.receipts.trust import ADMIN, MERGING_ROLES
from cluster.network.ports import is_taken
from cluster.network.repositories import place
from cluster.runtime.clock import Clock
from cluster.security.key_tokens import claimed_key, token_for
from swoosh.client import Client, Key, Policy, Rejected
from swoosh.delegation import REGISTRAR
from swoosh.guards import holds
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.task_ids import task_id

FIRST_PORT, PORTS_APART, LAST_PORT = 8100, 10, 9100
START_SECONDS = 30.0
"""How long a request may take while the nodes start."""


@dataclass(frozen=True, slots=True)
class OwnCluster:
    """The size and first port of the cluster that a new repository gets. None is the default, or what it has.

    ``hosts`` are the names to which its nodes answer in this run, besides localhost. ``listen`` is the IP address at
    which they serve other machines: empty for none, and None for the same as last time.
    """

    nodes: int | None = None
    port: int | None = None
    hosts: tuple[str, ...] = ()
    listen: str | None = None


@dataclass(frozen=True, slots=True)
class Join:
    """A cluster that runs elsewhere, and the user's key for it."""

    endpoints: tuple[str, ...]
    key: Key
    token_file: Path | None = None
    project: str | None = None


async def join(home: Home, wanted: Join) -> None:
    """Take the repository into a cluster that runs elsewhere. That is recorded only once its project has answered.

    The keys of its admins are recorded too, so that an audit in this repository knows the whole team.

    Raises:
        ValueError: the repository has a cluster of its own, the project is another one's, or the key may not make it.
    """
    refuse_own_cluster(home)
    repository = await address_of(home)
    earlier = home.membership() if home.file.exists() else Membership()
    token_key = _key_of_token(earlier)
    if token_key != wanted.key.principal and not {*wanted.endpoints} & {*earlier.endpoints}:
        earlier = Membership()  # another cluster
    project = wanted.project or earlier.project or _project_name(repository_name(repository))
    earlier_token = earlier.token_file if token_key in (None, wanted.key.principal) else ""
    token_file = str(wanted.token_file.absolute()) if wanted.token_file else earlier_token
    membership, policy = Membership(wanted.endpoints, project, token_file=token_file), Policy(budget=START_SECONDS)
    own_token = None if token_file else await _token_if_asked_for(wanted, policy)
    async with Client(wanted.endpoints, key=wanted.key, token=own_token or membership.token(), policy=policy) as client:
        if (await rights_of(client, project)).may_merge:
            await create_project(client, home, project)
        state = await client.state(project, projection=["Meta"])
        admins = await admins_of(client)
    named = state.projection["Meta"]["Repository"] if state else ""
    if project != earlier.project and place(named) != place(repository):
        raise ValueError(
            f"the cluster has a project {project} already, for {named or 'no repository'}, and this is {repository}; "
            "choose another name with --project"
        )
    home.join(membership, wanted.key, own_token)
    home.trust(admins)


def refuse_own_cluster(home: Home) -> None:
    """Raise a ValueError if the repository has a cluster of its own, and so cannot join another."""
    if home.file.exists() and nodes_folder(home).exists():
        raise ValueError(
            f"{home.top} has a cluster of its own; to leave it, move {home.folder} to a safe place, with all tasks and "
            "their signed history"
        )
    shutil.rmtree(nodes_folder(home), ignore_errors=True)  # what an interrupted first start has left


async def rights_of(client: Client, project: str) -> Rights:
    """The rights of the client's key. A key that was not invited counts as a colleague's; the cluster refuses what it
    may not do."""
    identity = (await read_identities(client)).get(client.principal)
    may_merge = any(holds(identity, role, project) for role in MERGING_ROLES)
    return Rights.AGENTS if holds(identity, REGISTRAR, project) and not may_merge else Rights.COLLEAGUE


async def admins_of(client: Client) -> list[str]:
    """The public keys of the cluster's admins."""
    return [key for key, identity in (await read_identities(client)).items() if holds(identity, ADMIN, CLUSTER)]


def repository_name(address: str) -> str:
    """The last part of a repository's address, as `git clone` names its folder."""
    return address.replace(":", "/").rstrip("/").rpartition("/")[2].removesuffix(".git")


def _key_of_token(membership: Membership) -> str | None:
    """The key that has made the recorded read token for itself. None if there is no token, or one of the nodes'."""
    with suppress(OSError):
        return claimed_key(membership.token() or "")
    return None


async def _token_if_asked_for(wanted: Join, policy: Policy) -> str | None:
    """The key's own read token, if the cluster refuses reads without one."""
    async with Client(wanted.endpoints, policy=policy) as client:
        try:
            await client.state(CLUSTER, projection=["HLCLast"])
        except Rejected as error:
            if error.code != Code.UNSIGNED:
                raise
            return token_for(wanted.key, (await client.health())["cluster_id"])
    return None


def own_nodes(
    home: Home, wanted: OwnCluster, server: Server, clock: Clock, say: Callable[[str], None]
) -> LocalNodes | None:
    """The nodes to run for this repository, or None if they run elsewhere. A new repository gets a cluster.

    Raises:
        OSError: a port is in use, or this machine lacks the address.
        ValueError: the cluster has another size, or runs elsewhere and cannot listen here.
    """
    folder = nodes_folder(home)
    if not home.file.exists():
        shutil.rmtree(folder, ignore_errors=True)  # what an interrupted first start has left
        key = server.create(folder, choose_base_port(home, wanted, server), wanted.nodes or 1)
        home.join(Membership(LocalNodes(folder, clock, say).endpoints, _project_name(home.top.name)), Key.load(key))
    if not folder.exists():
        if wanted.listen:
            raise ValueError(f"the nodes of {home.top} run elsewhere; leave out --listen")
        return None
    listen = choose_address(home, wanted.listen)
    nodes = LocalNodes(folder, clock, say, wanted.hosts, listen)
    if wanted.nodes and wanted.nodes != len(nodes.names):
        raise ValueError(f"the cluster of {home.top} has {len(nodes.names)} nodes; leave out --nodes {wanted.nodes}")
    if taken := _taken(nodes.ports):
        raise OSError(
            f"another program uses port {taken[0]}, which belongs to the cluster of {home.top}; stop it first"
        )
    server.renew_license(folder, nodes.cluster_id)
    if listen or _key_of_token(home.membership()):  # it listens for others, or did so last time
        person, membership = home.key(), Membership(nodes.endpoints, home.membership().project)
        home.join(membership, person, token_for(person, nodes.cluster_id) if listen else None)
    return nodes


def choose_base_port(home: Home, wanted: OwnCluster, server: Server) -> int:
    """The port before that of the first node. Two repositories never get the same, even if only one of them is up.

    Raises:
        OSError: none is free.
    """
    taken: list[int] = []
    for base_port in [wanted.port - 1] if wanted.port else range(FIRST_PORT, LAST_PORT, PORTS_APART):
        taken = _taken(server.ports(base_port, wanted.nodes or 1))
        if not taken and (wanted.port or _reserve(home, base_port)):
            return base_port
    why = f"another program uses port {taken[0]}" if taken else "other repositories have all usual ports"
    raise OSError(f"{why}; choose another one with --port")


def _taken(ports: list[int]) -> list[int]:
    return [port for port in ports if is_taken(("127.0.0.1", port))]


def _reserve(home: Home, base_port: int) -> bool:
    """Reserve these ports for the repository. Returns False if another repository has them."""
    link = cache_folder() / "ports" / str(base_port)
    link.parent.mkdir(parents=True, exist_ok=True)
    if link.is_symlink() and not (link / home.lock.name).exists():  # its repository is gone
        link.unlink(missing_ok=True)
    with suppress(FileExistsError):
        link.symlink_to(home.folder)
    return link.readlink() == home.folder


def _project_name(name: str) -> str:
    return task_id(unquote(name).removesuffix(".git"))
