"""The configuration of one node: `swoosh.toml`, overridden by SWOOSH_* variables.

It holds only what may differ between nodes: addresses, paths, timing. Numbers that decisions depend on are replicated
settings (swoosh/settings.py), and the genesis says who the members are.
"""

from cluster.config.file import MIB, Outbound
from cluster.config.keys import Key, Table, tables
from cluster.config.node import TLS_KEY, Config, configured, load, policy
from cluster.config.process import (
    SingleNode,
    arm_failpoints,
    inherited,
    load_single_node,
    single_node,
    system_clock,
)
from cluster.config.template import render
from cluster.config.values import Address, Misconfigured, format_address, is_address, is_listen_address, parse_address
from cluster.storage.charts import packaged_chart

__all__ = [
    "MIB",
    "TLS_KEY",
    "Address",
    "Config",
    "Key",
    "Misconfigured",
    "Outbound",
    "SingleNode",
    "Table",
    "arm_failpoints",
    "configured",
    "format_address",
    "inherited",
    "is_address",
    "is_listen_address",
    "load",
    "load_single_node",
    "packaged_chart",
    "parse_address",
    "policy",
    "render",
    "single_node",
    "system_clock",
    "tables",
]
