"""Writes the input of the Helm chart and the scripts in deploy/helm.

Helm stores its values and manifests, so the files go into Secrets that the script creates with kubectl. A Secret is
named after its content. So a running pod's files never change, and a change reaches the pods in a rollout.
"""

import json
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cluster.common.addresses import format_address
from cluster.config import Address, Misconfigured
from cluster.config.values import is_host_and_port, parse_address
from cluster.directory.platforms.kubernetes_values import (
    CHOICES_BY_NAME,
    describe_choices,
    find_value_mistakes,
    merge_values,
)
from cluster.directory.platforms.platform import (
    GENERATED_FOLDER,
    HTTP_PORT,
    PEER_PORT,
    ClusterDescription,
    FileSet,
    NewDeployment,
    NodeDescription,
    NodeLocation,
    Platform,
    build_node_variables,
    find_deploy_path,
    read_deploy_folder,
    read_shared_scripts,
    warn_of_missing_jobs,
)
from cluster.directory.platforms.prometheus import render_prometheus_files
from cluster.directory.platforms.yaml_files import quote_yaml, read_settings
from swoosh.hashing import compute_file_digest

SETTINGS_FILE = "values.yaml"
_DEFAULTS_FILE = f"{GENERATED_FOLDER}/swoosh/values.yaml"
_POD_HOST = re.compile(r"swoosh-(0|[1-9]\d*)\.swoosh-members(\..+)?")
_SECRET_KEY = re.compile(r"[-._a-zA-Z0-9]+")
_OPEN_TABLES = ("resources", "podSecurityContext")
"""These values have defaults, but may hold any field that Kubernetes knows."""
_NAME_SUFFIX_CHARS = 10


@dataclass(frozen=True, slots=True)
class _Secret:
    """Names a Secret, and the options with which kubectl fills it."""

    name: str
    options: tuple[str, ...]


