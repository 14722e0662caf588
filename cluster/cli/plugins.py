"""Loads the plugins, which are optional packages that no other package imports.

The protocols here say what a plugin offers, and its ``conformance.py`` lets mypy check that. To delete a plugin, delete
its package, its tests, and its name in ``PLUGIN_PACKAGE_NAMES``.
"""

from collections.abc import Callable, Sequence
from importlib import import_module
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    import click

    from cluster.http.members import MemberReportCollector
    from cluster.network.outbound import OutboundHttpTransport
    from cluster.network.peer_calls import PeerConnections
    from cluster.node.node import Node
    from cluster.node.plugin import NodePlugin
    from cluster.telemetry.metrics import MetricSource

PLUGIN_PACKAGE_NAMES = ("cluster.from_whoosh",)


class PluginPackage(Protocol):
    """Describes a plugin's package: the names of the modules in its ``commands/``, and their heading in the help."""

    __name__: str
    TITLE: str

    @property
    def COMMANDS(self) -> Sequence[str]: ...


class PluginModule(Protocol):
    """Describes a plugin's ``plugin.py``, which extends a node."""

    @property
    def Plugin(self) -> Callable[[Node, MemberReportCollector, OutboundHttpTransport, PeerConnections], NodePlugin]: ...

    @property
    def example_metrics(self) -> MetricSource: ...


class PluginSimulator(Protocol):
    """Describes a plugin's ``simulated.py``, which simulates its outside system for `swoosh simulate`."""

    @property
    def main(self) -> click.Command: ...


def import_plugin_packages() -> list[PluginPackage]:
    """Import the plugins' packages, without loading their commands and classes."""
    return [import_module(name) for name in PLUGIN_PACKAGE_NAMES]


def import_plugin_modules() -> list[PluginModule]:
    """Import the module ``plugin`` of each plugin's package."""
    return [import_module(f"{name}.plugin") for name in PLUGIN_PACKAGE_NAMES]


def import_plugin_simulators() -> list[PluginSimulator]:
    """Import the module ``simulated`` of each plugin's package."""
    return [import_module(f"{name}.simulated") for name in PLUGIN_PACKAGE_NAMES]
