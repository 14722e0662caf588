"""Injects faults and ends them again, and records when they happened and whether they had an effect.

"Nemesis" is Jepsen's name for this part of a test. It is independent of the traffic and checks no history. It can end
every fault, so an interrupted run leaves the machine unchanged.
"""

import asyncio
import resource
import shutil
import signal
import sys
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

import msgspec

from chaos.live import disk
from chaos.live.disk import Disk
from chaos.live.network import Network
from chaos.live.outside import NatsServer
from chaos.live.servers import Server
from cluster import config
from cluster.chaos.faults import READY_TIMEOUT_SECONDS, InjectedFault
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.local_faults import LocalFaultInjector
from cluster.chaos.plan import ALLOWED_EXIT_CODES, FaultKind, FaultStep, StoreFileKind
from cluster.chaos.programs import BackgroundProgram, ExpectationFailed, UnsupportedOnMachine
from cluster.chaos.proxies import LinkProxies
from cluster.directory.files import RECIPIENTS_FILE_NAME, replace_file_keeping_owner
from cluster.runtime.clock import SystemClock
from cluster.runtime.exits import ExitCode
from cluster.security import certificates, secret_files
from cluster.security.certificates import CertificateAndKey
from cluster.security.tls import PeerName

ENDS_WITHIN_SECONDS = 30.0
NOTICED_WITHIN_SECONDS = 120.0
HOUR_MS = 3_600_000
LISTEN = "import signal, socket, sys; s = socket.create_server((sys.argv[1], int(sys.argv[2]))); signal.pause()"


class Tools(msgspec.Struct, frozen=True):
    """Holds what a nemesis needs to inject faults. ``flags`` is a directory with files that control the nodes."""

    network: Network
    disks: Mapping[str, Disk]
    flags: Path
    broker: NatsServer | None = None
    servers: Mapping[FaultKind, Server] = {}
    """Holds the outside systems, by the fault that stops them."""

    def clock_file(self, node: str) -> Path:
        """Return the file with the milliseconds by which a node's wall clock is wrong."""
        return self.flags / f"{node}.clock"

    def sync_flag(self, node: str) -> Path:
        """Return the file whose existence makes the syncs of a node fail."""
        return self.flags / f"{node}.sync-fails"

    def sync_delay(self, node: str) -> Path:
        """Return the file with the added milliseconds of each sync of a node.

        A dot is appended for each delayed sync.
        """
        return self.flags / f"{node}.sync-delay"


