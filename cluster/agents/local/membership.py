"""Gives a repository its cluster: one of its own on this machine, or one that runs elsewhere."""

from __future__ import annotations

import dataclasses
import shutil
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import unquote

from msgspec.structs import replace

from cluster.agents.connecting import is_stopped
from cluster.agents.copies import find_original, record_identity, refuse_copy
from cluster.agents.home import Home, Membership
from cluster.agents.local.node_ports import choose_base_port, ports_of, reserve, taken, write_ports
from cluster.agents.local.nodes import LocalNodes
from cluster.agents.local.pinned_key import keeping_pin, tls_variables
from cluster.agents.local.project import address_of, create_project
from cluster.agents.local.server import Server
from cluster.agents.local.sharing import choose_address
from cluster.agents.page.address import token_file as page_token_file
from cluster.agents.policy.startup.start import Rights
from cluster.agents.receipts.registry import read_identities
from cluster.agents.receipts.trust import ADMIN, MERGING_ROLES
from cluster.network.node_list import SUMMARY, NodeList
from cluster.network.repositories import place
from cluster.runtime.clock import Clock, SystemClock
from cluster.security.key_tokens import claimed_key, token_for
from swoosh.client import Client, Key, Policy, Rejected
from swoosh.client.pins import pin_in
from swoosh.delegation import REGISTRAR
from swoosh.guards import holds
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.task_ids import task_id

START_SECONDS = 30.0
"""How long a request may take while the nodes start."""


@dataclass(frozen=True, slots=True)
class OwnCluster:
    """The size and first port of the repository's own cluster. None is the default, or what it has.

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
    key_file: Path | None = None


def _unpinned_warning(endpoints: Sequence[str], earlier: Sequence[str]) -> str:
    is_plain = any(each.startswith("http://") for each in endpoints)
    how = "plain HTTP, which others on the network can read" if is_plain else "TLS without a pin"
    return (
        f"The server at {', '.join(endpoints)} does not show the key that this repository had pinned, so SWOOSH now "
        f"uses {how}. To go back, join again with the earlier address: {', '.join(earlier)}"
    )


async def join(home: Home, wanted: Join, warn: Callable[[str], None] = lambda _: None) -> None:
    """Take the repository into a cluster that runs elsewhere. That is recorded only once its project has answered.

    The keys of its admins are recorded too, so that an audit in this repository knows the whole team.

    Raises:
        ValueError: the repository has a cluster of its own, the project is another one's, or the key may not make it.
    """
    refuse_own_cluster(home)
    repository = await address_of(home)
    earlier = home.membership() if home.cluster_file.exists() else Membership()
    token_key = _key_of_token(earlier)
    wanted = dataclasses.replace(
        wanted, endpoints=await keeping_pin(wanted.endpoints, earlier.endpoints, SystemClock())
    )
    if any(map(pin_in, earlier.endpoints)) and (unpinned := [each for each in wanted.endpoints if not pin_in(each)]):
        warn(_unpinned_warning(unpinned, earlier.endpoints))
    if token_key != wanted.key.principal and not {*wanted.endpoints} & {*earlier.endpoints}:
        earlier = Membership()  # another cluster
    project = wanted.project or earlier.project or _project_name(repository_name(repository))
    earlier_token = earlier.token_file if token_key in (None, wanted.key.principal) else ""
    token_file = str(wanted.token_file.absolute()) if wanted.token_file else earlier_token
    membership, policy = Membership(wanted.endpoints, project, token_file=token_file), Policy(budget=START_SECONDS)
    own_token = None if token_file else await _token_if_asked_for(wanted, policy)
    async with Client(
        wanted.endpoints, key=wanted.key, token=own_token or membership.read_token(), policy=policy
    ) as client:
        if (await rights_of(client, project)).may_merge:
            await create_project(client, home, project)
        state = await client.state(project, projection=["Meta"])
        admins = await admins_of(client)
    named = state.projection["Meta"]["Repository"] if state else ""
    if (project != earlier.project or find_original(home)) and place(named) != place(repository):
        raise ValueError(
            f"the cluster has a project {project} already, for {named or 'no repository'}, and this is {repository}; "
            "choose another name with --project"
        )
    part_from_original(home)
    home.join(membership, wanted.key, own_token)
    home.record_admin_keys(admins)
    if wanted.key_file and wanted.key_file.is_file() and not wanted.key_file.resolve().is_relative_to(home.folder):
        home.hide_from_agents(wanted.key_file)


def part_from_original(home: Home) -> None:
    """If a copy joins a cluster, it becomes a member like any new clone, whose agents have keys of their own."""
    if find_original(home):
        home.delete_agent_keys()
        record_identity(home, is_new=True)


def refuse_own_cluster(home: Home) -> None:
    """Raise a ValueError if the repository has a cluster of its own, and so cannot join another."""
    if home.cluster_file.exists() and home.nodes_folder.exists():
        raise ValueError(
            f"{home.top} has a cluster of its own; to leave it, move {home.folder} to a safe place, with all tasks and "
            "their signed history"
        )
    shutil.rmtree(home.nodes_folder, ignore_errors=True)  # what an interrupted first start has left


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
        return claimed_key(membership.read_token() or "")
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
        IsACopy: the repository must not use the cluster that runs elsewhere.
    """
    folder = home.nodes_folder
    if not home.cluster_file.exists():
        shutil.rmtree(folder, ignore_errors=True)  # what an interrupted first start has left
        size = wanted.nodes or 1
        key = server.create(folder, choose_base_port(home, wanted.port, size, server), size)
        endpoints = NodeList.read(folder / SUMMARY).endpoints
        home.join(Membership(endpoints, _project_name(home.top.name)), Key.load(key))
    if not folder.exists():
        refuse_copy(home)
        if wanted.listen:
            raise ValueError(f"the nodes of {home.top} run elsewhere; leave out --listen")
        return None
    if not is_stopped(home):
        raise OSError(f"a node of {home.top} is running already; stop the `swoosh serve` that runs it")
    listen, original = choose_address(home, wanted.listen), find_original(home)
    ports = _choose_ports(home, wanted, server, say, is_copy=original is not None, is_shared=listen is not None)
    tls = tls_variables(home, listen, wanted.hosts, clock)
    nodes = LocalNodes(write_ports(folder, ports), clock, say, wanted.hosts, listen, variables=tls)
    server.renew_license(folder, nodes.cluster_id)
    person, earlier = home.key(), home.membership()
    if listen or _key_of_token(earlier):  # it listens for others, or did so last time
        token = token_for(person, nodes.cluster_id) if listen else None
        home.join(Membership(nodes.endpoints, earlier.project), person, token)
    elif earlier.endpoints != nodes.endpoints:
        home.join(replace(earlier, endpoints=nodes.endpoints), person)
    if original:
        page_token_file(home).unlink(missing_ok=True)  # an open tab of the original must not act here
        record_identity(home, is_new=True)
        say(f"This is a copy of {original}. It has a board of its own, with the tasks as they were when it was copied.")
        if home.remote:
            say(f"Both push the branches swoosh/* to {home.remote}, so go on with only one of them.")
    return nodes


