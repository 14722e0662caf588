"""Writes the configuration with which Prometheus scrapes every node of a cluster."""

from collections.abc import Mapping
from typing import Any

from cluster.common.addresses import format_address
from cluster.config.values import Address
from cluster.directory.platforms.platform import ClusterDescription, find_deploy_path
from cluster.directory.platforms.yaml_files import read_settings, render_yaml
from cluster.runtime.paths import exists

KEY_FILE = "keys/prometheus.pem"
TOKEN_FILE = "keys/prometheus.token"
"""With this token, Prometheus gets the metrics that name projects too. `swoosh prepare` makes it from the key."""


def render_prometheus_files(
    cluster: ClusterDescription, targets: Mapping[str, Address], *, is_balanced: bool
) -> dict[str, bytes]:
    """Return the files by path in `generated/`. With ``is_balanced``, the nodes' ``targets`` are load balancers."""
    document = read_settings(find_deploy_path("prometheus/prometheus.yml"), dict[str, Any])
    files = {"alerts.yml": find_deploy_path("prometheus/alerts.yml").read_bytes()}
    [job] = document["scrape_configs"]
    labels = ("instance", "__param_node") if is_balanced else ("instance",)
    job["static_configs"] = [
        {"targets": [format_address(address)], "labels": dict.fromkeys(labels, node)}
        for node, address in targets.items()
    ]
    if cluster.has_tls:
        files["callers.pem"] = (cluster.config.folder / cluster.settings.http.tls_certificate).read_bytes()
        name = {"server_name": cluster.tls_names[0].replace("*", "node")} if cluster.tls_names else {}
        job |= {"scheme": "https", "tls_config": {"ca_file": "callers.pem", **name}}
    if exists(cluster.directory / TOKEN_FILE):
        job["authorization"] = {"credentials_file": f"../../{TOKEN_FILE}"}
    files["prometheus.yml"] = render_yaml(document)
    return {f"prometheus/{name}": content for name, content in files.items()}
