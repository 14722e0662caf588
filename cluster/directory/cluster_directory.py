"""Defines what the two layouts of a cluster's directory have in common.

In one, each node has its own configuration (per_node_directory.py). In the other, all nodes share one, and a platform
brings it to them (platform_directory.py). opening.py tells them apart.
"""

from abc import ABC, abstractmethod
from pathlib import Path

from cluster.config import Misconfigured
from cluster.config.file import ConfigFile
from cluster.directory.authority import NodeCertificateFiles
from cluster.directory.platforms.platform import NodeLocation
from cluster.directory.summary import ADMIN_KEY_FILE, ClusterSummary
from cluster.runtime.paths import exists
from swoosh.client import Key


class ClusterDirectory(ABC):
    """Manages the directory on the operator's machine that holds the files of all nodes of a cluster.

    The methods may raise Misconfigured, SecretError, ValueError and OSError.
    """

    def __init__(self, path: Path, summary: ClusterSummary) -> None:
        self.path = path
        self.summary = summary

    @property
    def cluster_id(self) -> str:
        return self.summary.cluster_id

    @property
    def names(self) -> list[str]:
        """Return the names of the nodes."""
        return [row.id for row in self.summary.nodes]

    @property
    def urls(self) -> dict[str, str]:
        """Map each node to its own URL, with https:// if its configuration restricts plain HTTP."""
        return {
            row.id: row.http.replace("http://", "https://", 1) if self._is_tls_required(row.id) else row.http
            for row in self.summary.nodes
        }

    @property
    @abstractmethod
    def endpoints(self) -> tuple[str, ...]:
        """Return the URLs at which the operator reaches the cluster."""

    @property
    @abstractmethod
    def license_path(self) -> Path:
        """Return the path of the license file that the nodes get."""

    @abstractmethod
    def read_settings(self, node: str) -> ConfigFile:
        """Read the configuration of ``node``, without opening the files that it names."""

    @abstractmethod
    def open_certificate_files(self, node: str) -> NodeCertificateFiles:
        """Return the certificate files of the member ``node``."""

    @abstractmethod
    def locate_requested_node(self, name: str, place: str | None) -> NodeLocation | None:
        """Return where the argument `NAME[=PLACE]` of `swoosh member change` puts a node, if it says that."""

    def load_admin_key(self) -> Key:
        """Load the admin's key that `swoosh init` has made."""
        if not exists(path := self.path / ADMIN_KEY_FILE):
            raise Misconfigured(f"there is no {path}; name an admin's key with --key")
        return Key.load(path)

    def check_cluster_id(self, answered: str) -> None:
        """Raise Misconfigured unless a node with the cluster id ``answered`` belongs to this directory."""
        if answered != self.cluster_id:
            raise Misconfigured(
                f"{self.path} belongs to {self.cluster_id}, but {answered} has answered. Check the address. If the "
                "cluster was restored, use the directory with which that was done"
            )

    def _is_tls_required(self, node: str) -> bool:
        try:
            return self.read_settings(node).http.plain_http != "anybody"
        except Misconfigured:
            return False
