"""Implements ``swoosh member change``, which guides an operator through a change of the cluster's members
(docs/operations.md#add-and-remove-nodes).

The command keeps no state of its own. It reads the change's progress from the cluster, and finds the nodes that it has
already created in the cluster's directory. So the command can be run again after any interruption.
"""

from __future__ import annotations

import asyncio
import re
import sys
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from shlex import quote
from typing import Any

import click
import msgspec

from cluster import config
from cluster.cli.caller_access import (
    find_caller_access_problems,
    find_problems_behind_balancer,
    is_only_balancer_reachable,
)
from cluster.cli.cluster_directory import ClusterDirectory, derive_http_address, derive_peer_address
from cluster.cli.connection import CommandConnection, add_connection_options, is_option_or_cluster_given
from cluster.cli.errors import UNKNOWN_OUTCOME_EXIT_CODE, exit_on_storage_error, run_async_command
from cluster.cli.init import MAX_PORT
from cluster.cli.messages import exit_with_error, print_message
from cluster.cli.options import EXISTING_FOLDER, yes_option
from cluster.cli.project_options import create_key_option
from cluster.cli.queries import fetch_active_chart, fetch_state_or_exit
from cluster.config import Address, Misconfigured, format_address
from cluster.network.ports import is_port_in_use
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists
from cluster.security.secret_files import SecretError
from swoosh.client import Accepted, Client, Key, Refused, Unavailable
from swoosh.client.tokens import (
    prefer_given_token,
)
from swoosh.limits import CLUSTER_SIZES
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.regions.members import BEGUN, CANCELLED, NODE_NAME_PATTERN, SEALED
from swoosh.state import MemberChange, MembersRegion

LOOK_SECONDS, REPORT_SECONDS = 0.25, 5.0
RERUN_ADVICE = "run the same command again"
ACCESS, SETTINGS = "access", "settings"
"""Names for --allow-difference: callers cannot use a new node, and its settings cannot be compared."""
allow_difference_option = click.option(
    "--allow-difference",
    "allowed",
    multiple=True,
    metavar="NAME",
    help="Continue although a new node differs from the members in NAME, as the command has reported. Repeatable.",
)

RequestedMembers = Mapping[str, Address | None]
"""Maps the name of each node that the user wants as a member after the change to the address that the user gave for
that node, or to None.
"""


@click.command(
    epilog="Example: swoosh member change my-cluster node-1 node-2=node-2.example:8080 node-3=node-3.example:8080"
)
@click.argument("directory", type=EXISTING_FOLDER)
@click.argument("members", nargs=-1, metavar="NAME[=HOST:PORT]...")
@click.option("--cancel", is_flag=True, help="Cancel the change in progress, unless it is sealed (committed).")
@click.option(
    "--wait",
    type=click.FloatRange(min=0),
    default=1800,
    show_default=True,
    help="Seconds to wait for the next members. After that the command exits with 75, and can be run again.",
)
@allow_difference_option
@create_key_option("An admin's key, if not that of --cluster or DIRECTORY/keys/admin.pem", required=False, known=False)
@yes_option
@add_connection_options
def change(
    connection: CommandConnection,
    directory: Path,
    members: tuple[str, ...],
    cancel: bool,
    wait: float,
    allowed: tuple[str, ...],
    key: Key | None,
    yes: bool,
) -> None:
    """Add and remove nodes while the cluster serves.

    DIRECTORY is the one that `swoosh init` made; without --endpoint, the nodes that it lists are asked. Name all of the
    next 1, 3 or 5 members. For a new node, add the address at which it will serve callers; the nodes talk to each other
    on PORT + 100.

    The command makes the new nodes' directories, waits until you have started them and they have caught up, and then
    switches over. It stops before that if a new node has other settings than the members, or if callers cannot reach
    or trust it. If it is interrupted, run it again.
    """
    if cancel == bool(members):
        raise click.UsageError("name the next members, or give --cancel")
    wanted = {} if cancel else _parse_member_arguments(members)
    try:
        with exit_on_storage_error():
            files = ClusterDirectory(directory)
            urls = [*files.urls.values(), *files.iter_unlisted_new_node_urls(wanted)]
            given = connection.endpoints if is_option_or_cluster_given("endpoints") else ()
            is_balanced = bool(given) and run_async_command(is_only_balancer_reachable(files.cluster_id, given, urls))
            endpoints = given if is_balanced else tuple(dict.fromkeys([*given, *urls]))
            admin = key if key and is_option_or_cluster_given("key") else _load_admin_key(directory)
            token = prefer_given_token(connection.token, admin)
            guide = MemberChangeCommand(
                files,
                wanted,
                wait,
                frozenset(allowed),
                (*connection.endpoints, *urls),
                replace(connection, token=token, own_nodes=None) if is_balanced else None,
            )
            connection = replace(connection, endpoints=endpoints, token=token, own_nodes=None)
            before = connection.run_with_client(guide.verify_cluster_and_fetch_members)
            added = [files.build_node_url(http) for http in wanted.values() if http and not is_balanced]
            connection = replace(connection, endpoints=tuple(dict.fromkeys([*endpoints, *added])))
            removing = sorted(before.nodes.keys() - wanted.keys())
            if removing and not (cancel or yes or before.change) and sys.stdin.isatty():
                click.confirm(f"Remove {', '.join(removing)} from the cluster for good?", abort=True, err=True)
            after = connection.run_with_client(guide.cancel_change if cancel else guide.complete_change, admin)
    except (Misconfigured, SecretError, ValueError) as error:
        exit_with_error(str(error))
    rows = [(name, files.urls.get(name)) for name in sorted(after.nodes)]
    connection.show({"config_epoch": after.config_epoch, "members": dict(rows)}, ("NODE", "HTTP"), rows)