class Kubernetes(Platform):
    """Runs the nodes as the pods of one StatefulSet."""

    settings_file = SETTINGS_FILE
    address_setting = "endpoint"

    def locate_node(self, name: str, machine: str | None) -> NodeLocation:
        """Give ``node-N`` the pod ``swoosh-N``, unless ``machine`` names another pod."""
        host = f"{machine or name.replace('node-', 'swoosh-')}.swoosh-members"
        if not _POD_HOST.fullmatch(host):
            raise Misconfigured(
                f"Kubernetes chooses the machines, so leave {machine} out, and set the placement in {SETTINGS_FILE}"
                if machine
                else f"on Kubernetes, a node is named node-N, or is given a pod, as in {name}=swoosh-4"
            )
        return NodeLocation(name, (host, HTTP_PORT), (host, PEER_PORT), machine)

    def check_members(self, nodes: Sequence[NodeLocation]) -> None:
        ordinals = sorted(map(_parse_ordinal, nodes))
        if ordinals != list(range(ordinals[0], ordinals[0] + len(ordinals))):
            raise Misconfigured(
                f"the pods would have the numbers {', '.join(map(str, ordinals))}, but a StatefulSet needs consecutive "
                "ones. Remove only the first or last nodes. To give a new node the pod of a removed one, delete that "
                "pod's volume, and write for example node-6=swoosh-4"
            )

    def render_settings(self, deployment: NewDeployment) -> str:
        image = deployment.image or "swoosh"
        repository, _, tag = (image if ":" in image.rpartition("/")[2] else f"{image}:latest").rpartition(":")
        text = (
            f"# Your values for the Helm chart. {_DEFAULTS_FILE} lists all, with their defaults.\n\n"
            f"image:\n  repository: {quote_yaml(repository)}\n  tag: {quote_yaml(tag)}\n"
            'context: "" # of kubectl; empty means the current one, which apply then insists on\n'
            'namespace: "" # empty means that of the context\n'
            f"endpoint: 127.0.0.1:{HTTP_PORT} # where you reach the cluster: a forwarded port, or the Service\n"
            'persistence: {size: 20Gi, storageClass: ""} # of each node; choose it before the first apply\n'
            'backup:\n  persistence: {size: 50Gi, storageClass: ""} # best a class that does not fail with the nodes\n'
            "podAntiAffinity: hard # each node needs its own machine, and a drain a spare one; `soft` lets them share\n"
        )
        if deployment.is_converted:
            text += (
                "networkPolicy: {enabled: false} # leaves your present policy as it is\n"
                "# If you have changed nodes.yaml, repeat that here: storage, resources, placement, variables.\n"
            )
        return text

    def find_endpoint(self, directory: Path, nodes: Sequence[NodeLocation]) -> Address:
        endpoint = _read_values(directory)["endpoint"]
        if not is_host_and_port(endpoint):
            raise Misconfigured(f"{directory / SETTINGS_FILE}: endpoint must be HOST:PORT, not {endpoint!r}")
        return parse_address(endpoint)

    def list_commands_before_bootstrap(self, directory: Path) -> tuple[str, ...]:
        values = _read_values(directory)
        options = ["--context", values["context"]] if values["context"] else []
        options += ["-n", values["namespace"]] if values["namespace"] else []
        return (shlex.join(["kubectl", "port-forward", *options, "pod/swoosh-1", str(HTTP_PORT)]) + " &",)

    def list_warnings(self, cluster: ClusterDescription) -> Sequence[str]:
        values = _read_values(cluster.directory)
        warnings = warn_of_missing_jobs(
            has_helper=values["helper"]["enabled"], has_backups=values["backup"]["enabled"], settings_file=SETTINGS_FILE
        )
        return list(warnings)

    def find_mistakes(self, directory: Path, nodes: Sequence[NodeLocation]) -> Iterator[str]:
        return find_value_mistakes(_read_values(directory))

    def map_settings_to_commands(self, directory: Path) -> Mapping[str, Sequence[str]]:
        values = _read_values(directory)
        return {
            "helper.args": ("helper", *map(str, values["helper"]["args"])),
            "backup.keep": ("snapshot", "save", "--keep", str(values["backup"]["keep"])),
        }

    def render_files(self, cluster: ClusterDescription) -> Mapping[str, bytes]:
        self.check_members([node.location for node in cluster.nodes])
        secret_by_purpose = _describe_secrets(cluster)
        namespace = _read_values(cluster.directory)["namespace"]
        targets = {
            each.location.name: (f"{_get_pod_name(each)}.swoosh-members.{namespace}".removesuffix("."), HTTP_PORT)
            for each in cluster.nodes
        }
        return {
            **read_deploy_folder("helm", into=""),
            **read_shared_scripts("place.sh", "check-folder.sh"),
            **render_prometheus_files(cluster, targets, is_balanced=False),
            "swoosh/alerts.yml": find_deploy_path("prometheus/alerts.yml").read_bytes(),
            "cluster.json": json.dumps({"cluster": _build_chart_input(cluster, secret_by_purpose)}, indent=2).encode(),
            "cluster.sh": _render_script_input(cluster, secret_by_purpose).encode(),
        }


def _parse_ordinal(node: NodeLocation) -> int:
    host, port = node.peer
    if not (found := _POD_HOST.fullmatch(host)) or port != PEER_PORT:
        raise Misconfigured(
            f"{node.name} is at {format_address(node.peer)}, but the chart's nodes are at "
            f"swoosh-N.swoosh-members:{PEER_PORT}. Move such a cluster with a backup and `swoosh restore`"
        )
    return int(found[1])


def _get_pod_name(node: NodeDescription) -> str:
    return f"swoosh-{_parse_ordinal(node.location)}"


def _read_values(directory: Path) -> dict[str, Any]:
    """Read and check the user's values, and add the chart's defaults for the missing keys."""
    path = directory / SETTINGS_FILE
    defaults = read_settings(find_deploy_path("helm/swoosh/values.yaml"), dict[str, Any])
    values = read_settings(path, dict[str, Any])
    if errors := list(_find_value_errors(values, defaults)):
        raise Misconfigured(f"{path}: {'; '.join(errors)}. {directory / _DEFAULTS_FILE} lists the values")
    return merge_values(defaults, values)


def _find_value_errors(value: object, default: object, name: str = "") -> Iterator[str]:
    """Compare a value's keys and types with those of its default, since Helm ignores a misspelled key."""
    if type(value) is not type(default):
        kinds = {dict: "a mapping", list: "a list", bool: "true or false", int: "a number", str: "text, in quotes"}
        yield describe_choices(name) if name in CHOICES_BY_NAME else f"{name} must be {kinds[type(default)]}"
    elif isinstance(value, dict) and isinstance(default, dict) and default and not name.endswith(_OPEN_TABLES):
        for key, inner in value.items():
            inner_name = f"{name}.{key}".removeprefix(".")
            if key in default:
                yield from _find_value_errors(inner, default[key], inner_name)
            else:
                yield f"{inner_name} is unknown"


