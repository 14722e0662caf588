"""Routes packets between network namespaces itself, and so can delay them on a kernel without netem.

It works only within `run_isolated`. The links of callers are never slowed.
"""

import asyncio
import fcntl
import os
import random
import socket
import struct
import subprocess
from collections import defaultdict
from collections.abc import Collection
from contextlib import suppress

from chaos.slow_parts.conditions import Condition

HOSTS = tuple(f"192.0.2.{number}" for number in range(1, 6))
CALLERS_HOST = "192.0.2.100"
ROUTER_BUFFER_SECONDS = 0.1
_TUNSETIFF = 0x400454CA
_TUN_WITHOUT_HEADER = 0x1001
_MTU = 1500


def build_command_prefix(host: str) -> list[str]:
    """Return the words that make a command run on ``host``."""
    return ["nsenter", f"--net=/run/netns/{host}", "--"]


class SlowNetwork:
    """Connects all hosts. ``condition`` applies to each link between nodes of which one is in ``slow_hosts``."""

    def __init__(self) -> None:
        self.condition = Condition()
        self.slow_hosts: Collection[str] = ()
        self._loop = asyncio.get_running_loop()
        self._busy_until: defaultdict[tuple[str, str], float] = defaultdict(float)
        self._devices = {host: self._create_tun_device(host) for host in (*HOSTS, CALLERS_HOST)}

    def _create_tun_device(self, host: str) -> int:
        device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(device, _TUNSETIFF, struct.pack("16sH", b"slow", _TUN_WITHOUT_HEADER))
        commands = ["link set lo up", f"addr add {host}/24 dev slow", "link set slow up txqueuelen 5000"]
        if host != CALLERS_HOST:
            commands = [f"netns add {host}", f"link set slow netns {host}", *(f"-n {host} {each}" for each in commands)]
        for command in commands:
            subprocess.run(["ip", *command.split()], check=True)
        self._loop.add_reader(device, self._route_packets, host)
        return device

    def _route_packets(self, source: str) -> None:
        with suppress(BlockingIOError):
            while True:
                packet = os.read(self._devices[source], _MTU)
                link = (source, socket.inet_ntoa(packet[16:20]))
                if link[1] not in self._devices:
                    continue
                if CALLERS_HOST in link or not any(host in self.slow_hosts for host in link):
                    os.write(self._devices[link[1]], packet)
                else:
                    self._delay_or_drop(link, packet)

    def _delay_or_drop(self, link: tuple[str, str], packet: bytes) -> None:
        now = self._loop.time()
        condition = self.condition
        sent_at = max(now, self._busy_until[link]) + 8 * len(packet) / (condition.mbit * 1e6)
        if sent_at <= now + ROUTER_BUFFER_SECONDS and random.uniform(0, 100) >= condition.loss:
            self._busy_until[link] = sent_at
            self._loop.call_at(sent_at + condition.rtt / 2000, os.write, self._devices[link[1]], packet)
