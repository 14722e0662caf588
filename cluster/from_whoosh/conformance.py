"""Lets mypy check that this package offers what cluster/cli/plugins.py loads by name. Nothing imports this module."""

from cluster import from_whoosh
from cluster.cli.plugins import PluginModule, PluginPackage, PluginSimulator
from cluster.from_whoosh import plugin, simulated

PARTS: tuple[PluginPackage, PluginModule, PluginSimulator] = (from_whoosh, plugin, simulated)
