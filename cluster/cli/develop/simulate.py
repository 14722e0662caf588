"""Implements ``swoosh simulate``, which runs small servers in place of outside systems, to try a cluster without those
systems.

The simulators are the programs in ``cluster/standins``, and the simulators of plugins.
"""

import click

from cluster.cli import plugins
from cluster.standins import agent, backbeat, kaching


@click.group()
def simulate() -> None:
    """Simulate a license authority, a clock that sends beats, agents or WHOOSH."""


simulate.add_command(kaching.main, "kaching")
simulate.add_command(backbeat.main, "backbeat")
simulate.add_command(agent.main, "agent")
for _simulator in plugins.import_plugin_simulators():
    simulate.add_command(_simulator.main)