def _choose_ports(
    home: Home, wanted: OwnCluster, server: Server, say: Callable[[str], None], *, is_copy: bool, is_shared: bool
) -> list[int]:
    """The ports of an existing cluster in this run. It keeps its own, unless they are taken or are its original's.

    If it ``is_shared``, other machines know them, so a port that is taken is left only with ``--port``.
    """
    earlier = ports = ports_of(home.nodes_folder)
    size, used = len(earlier) // 2, taken(earlier)
    if wanted.nodes and wanted.nodes != size:
        raise ValueError(f"the cluster of {home.top} has {size} nodes; leave out --nodes {wanted.nodes}")
    if used and is_shared and not (wanted.port or is_copy):
        raise OSError(
            f"another program uses port {used[0]}, which belongs to the cluster of {home.top}. Stop it, or choose "
            "another one with --port and tell the machines that have joined"
        )
    if used or is_copy or wanted.port not in (None, earlier[0]):
        ports = server.ports(choose_base_port(home, wanted.port, size, server, avoid=earlier), size)
    if ports != earlier:
        why = f"Another program uses port {used[0]}. " if used and not is_copy else ""
        say(f"{why}The cluster has port {ports[0]} from now on, instead of {earlier[0]}.")
        if is_shared and not is_copy:
            say("Each machine that has joined needs the new address: swoosh up --join URL --key .git/swoosh/key.pem")
    with suppress(OSError):  # a folder that was moved has lost its reservation
        reserve(home, ports[0] - 1)
    return ports


def _project_name(name: str) -> str:
    return task_id(unquote(name).removesuffix(".git"))
