"""The configuration of a node that has no files, sockets or certificates: simulations and tests hand it everything."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, cast

from cluster.config import Config, configured
from cluster.config.file import MIB, File, Http, Install, Peer

NOWHERE = Path("/nowhere")


def node_config(name: str, cluster_id: str, keys: Mapping[str, Any], install_rate: int, **what: Any) -> Config:
    """The configuration of the node `name`. `keys` are fields of File, and `what` fields of Config. `install_rate` is
    in bytes per second, so it can be lower than a file may say."""
    install = Install(mib_per_second=cast(int, install_rate / MIB))
    parts = {"http": Http(listen=f"{name}:0"), "peer": Peer(listen=f"{name}:0"), "install": install, **keys}
    file = File(node=name, cluster_id=cluster_id, genesis="", license="", members={}, **parts)
    return replace(configured(file, NOWHERE), **what)