def _load_admin_key(directory: Path) -> Key:
    path = directory / "keys" / "admin.pem"
    if not exists(path):
        raise click.UsageError(f"there is no {path}; name an admin's key with --key")
    return Key.load(path)


def _parse_member_arguments(members: tuple[str, ...]) -> RequestedMembers:
    wanted: dict[str, Address | None] = {}
    for text in members:
        name, has_address, address = text.partition("=")
        if not re.match(NODE_NAME_PATTERN, name):
            raise click.BadParameter(f"{text!r}: expected NAME or NAME=HOST:PORT, with a name of a-z, 0-9 and hyphens")
        if name in wanted:
            raise click.BadParameter(f"{name} is named twice")
        http = wanted[name] = config.parse_address(address) if config.is_host_and_port(address) else None
        if has_address and not (http and http[1] > 0 and derive_peer_address(http)[1] <= MAX_PORT):
            raise click.BadParameter(f"{text!r}: expected NAME=HOST:PORT, where PORT and PORT + 100 are valid ports")
    if len(wanted) not in CLUSTER_SIZES:
        raise click.BadParameter(f"a cluster has 1, 3 or 5 members, not {len(wanted)}; name also those that stay")
    return wanted


async def _fetch_members(client: Client) -> MembersRegion:
    return msgspec.convert((await fetch_state_or_exit(client, CLUSTER, "Members")).projection["Members"], MembersRegion)


async def _propose_or_exit(client: Client, transition: str, inputs: dict[str, Any], *, dry_run: bool = False) -> None:
    outcome = await client.propose(transition, project=CLUSTER, inputs=inputs, dry_run=dry_run)
    if isinstance(outcome, Refused):
        exit_with_error(f"{'; '.join(outcome.reasons)}. The members stay as they are.")
    if not isinstance(outcome, Accepted):
        exit_with_error(f"the cluster did not answer in time; {RERUN_ADVICE}", UNKNOWN_OUTCOME_EXIT_CODE)


