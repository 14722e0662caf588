"""Runs a cluster as a stack on a Docker Swarm.

Each service has a stack file of its own, because `docker stack deploy` restarts all changed services of a file at once.
"""

import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Literal, NamedTuple

import msgspec

from cluster.config.values import Misconfigured, is_host_name
from cluster.directory.platforms import docker
from cluster.directory.platforms.balancer import render_balancer
from cluster.directory.platforms.bundles import compute_short_digest
from cluster.directory.platforms.docker import Definition, DockerSettings, Port, Service
from cluster.directory.platforms.platform import (
    HTTP_PORT,
    ClusterDescription,
    NewDeployment,
    NodeLocation,
    PlatformName,
    ServiceKind,
    pair_machines,
)
from cluster.directory.platforms.prometheus import render_prometheus_files
from cluster.directory.platforms.yaml_files import YamlChanges, quote_yaml, read_settings, render_yaml
from cluster.security.secret_files import AGE_FILE_SUFFIX

RELEASED_SUBNET = "10.231.0.0/24"
_USER = "10001"


class SwarmSettings(DockerSettings, frozen=True, kw_only=True):
    """Adds the settings that only a swarm has."""

    machines: dict[str, str] = msgspec.field(default_factory=dict)
    node_ports: dict[str, Port] = msgspec.field(default_factory=dict)


class _SwarmFile(NamedTuple):
    """Describes the secret or config ``name``, which is mounted at ``target``. ``command`` prints its content."""

    kind: Literal["secret", "config"]
    name: str
    target: str
    command: str


class Swarm(docker.DockerPlatform):
    """Writes a stack, whose services, labels and networks keep the names that a converted cluster has."""

    settings_type = SwarmSettings

    def locate_node(self, name: str, machine: str | None) -> NodeLocation:
        if machine is not None and not is_host_name(machine):
            raise Misconfigured(f"{machine}: expected a machine's name as `docker node ls` shows it, without a port")
        return docker.locate_container(name, machine)

    def list_trusted_proxies(self, deployment: NewDeployment) -> tuple[str, ...]:
        return (docker.choose_subnet(deployment, RELEASED_SUBNET),)

    def render_settings(self, deployment: NewDeployment) -> str:
        subnet = docker.choose_subnet(deployment, RELEASED_SUBNET)
        host = deployment.nodes[0].machine or "127.0.0.1"
        ports = {node.name: port for port, node in enumerate(deployment.nodes, 8101) if deployment.is_converted}
        return f"""\
{docker.render_common_settings(deployment, host=host, subnet=subnet, released_disks="/var/lib/swoosh")}
# Machines by their names in `docker node ls`, as in {{backup: d, helper: d, node-2: e}}. This overrides --at. A node or
# the backup without a machine gets one from apply, which labels it. Data does not move with its service.
machines: {{}}

# Ports at which nodes answer on their own machines, without the load balancer, as in {{node-1: 8101}}.
node_ports: {quote_yaml(ports)}
"""

    def list_balancer_hosts(self, directory: Path, nodes: Sequence[NodeLocation]) -> Sequence[str]:
        return list(self.map_nodes_to_machines(directory, nodes).values())

    def map_nodes_to_machines(self, directory: Path, nodes: Sequence[NodeLocation]) -> Mapping[str, str]:
        machines = read_settings(directory / self.settings_file, SwarmSettings).machines
        return {node.name: machine for node in nodes if (machine := machines.get(node.name, node.machine))}

    def map_jobs_to_machines(self, directory: Path) -> Mapping[ServiceKind, Sequence[str]]:
        machines = read_settings(directory / self.settings_file, SwarmSettings).machines
        return {kind: [machines[kind]] for kind in (ServiceKind.BACKUP, ServiceKind.HELPER) if kind in machines}

    def plan_move(self, directory: Path, old: Sequence[NodeLocation], new: Sequence[NodeLocation]) -> YamlChanges:
        settings = read_settings(directory / self.settings_file, SwarmSettings)
        placed = {node.name: node.machine for node in new if node.machine}
        successors = pair_machines(self.map_nodes_to_machines(directory, old).values(), placed.values())
        machines = docker.drop_former_nodes(settings.machines, old, new)
        moved = {
            "host": successors.get(settings.host, settings.host),
            "machines": {name: successors.get(each, each) for name, each in machines.items() if name not in placed},
            "node_ports": docker.drop_former_nodes(settings.node_ports, old, new),
        }
        changes: YamlChanges = {(key,): value for key, value in moved.items() if value != getattr(settings, key)}
        return {**super().plan_move(directory, old, new), **changes}

    def find_mistakes(self, directory: Path, nodes: Sequence[NodeLocation]) -> Iterator[str]:
        yield from super().find_mistakes(directory, nodes)
        settings = read_settings(directory / self.settings_file, SwarmSettings)
        has_usual_port = "ports" not in settings.overrides.get(ServiceKind.BALANCER, {})
        users: dict[tuple[str, int], str] = {}
        for node in nodes:
            port = settings.node_ports.get(node.name)
            machine = settings.machines.get(node.name, node.machine)
            if port == settings.port and has_usual_port:
                yield f"node_ports: {node.name} and the load balancer both need the port {port}; choose another"
            elif port and machine and (user := users.setdefault((machine, port), node.name)) != node.name:
                yield f"node_ports: {user} and {node.name} both need the port {port} of {machine}; choose another"

    def render_files(self, cluster: ClusterDescription) -> Mapping[str, bytes]:
        settings = read_settings(cluster.directory / self.settings_file, SwarmSettings)
        docker.check_service_names(cluster, "machines", settings.machines)
        docker.check_service_names(cluster, "node_ports", settings.node_ports)
        nodes = [each.location for each in cluster.nodes]
        machines = {node.name: node.machine for node in nodes if node.machine} | settings.machines
        balancer, files = render_balancer(
            cluster, {node.name: node.http for node in nodes}, HTTP_PORT, is_in_docker=True
        )
        services = docker.define_services(cluster, settings, balancer)
        definitions = {
            each.name: _define_service(cluster, each, settings, machines.get(each.name)) for each in services
        }
        for each in services:
            files[f"stack/{each.name}.yaml"] = render_yaml(_build_stack(each, definitions[each.name], settings))
        taken = " ".join(machines[node.name] for node in nodes if node.name in machines)
        leaving = {each.location.name for each in cluster.nodes if each.is_leaving}
        preparations = partial(_list_preparations, settings, machines, taken, leaving)
        checks = [] if settings.network else [("require_no_other_network",)]
        files |= render_prometheus_files(cluster, self.locate_balancers(cluster), is_balanced=True)
        return files | docker.render_scripts(
            PlatformName.SWARM, cluster, settings, services, definitions, preparations, checks
        )


