"""Answers questions about all nodes of a simulated cluster: which one leads, and whether they have recovered."""

from collections.abc import Iterable

from chaos.simulation.node import NodeHost, NodeProcess
from chaos.simulation.outside_systems import OutsideSystems, list_assets
from cluster.providers.kaching import KachingProvider
from cluster.raft.driver import Role
from swoosh.machine import Machine
from swoosh.state import ProjectRegions


def find_leader(hosts: Iterable[NodeHost]) -> NodeProcess | None:
    """Return the running leader with the highest term, or None if there is no leader."""
    processes = [host.process for host in hosts if host.process is not None and host.process.listening]
    leading = [process for process in processes if process.raft.role is Role.LEADER]
    return max(leading, key=lambda process: process.raft.term, default=None)


def are_ready(hosts: Iterable[NodeHost]) -> bool:
    """Return whether every node runs and is ready."""
    processes = [host.process for host in hosts]
    return all(each is not None and each.listening and each.node.health.unready_reason is None for each in processes)


def are_licensed(hosts: Iterable[NodeHost]) -> bool:
    """Return whether no project is on hold for its license. A closed project needs no license."""
    projects = [machine.read_outline(name) for machine in _list_state_machines(hosts) for name in machine.project_ids()]
    regions = [project.regions for project in projects if project is not None]
    in_use = [each for each in regions if isinstance(each, ProjectRegions) and each.lifecycle.phase != "TERMINATED"]
    return all(each.license.phase == "ACTIVE" for each in in_use)


def has_leader_requested_license(hosts: Iterable[NodeHost]) -> bool:
    """Return whether the leader has a license, or has requested one without success."""
    leader = find_leader(hosts)
    if leader is None:
        return False
    registry = leader.node.machine.registry
    has_asked = any(isinstance(each, KachingProvider) and each.problem for each in leader.node.providers)
    return has_asked or registry.get_newest_fact("license", registry.cluster_id) is not None


def are_effects_done(hosts: Iterable[NodeHost]) -> bool:
    """Return whether every requested effect has been carried out or reverted."""
    states = {asset.state for machine in _list_state_machines(hosts) for _, _, asset in list_assets(machine)}
    return not states & {"REQUESTED", "REVERTING"}


def are_records_delivered(hosts: Iterable[NodeHost], systems: OutsideSystems) -> bool:
    """Return whether every Decision Record has reached the sink."""
    return all(systems.has_received_all_records(machine) for machine in _list_state_machines(hosts))


def are_cleaned_up(hosts: Iterable[NodeHost]) -> bool:
    """Return whether every node reports that it has deleted its older copies of the projects that were erased."""
    return all(host.process is not None and host.kv.cleaned == host.process.node.store.erased_at for host in hosts)


def have_applied_same_log(hosts: Iterable[NodeHost]) -> bool:
    """Return whether every node is ready, and has applied the same log to its end."""
    hosts = list(hosts)
    rafts = [host.process.raft for host in hosts if host.process is not None]
    return are_ready(hosts) and len({index for raft in rafts for index in (raft.applied_index, raft.last_index)}) == 1


def describe_host(host: NodeHost) -> str:
    """Describe a node's state, for the text of a violation."""
    process = host.process
    if process is None or not process.listening:
        return f"{host.name} down {host.stopped}"
    if process.has_empty_disk:
        return f"{host.name} waits with an empty disk"
    raft = process.raft
    missing = process.node.health.unready_reasons
    return f"{host.name} {raft.role.name} term {raft.term} {raft.applied_index}/{raft.last_index} {missing}"


def _list_state_machines(hosts: Iterable[NodeHost]) -> list[Machine]:
    return [host.process.node.machine for host in hosts if host.process is not None]
