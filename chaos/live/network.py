"""Networks whose links can be cut and slowed one direction at a time.

`Namespaces` gives every node a network of its own: a namespace, a virtual cable and a bridge, with the kernel's own
routes and queues. It needs root. `LinkProxies` works without root, with one loopback TCP proxy per directed link.

`cut_link` does not change the links of callers: an isolated node can still be asked, and must give correct answers.

Links are cut with routes and neighbour entries, since nftables and netem are missing on many machines.
"""

import json
import os
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import UnsupportedOnMachine
from cluster.chaos.proxies import LinkProxies, read_node_addresses, replace_addresses_in_file

PREFIX = "swx"
DAY = 24 * 3600
OUTSIDE = "outside"
"""Stands for the machine of every program that is not a node."""
UNUSED_ETHERNET_ADDRESS = "02:00:00:00:00:01"


def rewrite_addresses(directory: Path, addresses: dict[str, str]) -> None:
    """Replace addresses in the configuration that ``swoosh init`` wrote, in every file that names them."""
    for path in [directory / "cluster.json", *directory.glob("*/swoosh.toml")]:
        replace_addresses_in_file(path, addresses)


class Namespaces:
    """Creates one network namespace per node, all on one bridge. Links are cut by blackhole routes.

    ``host`` is the address at which the nodes reach programs that are not nodes.
    """

    def __init__(self) -> None:
        """Raise UnsupportedOnMachine without root, or if the kernel does not support namespaces."""
        if os.geteuid():
            raise UnsupportedOnMachine("network namespaces need root")
        remove_leftovers()
        subnet = _free_subnet()
        self._free_addresses = (f"{subnet}.{number}" for number in range(1, 254))
        self.host = f"{subnet}.254"
        self.bridge = f"{PREFIX}{os.getpid()}"
        """This network device leads to everything except the nodes."""
        self.hosts: dict[str, str] = {}
        """Maps each node to its address."""
        try:
            _run_ip("link", "add", self.bridge, "type", "bridge")
            _run_ip("addr", "add", f"{self.host}/24", "dev", self.bridge)
            _run_ip("link", "set", self.bridge, "up")
        except subprocess.CalledProcessError as error:
            raise UnsupportedOnMachine(f"network namespaces: {error.stderr.strip()}") from None

    def attach(self, cluster: LiveCluster) -> LiveCluster:
        """Put the nodes on this network, while none is running. Return the cluster with its new addresses."""
        addresses: dict[str, str] = {}
        commands: dict[str, list[str]] = {}
        for node, spelled in read_node_addresses(cluster.directory).items():
            commands[node] = self.add_machine(node)
            addresses |= {address: f"{self.hosts[node]}:{address.rpartition(':')[2]}" for address in spelled}
        rewrite_addresses(cluster.directory, addresses)
        moved = LiveCluster(cluster.directory)
        moved.commands |= commands
        return moved

    def add_machine(self, node: str) -> list[str]:
        """Create a namespace with a new address. Return the prefix of the commands that run in it."""
        host = self.hosts[node] = next(self._free_addresses)
        space = self._format_namespace_name(node)
        cable = self._format_veth_name(node)
        _run_ip("netns", "add", space)
        _run_ip("link", "add", cable, "type", "veth", "peer", "name", "eth0", "netns", space)
        _run_ip("link", "set", cable, "master", self.bridge, "up")
        _run_ip("-n", space, "addr", "add", f"{host}/24", "dev", "eth0")
        _run_ip("-n", space, "link", "set", "eth0", "up")
        _run_ip("-n", space, "link", "set", "lo", "up")
        # Not `ip netns exec`: it copies the mounts too, and a copy keeps a disk without power alive.
        return ["nsenter", f"--net=/run/netns/{space}", "--", *_up_for((len(self.hosts) - 1) * DAY)]

    def add_outside_address(self) -> str:
        """Return a further address like ``host``."""
        address = next(self._free_addresses)
        _run_ip("addr", "add", f"{address}/24", "dev", self.bridge)
        return address

    def change_address(self, node: str) -> None:
        """Give a node a new address. Nothing answers at the old one any more."""
        self.hosts[node] = next(self._free_addresses)
        _run_ip("-n", self._format_namespace_name(node), "-4", "addr", "flush", "dev", "eth0")
        _run_ip("-n", self._format_namespace_name(node), "addr", "add", f"{self.hosts[node]}/24", "dev", "eth0")

    @contextmanager
    def drop_packets(self, node: str, *others: str) -> Iterator[None]:
        """Lose all packets between a node and the ``others``, which may include `OUTSIDE`.

        Unlike with `cut_link`, a sender gets no error: its packets leave, for an Ethernet address that nobody has.
        """
        directions = [pair for other in others for pair in ((node, other), (other, node))]
        for source, target in directions:
            self._change_neighbour(source, "replace", target, "lladdr", UNUSED_ETHERNET_ADDRESS, "nud", "permanent")
        try:
            yield
        finally:
            for source, target in directions:
                with suppress(subprocess.CalledProcessError):  # an overlapping fault has restored it
                    self._change_neighbour(source, "del", target)

    def _change_neighbour(self, source: str, action: str, target: str, *settings: str) -> None:
        space, device = (
            ([], self.bridge) if source == OUTSIDE else (["-n", self._format_namespace_name(source)], "eth0")
        )
        _run_ip(
            *space, "neigh", action, self.host if target == OUTSIDE else self.hosts[target], "dev", device, *settings
        )

    @contextmanager
    def throttle_link_to(self, node: str, rate_kbit: int) -> Iterator[Callable[[], int]]:
        """Slow down all that a node receives. Yield a function that counts the bytes which have passed since."""
        queue = ("dev", self._format_veth_name(node), "root")
        _run_command(
            "tc", "qdisc", "add", *queue, "tbf", "rate", f"{rate_kbit}kbit", "burst", "4kb", "latency", "200ms"
        )
        try:
            yield lambda: int(json.loads(_run_command("tc", "-s", "-j", "qdisc", "show", *queue))[0]["bytes"])
        finally:
            _run_command("tc", "qdisc", "del", *queue)

    async def open(self) -> None:
        """Start to carry traffic."""

    def cut_link(self, source: str, target: str) -> None:
        """Block all traffic from ``source`` to ``target``."""
        _run_ip("-n", self._format_namespace_name(source), "route", "replace", "blackhole", f"{self.hosts[target]}/32")

    def restore_link(self, source: str, target: str) -> None:
        """Allow this traffic again."""
        with suppress(subprocess.CalledProcessError):
            _run_ip("-n", self._format_namespace_name(source), "route", "del", "blackhole", f"{self.hosts[target]}/32")

    def throttle_node(self, node: str, rate_kbit: int, delay_ms: int) -> None:
        """Slow down all that a node sends. The queue of a token bucket causes the delay: the kernel may have no other
        means."""
        bucket = ["rate", f"{rate_kbit}kbit", "burst", "4kb", "latency", f"{max(delay_ms, 50)}ms"]
        _run_command(
            "ip",
            "netns",
            "exec",
            self._format_namespace_name(node),
            "tc",
            "qdisc",
            "replace",
            "dev",
            "eth0",
            "root",
            "tbf",
            *bucket,
        )

    def unthrottle_node(self, node: str) -> None:
        with suppress(subprocess.CalledProcessError):
            _run_command(
                "ip", "netns", "exec", self._format_namespace_name(node), "tc", "qdisc", "del", "dev", "eth0", "root"
            )

    async def close(self) -> None:
        for node in self.hosts:
            with suppress(subprocess.CalledProcessError):
                _run_ip("netns", "del", self._format_namespace_name(node))
        with suppress(subprocess.CalledProcessError):
            _run_ip("link", "del", self.bridge)

    def _format_veth_name(self, node: str) -> str:
        return f"{PREFIX}{os.getpid()}-{list(self.hosts).index(node) + 1}"

    def _format_namespace_name(self, node: str) -> str:
        return f"{PREFIX}-{os.getpid()}-{node}"


