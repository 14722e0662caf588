"""``swoosh member change``: guides an operator through a change of members (docs/members.md).

The command remembers nothing. It reads how far the change is from the cluster, and which nodes it has made from the
cluster's directory, so it can be run again after any interruption.
"""

from __future__ import annotations

import asyncio
import re
import sys
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from shlex import quote
from typing import Any

import click
import msgspec

from cluster import config
from cluster.cli.cluster_directory import ClusterDirectory, peer_address
from cluster.cli.connection import Connection, connected, is_given
from cluster.cli.errors import UNKNOWN_EXIT, in_one_line
from cluster.cli.init import PORT_MAX
from cluster.cli.messages import fail, say
from cluster.cli.options import FOLDER, yes_option
from cluster.cli.project_options import key_option
from cluster.cli.queries import chart_in_force, state_of
from cluster.config import Address, Misconfigured, format_address
from cluster.network.ports import is_taken
from cluster.runtime.clock import SystemClock
from cluster.security.key_tokens import token_for
from cluster.security.secret_files import SecretError
from swoosh.client import Accepted, Client, Key, Refused, Unavailable
from swoosh.limits import CLUSTER_SIZES
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.regions.members import BEGUN, CANCELLED, NAME_PATTERN, SEALED
from swoosh.state import MemberChange, Members

LOOK_SECONDS, REPORT_SECONDS = 0.25, 5.0
AGAIN = "run the same command again"

Wanted = Mapping[str, Address | None]
"""The next members, each with the address that was typed for it, if any."""


@click.command(
    epilog="Example: swoosh member change my-cluster node-1 node-2=node-2.example:8080 node-3=node-3.example:8080"
)
@click.argument("directory", type=FOLDER)
@click.argument("members", nargs=-1, metavar="NAME[=HOST:PORT]...")
@click.option("--cancel", is_flag=True, help="Give up the change in progress, unless it is sealed.")
@click.option(
    "--wait",
    type=click.FloatRange(min=0),
    default=1800,
    show_default=True,
    help="Seconds to wait for the next members. After that the command exits with 75, and can be run again.",
)
@key_option("An admin's key, if not that of --cluster or DIRECTORY/keys/admin.pem", required=False, known=False)
@yes_option
@connected
def change(
    connection: Connection,
    directory: Path,
    members: tuple[str, ...],
    cancel: bool,
    wait: float,
    key: Key | None,
    yes: bool,
) -> None:
    """Add and remove nodes while the cluster serves.

    DIRECTORY is the one that `swoosh init` made; without --endpoint, the nodes that it lists are asked. Name all of the
    next 1, 3 or 5 members. For a new node, add the address at which it will serve callers; the nodes talk to each other
    on PORT + 100.

    The command makes the new nodes' directories, waits until you have started them and they have caught up, and then
    switches over. If it is interrupted, run it again.
    """
    if cancel == bool(members):
        raise click.UsageError("name the next members, or give --cancel")
    wanted = {} if cancel else _parsed(members)
    try:
        with in_one_line():
            files = ClusterDirectory(directory)
            urls = [*files.urls.values(), *files.made_urls(wanted)]
            endpoints = tuple(dict.fromkeys([*(connection.endpoints if is_given("endpoints") else ()), *urls]))
            admin = key if key and is_given("key") else _admin_key(directory)
            token = connection.token or token_for(admin, files.cluster_id)
            connection = replace(connection, endpoints=endpoints, token=token, own_nodes=None)
            guide = Guide(files, wanted, wait)
            before = connection.ask(guide.first_look)
            added = [files.url_of(http) for http in wanted.values() if http]
            connection = replace(connection, endpoints=tuple(dict.fromkeys([*endpoints, *added])))
            removing = sorted(before.nodes.keys() - wanted.keys())
            if removing and not (cancel or yes or before.change) and sys.stdin.isatty():
                click.confirm(f"Remove {', '.join(removing)} from the cluster for good?", abort=True, err=True)
            after = connection.ask(guide.cancel if cancel else guide.carry_out, admin)
    except (Misconfigured, SecretError, ValueError) as error:
        fail(str(error))
    rows = [(name, files.urls.get(name)) for name in sorted(after.nodes)]
    connection.show({"config_epoch": after.config_epoch, "members": dict(rows)}, ("NODE", "HTTP"), rows)


def _admin_key(directory: Path) -> Key:
    path = directory / "keys" / "admin.pem"
    if not path.exists():
        raise click.UsageError(f"there is no {path}; name an admin's key with --key")
    return Key.load(path)


def _parsed(members: tuple[str, ...]) -> Wanted:
    wanted: dict[str, Address | None] = {}
    for text in members:
        name, has_address, address = text.partition("=")
        if not re.match(NAME_PATTERN, name):
            raise click.BadParameter(f"{text!r}: expected NAME or NAME=HOST:PORT, with a name of a-z, 0-9 and hyphens")
        if name in wanted:
            raise click.BadParameter(f"{name} is named twice")
        http = wanted[name] = config.parse_address(address) if config.is_address(address) else None
        if has_address and not (http and http[1] > 0 and peer_address(http)[1] <= PORT_MAX):
            raise click.BadParameter(f"{text!r}: expected NAME=HOST:PORT, where PORT and PORT + 100 are valid ports")
    if len(wanted) not in CLUSTER_SIZES:
        raise click.BadParameter(f"a cluster has 1, 3 or 5 members, not {len(wanted)}; name also those that stay")
    return wanted


