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
from cluster.agents.receipts.registry import Registry
from cluster.agents.receipts.trust import ADMIN
from cluster.network.ports import is_taken
from cluster.network.repositories import place
from cluster.runtime.clock import Clock
from swoosh.client import Key, Policy
from swoosh.guards import holds
from swoosh.proposal import CLUSTER
from swoosh.task_ids import task_id

FIRST_PORT, PORTS_APART, LAST_PORT = 8100, 10, 9100
START_SECONDS = 30.0
"""How long a request may take while the nodes start."""


@dataclass(frozen=True, slots=True)
class OwnCluster:
    """The size and first port of the cluster that a new repository gets. None is the default, or what it has.

    ``hosts`` are the names to which its nodes answer in this run, besides localhost.
    """

    nodes: int | None = None
    port: int | None = None
    hosts: tuple[str, ...] = ()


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
    if home.file.exists() and nodes_folder(home).exists():
        raise ValueError(
            f"{home.top} has a cluster of its own; to leave it, move {home.folder} to a safe place, with all tasks and "
            "their signed history"
        )
    shutil.rmtree(nodes_folder(home), ignore_errors=True)  # what an interrupted first start has left
    repository = await address_of(home)
    earlier = home.membership() if home.file.exists() else Membership()
    if not {*wanted.endpoints} & {*earlier.endpoints}:
        earlier = Membership()  # another cluster
    project = wanted.project or earlier.project or _project_name(repository.replace(":", "/").rpartition("/")[2])
    token_file = str(wanted.token_file.absolute()) if wanted.token_file else earlier.token_file
    membership = Membership(wanted.endpoints, project, token_file=token_file)
    async with membership.client(wanted.key, Policy(budget=START_SECONDS)) as client:
        await create_project(client, home, project)
        state = await client.state(project, projection=["Meta"])
        registry = Registry(client)
        await registry.refresh()
    named = state.projection["Meta"]["Repository"] if state else ""
    if project != earlier.project and place(named) != place(repository):
        raise ValueError(
            f"the cluster has a project {project} already, for {named or 'no repository'}, and this is {repository}; "
            "choose another name with --project"
        )
    home.join(membership, wanted.key)
    home.trust(key for key, identity in registry.identities.items() if holds(identity, ADMIN, CLUSTER))


def own_nodes(
    home: Home, wanted: OwnCluster, server: Server, clock: Clock, say: Callable[[str], None]
) -> LocalNodes | None:
    """The nodes to run for this repository, or None if they run elsewhere. A new repository gets a cluster.

    Raises:
        OSError: a port is in use.
        ValueError: the cluster has another size.
    """
    folder = nodes_folder(home)
    if not home.file.exists():
        shutil.rmtree(folder, ignore_errors=True)  # what an interrupted first start has left
        key = server.create(folder, choose_base_port(home, wanted, server), wanted.nodes or 1)
        home.join(Membership(LocalNodes(folder, clock, say).endpoints, _project_name(home.top.name)), Key.load(key))
    if not folder.exists():
        return None
    nodes = LocalNodes(folder, clock, say, wanted.hosts)
    if wanted.nodes and wanted.nodes != len(nodes.names):
        raise ValueError(f"the cluster of {home.top} has {len(nodes.names)} nodes; leave out --nodes {wanted.nodes}")
    if taken := _taken(nodes.ports):
        raise OSError(
            f"another program uses port {taken[0]}, which belongs to the cluster of {home.top}; stop it first"
        )
    server.renew_license(folder, nodes.cluster_id)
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
