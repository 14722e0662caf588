"""Defines ``cluster.json``, which says which cluster a directory describes, and where its nodes are.

Every command with `--cluster` may read it, so this module must load quickly.
"""

from enum import StrEnum
from pathlib import Path
from typing import Any

import msgspec

from cluster.network.node_list import NODE_LIST_FILE_NAME
from swoosh import canonical
from swoosh.errors import DECODE_OR_DEPTH_ERRORS

ADMIN_KEY_FILE = "keys/admin.pem"


class Conversion(StrEnum):
    """Says how far `swoosh convert` has come with a directory."""

    BEGUN = "begun"
    FINISHED = "finished"


class ReadsReview(StrEnum):
    """Says how far `apply` has come with a cluster that 0.14.0 has left open to any reader."""

    ANNOUNCED = "announced"
    FINISHED = "finished"


class NodeRow(msgspec.Struct, frozen=True, omit_defaults=True):
    """Describes a node by its base URL, its address for the other nodes, and its configuration file."""

    id: str
    http: str
    peer: str
    config: str
    machine: str | None = None
    joining: bool = False
    """Says that the change of members that adds this node is not complete."""
    leaving: bool = False
    """Says the same of a change that removes this node."""


class ClusterSummary(msgspec.Struct, frozen=True, omit_defaults=True):
    """Holds the content of ``cluster.json``."""

    cluster_id: str
    nodes: tuple[NodeRow, ...]
    origin: dict[str, Any] | None = None
    """Tells people from which state the cluster was restored."""
    platform: str | None = None
    """Is set if all nodes share one configuration."""
    endpoint: str | None = None
    """Is the cluster's one address, as of the last `swoosh prepare`."""
    conversion: Conversion | None = None
    earlier_endpoints: tuple[str, ...] = ()
    """The cluster may still be at one of these, until `apply` has finished a change of address or certificate."""
    spare_endpoints: tuple[str, ...] = ()
    """Lists the load balancers on other machines."""
    reads_review: ReadsReview | None = None

    @property
    def addresses(self) -> tuple[str, ...]:
        """List where to look for the cluster, in order. There are none until `swoosh prepare` has run."""
        return (self.endpoint, *self.earlier_endpoints, *self.spare_endpoints) if self.endpoint else ()

    @classmethod
    def read(cls, directory: Path) -> ClusterSummary:
        """Read the file in ``directory``. Raise ValueError if it is missing or damaged."""
        try:
            return msgspec.json.decode((directory / NODE_LIST_FILE_NAME).read_bytes(), type=cls)
        except (OSError, *DECODE_OR_DEPTH_ERRORS):
            raise ValueError(
                f"{directory} has no valid {NODE_LIST_FILE_NAME}; name the directory that `swoosh init` made"
            ) from None

    def to_document(self) -> dict[str, Any]:
        """Return the content as plain lists and dictionaries."""
        return msgspec.json.decode(msgspec.json.encode(self), type=dict[str, Any])

    def encode(self) -> bytes:
        """Return the bytes of the file."""
        return canonical.encode(self.to_document())