@dataclass(frozen=True, slots=True)
class MemberChangeCommand:
    """Carries out one run of ``swoosh member change``.

    ``wait`` is the time in seconds to wait for the new members. ``allowed`` has the names from --allow-difference.
    ``endpoints`` are the addresses at which the operator reaches the cluster. ``reported_secrets`` collects the names
    of the secrets that the running members report, since the local copies of the members' configurations may be
    outdated. ``balancer`` is set if the operator reaches no node at its own address.
    """

    files: ClusterDirectory
    wanted: RequestedMembers
    wait: float
    allowed: frozenset[str]
    endpoints: tuple[str, ...]
    balancer: CommandConnection | None = None
    reported_secrets: set[str] = field(default_factory=set)

    async def verify_cluster_and_fetch_members(self, client: Client) -> MembersRegion:
        """Return the cluster's current members.

        End the command if the responding cluster is not the one in the cluster directory, or if its statechart is too
        old to change members.
        """
        health = await client.health()
        if health["cluster_id"] != self.files.cluster_id:
            exit_with_error(
                f"{self.files.path} belongs to {self.files.cluster_id}, but {health['cluster_id']} has answered"
            )
        try:
            members = await _fetch_members(client)
        except Unavailable:
            if (progress := health.get("member_change")) and progress["stage"] == "sealed":
                exit_with_error(_format_sealed_advice(progress["members"]), UNKNOWN_OUTCOME_EXIT_CODE)
            raise
        if not members.change and BEGUN not in (chart := await fetch_active_chart(client)).cluster.transitions:
            exit_with_error(
                f"the cluster runs statechart {chart.version} of an older release, which cannot change members. "
                "Upgrade every node, run `swoosh upgrade activate`, and try again (docs/upgrades.md#upgrade-a-cluster)"
            )
        return members

    async def cancel_change(self, client: Client) -> MembersRegion:
        """Cancel the change of members that is in progress, and return the cluster's members.

        End the command if the change is already sealed.
        """
        members = await _fetch_members(client)
        if not members.change:
            print_message("No change of members is in progress.")
            return members
        if members.change.sealed_at:
            exit_with_error(_format_sealed_advice(members.change.members))
        await _propose_or_exit(client, CANCELLED, {"begun_at": members.change.begun_at})
        print_message("The change is cancelled.")
        if members.change.adding:
            print_message(f"Stop and delete {', '.join(members.change.adding)}. These names cannot be used again.")
            self._print_secrets_to_rotate(members.change.adding)
        return members

    async def complete_change(self, client: Client) -> MembersRegion:
        """Carry out the remaining steps of the change of members, and return the cluster's members after the change."""
        members = await _fetch_members(client)
        self._validate_requested_members(members)
        if not members.change and members.nodes.keys() != self.wanted.keys():
            await self._begin_change(client, members)
            members = await _fetch_members(client)
        if members.change:
            self._print_start_instructions(members.change)
            members = await self._wait_for_change_to_end(client, members.change)
        if members.nodes.keys() != self.wanted.keys():
            exit_with_error(f"somebody has cancelled the change; the members are {', '.join(sorted(members.nodes))}")
        self._print_completed_change(members)
        return members

    def _validate_requested_members(self, members: MembersRegion) -> None:
        pending = members.change
        if pending and set(pending.members) != self.wanted.keys():
            finish = f"{self._base_command} {' '.join(pending.members)}"
            exit_with_error(
                f"another change is in progress. Finish it with `{finish}`, or cancel it with `{self._cancel_command}`"
            )
        known = self._get_member_addresses(members)
        known |= {name: (each.host, each.port) for name, each in (pending.adding if pending else {}).items()}
        for name, http in self.wanted.items():
            if name in (members.retired or {}):
                exit_with_error(f"the name {name} was used before, and cannot be used again; choose a new one")
            if http is None and name not in known and name not in members.nodes:
                exit_with_error(f"{name} is not a member; to add it, write {name}=HOST:PORT")
            if http is not None and known.get(name, derive_peer_address(http)) != derive_peer_address(http):
                exit_with_error(
                    f"{name} has another address already. Leave the address out, or give the new node a new name"
                )

    async def _begin_change(self, client: Client, members: MembersRegion) -> None:
        files = self.files
        new = {name: http for name, http in self.wanted.items() if http and name not in members.nodes}
        self._validate_new_addresses(new, members)
        addresses = self._get_member_addresses(members) | {
            name: derive_peer_address(http) for name, http in new.items()
        }
        keys = {name: Key.generate() for name in new if not files.has_node_directory(name)}
        adding = {
            name: {
                "host": addresses[name][0],
                "port": addresses[name][1],
                "principal": keys[name].principal if name in keys else files.read_new_node_public_key(name, http),
            }
            for name, http in new.items()
        }
        inputs, like = {"members": sorted(self.wanted), "adding": adding}, self._choose_template_member(members)
        await _propose_or_exit(client, BEGUN, inputs, dry_run=True)
        for name, http in new.items():
            if name in keys:
                files.create_node_directory(name, http, keys[name], like=like, members=addresses)
                print_message(f"Made {files.path / name}, with the settings and shared secrets of {like}.")
            else:
                files.write_members_section(name, addresses)
        if new and (missing := files.list_config_keys_of_missing_secrets(like)):
            print_message(
                f"These secrets are not in {files.path / like}; seal them for each new node: {', '.join(missing)}"
            )
        await _propose_or_exit(client, BEGUN, inputs)

    def _validate_new_addresses(self, new: Mapping[str, Address], members: MembersRegion) -> None:
        present = self._get_member_addresses(members)
        if any(port == 0 for _, port in present.values()):
            exit_with_error("this node has no fixed port for other nodes; see docs/operations.md#grow-a-single-node")
        users = {format_address(address): name for name, address in present.items()}
        users |= {url.partition("//")[2]: name for name, url in self.files.urls.items() if name in members.nodes}
        for name, http in new.items():
            for address in (http, derive_peer_address(http)):
                user = users.setdefault(format_address(address), name)
                if user == name and not self.files.has_node_directory(name) and is_port_in_use(address):
                    user = "another program"
                if user != name:
                    exit_with_error(
                        f"{name} needs {format_address(address)}, which {user} uses; choose another address"
                    )

    def _print_start_instructions(self, pending: MemberChange) -> None:
        if pending.adding and not pending.sealed_at:
            print_message("Add the new nodes to your load balancer, and then start each on its machine:")
            for name in sorted(pending.adding):
                print_message(f"  swoosh serve --config {quote(str(self.files.get_config_path(name)))}")

    async def _wait_for_change_to_end(self, client: Client, pending: MemberChange) -> MembersRegion:
        """Wait for the ``pending`` change of members to end, and return the cluster's members after it.

        Seal the change, which makes it irreversible, as soon as all future members are ready.
        """
        clock, reported = SystemClock(), [""]
        deadline, report_at = clock.monotonic() + self.wait, clock.monotonic() + REPORT_SECONDS
        try:
            while True:
                try:
                    members = await _fetch_members(client)
                    if not members.change or members.change.begun_at != pending.begun_at:
                        return members
                    pending = members.change
                    pending, obstacles = (
                        (pending, []) if pending.sealed_at else await self._try_seal_change(client, members, pending)
                    )
                except Unavailable as error:
                    obstacles = [str(error)]
                now = clock.monotonic()
                if obstacles != reported and now >= min(report_at, deadline):
                    reported, report_at = obstacles, now + REPORT_SECONDS
                    for each in obstacles:
                        print_message(f"Waiting: {each}")
                if (obstacles and now >= deadline) or now >= deadline + REPORT_SECONDS:
                    exit_with_error(self._format_resume_advice(pending), UNKNOWN_OUTCOME_EXIT_CODE)
                await clock.sleep(LOOK_SECONDS)
        except asyncio.CancelledError:
            print_message(f"Interrupted: {self._format_resume_advice(pending)}")
            raise

    async def _try_seal_change(
        self, client: Client, members: MembersRegion, pending: MemberChange
    ) -> tuple[MemberChange, list[str]]:
        """Try to seal the ``pending`` change of members, which makes it irreversible.

        Return the updated change, and a message for each obstacle that still prevents sealing.
        """
        health = await client.health()
        progress = health.get("member_change")
        if progress is None:
            return pending, ["the node that answered does not know of the change"]
        if progress["waiting_for"]:
            return pending, [f"{node} {reason}" for node, reason in progress["waiting_for"].items()]
        self.reported_secrets.update(progress.get("secrets", ()))
        differences = progress.get("differences", dict.fromkeys(pending.adding))
        if SETTINGS not in self.allowed and (
            unknown := [node for node in pending.adding if differences.get(node) is None]
        ):
            advice = f"if a node runs an older release, upgrade it or add --allow-difference {SETTINGS}"
            return pending, [
                f"{node} has not compared its settings with the members' yet; {advice}" for node in unknown
            ]
        await self._exit_if_new_nodes_differ(
            members, pending, differences, has_tls=bool(health.get("caller_certificate_until"))
        )
        inputs = {"begun_at": pending.begun_at, "ready": progress["ready"]}
        outcome = await client.propose(SEALED, project=CLUSTER, inputs=inputs)
        if isinstance(outcome, Accepted):
            print_message(f"All next members are ready. The change is sealed at log index {outcome.index}.")
            return msgspec.structs.replace(pending, sealed_at=outcome.index), []
        if not isinstance(outcome, Refused):
            return pending, ["it is not known yet whether the seal was committed"]
        if outcome.code in (Code.UNKNOWN_SIGNER, Code.NOT_AUTHORISED):
            exit_with_error(f"{'; '.join(outcome.reasons)}. Name an admin's key with --key")
        return pending, list(outcome.reasons)

    async def _exit_if_new_nodes_differ(
        self, members: MembersRegion, pending: MemberChange, settings: Mapping[str, list[str] | None], *, has_tls: bool
    ) -> None:
        """End the command if a new node has other settings than the current members, or if callers cannot reach or
        trust a new node. Ignore the differences that the user has allowed with --allow-difference.
        """
        found = [
            (name, f"{node} differs from the present members in {name}. Correct its swoosh.toml, and restart it.")
            for node, names in settings.items()
            for name in names or ()
            if name not in self.allowed
        ]
        if pending.adding and ACCESS not in self.allowed and self.balancer:
            problems = await find_problems_behind_balancer(self.balancer, pending.adding, has_tls=has_tls)
            found += [(ACCESS, f"Callers cannot use {node}: {why}") for node, why in problems.items()]
        elif pending.adding and ACCESS not in self.allowed:
            present = [url for node, url in self.files.urls.items() if node in members.nodes]
            new = {
                node: self.files.build_node_url(derive_http_address((each.host, each.port)))
                for node, each in pending.adding.items()
            }
            problems = await find_caller_access_problems(
                self.files.cluster_id, present, new, self.endpoints, has_tls=has_tls
            )
            found += [(ACCESS, f"Callers on this machine cannot use {node}: {why}") for node, why in problems.items()]
        for _, message in found:
            print_message(message)
        if found:
            options = " ".join(f"--allow-difference {name}" for name in dict(found))
            exit_with_error(
                f"the change is not sealed, and the present members keep serving. Correct this, and {RERUN_ADVICE}. "
                f"If it is intended, add {options}. To go back, run `{self._cancel_command}`"
            )

    def _print_completed_change(self, members: MembersRegion) -> None:
        print_message(f"The members are {', '.join(sorted(members.nodes))}.")
        if not members.seals:
            return
        if removed := [name for name, index in (members.retired or {}).items() if index == members.seals[-1]]:
            print_message(f"Removed, with their keys revoked: {', '.join(sorted(removed))}.")
            print_message("Take them out of your load balancer, stop them, and delete their directories.")
            self._print_secrets_to_rotate([*removed, self._choose_template_member(members)])
        self.files.write_members_to_all_files(members)
        print_message(
            f"[members] is up to date in each swoosh.toml in {self.files.path}. Copy that table to nodes on other "
            "machines, which need it if they ever lose their store. No restart is needed."
        )
        print_message("Update the nodes' addresses wherever you list them, as in your monitoring.")

    def _print_secrets_to_rotate(self, nodes: Iterable[str]) -> None:
        """Print the shared secrets that the operator should change because ``nodes`` knew them.

        List the secrets in those nodes' configurations, and the secrets that the running members have reported.
        """
        configured = {
            key
            for node in nodes
            if self.files.has_node_directory(node)
            for key in self.files.list_shared_secret_config_keys(node)
        }
        if secrets := sorted(configured | self.reported_secrets):
            print_message(f"They knew these shared secrets, which you should change: {', '.join(secrets)}.")
        else:
            print_message(
                f"The configuration in {self.files.path} names no shared secret that would have to be changed."
            )

    def _format_resume_advice(self, pending: MemberChange) -> str:
        if pending.sealed_at:
            return _format_sealed_advice(pending.members)
        return f"the change is not complete. To go on, {RERUN_ADVICE}. To go back, run `{self._cancel_command}`"

    def _choose_template_member(self, members: MembersRegion) -> str:
        """Choose the existing member whose configuration is the template for new nodes.

        Prefer a member that stays in the cluster after the change.
        """
        return self.files.find_first_member_with_directory(
            sorted(members.nodes, key=lambda name: (name not in self.wanted, name))
        )

    def _get_member_addresses(self, members: MembersRegion) -> dict[str, Address]:
        return self.files.get_peer_addresses(self._choose_template_member(members), members)

    @property
    def _base_command(self) -> str:
        return f"swoosh member change {quote(str(self.files.path))}"

    @property
    def _cancel_command(self) -> str:
        return f"{self._base_command} --cancel"


def _format_sealed_advice(members: tuple[str, ...]) -> str:
    return (
        f"the change is sealed, so it can only be finished. Keep the old nodes running, start {', '.join(members)}, "
        "and run `swoosh member change` with these names again"
    )
