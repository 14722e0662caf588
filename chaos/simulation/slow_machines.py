"""Makes the disks, links and processors of simulated machines slow, until `SlowMachines.end` is called."""

import asyncio
from collections.abc import Collection
from typing import Any

from chaos.simulation.host import Host
from chaos.simulation.network import Network
from chaos.simulation.plan import SlowPeriod
from chaos.simulation.process import Process

RUNNING_SECONDS = 0.005
"""A starved process runs this long between two waits for its processor."""


class SlowMachines:
    """Slows down ``hosts`` from now on."""

    def __init__(
        self, spell: SlowPeriod, hosts: Collection[Host[Any]], network: Network, loop: asyncio.AbstractEventLoop
    ) -> None:
        self._hosts = hosts
        self._network = network
        self._loop = loop
        self._apply_delays(spell)
        for number, host in enumerate(hosts):
            loop.call_later(number * spell.processor_wait / len(hosts), self._take_processor, host)

    def end(self) -> None:
        self._apply_delays(SlowPeriod())

    def _apply_delays(self, spell: SlowPeriod) -> None:
        self._spell = spell
        for host in self._hosts:
            host.get_sync_seconds = lambda: spell.sync
            for other in self._network.names:
                self._network.slow_down(host.name, other, spell.round_trip / 2)
                self._network.slow_down(other, host.name, spell.round_trip / 2)

    def _take_processor(self, host: Host[Process]) -> None:
        if seconds := self._spell.processor_wait:
            if host.process is not None:
                host.process.wait_for_processor(seconds)
            self._loop.call_later(seconds + RUNNING_SECONDS, self._take_processor, host)
