"""Reads ``cluster.json``, the file in which `swoosh init` lists the nodes of a cluster and their addresses."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

import msgspec

from cluster.runtime.children import PACKAGES, swoosh_command
from swoosh.errors import UNREADABLE

SUMMARY = "cluster.json"


class ListedNode(NamedTuple):
    """A node with its base URL, its address for the other nodes, and its configuration file."""

    id: str
    http: str
    peer: str
    config: Path


class NodeList(NamedTuple):
    """The nodes of one cluster."""

    cluster_id: str
    nodes: tuple[ListedNode, ...]

    @classmethod
    def read(cls, summary: Path) -> NodeList:
        """Read the file. Paths in it are relative to its folder.

        Raises:
            OSError: it cannot be read.
            ValueError: it is damaged.
        """
        try:
            found = msgspec.json.decode(summary.read_bytes(), type=_Summary)
        except UNREADABLE as error:
            raise ValueError(f"{summary} is damaged: {error}") from None
        nodes = (ListedNode(row.id, row.http, row.peer, summary.parent / row.config) for row in found.nodes)
        return cls(found.cluster_id, tuple(nodes))

    @property
    def endpoints(self) -> tuple[str, ...]:
        """The base URL of each node."""
        return tuple(node.http for node in self.nodes)


def serve_command(config: Path, packages: Path = PACKAGES) -> tuple[str, ...]:
    """Return the command that runs the node with this configuration file, and the version in ``packages``."""
    return swoosh_command("serve", "--config", config, packages=packages)


class _Row(msgspec.Struct):
    id: str
    http: str
    peer: str
    config: str


class _Summary(msgspec.Struct):
    cluster_id: str
    nodes: list[_Row]
