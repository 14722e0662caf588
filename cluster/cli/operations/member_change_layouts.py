"""Keeps a cluster's directory in step with a change of members, and tells the operator what to start and stop."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from shlex import quote

from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.operations.caller_access import (
    find_caller_access_problems,
)
from cluster.cli.operations.member_change_steps import MemberChangeCommand
from cluster.common.addresses import format_address
from cluster.config import Address, Misconfigured
from cluster.directory.addresses import derive_http_address
from cluster.directory.checks import check_directory, check_nodes
from cluster.directory.machines import describe_config_mentions, describe_platform_mentions, find_vacated_machines
from cluster.directory.per_node_directory import PerNodeDirectory
from cluster.directory.platform_directory import OUTDATED_ADVICE, PlatformDirectory
from cluster.directory.platforms.platform import NodeLocation
from cluster.network.ports import is_port_in_use
from cluster.runtime.clock import SystemClock
from swoosh.client import Key
from swoosh.state import MemberChange, MembersRegion


@dataclass(frozen=True)
class PlatformMemberChange(MemberChangeCommand):
    """Changes the members of a cluster that a platform runs.

    The directory lists a new node only once the cluster knows it, because a member does not start with a stranger in
    its configuration. It lists a leaving node until that has left. So it may be applied at any moment.
    """

    files: PlatformDirectory

    @property
    def _correction_advice(self) -> str:
        return (
            f"Let {self.files.apply_command} restart them. If it waits for the new nodes instead, as it does on "
            "Kubernetes, allow the difference."
        )

    def _get_member_addresses(self, members: MembersRegion) -> dict[str, Address]:
        return {node.name: node.peer for node in self._list_members(members)}

    def _validate_new_nodes(self, new: Mapping[str, NodeLocation], members: MembersRegion) -> None:
        during = [*self._list_members(members), *new.values()]
        check_nodes(self.files.platform, during)
        check_nodes(self.files.platform, [node for node in during if node.name in self.wanted])
        check_directory(self.files, SystemClock())

    def _find_prepared_principal(self, node: NodeLocation) -> str | None:
        return self.files.read_node_principal(node.name)

    def _create_new_nodes(
        self, new: Mapping[str, NodeLocation], keys: Mapping[str, Key], members: MembersRegion
    ) -> None:
        for name, key in keys.items():
            self.files.create_node_keys(name, key, SystemClock())

    def _introduce_new_nodes(self, members: MembersRegion, pending: MemberChange) -> None:
        nodes = {node.name: node for node in self._list_members(members)}
        listed = {node.name: node for node in self.files.nodes}
        for name, joining in pending.adding.items():
            if self.files.read_node_principal(name) != joining.principal:
                raise Misconfigured(
                    f"{self.files.path} lacks the key with which {name} is joining. {OUTDATED_ADVICE}, or run "
                    f"`{self._cancel_command}`"
                )
            nodes[name] = self.wanted[name] or listed[name]
        leaving = nodes.keys() - set(pending.members)
        self.files.write_nodes(list(nodes.values()), joining=pending.adding, leaving=leaving)
        if pending.adding and not pending.sealed_at:
            vacated = find_vacated_machines(self.files, self.wanted)
            if mentions := list(describe_platform_mentions(self.files, vacated, leaving)):
                print_message("\n".join(mentions))
                print_message("If that machine is gone, first name other machines there.")
            print_message(f"To start {', '.join(pending.adding)}, run this now, in another terminal:")
            print_message(f"  {self.files.apply_command}")

    def _forget_joining_nodes(self, members: MembersRegion) -> None:
        leaving = [name for name in self.files.names if name not in members.nodes]
        vacated = find_vacated_machines(self.files, members.nodes)
        self.files.write_nodes(self._list_members(members))
        mentions = [
            *describe_platform_mentions(self.files, [*leaving, *vacated]),
            *describe_config_mentions(self.files, vacated),
        ]
        if mentions:
            print_message("\n".join(mentions))
            print_message("Take a removed node out of those settings, and also a machine that the cluster gives up.")
        if leaving:
            print_message(f"To stop {', '.join(leaving)}, run {self.files.apply_command}")

    def _record_completed_change(self, members: MembersRegion, removed: Collection[str]) -> None:
        self._forget_joining_nodes(members)
        if removed:
            self._print_secrets_to_rotate(removed)

    def _list_secret_keys(self, nodes: Iterable[str]) -> set[str]:
        return set(self.files.load_node_config(self.files.names[0]).secret_keys)

    def _list_members(self, members: MembersRegion) -> list[NodeLocation]:
        self.files.check_has_members(members.nodes)
        return [node for node in self.files.nodes if node.name in members.nodes]


@dataclass(frozen=True)
class PerNodeMemberChange(MemberChangeCommand):
    """Changes the members of a cluster whose operator copies each node's folder to its machine.

    ``is_balanced`` says that the operator reaches no node at its own address.
    """

    files: PerNodeDirectory
    is_balanced: bool = False

    @property
    def _correction_advice(self) -> str:
        return "Correct its swoosh.toml, and restart it."

    async def _find_access_problems(self, members: MembersRegion, pending: MemberChange, *, has_tls: bool) -> list[str]:
        if self.is_balanced:
            return await super()._find_access_problems(members, pending, has_tls=has_tls)
        present = [url for node, url in self.files.urls.items() if node in members.nodes]
        new = {
            node: self.files.build_node_url(derive_http_address((each.host, each.port)))
            for node, each in pending.adding.items()
        }
        endpoints = (*self.connection.endpoints, *self.files.endpoints)
        problems = await find_caller_access_problems(self.files.cluster_id, present, new, endpoints, has_tls=has_tls)
        return [f"Callers on this machine cannot use {node}: {why}" for node, why in problems.items()]

    def _get_member_addresses(self, members: MembersRegion) -> dict[str, Address]:
        return self.files.get_peer_addresses(self._choose_template_member(members), members)

    def _validate_new_nodes(self, new: Mapping[str, NodeLocation], members: MembersRegion) -> None:
        present = self._get_member_addresses(members)
        if any(port == 0 for _, port in present.values()):
            exit_with_error("this node has no fixed port for other nodes; see docs/operations.md#grow-a-single-node")
        users = {format_address(address): name for name, address in present.items()}
        users |= {url.partition("//")[2]: name for name, url in self.files.urls.items() if name in members.nodes}
        for name, node in new.items():
            for address in (node.http, node.peer):
                user = users.setdefault(format_address(address), name)
                if user == name and not self.files.has_node_directory(name) and is_port_in_use(address):
                    user = "another program"
                if user != name:
                    exit_with_error(
                        f"{name} needs {format_address(address)}, which {user} uses; choose another address"
                    )

    def _find_prepared_principal(self, node: NodeLocation) -> str | None:
        is_prepared = self.files.has_node_directory(node.name)
        return self.files.read_new_node_public_key(node.name, node.http) if is_prepared else None

    def _create_new_nodes(
        self, new: Mapping[str, NodeLocation], keys: Mapping[str, Key], members: MembersRegion
    ) -> None:
        files = self.files
        like = self._choose_template_member(members)
        addresses = self._get_member_addresses(members) | {name: node.peer for name, node in new.items()}
        for name, node in new.items():
            if name in keys:
                files.create_node_directory(name, node.http, keys[name], like=like, members=addresses)
                print_message(f"Made {files.path / name}, with the settings and shared secrets of {like}.")
            else:
                files.write_members_section(name, addresses)
        if new and (missing := files.list_config_keys_of_missing_secrets(like)):
            print_message(
                f"These secrets are not in {files.path / like}; seal them for each new node: {', '.join(missing)}"
            )

    def _introduce_new_nodes(self, members: MembersRegion, pending: MemberChange) -> None:
        if pending.adding and not pending.sealed_at:
            print_message("Add the new nodes to your load balancer, and then start each on its machine:")
            for name in sorted(pending.adding):
                print_message(f"  swoosh serve --config {quote(str(self.files.get_config_path(name)))}")

    def _forget_joining_nodes(self, members: MembersRegion) -> None:
        """Do nothing, because this directory lists a node only once it is a member."""

    def _record_completed_change(self, members: MembersRegion, removed: Collection[str]) -> None:
        if removed:
            print_message("Take them out of your load balancer, stop them, and delete their directories.")
            self._print_secrets_to_rotate([*removed, self._choose_template_member(members)])
        self.files.write_members_to_all_files(members)
        print_message(
            f"[members] is up to date in each swoosh.toml in {self.files.path}. Copy that table to nodes on other "
            "machines, which need it if they ever lose their store. No restart is needed."
        )
        print_message("Update the nodes' addresses wherever you list them, as in your monitoring.")

    def _list_secret_keys(self, nodes: Iterable[str]) -> set[str]:
        present = filter(self.files.has_node_directory, nodes)
        return {key for node in present for key in self.files.list_shared_secret_config_keys(node)}

    def _choose_template_member(self, members: MembersRegion) -> str:
        """Choose the existing member whose configuration is the template for new nodes.

        Prefer a member that stays in the cluster after the change.
        """
        return self.files.find_first_member_with_directory(
            sorted(members.nodes, key=lambda name: (name not in self.wanted, name))
        )
