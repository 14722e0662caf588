"""Reads ``cluster.json``, the file in which `swoosh init` lists the nodes of a cluster and their addresses."""

from pathlib import Path
from typing import NamedTuple

import msgspec

from cluster.runtime.children import PACKAGE_ROOT, build_swoosh_command
from swoosh.errors import DECODE_OR_DEPTH_ERRORS

TARGET_NODE_HEADER = "X-Swoosh-To-Node"
"""A request names a node's id in this header to reach it through any other node's address."""
HELPER_USER_AGENT = "swoosh-helper"
"""Nodes count the helpers by this `User-Agent` of their event streams."""
NODE_LIST_FILE_NAME = "cluster.json"


class ListedNode(NamedTuple):
    """Describes a node by its base URL, its address for the other nodes, and its configuration file."""

    id: str
    http: str
    peer: str
    config: Path


class NodeList(NamedTuple):
    """Lists the nodes of one cluster."""

    cluster_id: str
    nodes: tuple[ListedNode, ...]

    @classmethod
    def read(cls, summary: Path) -> NodeList:
        """Read the ``cluster.json`` file at ``summary``. Paths in the file are relative to its folder.

        Raise ``OSError`` if the file cannot be read, and ``ValueError`` if it is damaged.
        """
        try:
            found = msgspec.json.decode(summary.read_bytes(), type=_NodeListFile)
        except DECODE_OR_DEPTH_ERRORS as error:
            raise ValueError(f"{summary} is damaged: {error}") from None
        nodes = (ListedNode(row.id, row.http, row.peer, summary.parent / row.config) for row in found.nodes)
        return cls(found.cluster_id, tuple(nodes))

    @property
    def endpoints(self) -> tuple[str, ...]:
        """Return the base URL of each node."""
        return tuple(node.http for node in self.nodes)


def build_serve_command(config: Path, packages: Path = PACKAGE_ROOT) -> tuple[str, ...]:
    """Return the command that runs a node with this configuration file, using the version of SWOOSH in ``packages``."""
    return build_swoosh_command("serve", "--config", config, packages=packages)


class _NodeListRow(msgspec.Struct):
    id: str
    http: str
    peer: str
    config: str


class _NodeListFile(msgspec.Struct):
    cluster_id: str
    nodes: list[_NodeListRow]