def _describe_secrets(cluster: ClusterDescription) -> dict[str, _Secret]:
    def describe(purpose: str, files_by_prefix: Mapping[str, FileSet], *literals: str) -> _Secret:
        options = [f"--from-literal={each}" for each in literals]
        for prefix, files in files_by_prefix.items():
            for name in sorted(files.digests):
                if not _SECRET_KEY.fullmatch(name):
                    raise Misconfigured(f"rename {files.folder / name}: Kubernetes allows letters, digits, and - . _")
                options.append(f"--from-file={prefix}{name}={files.folder.relative_to(cluster.directory) / name}")
        parts = (*options, *(files.digest for files in files_by_prefix.values()))
        digest = compute_file_digest(part.encode() for part in parts)
        return _Secret(f"swoosh-{purpose}-{digest[-_NAME_SUFFIX_CHARS:]}", tuple(options))

    nodes = {f"{_get_pod_name(node)}.": node for node in cluster.nodes}
    names = (f"{prefix}name={node.location.name}" for prefix, node in nodes.items())
    return {
        "config": describe("config", {"": cluster.config}),
        "nodes": describe("nodes", {prefix: node.secrets for prefix, node in nodes.items()}, *names),
        "helper": describe("helper", {"": cluster.helper}),
        "backup": describe("backup", {"": cluster.backup}),
    }


def _build_chart_input(cluster: ClusterDescription, secret_by_purpose: Mapping[str, _Secret]) -> dict[str, Any]:
    variables = build_node_variables("", secrets="/keys", data="/app/data")
    del variables["SWOOSH_NODE"]  # all pods have the same variables, so each reads its name from a file
    # A cluster's Prometheus does not know SWOOSH's own certificate. It sends no token, and gets no project's data.
    is_scraped_plainly = cluster.is_tls_only_for_pinning and cluster.settings.http.plain_http == "anybody"
    return {
        "id": cluster.cluster_id,
        "replicas": len(cluster.nodes),
        "firstOrdinal": min(_parse_ordinal(node.location) for node in cluster.nodes),
        "volume": f"data-{cluster.cluster_id[-_NAME_SUFFIX_CHARS:]}" if cluster.is_restored else "data",
        "variables": variables,
        "nodeFiles": sorted({"name", *(name for node in cluster.nodes for name in node.secrets.digests)}),
        "secrets": {purpose: secret.name for purpose, secret in secret_by_purpose.items()},
        "tls": cluster.has_tls,
        "scrapeWithTls": cluster.has_tls and not is_scraped_plainly,
        "tlsNames": list(cluster.tls_names),
        "serviceUrl": f"{f'https://{cluster.tls_pin}@' if cluster.has_tls else 'http://'}swoosh:{HTTP_PORT}",
    }


def _render_script_input(cluster: ClusterDescription, secret_by_purpose: Mapping[str, _Secret]) -> str:
    values = _read_values(cluster.directory)
    ordinals = sorted(_parse_ordinal(node.location) for node in cluster.nodes)
    variables = {
        "context": values["context"],
        "namespace": values["namespace"],
        "cluster_id": cluster.cluster_id,
        "revision": cluster.revision,
        "release_mark": cluster.release_mark,
        "image": f"{values['image']['repository']}:{values['image']['tag']}",
        "scheme": "https" if cluster.has_tls else "http",
        "pods": " ".join(f"swoosh-{ordinal}" for ordinal in ordinals),
        "members": " ".join(f"{_get_pod_name(node)}={node.location.name}" for node in cluster.nodes),
        "endpoint": values["endpoint"],
        "unused_secrets": ",".join(f"metadata.name!={secret.name}" for secret in secret_by_purpose.values()),
    }
    assignments = "".join(f"{name}={shlex.quote(value)}\n" for name, value in variables.items())
    commands = "".join(
        f"  create secret generic {each.name} {shlex.join(each.options)}\n" for each in secret_by_purpose.values()
    )
    return f"{assignments}\ncreate_secrets() {{\n{commands}}}\n"


PLATFORM = Kubernetes()