def remove_leftovers() -> None:
    """Remove the namespaces, with their nodes, and the bridges of earlier runs whose process has ended."""
    spaces = [
        line.split()[0] for line in _run_command("ip", "netns", "list").splitlines() if line.startswith(f"{PREFIX}-")
    ]
    for space in spaces:
        if not Path(f"/proc/{space.split('-')[1]}").exists():
            for process in _run_ip("netns", "pids", space).split():
                with suppress(ProcessLookupError):
                    os.kill(int(process), signal.SIGKILL)
            _run_ip("netns", "del", space)
    links = json.loads(_run_command("ip", "-j", "link", "show", "type", "bridge") or "[]")
    for name in (link.get("ifname", "") for link in links):
        owner = name.removeprefix(PREFIX)
        if name.startswith(PREFIX) and owner.isdecimal() and not Path(f"/proc/{owner}").exists():
            _run_ip("link", "del", name)


def _up_for(seconds: int) -> list[str]:
    """Return a command prefix that moves a process's monotonic clock ahead, as if its machine had started earlier.

    Readings of that clock are valid only within one process. The offset reveals a node that sends or stores one.
    """
    if not Path("/proc/self/ns/time").exists():
        return []
    return ["unshare", "--time", "--monotonic", str(seconds), "--boottime", str(seconds), "--"]


def _free_subnet() -> str:
    used = _run_command("ip", "-j", "addr")
    for number in range(os.getpid() % 200, 250):
        if f"10.97.{number}." not in used:
            return f"10.97.{number}"
    raise UnsupportedOnMachine("no free subnet in 10.97.0.0/16")


def _run_ip(*arguments: str) -> str:
    return _run_command("ip", *arguments)


def _run_command(*command: str) -> str:
    """Run a command, and return its output. Raise subprocess.CalledProcessError if it fails."""
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


Network = Namespaces | LinkProxies
"""Both can cut links and throttle nodes; `Namespaces` says how."""
