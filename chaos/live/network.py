"""Networks whose links can be cut and slowed one direction at a time.

`Namespaces` gives every node a network of its own: a namespace, a virtual cable and a bridge, with the kernel's own
routes and queues. It needs root. `LinkProxies` works without root, with one loopback TCP proxy per directed link.

Only links between nodes are changed, not those of callers: an isolated node can still be asked, and must give correct
answers.

Links are cut with routes, since nftables, netem and the device mapper are missing on many machines.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import UnsupportedOnMachine
from cluster.chaos.proxies import LinkProxies, read_node_addresses, replace_addresses_in_file

PREFIX = "swx"
DAY = 24 * 3600


def rewritten(directory: Path, addresses: dict[str, str]) -> None:
    """Replace addresses in the configuration that ``swoosh init`` wrote, in every file that names them."""
    for path in [directory / "cluster.json", *directory.glob("*/swoosh.toml")]:
        replace_addresses_in_file(path, addresses)


class Namespaces:
    """One network namespace per node, all on one bridge. Links are cut by routes that lead nowhere.

    ``host`` is where the nodes reach a program that is not one of them.
    """

    def __init__(self) -> None:
        """Raises Unfit: not root, or the kernel does not support it."""
        if os.geteuid():
            raise UnsupportedOnMachine("network namespaces need root")
        sweep()
        self._subnet = _free_subnet()
        self.host = f"{self._subnet}.254"
        self.bridge = f"{PREFIX}{os.getpid()}"
        """The network device that leads to everything except the nodes."""
        self.hosts: dict[str, str] = {}
        """{node: its address}."""
        try:
            _ip("link", "add", self.bridge, "type", "bridge")
            _ip("addr", "add", f"{self.host}/24", "dev", self.bridge)
            _ip("link", "set", self.bridge, "up")
        except subprocess.CalledProcessError as error:
            raise UnsupportedOnMachine(f"network namespaces: {error.stderr.strip()}") from None

    def attach(self, cluster: LiveCluster) -> LiveCluster:
        """Put the nodes on this network, while none is running. Returns the cluster with its new addresses."""
        addresses: dict[str, str] = {}
        for number, (node, spelled) in enumerate(read_node_addresses(cluster.directory).items(), start=1):
            host = self.hosts[node] = f"{self._subnet}.{number}"
            self._plug_in(self._space(node), number, host)
            addresses |= {address: f"{host}:{address.rpartition(':')[2]}" for address in spelled}
        rewritten(cluster.directory, addresses)
        moved = LiveCluster(cluster.directory)
        for number, node in enumerate(moved.nodes):
            # Not `ip netns exec`: it copies the mounts too, and a copy keeps a disk without power alive.
            moved.commands[node] = ["nsenter", f"--net=/run/netns/{self._space(node)}", "--", *_up_for(number * DAY)]
        return moved

    def _plug_in(self, space: str, number: int, host: str) -> None:
        cable = f"{PREFIX}{os.getpid()}-{number}"
        _ip("netns", "add", space)
        _ip("link", "add", cable, "type", "veth", "peer", "name", "eth0", "netns", space)
        _ip("link", "set", cable, "master", self.bridge, "up")
        _ip("-n", space, "addr", "add", f"{host}/24", "dev", "eth0")
        _ip("-n", space, "link", "set", "eth0", "up")
        _ip("-n", space, "link", "set", "lo", "up")

    async def open(self) -> None:
        """Start to carry traffic."""

    def cut_link(self, source: str, target: str) -> None:
        """Block all traffic from ``source`` to ``target``."""
        _ip("-n", self._space(source), "route", "replace", "blackhole", f"{self.hosts[target]}/32")

    def restore_link(self, source: str, target: str) -> None:
        """Allow this traffic again."""
        with suppress(subprocess.CalledProcessError):
            _ip("-n", self._space(source), "route", "del", "blackhole", f"{self.hosts[target]}/32")

    def throttle_node(self, node: str, rate_kbit: int, delay_ms: int) -> None:
        """Slow down all that a node sends. The queue of a token bucket causes the delay: the kernel may have no other
        means."""
        bucket = ["rate", f"{rate_kbit}kbit", "burst", "4kb", "latency", f"{max(delay_ms, 50)}ms"]
        _run("ip", "netns", "exec", self._space(node), "tc", "qdisc", "replace", "dev", "eth0", "root", "tbf", *bucket)

    def unthrottle_node(self, node: str) -> None:
        with suppress(subprocess.CalledProcessError):
            _run("ip", "netns", "exec", self._space(node), "tc", "qdisc", "del", "dev", "eth0", "root")

    async def close(self) -> None:
        for node in self.hosts:
            with suppress(subprocess.CalledProcessError):
                _ip("netns", "del", self._space(node))
        with suppress(subprocess.CalledProcessError):
            _ip("link", "del", self.bridge)

    def _space(self, node: str) -> str:
        return f"{PREFIX}-{os.getpid()}-{node}"


def sweep() -> None:
    """Remove the namespaces, with their nodes, and the bridges of earlier runs whose process has ended."""
    spaces = [line.split()[0] for line in _run("ip", "netns", "list").splitlines() if line.startswith(f"{PREFIX}-")]
    for space in spaces:
        if not Path(f"/proc/{space.split('-')[1]}").exists():
            for process in _ip("netns", "pids", space).split():
                with suppress(ProcessLookupError):
                    os.kill(int(process), signal.SIGKILL)
            _ip("netns", "del", space)
    links = json.loads(_run("ip", "-j", "link", "show", "type", "bridge") or "[]")
    for name in (link.get("ifname", "") for link in links):
        owner = name.removeprefix(PREFIX)
        if name.startswith(PREFIX) and owner.isdecimal() and not Path(f"/proc/{owner}").exists():
            _ip("link", "del", name)


def _up_for(seconds: int) -> list[str]:
    """A command prefix that moves the monotonic clock of a process ahead, as if its machine had started earlier. Its
    readings are only valid within one process; this shows if a node sends or stores one."""
    if not Path("/proc/self/ns/time").exists():
        return []
    return ["unshare", "--time", "--monotonic", str(seconds), "--boottime", str(seconds), "--"]


def _free_subnet() -> str:
    used = _run("ip", "-j", "addr")
    for number in range(os.getpid() % 200, 250):
        if f"10.97.{number}." not in used:
            return f"10.97.{number}"
    raise UnsupportedOnMachine("no free subnet in 10.97.0.0/16")


def _ip(*arguments: str) -> str:
    return _run("ip", *arguments)


def _run(*command: str) -> str:
    """Raises subprocess.CalledProcessError with the output of the command."""
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


Network = Namespaces | LinkProxies
"""Both can do the same; `Namespaces` says what."""