async def _members(client: Client) -> Members:
    return msgspec.convert((await state_of(client, CLUSTER, "Members")).projection["Members"], Members)


async def _propose(client: Client, transition: str, inputs: dict[str, Any], *, dry_run: bool = False) -> None:
    outcome = await client.propose(transition, project=CLUSTER, inputs=inputs, dry_run=dry_run)
    if isinstance(outcome, Refused):
        fail(f"{'; '.join(outcome.reasons)}. The members stay as they are.")
    if not isinstance(outcome, Accepted):
        fail(f"the cluster did not answer in time; {AGAIN}", UNKNOWN_EXIT)


@dataclass(frozen=True, slots=True)
class Guide:
    """One run of the command. ``wait`` is in seconds."""

    files: ClusterDirectory
    wanted: Wanted
    wait: float

    async def first_look(self, client: Client) -> Members:
        """The members now, if this is the right cluster and it can change them."""
        health = await client.health()
        if health["cluster_id"] != self.files.cluster_id:
            fail(f"{self.files.path} belongs to {self.files.cluster_id}, but {health['cluster_id']} has answered")
        try:
            members = await _members(client)
        except Unavailable:
            if (progress := health.get("member_change")) and progress["stage"] == "sealed":
                fail(_sealed_advice(progress["members"]), UNKNOWN_EXIT)
            raise
        if not members.change and BEGUN not in (chart := await chart_in_force(client)).cluster.transitions:
            fail(
                f"the cluster runs statechart {chart.version} of an older release, which cannot change members. "
                "Upgrade every node, run `swoosh upgrade activate`, and try again (docs/operations.md#upgrade)"
            )
        return members

    async def cancel(self, client: Client) -> Members:
        """Give up the change in progress."""
        members = await _members(client)
        if not members.change:
            say("No change of members is in progress.")
            return members
        if members.change.sealed_at:
            fail(_sealed_advice(members.change.members))
        await _propose(client, CANCELLED, {"begun_at": members.change.begun_at})
        say("The change is cancelled.")
        if members.change.adding:
            say(f"Stop and delete {', '.join(members.change.adding)}. These names cannot be used again.")
            self._name_secrets(members)
        return members

    async def carry_out(self, client: Client) -> Members:
        """Do whatever is left of the change."""
        members = await _members(client)
        self._check_request(members)
        if not members.change and members.nodes.keys() != self.wanted.keys():
            await self._begin(client, members)
            members = await _members(client)
        if members.change:
            self._explain_start(members.change)
            members = await self._follow(client, members.change)
        if members.nodes.keys() != self.wanted.keys():
            fail(f"somebody has cancelled the change; the members are {', '.join(sorted(members.nodes))}")
        self._conclude(members)
        return members

    def _check_request(self, members: Members) -> None:
        pending = members.change
        if pending and set(pending.members) != self.wanted.keys():
            finish = f"{self._command} {' '.join(pending.members)}"
            fail(f"another change is in progress. Finish it with `{finish}`, or give it up with `{self._undo}`")
        known = self._addresses(members)
        known |= {name: (each.host, each.port) for name, each in (pending.adding if pending else {}).items()}
        for name, http in self.wanted.items():
            if name in (members.retired or {}):
                fail(f"the name {name} was used before, and cannot be used again; choose a new one")
            if http is None and name not in known and name not in members.nodes:
                fail(f"{name} is not a member; to add it, write {name}=HOST:PORT")
            if http is not None and known.get(name, peer_address(http)) != peer_address(http):
                fail(f"{name} has another address already. Leave the address out, or give the new node a new name")

    async def _begin(self, client: Client, members: Members) -> None:
        files = self.files
        new = {name: http for name, http in self.wanted.items() if http and name not in members.nodes}
        self._check_addresses(new, members)
        addresses = self._addresses(members) | {name: peer_address(http) for name, http in new.items()}
        keys = {name: Key.generate() for name in new if not files.has(name)}
        adding = {
            name: {
                "host": addresses[name][0],
                "port": addresses[name][1],
                "principal": keys[name].principal if name in keys else files.principal_of(name, http),
            }
            for name, http in new.items()
        }
        inputs, like = {"members": sorted(self.wanted), "adding": adding}, self._example(members)
        await _propose(client, BEGUN, inputs, dry_run=True)
        for name, http in new.items():
            if name in keys:
                files.make_node(name, http, keys[name], like=like, members=addresses)
                say(f"Made {files.path / name}, with the settings and shared secrets of {like}.")
            else:
                files.list_members(name, addresses)
        if new and (missing := files.secrets_elsewhere(like)):
            say(f"These secrets are not in {files.path / like}; seal them for each new node: {', '.join(missing)}")
        await _propose(client, BEGUN, inputs)

    def _check_addresses(self, new: Mapping[str, Address], members: Members) -> None:
        present = self._addresses(members)
        if any(port == 0 for _, port in present.values()):
            fail("this node has no fixed port for other nodes; see docs/members.md#grow-a-single-node")
        users = {format_address(address): name for name, address in present.items()}
        users |= {url.partition("//")[2]: name for name, url in self.files.urls.items() if name in members.nodes}
        for name, http in new.items():
            for address in (http, peer_address(http)):
                user = users.setdefault(format_address(address), name)
                if user == name and not self.files.has(name) and is_taken(address):
                    user = "another program"
                if user != name:
                    fail(f"{name} needs {format_address(address)}, which {user} uses; choose another address")

    def _explain_start(self, pending: MemberChange) -> None:
        if pending.adding and not pending.sealed_at:
            say("Add the new nodes to your load balancer, and then start each on its machine:")
            for name in sorted(pending.adding):
                say(f"  swoosh serve --config {quote(str(self.files.config_of(name)))}")

    async def _follow(self, client: Client, pending: MemberChange) -> Members:
        """Seal the change as soon as the next members are ready. Returns when it has ended."""
        clock, reported = SystemClock(), [""]
        deadline, report_at = clock.monotonic() + self.wait, clock.monotonic() + REPORT_SECONDS
        try:
            while True:
                try:
                    members = await _members(client)
                    if not members.change or members.change.begun_at != pending.begun_at:
                        return members
                    pending = members.change
                    pending, obstacles = (pending, []) if pending.sealed_at else await self._seal(client, pending)
                except Unavailable as error:
                    obstacles = [str(error)]
                now = clock.monotonic()
                if obstacles != reported and now >= min(report_at, deadline):
                    reported, report_at = obstacles, now + REPORT_SECONDS
                    for each in obstacles:
                        say(f"Waiting: {each}")
                if (obstacles and now >= deadline) or now >= deadline + REPORT_SECONDS:
                    fail(self._advice(pending), UNKNOWN_EXIT)
                await clock.sleep(LOOK_SECONDS)
        except asyncio.CancelledError:
            say(f"Interrupted: {self._advice(pending)}")
            raise

    async def _seal(self, client: Client, pending: MemberChange) -> tuple[MemberChange, list[str]]:
        """Try to seal the change. Returns it as it is then, and what stands in the way."""
        progress = (await client.health()).get("member_change")
        if progress is None:
            return pending, ["the node that answered does not know of the change"]
        if progress["waiting_for"]:
            return pending, [f"{node} {reason}" for node, reason in progress["waiting_for"].items()]
        inputs = {"begun_at": pending.begun_at, "ready": progress["ready"]}
        outcome = await client.propose(SEALED, project=CLUSTER, inputs=inputs)
        if isinstance(outcome, Accepted):
            say(f"All next members are ready. The change is sealed at log index {outcome.index}.")
            return msgspec.structs.replace(pending, sealed_at=outcome.index), []
        if not isinstance(outcome, Refused):
            return pending, ["it is not known yet whether the seal was committed"]
        if outcome.code in (Code.UNKNOWN_SIGNER, Code.NOT_AUTHORISED):
            fail(f"{'; '.join(outcome.reasons)}. Name an admin's key with --key")
        return pending, list(outcome.reasons)

    def _conclude(self, members: Members) -> None:
        say(f"The members are {', '.join(sorted(members.nodes))}.")
        if not members.seals:
            return
        if removed := [name for name, index in (members.retired or {}).items() if index == members.seals[-1]]:
            say(f"Removed, with their keys revoked: {', '.join(sorted(removed))}.")
            say("Take them out of your load balancer, stop them, and delete their directories.")
            self._name_secrets(members)
        self.files.record(members)
        say(
            f"[members] is up to date in each swoosh.toml in {self.files.path}. Copy that table to nodes on other "
            "machines, which need it if they ever lose their store. No restart is needed."
        )

    def _name_secrets(self, members: Members) -> None:
        if secrets := self.files.shared_secrets(self._example(members)):
            say(f"They knew these shared secrets, which you should change: {', '.join(secrets)}.")
        else:
            say(f"The configuration in {self.files.path} names no shared secret that would have to be changed.")

    def _advice(self, pending: MemberChange) -> str:
        if pending.sealed_at:
            return _sealed_advice(pending.members)
        return f"the change is not complete. To go on, {AGAIN}. To go back, run `{self._undo}`"

    def _example(self, members: Members) -> str:
        """The member whose configuration counts: one that stays, if there is one."""
        return self.files.first_of(sorted(members.nodes, key=lambda name: (name not in self.wanted, name)))

    def _addresses(self, members: Members) -> dict[str, Address]:
        return self.files.addresses(self._example(members), members)

    @property
    def _command(self) -> str:
        return f"swoosh member change {quote(str(self.files.path))}"

    @property
    def _undo(self) -> str:
        return f"{self._command} --cancel"


def _sealed_advice(members: tuple[str, ...]) -> str:
    return (
        f"the change is sealed, so it can only be finished. Keep the old nodes running, start {', '.join(members)}, "
        "and run `swoosh member change` with these names again"
    )
