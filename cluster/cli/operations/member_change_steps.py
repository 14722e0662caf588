"""Takes a cluster through a change of its members: it begins the change, waits for the next members, and seals it.

What that means for the files depends on the layout of the cluster's directory, and is in member_change_layouts.py.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from shlex import quote
from typing import Any

import click
import msgspec

from cluster.cli.common.connection import CommandConnection
from cluster.cli.common.errors import UNKNOWN_OUTCOME_EXIT_CODE
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.queries import exit_if_statechart_is_outdated, fetch_state_or_exit
from cluster.cli.operations.caller_access import (
    find_problems_behind_balancer,
)
from cluster.config import Address
from cluster.directory.cluster_directory import ClusterDirectory
from cluster.directory.platforms.platform import NodeLocation
from cluster.runtime.clock import SystemClock
from swoosh.client import Accepted, Client, Key, Refused, Unavailable
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.regions.members import BEGUN, CANCELLED, SEALED
from swoosh.state import MemberChange, MembersRegion

LOOK_SECONDS = 0.25
REPORT_SECONDS = 5.0
RERUN_ADVICE = "run the same command again"
ACCESS, SETTINGS = "access", "settings"
"""Names for --allow-difference: callers cannot use a new node, and its settings cannot be compared."""
allow_difference_option = click.option(
    "--allow-difference",
    "allowed",
    multiple=True,
    metavar="NAME",
    help="Continue although the command has reported that NAME differs between a new node and the members. Repeatable.",
)

RequestedMembers = Mapping[str, NodeLocation | None]
"""Maps each of the next members to its location, which one that is a member already may lack."""


async def _fetch_members(client: Client) -> MembersRegion:
    return msgspec.convert((await fetch_state_or_exit(client, CLUSTER, "Members")).projection["Members"], MembersRegion)


def format_allow_options(names: Iterable[str]) -> str:
    """Return the options with which a command accepts differences in ``names``."""
    return " ".join(f"--allow-difference {name}" for name in names)


async def _propose_or_exit(client: Client, transition: str, inputs: dict[str, Any], *, dry_run: bool = False) -> None:
    outcome = await client.propose(transition, project=CLUSTER, inputs=inputs, dry_run=dry_run)
    if isinstance(outcome, Refused):
        exit_with_error(f"{'; '.join(outcome.reasons)}. The members stay as they are.")
    if not isinstance(outcome, Accepted):
        exit_with_error(f"the cluster did not answer in time; {RERUN_ADVICE}", UNKNOWN_OUTCOME_EXIT_CODE)


@dataclass(frozen=True)
class MemberChangeCommand(ABC):
    """Carries out one run of ``swoosh member change``.

    ``wait`` is the time in seconds to wait for the new members. ``allowed`` has the names from --allow-difference.
    ``connection`` is how the operator reaches the cluster. ``reported_secrets`` collects the names of the secrets that
    the running members report, since the local copies of the members' configurations may be outdated.
    """

    files: ClusterDirectory
    wanted: RequestedMembers
    wait: float
    allowed: frozenset[str]
    connection: CommandConnection
    reported_secrets: set[str] = field(default_factory=set)

    async def verify_cluster_and_fetch_members(self, client: Client) -> MembersRegion:
        """Return the cluster's current members.

        End the command if the responding cluster is not the one in the cluster directory, or if its statechart is
        outdated.
        """
        health = await client.health()
        self.files.check_cluster_id(health["cluster_id"])
        try:
            members = await _fetch_members(client)
        except Unavailable:
            if (progress := health.get("member_change")) and progress["stage"] == "sealed":
                exit_with_error(_format_sealed_advice(progress["members"]), UNKNOWN_OUTCOME_EXIT_CODE)
            raise
        if not members.change:
            await exit_if_statechart_is_outdated(client)
        return members

    async def cancel_change(self, client: Client) -> MembersRegion:
        """Cancel the change of members that is in progress, and return the cluster's members.

        End the command if the change is already sealed.
        """
        members = await _fetch_members(client)
        if not members.change:
            print_message("No change of members is in progress.")
            self._forget_joining_nodes(members)
            return members
        if members.change.sealed_at:
            exit_with_error(_format_sealed_advice(members.change.members))
        await _propose_or_exit(client, CANCELLED, {"begun_at": members.change.begun_at})
        print_message("The change is cancelled.")
        self._forget_joining_nodes(members)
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
            self._introduce_new_nodes(members, members.change)
            members = await self._wait_for_change_to_end(client, members.change)
        if members.nodes.keys() != self.wanted.keys():
            exit_with_error(f"somebody has cancelled the change; the members are {', '.join(sorted(members.nodes))}")
        print_message(f"The members are {', '.join(sorted(members.nodes))}.")
        if members.seals:
            if removed := sorted(name for name, index in (members.retired or {}).items() if index == members.seals[-1]):
                print_message(f"Removed, with their keys revoked: {', '.join(removed)}.")
            self._record_completed_change(members, removed)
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
        for name, node in self.wanted.items():
            if name in (members.retired or {}):
                exit_with_error(f"the name {name} was used before, and cannot be used again; choose a new one")
            if node is None and name not in known and name not in members.nodes:
                exit_with_error(f"{name} is not a member; to add it, write {name}=HOST:PORT")
            if node is not None and known.get(name, node.peer) != node.peer:
                exit_with_error(
                    f"{name} has another address already. Leave the address out, or give the new node a new name"
                )

    async def _begin_change(self, client: Client, members: MembersRegion) -> None:
        new = {name: node for name, node in self.wanted.items() if node and name not in members.nodes}
        self._validate_new_nodes(new, members)
        principals = {name: self._find_prepared_principal(node) for name, node in new.items()}
        keys = {name: Key.generate() for name, principal in principals.items() if principal is None}
        adding = {
            name: {"host": node.peer[0], "port": node.peer[1], "principal": principals[name] or keys[name].principal}
            for name, node in new.items()
        }
        inputs = {"members": sorted(self.wanted), "adding": adding}
        await _propose_or_exit(client, BEGUN, inputs, dry_run=True)
        self._create_new_nodes(new, keys, members)
        await _propose_or_exit(client, BEGUN, inputs)

    async def _wait_for_change_to_end(self, client: Client, pending: MemberChange) -> MembersRegion:
        """Wait for the ``pending`` change of members to end, and return the cluster's members after it.

        Seal the change, which makes it irreversible, as soon as all future members are ready.
        """
        clock = SystemClock()
        reported = [""]
        deadline = clock.monotonic() + self.wait
        report_at = clock.monotonic() + REPORT_SECONDS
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
                    reported = obstacles
                    report_at = now + REPORT_SECONDS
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
        self.reported_secrets.update(progress["secrets"])
        differences = progress["differences"]
        if SETTINGS not in self.allowed and (
            unknown := [node for node in pending.adding if differences.get(node) is None]
        ):
            advice = f"to go on without that, add --allow-difference {SETTINGS}"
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
            (name, f"{node} differs from the present members in {name}. {self._correction_advice}")
            for node, names in settings.items()
            for name in names or ()
            if name not in self.allowed
        ]
        if pending.adding and ACCESS not in self.allowed:
            found += [(ACCESS, each) for each in await self._find_access_problems(members, pending, has_tls=has_tls)]
        for _, message in found:
            print_message(message)
        if found:
            options = format_allow_options(dict(found))
            exit_with_error(
                f"the change is not sealed, and the present members keep serving. Correct this, and {RERUN_ADVICE}. "
                f"If it is intended, add {options}. To go back, run `{self._cancel_command}`"
            )

    def _print_secrets_to_rotate(self, nodes: Iterable[str]) -> None:
        """Print the shared secrets that the operator should change because ``nodes`` knew them.

        List the secrets in those nodes' configurations, and the secrets that the running members have reported.
        """
        if secrets := sorted(self._list_secret_keys(nodes) | self.reported_secrets):
            print_message(f"They knew these shared secrets, which you should change: {', '.join(secrets)}.")
        else:
            print_message(
                f"The configuration in {self.files.path} names no shared secret that would have to be changed."
            )

    def _format_resume_advice(self, pending: MemberChange) -> str:
        if pending.sealed_at:
            return _format_sealed_advice(pending.members)
        return f"the change is not complete. To go on, {RERUN_ADVICE}. To go back, run `{self._cancel_command}`"

    @property
    def _base_command(self) -> str:
        return f"swoosh member change {quote(str(self.files.path))}"

    @property
    def _cancel_command(self) -> str:
        return f"{self._base_command} --cancel"

    # --- what depends on the directory's layout -----------------------------------------------------------------------

    async def _find_access_problems(self, members: MembersRegion, pending: MemberChange, *, has_tls: bool) -> list[str]:
        """Say why callers could not use the new nodes like the present ones, as far as one address shows that."""
        problems = await find_problems_behind_balancer(self.connection, pending.adding, has_tls=has_tls)
        return [f"Callers cannot use {node}: {why}" for node, why in problems.items()]

    @property
    @abstractmethod
    def _correction_advice(self) -> str:
        """Say how a new node gets the members' settings."""

    @abstractmethod
    def _get_member_addresses(self, members: MembersRegion) -> dict[str, Address]:
        """Return the peer address of each member."""

    @abstractmethod
    def _validate_new_nodes(self, new: Mapping[str, NodeLocation], members: MembersRegion) -> None:
        """End the command if the next members could not run."""

    @abstractmethod
    def _find_prepared_principal(self, node: NodeLocation) -> str | None:
        """Return the public key of a new node whose files an earlier run has made, if they are to be kept."""

    @abstractmethod
    def _create_new_nodes(
        self, new: Mapping[str, NodeLocation], keys: Mapping[str, Key], members: MembersRegion
    ) -> None:
        """Write the files of the ``new`` nodes, before the cluster learns their ``keys``."""

    @abstractmethod
    def _introduce_new_nodes(self, members: MembersRegion, pending: MemberChange) -> None:
        """Say how to start the new nodes, now that the cluster knows them."""

    @abstractmethod
    def _forget_joining_nodes(self, members: MembersRegion) -> None:
        """Update the directory after a change was cancelled."""

    @abstractmethod
    def _record_completed_change(self, members: MembersRegion, removed: Collection[str]) -> None:
        """Write the members into the directory, and say what is left to do."""

    @abstractmethod
    def _list_secret_keys(self, nodes: Iterable[str]) -> set[str]:
        """Return the configuration keys of the shared secrets that ``nodes`` know."""


def _format_sealed_advice(members: tuple[str, ...]) -> str:
    return (
        f"the change is sealed, so it can only be finished. Keep the old nodes running, start {', '.join(members)}, "
        "and run `swoosh member change` with these names again"
    )
