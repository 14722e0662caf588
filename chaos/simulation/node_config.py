"""Builds the configuration of a node that has no files, sockets or certificates, for simulations and tests."""

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, cast

from cluster.config import NodeConfig, build_config
from cluster.config.file import BYTES_PER_MIB, ConfigFile, HttpSection, PeerSection, SnapshotInstallSection

NOWHERE = Path("/nowhere")


def build_node_config(
    name: str, cluster_id: str, keys: Mapping[str, Any], install_rate: int, **what: Any
) -> NodeConfig:
    """Return the configuration of the node `name`.

    `keys` are fields of `ConfigFile`, and `what` are fields of `NodeConfig`. `install_rate` is in bytes per second, so
    it can be lower than a configuration file allows.
    """
    install = SnapshotInstallSection(mib_per_second=cast(int, install_rate / BYTES_PER_MIB))
    parts = {
        "http": HttpSection(listen=f"{name}:0", readers="anybody"),
        "peer": PeerSection(listen=f"{name}:0"),
        "install": install,
        **keys,
    }
    file = ConfigFile(node=name, cluster_id=cluster_id, genesis="", license="", members={}, **parts)
    return replace(build_config(file, NOWHERE), **what)