class Nemesis(LocalFaultInjector):
    """Adds the faults of disks, clocks, certificates and outside systems."""

    def __init__(self, cluster: LiveCluster, tools: Tools | None = None, seed: int = 0) -> None:
        """Without ``tools``, it can inject only the faults that need no preparation."""
        self.tools = tools or Tools(LinkProxies(), {}, cluster.directory)
        super().__init__(cluster, self.tools.network, seed)

    async def _did_fault_have_effect(self, fault: InjectedFault) -> bool:
        if fault.do in _LIMITED_RESOURCES:
            return not set(fault.nodes) & set((await self.cluster.fetch_all_status_reports()).reports)
        return await super()._did_fault_have_effect(fault)

    # --- processes ----------------------------------------------------------------------------------------------------

    async def _die(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        """Restart nodes so that they kill themselves at the step's failpoint."""
        fault.said = f"at {step.place}"
        for node in fault.nodes:
            self._restart(node, SWOOSH_FAILPOINT=step.place)
            if await self.cluster.wait_for_exit(node, READY_TIMEOUT_SECONDS) != -signal.SIGKILL:
                fault.wrong = f"{node} ended before it came to {step.place}"
        yield
        await self._start_nodes_and_wait(*fault.nodes)

    async def _starve(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        """Limit a resource to what the process uses now.

        The process may exit because of that, with a proper exit code.
        """
        limit, granted = _LIMITED_RESOURCES[step.do]
        before = {}
        for node in fault.nodes:
            pid = self.cluster.pid(node)
            before[node] = resource.prlimit(pid, limit)
            most = granted(pid)
            resource.prlimit(pid, limit, (most, before[node][1]))
            fault.said = f"no more than {most}"
        yield
        for node, limits in before.items():
            if self.cluster.get_node_exit_code(node) is None:
                resource.prlimit(self.cluster.pid(node), limit, limits)
            else:
                fault.exits[node] = _format_exit_code(await self.cluster.wait_for_exit(node))
        await self._start_nodes_and_wait(*fault.nodes)

    _few_files = _little_memory = _starve

    def _restart(self, node: str, *options: str, **environment: str) -> None:
        self.cluster.kill(*{node} & set(self.cluster.running))
        self.cluster.start(node, options=options, environment=environment)

    # --- disks --------------------------------------------------------------------------------------------------------

    async def _power_cut(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        disks = self._get_disks(fault)
        for each in disks:
            each.cut_power()
        self.cluster.kill(*fault.nodes)
        for each in disks:
            await disk.in_thread(each.restore_power)
        yield
        await self._start_nodes_and_wait(*fault.nodes)

    async def _fail_sync(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        self._need_sync_library(fault)
        for node in fault.nodes:
            self.tools.sync_flag(node).touch()
        await self._expect_exit(step, fault)
        yield
        for node in fault.nodes:
            self.tools.sync_flag(node).unlink()
        await self._start_nodes_and_wait(*fault.nodes)

    async def _slow_disk(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        self._need_sync_library(fault)
        files = list(map(self.tools.sync_delay, fault.nodes))
        for file in files:
            file.write_text(f"{step.delay_ms} ")
        fault.said = f"{step.delay_ms} ms for each sync"
        yield
        fault.effective = all("." in file.read_text() for file in files)
        for file in files:
            file.unlink()

    def _need_sync_library(self, fault: InjectedFault) -> None:
        if not all("LD_PRELOAD" in self.cluster.environment[node] for node in fault.nodes):
            raise UnsupportedOnMachine("nodes run without the library that makes syncs slow or fail")

    async def _fill(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        taken = [each.fill() for each in self._get_disks(fault)]
        fault.said = f"{max(taken) >> 20} MiB of ballast"
        await self._expect_exit(step, fault)
        yield
        for each in self._get_disks(fault):
            each.empty()
        await self._start_nodes_and_wait(*fault.nodes)

    async def _read_only(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        for each in self._get_disks(fault):
            each.fail()
        await self._expect_exit(step, fault)
        yield
        for each in self._get_disks(fault):
            await disk.in_thread(each.restore_power)
        await self._start_nodes_and_wait(*fault.nodes)

    def _get_disks(self, fault: InjectedFault) -> list[Disk]:
        if not set(fault.nodes) <= set(self.tools.disks):
            raise UnsupportedOnMachine("nodes have no file system of their own")
        return [self.tools.disks[node] for node in fault.nodes]

    async def _low_disk(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        """Make the nodes require more free space than any disk has."""
        for node in fault.nodes:
            self._restart(node, SWOOSH_DISK_FREE_MIN_MIB="900000000")
        yield
        for node in fault.nodes:
            self._restart(node)

    # --- damage -------------------------------------------------------------------------------------------------------

    async def _damage(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        """Kill the node, damage its files, and start it. It must not serve damaged data.

        With a damaged table it may serve until it reads the damage, at any time. So that store is always replaced.
        """
        [node] = fault.nodes
        if step.do is FaultKind.ROLL_BACK:
            await self._back_up(node)
            await asyncio.sleep(step.hold)
        self.cluster.kill(node)
        try:
            fault.said = await disk.in_thread(self._damage_files, step, node)
        finally:
            self.cluster.start(node)
        await self._expect_exit(step, fault, or_serve=not step.ends_with)
        yield
        if not fault.exits and self.cluster.get_node_exit_code(node) is not None:
            await self._expect_exit(step, fault, or_serve=not step.ends_with)
        if step.do is FaultKind.SWAP:
            await disk.in_thread(disk.put_back, self.cluster.get_node_directory(node), self.tools.flags / "taken-out")
            await self._start_nodes_and_wait(node)
        elif fault.exits or step.file is StoreFileKind.SST:
            self._restart(node, "--rejoin", "--yes")
            await self._accept_new_store(node)

    _flip = _cut_tail = _wipe = _roll_back = _swap = _damage

    def _damage_files(self, step: FaultStep, node: str) -> str:
        home = self.cluster.get_node_directory(node)
        match step.do:
            case FaultKind.FLIP:
                return disk.flip_bit(home, step.file, self._chance)
            case FaultKind.CUT_TAIL:
                return disk.cut_tail(home, step.file, self._chance)
            case FaultKind.ROLL_BACK:
                disk.put_back(home, self.tools.flags / "backup")
                return f"to what it was {step.hold:g} s ago"
            case FaultKind.SWAP:
                other = self._chance.choice([name for name in self.cluster.nodes if name != node])
                disk.copy_store(home, self.tools.flags / "taken-out")
                disk.put_back(home, self.tools.flags / f"as-initialised-{other}")
                return f"it found the directory of {other}"
            case _:
                disk.wipe_store(home)
                return ""

    async def _back_up(self, node: str) -> None:
        self.cluster.kill(node)
        await disk.in_thread(disk.copy_store, self.cluster.get_node_directory(node), self.tools.flags / "backup")
        self.cluster.start(node)
        await self.cluster.wait_until_ready(READY_TIMEOUT_SECONDS)

    async def _replace(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        """Replace a lost machine with a new one, which waits until an admin accepts it."""
        [node] = fault.nodes
        self.cluster.kill(node)
        await disk.in_thread(disk.wipe_store, self.cluster.get_node_directory(node))
        self.cluster.start(node, options=["--rejoin"])
        yield
        await self._accept_new_store(node)

    async def _accept_new_store(self, node: str) -> None:
        """Accept a new store in the place of the old one, once the others know of it."""
        others = [name for name in self.cluster.nodes if name != node]

        async def try_to_replace() -> bool:
            done = await asyncio.to_thread(
                self.cluster.run_cluster_command, "member", "replace", node, "--yes", via=others
            )
            return done.returncode == 0

        await self.cluster.wait_for(f"{node} to be replaced", try_to_replace, READY_TIMEOUT_SECONDS)

    async def _expect_exit(self, step: FaultStep, fault: InjectedFault, *, or_serve: bool = False) -> None:
        """Wait until the nodes exit with a code that says why.

        With ``or_serve``, they may go on serving instead. The history checker then checks their responses.
        """
        wanted = step.ends_with or (ALLOWED_EXIT_CODES if or_serve else (ExitCode.DISK.name,))
        deadline = time.monotonic() + ENDS_WITHIN_SECONDS
        for node in fault.nodes:
            while self.cluster.get_node_exit_code(node) is None and time.monotonic() < deadline:
                if or_serve and await self._is_serving(node):
                    break
                await asyncio.sleep(0.2)
            if self.cluster.get_node_exit_code(node) is not None:
                fault.exits[node] = _format_exit_code(await self.cluster.wait_for_exit(node))
                if fault.exits[node] not in wanted:
                    fault.wrong = f"{node} ended with {fault.exits[node]}, not {' or '.join(wanted)}"
            elif not or_serve:
                fault.wrong = f"{node} went on serving; it should have ended with {' or '.join(wanted)}"

    async def _is_serving(self, node: str) -> bool:
        report = (await self.cluster.fetch_all_status_reports()).reports.get(node)
        return report is not None and not report["missing"]

    # --- clocks and certificates --------------------------------------------------------------------------------------

    async def _clock(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        fault.said = f"by {step.offset_ms} ms"
        for node in fault.nodes:
            self.tools.clock_file(node).write_text(str(step.offset_ms))
        yield
        for node in fault.nodes:
            self.tools.clock_file(node).write_text("0")

    async def _certificate(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        """Give the nodes certificates that expire soon, or have expired."""
        for node in fault.nodes:
            self._issue_certificate(node, step.days)
            if step.days < 0:  # open links would outlive the certificate
                self._restart(node)
        yield
        for node in fault.nodes:
            self._issue_certificate(node)

    async def _wrong_certificate(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        """Give a node the certificate of another node."""
        [node] = fault.nodes
        other = next(name for name in self.cluster.nodes if name != node)
        shutil.copy(
            self.cluster.get_node_directory(other) / certificates.NODE,
            self.cluster.get_node_directory(node) / certificates.NODE,
        )
        self._restart(node)
        await self._expect_exit(step, fault)
        yield
        self._issue_certificate(node)
        await self._start_nodes_and_wait(node)

    def _issue_certificate(self, node: str, days: int = 900) -> None:
        """Give a node a certificate that is valid for this many days from now."""
        top = self.cluster.directory
        home = self.cluster.get_node_directory(node)
        now = datetime.now(UTC)
        life = {"not_before": now + timedelta(days=min(0, days) - 1), "not_after": now + timedelta(days=days)}
        issuer = CertificateAndKey((top / certificates.AUTHORITY).read_bytes(), (top / "ca.key").read_bytes())
        made = certificates.issue_node_certificate(issuer, PeerName(node, self.cluster.cluster_id), **life)
        replace_file_keeping_owner(
            home / config.TLS_KEY_FILE_NAME,
            secret_files.encrypt_for_recipients(
                made.key, secret_files.read_recipients_file(home / RECIPIENTS_FILE_NAME)
            ),
        )
        replace_file_keeping_owner(home / certificates.NODE, made.certificate, mode=0o644)

    # --- other programs -----------------------------------------------------------------------------------------------

    async def _take_port(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        """Let another program listen on a node's port."""
        [node] = fault.nodes
        self.cluster.kill(node)
        host, _, port = self.cluster.nodes[node].removeprefix("http://").rpartition(":")
        command = [*self.cluster.commands[node], sys.executable, "-c", LISTEN, host, port]
        other = BackgroundProgram(self.tools.flags / "other.log", *command, ports=[int(port)], host=host)
        other.start()
        try:
            self.cluster.start(node)
            await self._expect_exit(step, fault)
            yield
        finally:
            other.close()
        await self._start_nodes_and_wait(node)

    async def _stop_broker(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        if self.tools.broker is None:
            raise UnsupportedOnMachine("there is no broker")
        self.tools.broker.close()
        yield
        self.tools.broker.start()

    async def _stop_server(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        """Stop an outside system. The leader must report that, and must find the system again by itself."""
        server = self.tools.servers[step.do]
        await server.stop()
        if not await self._wait_until_leader_reports(server, well=False):
            fault.wrong = f"the leader did not miss {server.provider}"
        yield
        await server.start()
        if not await self._wait_until_leader_reports(server, well=True):
            fault.wrong = f"the leader still misses {server.provider}"

    _stop_authority = _stop_tool_server = _stop_sink = _stop_server

    async def _wait_until_leader_reports(self, server: Server, *, well: bool) -> bool:
        async def is_reported() -> bool:
            troubles = (
                report["providers"] for report in (await self.cluster.fetch_all_status_reports()).reports.values()
            )
            return any(each and (each[server.provider] is None) is well for each in troubles)

        with suppress(ExpectationFailed):
            return await self.cluster.wait_for(server.provider, is_reported, NOTICED_WITHIN_SECONDS)
        return False

    async def _deny_license(self, step: FaultStep, fault: InjectedFault) -> AsyncIterator[None]:
        await self._report_license("denied")
        yield
        await self._report_license("active")

    async def _report_license(self, status: str) -> None:
        until = SystemClock().wall_us() // 1000 + HOUR_MS
        body = {"license_id": "development", "status": status, "valid_until": until}
        async with self.cluster.open_client("provider") as client:
            await client.fact("license", self.cluster.cluster_id, body, valid_ms=HOUR_MS)


def few_files(_pid: int) -> int:
    """Only the standard streams: a process keeps its descriptors and cannot open others.

    The limit bounds their numbers, not their count. Under a higher one, a process reuses those that it has closed.
    """
    return 3


def address_space(pid: int) -> int:
    """Return the bytes that a process has mapped."""
    return int(Path(f"/proc/{pid}/statm").read_text().split()[0]) * resource.getpagesize()


_LIMITED_RESOURCES = {
    FaultKind.FEW_FILES: (resource.RLIMIT_NOFILE, few_files),
    FaultKind.LITTLE_MEMORY: (resource.RLIMIT_AS, address_space),
}
"""Holds each fault's limited resource, and the function that computes its limit for a process."""


def _format_exit_code(code: int) -> str:
    return ExitCode(code).name if code in set(ExitCode) else str(code)
