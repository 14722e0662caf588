"""Fits deploy/haproxy/haproxy.cfg to a cluster's nodes and TLS, for Compose, Swarm and systemd.

With TLS, HAProxy shows the nodes' own certificate. It must read requests, in order to retry them and to name their
callers, so it cannot simply pass connections on.
"""

import base64
import re
from collections.abc import Iterator, Mapping
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from cluster.common.addresses import format_address
from cluster.config.values import Address, Misconfigured
from cluster.directory.platforms.bundles import Bundle, UnsealedFile, compute_short_digest
from cluster.directory.platforms.platform import (
    GENERATED_FOLDER,
    ClusterDescription,
    find_deploy_path,
    read_deploy_folder,
)
from swoosh.client.pins import add_pin

BALANCER = "balancer"
PUBLIC_PORT = 8800
_TRUSTED_FOR_SERVERS = bytes.fromhex("300c300a06082b06010505070301")
"""`openssl x509 -addtrust serverAuth` appends this, so that a chain may end at an intermediate authority."""


def render_balancer(
    cluster: ClusterDescription,
    nodes: Mapping[str, Address],
    port: int,
    *,
    is_in_docker: bool = False,
    rate_per_ip: int = 0,
) -> tuple[Bundle, dict[str, bytes]]:
    """Return the bundle of a HAProxy that listens on ``port``, and that bundle's files by path in `generated/`."""
    files = _render_files(cluster, nodes, port, rate_per_ip)
    key = None
    if is_in_docker:
        # Docker passes an absent node's name on to other name servers. If those are silent, libc delays the start by
        # minutes. HAProxy's own resolver works in the background.
        files["haproxy.cfg"] = files["haproxy.cfg"].replace(b"init-addr last,libc,none", b"init-addr none")
    if cluster.has_tls:
        key = UnsealedFile(
            "callers.pem.key",  # HAProxy looks for this beside the certificate
            cluster.config.folder.relative_to(cluster.directory) / cluster.settings.http.tls_key,
            cluster.nodes[0].secrets.folder.relative_to(cluster.directory) / "age.key",
        )
    name = f"{BALANCER}-{compute_short_digest(files)}"
    folder = Path(GENERATED_FOLDER, BALANCER)
    bundle = Bundle(name, folder, tuple(sorted(files)), is_secret=False, unsealed=key)
    return bundle, {f"{BALANCER}/{file}": content for file, content in files.items()}


def build_balancer_url(cluster: ClusterDescription, address: Address) -> str:
    """Return the URL for the helper and the backups. It pins the key, since the certificate may lack this name."""
    url = f"http://{format_address(address)}"
    return add_pin(url, cluster.tls_pin) if cluster.tls_pin else url


def is_ip_address(host: str) -> bool:
    """Return whether a valid host is an IP address, and not a name."""
    return ":" in host or host.replace(".", "").isdecimal()


def _render_files(
    cluster: ClusterDescription, nodes: Mapping[str, Address], port: int, rate_per_ip: int
) -> dict[str, bytes]:
    files = read_deploy_folder("haproxy/answers", into=".")
    variables = {"BIND": f":{port}"}
    if rate_per_ip:
        variables["RATE_PER_IP"] = str(rate_per_ip)
    if cluster.has_tls:
        path = cluster.config.folder / cluster.settings.http.tls_certificate
        chain = x509.load_pem_x509_certificates(path.read_bytes())
        files["callers.pem"] = b"".join(each.public_bytes(Encoding.PEM) for each in chain)
        files["authority.pem"] = _render_authority(cluster, chain)
        variables |= {"CERTIFICATE": "callers.pem", "NODE_CA": "authority.pem"}
        if names := [name for name in cluster.tls_names if not is_ip_address(name)]:
            variables["NODE_NAME"] = names[0].replace("*", "node")
        if cluster.settings.http.plain_http == "anybody":
            variables["PLAIN_HTTP"] = "1"
    lines = ["global", *(f"    setenv SWOOSH_LB_{name} {value}" for name, value in variables.items()), ""]
    return files | {"haproxy.cfg": "\n".join([*lines, *_render_lines_for_nodes(nodes), ""]).encode()}


def _render_lines_for_nodes(nodes: Mapping[str, Address]) -> Iterator[str]:
    """Yield the lines of haproxy.cfg, with those for its three servers replaced by lines for ``nodes``."""
    for line in find_deploy_path("haproxy/haproxy.cfg").read_text().splitlines():
        server = re.match(r" +(?:use-)?server (node-\d) ", line)
        if server is None:
            yield line.replace(" answers/", " ")
        elif server[1] == "node-1":
            for name, address in nodes.items():
                yield line.replace("node-1", name).replace("${SWOOSH_LB_NODE_1}", format_address(address))


def _render_authority(cluster: ClusterDescription, chain: list[x509.Certificate]) -> bytes:
    """Return the file with which HAProxy verifies the nodes."""
    issuer = next((each for each in chain if each.subject == chain[0].issuer), None)
    if issuer is None:
        raise Misconfigured(
            f"http.tls_certificate: {cluster.settings.http.tls_certificate} lacks the certificate of its issuer, "
            f"{chain[0].issuer.rfc4514_string()}, with which HAProxy verifies the nodes. Append that to the file."
        )
    body = base64.encodebytes(issuer.public_bytes(Encoding.DER) + _TRUSTED_FOR_SERVERS)
    return b"-----BEGIN TRUSTED CERTIFICATE-----\n" + body + b"-----END TRUSTED CERTIFICATE-----\n"
