"""Loads the configuration of one node from `swoosh.toml`. SWOOSH_* environment variables override the file.

The configuration holds only values that may differ between nodes: addresses, paths and timing. Values on which the
state machine's decisions depend are replicated settings instead (swoosh/settings.py), and the genesis defines the
cluster's members.
"""

from cluster.config.file import BYTES_PER_MIB, OutboundSection
from cluster.config.keys import ConfigKey, ConfigTable, list_config_tables
from cluster.config.node import TLS_KEY_FILE_NAME, NodeConfig, build_config, load_config, policy
from cluster.config.process import (
    SingleNodeOptions,
    create_system_clock,
    enable_failpoint_from_environment,
    load_single_node_config,
    read_single_node_options,
    select_environment_variables,
)
from cluster.config.template import render_config_file
from cluster.config.values import (
    Address,
    Misconfigured,
    is_host_and_port,
    is_listen_address,
    parse_address,
)
from cluster.storage.charts import packaged_chart

__all__ = [
    "BYTES_PER_MIB",
    "TLS_KEY_FILE_NAME",
    "Address",
    "ConfigKey",
    "ConfigTable",
    "Misconfigured",
    "NodeConfig",
    "OutboundSection",
    "SingleNodeOptions",
    "build_config",
    "create_system_clock",
    "enable_failpoint_from_environment",
    "is_host_and_port",
    "is_listen_address",
    "list_config_tables",
    "load_config",
    "load_single_node_config",
    "packaged_chart",
    "parse_address",
    "policy",
    "read_single_node_options",
    "render_config_file",
    "select_environment_variables",
]