def _list_files(service: Service, settings: SwarmSettings) -> Iterator[_SwarmFile]:
    for path, bundle in service.bundles.items():
        commands = {file: shlex.join(("cat", str(bundle.folder / file))) for file in bundle.files}
        if bundle.unsealed:
            commands[bundle.unsealed.name] = f"{bundle.build_pack_command()} | tar -xOf - {bundle.unsealed.name}"
        for file, command in commands.items():
            is_secret = bundle.is_secret or file not in bundle.files or file.endswith(AGE_FILE_SUFFIX)
            name = f"{settings.name}_{bundle.folder.name[:30]}-{compute_short_digest((bundle.name, file))}"
            yield _SwarmFile("secret" if is_secret else "config", name, f"{path}/{file}", command)


def _choose_label(service: Service) -> tuple[str, str] | None:
    """Return the label of the machine that has the service's data, or None if the service may move."""
    if service.node:
        return "swoosh", service.name
    return ("swoosh-backup", "true") if service.kind is ServiceKind.BACKUP else None


def _has_own_balancer_layout(settings: SwarmSettings) -> bool:
    """Return whether the user sets the load balancer's ports or replicas, which build on Swarm's routing mesh."""
    own = settings.overrides.get(ServiceKind.BALANCER, {})
    return "ports" in own or "replicas" in (own.get("deploy") or ())


def _define_service(
    cluster: ClusterDescription, service: Service, settings: SwarmSettings, machine: str | None
) -> Definition:
    deploy: Definition = {
        "labels": {"swoosh.kind": service.kind},
        "restart_policy": {"condition": "any", "delay": "2s"},
    }
    own: Definition = {"networks": {"clients": {}}, "deploy": deploy}
    if service.kind is ServiceKind.BALANCER:
        own["networks"]["nodes"] = {}
        if settings.network:
            own["networks"]["clients"] = docker.define_balancer_alias(cluster)
        if _has_own_balancer_layout(settings):
            deploy |= {"mode": "replicated", "replicas": 2, "update_config": {"order": "start-first"}}
        else:
            # Each machine answers by itself, since only a manager could replace the load balancer of a lost one.
            own["ports"] = [{"target": HTTP_PORT, "published": settings.port, "mode": "host"}]
            update = {"order": "stop-first", "failure_action": "rollback"}
            deploy |= {"mode": "global", "endpoint_mode": "dnsrr", "update_config": update}
    else:
        # Two containers must never share a store. A virtual IP would silently drop connections that are idle.
        deploy |= {"replicas": 1, "update_config": {"order": "stop-first"}, "endpoint_mode": "dnsrr"}
    if service.node:
        own["networks"]["nodes"] = {"aliases": sorted({service.node.http[0], service.node.peer[0]})}
        if port := settings.node_ports.get(service.name):
            own["ports"] = [{"target": service.node.http[1], "published": port, "mode": "host"}]
    if machine:
        deploy["placement"] = {"constraints": [f"node.hostname == {machine}"]}
    elif label := _choose_label(service):
        deploy["placement"] = {"constraints": [f"node.labels.{label[0]} == {label[1]}"]}
    for file in _list_files(service, settings):
        mount = {"source": file.name, "target": file.target, "uid": _USER, "gid": _USER, "mode": 0o400}
        own.setdefault(f"{file.kind}s", []).append(mount)
    return docker.finish_definition(service, settings, own)


def _build_stack(service: Service, definition: Definition, settings: SwarmSettings) -> Definition:
    networks = {
        "nodes": {"driver": "overlay", "ipam": {"config": [{"subnet": settings.subnet}]}},
        "clients": {"external": True, "name": settings.network} if settings.network else {"attachable": True},
    }
    stack: Definition = {"version": "3.9", "services": {service.name: definition}, "networks": networks}
    stack["volumes"] = {name: {"external": True} for name in docker.list_volumes([definition])}
    for file in _list_files(service, settings):
        stack.setdefault(f"{file.kind}s", {})[file.name] = {"external": True}
    return stack


def _list_preparations(
    settings: SwarmSettings, machines: Mapping[str, str], taken: str, leaving: Collection[str], service: Service
) -> docker.ShellCalls:
    needs_machine = service.name not in leaving
    if needs_machine and service.name in machines:
        yield "require_machine", machines[service.name], service.name
    elif needs_machine and (label := _choose_label(service)):
        yield "label_machine", "=".join(label), service.name, taken
    for file in _list_files(service, settings):
        yield "create_file", file.kind, file.name, file.command


PLATFORM = Swarm()
