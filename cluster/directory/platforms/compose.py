"""Runs a cluster on one machine, with Docker Compose.

Compose's own secrets are either bind mounts that keep the user's ownership, or need a writable root file system. So
each bundle of files becomes a volume, which only its recipients mount, read-only.
"""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial

from cluster.config.values import Misconfigured
from cluster.directory.platforms import docker
from cluster.directory.platforms.balancer import render_balancer
from cluster.directory.platforms.docker import Definition, DockerSettings, Service
from cluster.directory.platforms.platform import (
    HTTP_PORT,
    ClusterDescription,
    NewDeployment,
    NodeLocation,
    PlatformName,
    ServiceKind,
)
from cluster.directory.platforms.prometheus import render_prometheus_files
from cluster.directory.platforms.yaml_files import read_settings, render_yaml

RELEASED_SUBNET = "10.231.1.0/24"


class Compose(docker.DockerPlatform):
    """Writes a Compose file, whose services have the names that a converted cluster's containers already have."""

    settings_type = DockerSettings

    def locate_node(self, name: str, machine: str | None) -> NodeLocation:
        if machine is not None:
            raise Misconfigured(f"Compose runs all nodes on one machine. Leave out {machine}, or use --for swarm.")
        return docker.locate_container(name, None)

    def list_trusted_proxies(self, deployment: NewDeployment) -> tuple[str, ...]:
        return (docker.choose_subnet(deployment, RELEASED_SUBNET),)

    def render_settings(self, deployment: NewDeployment) -> str:
        subnet = docker.choose_subnet(deployment, RELEASED_SUBNET)
        return docker.render_common_settings(deployment, host="127.0.0.1", subnet=subnet, released_disks=".")

    def render_files(self, cluster: ClusterDescription) -> Mapping[str, bytes]:
        settings = read_settings(cluster.directory / self.settings_file, DockerSettings)
        nodes = {each.location.name: (_build_alias(each.location), each.location.http[1]) for each in cluster.nodes}
        balancer, files = render_balancer(cluster, nodes, HTTP_PORT, is_in_docker=True)
        services = [
            replace(each, name=each.node.peer[0]) if each.node else each
            for each in docker.define_services(cluster, settings, balancer)
        ]
        definitions = {each.name: _define_service(cluster, each, settings) for each in services}
        networks: Definition = {"nodes": {"internal": True, "ipam": {"config": [{"subnet": settings.subnet}]}}}
        if settings.network:
            networks["clients"] = {"external": True, "name": settings.network}
        # Even `down --volumes` keeps external volumes.
        volumes = {name: {"external": True} for name in docker.list_volumes(definitions.values())}
        files["compose.yaml"] = render_yaml(
            {"name": settings.name, "services": definitions, "networks": networks, "volumes": volumes}
        )
        files |= render_prometheus_files(cluster, self.locate_balancers(cluster), is_balanced=True)
        return files | docker.render_scripts(
            PlatformName.COMPOSE, cluster, settings, services, definitions, partial(_list_preparations, settings)
        )


def _list_preparations(settings: DockerSettings, service: Service) -> docker.ShellCalls:
    for name in docker.list_volumes([service.definition]):
        yield "create_disk", name
    for bundle in service.bundles.values():
        yield "fill_volume", f"{settings.name}_{bundle.name}", bundle.build_pack_command()


def _build_alias(node: NodeLocation) -> str:
    """Return the name by which the load balancer reaches a node, from an address that the node trusts."""
    return f"{node.name}.nodes"


def _define_service(cluster: ClusterDescription, service: Service, settings: DockerSettings) -> Definition:
    networks: Definition = {"default": {}, "clients": {}} if settings.network else {"default": {}}
    own: Definition = {
        "networks": networks,
        "volumes": [
            {"type": "volume", "source": f"{settings.name}_{bundle.name}", "target": path, "read_only": True}
            for path, bundle in service.bundles.items()
        ],
        "restart": "unless-stopped",
        "security_opt": ["no-new-privileges:true"],
    }
    if service.node:
        networks["nodes"] = {"aliases": [_build_alias(service.node)]}
    elif service.kind is ServiceKind.BALANCER:
        networks["nodes"] = {}
        if settings.network:
            networks["clients"] = docker.define_balancer_alias(cluster)
    return docker.finish_definition(service, settings, own)


PLATFORM = Compose()
