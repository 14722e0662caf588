"""Injects the faults of a plan into hosts, links, clocks, disks and outside systems.

The method `_do_crash` performs a step `do: crash`, and so on. A fault that is not possible at its time is skipped.
Faults never damage more disks at once than the cluster guarantees to survive.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from chaos.simulation.checks import Checks
from chaos.simulation.cluster_state import are_ready, find_leader
from chaos.simulation.context import Context
from chaos.simulation.node import SNAPSHOT_SECONDS, NodeHost, NodeProcess
from chaos.simulation.outside_systems import OutsideSystems
from chaos.simulation.plan import SlowPeriod, Step
from chaos.simulation.process import CURRENT, ProcessEnded
from chaos.simulation.slow_machines import SlowMachines
from chaos.workload.solo import next_build, the_chart
from cluster.raft.driver import NoQuorum, NotLeader
from cluster.runtime import exits
from cluster.storage.kv import ColumnFamily

FAULT_FREE_SECONDS = 2.0
START_SECONDS = 0.0001
"""After this time a process has opened its store, but has not yet connected to a peer."""
CLOCK_OFF_US = 500_000
SNAPSHOT_DEADLINE_SECONDS = 3 * SNAPSHOT_SECONDS
"""A requested snapshot must exist after this time."""


class Faults:
    """Injects the faults of one run."""

    def __init__(
        self, context: Context, hosts: Mapping[str, NodeHost], systems: OutsideSystems, checks: Checks
    ) -> None:
        self._context = context
        self._hosts = hosts
        self._systems = systems
        self._checks = checks
        self._loop = context.loop
        self._network = context.network
        self._rng = context.rng
        self.counts: Counter[str] = Counter()
        """Counts the injected faults by kind."""
        self.injected: list[Step] = []
        """Lists the faults so far, each with the name of the node that it has hit."""
        self._timers: list[asyncio.TimerHandle] = []
        self._replaced: list[NodeHost] = []
        """Lists the hosts with a new store that the other members may not have accepted yet."""
        self._no_faults_until = 0.0
        self._slow_spells: list[SlowMachines] = []

    def perform_step(self, step: Step) -> bool:
        """Inject the fault that a step names. Return False if the step is not a fault."""
        fault: Callable[[str, Step], None] | None = getattr(self, f"_do_{step.do}", None)
        if fault is None:
            return False
        target = self._find_leader_name() if step.to == "leader" else step.to
        if target is not None and self._loop.time() >= self._no_faults_until:
            self.counts[step.do] += 1
            self.injected.append(replace(step, to=target))
            self._context.log.add_event("--", f"{step.do} {target} {step.seconds:g} {step.with_}")
            fault(target, step)
        return True

    def _find_leader_name(self) -> str | None:
        leader = find_leader(self._hosts.values())
        return None if leader is None else leader.name

    def end_all_faults(self) -> None:
        """End every fault, cancel those that are still to come, and start every node."""
        for due in self._timers:
            due.cancel()
        for spell in self._slow_spells:
            spell.end()
        exits.disarm_failpoints()
        self._network.heal()
        self._systems.end_outages()
        for host in self._hosts.values():
            if host.damaged and host not in self._replaced:
                self._rejoin_with_new_store(host)
            host.repair_disk()
            host.get_sync_seconds = lambda: 0.0
            host.busy_until = 0.0
            host.set_wall_offset(self._context.clock.wall_offset_us)
            if host.process is not None:
                host.process.crash_points_left = None
                host.process.thaw()
            if host.build is the_chart() and self.counts["upgrade"]:
                host.kill()
                host.build = next_build()
            host.start()

    def _call_later(self, seconds: float, callback: Callable[[], object]) -> None:
        self._timers.append(self._loop.call_later(seconds, callback))

    def _do_crash(self, name: str, step: Step) -> None:
        host = self._hosts[name]
        if steps := step.with_.get("steps", 0):
            host.kill_within(steps)
            self._call_later(1.0, host.kill)
            self._call_later(1.0 + step.seconds, host.start)
        else:
            host.kill()
            self._call_later(step.seconds, host.start)

    def _do_crash_at(self, failpoint: str, step: Step) -> None:
        """Crash the next node that reaches a failpoint."""

        def crash_current_process() -> None:
            process = CURRENT.get()
            if process is not None and process.alive and self._loop.time() >= self._no_faults_until:
                self.counts[f"crash at {failpoint}"] += 1
                self._context.log.add_event(process.name, f"crashes at {failpoint}")
                process.end()
                self._call_later(step.seconds, process.machine.start)
                raise ProcessEnded

        exits.arm_failpoint(failpoint, 1, crash_current_process)

    def _do_crash_all(self, _: str, step: Step) -> None:
        for number, host in enumerate(self._hosts.values()):
            host.kill()
            self._call_later(step.seconds * self._rng.draw_fraction("crash all", step.at, number), host.start)

    def _do_restart(self, name: str, step: Step) -> None:
        host = self._hosts[name]
        if host.process is not None and host.process.listening and not host.process.frozen:
            process = host.process
            process.run(lambda: self._loop.create_task(self._stop_and_restart(host, process, step.seconds)))

    def _do_upgrade(self, name: str, step: Step) -> None:
        """Install the next version, and restart the node with it."""
        self._hosts[name].build = next_build()
        self._do_restart(name, step)

    def _do_downgrade(self, name: str, step: Step) -> None:
        self._hosts[name].build = the_chart()
        self._do_restart(name, step)

    async def _stop_and_restart(self, host: NodeHost, process: NodeProcess, seconds: float) -> None:
        await process.stop()
        self._call_later(seconds, host.start)

    def _do_pause(self, name: str, step: Step) -> None:
        process = self._hosts[name].process
        if process is not None and not process.frozen:
            process.freeze()
            for other in self._context.names:
                if other != name:
                    self._network.start_dropping_packets(name, other)
                    self._call_later(step.seconds, lambda other=other: self._network.stop_dropping_packets(name, other))  # type: ignore[misc]
            self._call_later(step.seconds, process.thaw)

    def _do_isolate(self, name: str, step: Step) -> None:
        for other in self._context.names:
            if other != name:
                self._drop_packets_for(name, other, step.seconds)
                self._drop_packets_for(other, name, step.seconds)

    def _do_drop(self, direction: str, step: Step) -> None:
        source, _, target = direction.partition(">")
        self._drop_packets_for(source, target, step.seconds)

    def _drop_packets_for(self, source: str, target: str, seconds: float) -> None:
        self._network.start_dropping_packets(source, target)
        self._call_later(seconds, lambda: self._network.stop_dropping_packets(source, target))

    def _do_reset(self, direction: str, step: Step) -> None:
        self._network.reset_link(*direction.split(">"))

    def _do_slow(self, direction: str, step: Step) -> None:
        source, _, target = direction.partition(">")
        self._network.slow_down(source, target, step.with_["late"])
        self._call_later(step.seconds, lambda: self._network.slow_down(source, target, 0.0))

    def _do_slow_spell(self, _: str, step: Step) -> None:
        self._slow_spells.append(
            SlowMachines(SlowPeriod(**step.with_), self._hosts.values(), self._network, self._loop)
        )

    def _do_clock(self, name: str, step: Step) -> None:
        """Set a node's clock wrong, but only while the wrong clocks stay a minority.

        If half of the clocks were wrong, no node could know the time. Timestamps would then stand still until the true
        time has passed them.
        """
        host = self._hosts[name]
        if self._is_faulty_minority(host, lambda other: abs(other.wall_offset_us) > CLOCK_OFF_US):
            host.set_wall_offset(step.with_["us"])
            self._call_later(step.seconds, lambda: host.set_wall_offset(0))

    def _do_jump(self, _: str, step: Step) -> None:
        """Set all clocks ahead permanently, as a wrong time server does. With `boot`, all nodes are down meanwhile."""
        if step.with_["boot"]:
            self._do_crash_all("", step)
        clock = self._context.clock
        clock.wall_offset_us += step.with_["ms"] * 1000
        self._context.jumps.append((clock.wall_us() // 1000, step.with_["ms"]))
        for host in self._hosts.values():
            host.set_wall_offset(clock.wall_offset_us)

    def _do_sync_fails(self, name: str, step: Step) -> None:
        host = self._hosts[name]
        host.sync_fails = host.has_had_disk_fault = True
        self._call_later(step.seconds, lambda: self._repair_disk_and_start(host))

    def _do_disk_full(self, name: str, step: Step) -> None:
        host = self._hosts[name]
        host.is_disk_full = host.has_had_disk_fault = True
        self._call_later(step.seconds, lambda: self._repair_disk_and_start(host))

    def _do_disk_low(self, name: str, step: Step) -> None:
        host = self._hosts[name]
        host.is_disk_low = True
        self._call_later(step.seconds, lambda: self._repair_disk_and_start(host))

    def _do_outage(self, system: str, step: Step) -> None:
        self._systems.begin_outage(system)
        self._call_later(step.seconds, lambda: self._systems.end_outage(system))

    def _do_license(self, _: str, step: Step) -> None:
        """Make the license authority refuse the license, ask nodes to wait, or issue licenses that last longer."""
        self._systems.authority.update_behaviour(step.with_)
        self._call_later(step.seconds, self._systems.restore_license_behaviour)

    # --- damaged disks ------------------------------------------------------------------------------------------------

    def _do_back_up(self, name: str, step: Step) -> None:
        """Copy a node's disk, unless the node is or was the only member: no peer could keep that copy from leading."""
        if (name,) not in self._context.configurations.values():
            self._hosts[name].back_up()

    def _do_put_back(self, name: str, step: Step) -> None:
        """Replace a node's disk with its older copy, but only while all nodes are connected.

        No further fault is injected for a short time. Only the other nodes know what this node has forgotten. If one of
        them were unreachable, this node could vote twice, and no node could notice that.
        """
        host = self._hosts[name]
        if (
            name in self._context.members
            and host.has_backup()
            and self._may_damage(host)
            and self._is_fully_connected()
        ):
            self._no_faults_until = self._loop.time() + FAULT_FREE_SECONDS
            host.kill()
            known = [other.process.raft.build_local_hello().seen for other in self._hosts.values() if other.process]
            host.put_back()
            host.is_rolled_back = any(host.has_lost_synced_batch(*seen[name]) for seen in known if name in seen)
            self._checks.forget_term(name)
            self._mark_damaged(host, step)
            host.start()

    def _do_flip(self, name: str, step: Step) -> None:
        host = self._hosts[name]
        if self._may_damage(host):
            host.kill()
            draw = self._rng.draw_fraction("flip", name, step.at)
            if host.flip_a_bit(ColumnFamily(step.with_["family"]), draw):
                self._mark_damaged(host, step)
            host.start()

    def _do_damage_log(self, name: str, step: Step) -> None:
        """Cut the power a little later, and damage the write-ahead log at its current end.

        The sync marker loses its unsynced marks, so it does not reveal the damage.
        """
        host = self._hosts[name]
        host.disk.mark_end_of_log()

        def require_refusal() -> None:
            if host.process is not None and host.process.listening:
                self._checks.report_violation(
                    "damage overlooked", f"{name} has started with a log that lost synced batches"
                )

        def cut_power() -> None:
            if self._loop.time() < self._no_faults_until or not self._may_damage(host):
                return
            host.kill()
            host.witness.forget_unsynced_marks()
            if host.disk.damage_log():
                self._mark_damaged(host, step)
                self._call_later(START_SECONDS, require_refusal)
            host.start()

        self._call_later(step.with_["after"], cut_power)

    def _do_wipe(self, name: str, step: Step) -> None:
        host = self._hosts[name]
        if self._may_damage(host):
            host.kill()
            host.is_disk_lost = True
            self._mark_damaged(host, step)

    def _may_damage(self, host: NodeHost) -> bool:
        """Return whether the cluster can keep all its guarantees without this host's disk."""
        self.note_accepted_stores()
        return (
            not host.damaged
            and not host.is_switched_off
            and self._is_faulty_minority(host, lambda other: other.damaged)
        )

    def note_accepted_stores(self) -> None:
        """Stop counting a host as damaged once all members have accepted its new store."""
        for host in [host for host in self._replaced if self._is_store_accepted(host)]:
            self._replaced.remove(host)
            host.damaged = False

    def _is_faulty_minority(self, host: NodeHost, is_faulty: Callable[[NodeHost], bool]) -> bool:
        """Return whether this host and the faulty ones are a minority of the members.

        During a change of members, they must be a minority of the old members and of the new members.
        """
        context = self._context
        faulty = {other.name for other in self._hosts.values() if other is host or is_faulty(other)}
        sets = [context.members]
        if context.next_members:
            sets = [*list(context.configurations.values())[-2:], context.next_members]
        return not host.is_switched_off and all(2 * len(faulty.intersection(each)) < len(each) for each in sets)

    def _is_fully_connected(self) -> bool:
        """Return whether all members are ready and connected, and no other node believes that it has a vote."""
        names = self._context.members
        hosts = [self._hosts[name] for name in names]
        if any(host.process is None or host.process.frozen for host in hosts) or not are_ready(hosts):
            return False
        outside = [host.process for host in self._hosts.values() if host not in hosts and not host.is_switched_off]
        if self._context.next_members or any(not each or not each.listening or each.raft.is_voter for each in outside):
            return False
        return all(self._network.is_clear(a, b) for a in names for b in names)

    def _is_store_accepted(self, host: NodeHost) -> bool:
        """Return whether every other member runs, and has accepted this host's current store."""
        processes = [self._hosts[name].process for name in self._context.members]
        rafts = {each.name: each.raft for each in processes if each is not None and each.listening}
        if len(rafts) < len(processes) or host.name not in rafts or any(raft.is_rejoining for raft in rafts.values()):
            return False
        others = [raft for name, raft in rafts.items() if name != host.name]
        return all(peer.counts for raft in others for peer in raft.list_peer_statuses() if peer.id == host.name)

    def _mark_damaged(self, host: NodeHost, step: Step) -> None:
        host.damaged = True
        self._call_later(step.seconds, lambda: self._rejoin_with_new_store(host))

    def _rejoin_with_new_store(self, host: NodeHost) -> None:
        """Start a node with `--rejoin`, as an operator does who sees the damage."""
        if (damage := host.describe_unnoticed_damage()) is not None:
            self._checks.report_violation("damage overlooked", f"{host.name} went on with {damage}")
        host.kill()
        self._checks.forget_term(host.name)
        host.new_store(rejoining=True)
        self._replaced.append(host)
        host.start()

    def _do_slow_disk(self, name: str, step: Step) -> None:
        host = self._hosts[name]
        host.get_sync_seconds = lambda: float(step.with_["sync"])
        host.has_had_disk_fault = True

        def restore_sync_speed() -> None:
            host.get_sync_seconds = lambda: 0.0
            host.start()  # a node whose sync hung has exited

        self._call_later(step.seconds, restore_sync_speed)

    def _repair_disk_and_start(self, host: NodeHost) -> None:
        host.repair_disk()
        host.start()

    def _do_restore(self, name: str, step: Step) -> None:
        """Check a restore from this node's backup or disk. The running cluster is not affected."""
        host = self._hosts[name]
        if not host.is_disk_lost and not host.is_switched_off:
            self._checks.check_restore(host, backup=step.with_["backup"])

    def _do_hand_over(self, _: str, step: Step) -> None:
        self.request_leadership_transfer()

    def request_leadership_transfer(self) -> None:
        """Ask the leader to transfer its leadership to any other member."""
        process = find_leader(self._hosts.values())
        if process is not None:
            process.run(lambda: process.node.spawn(_transfer_leadership(process)))

    def _do_busy(self, name: str, step: Step) -> None:
        self._hosts[name].busy_until = self._loop.time() + step.seconds

    def _do_snapshot(self, name: str, step: Step) -> None:
        process = self._hosts[name].process
        if process is not None and process.listening and not process.frozen:
            process.node.snapshots.request_urgent_snapshot()
            self._call_later(
                SNAPSHOT_DEADLINE_SECONDS, partial(self._expect_snapshot, process, process.raft.applied_index)
            )

    def _expect_snapshot(self, process: NodeProcess, index: int) -> None:
        """Check that a requested snapshot exists, unless there was another fault than busy processors."""
        newest = process.node.snapshots.newest_manifest
        if self.counts.keys() <= {"busy", "snapshot"} and (newest is None or newest.last_applied_index < index):
            self._checks.report_violation(
                "late snapshot", f"{process.name} has not taken the one ordered at index {index}"
            )


async def _transfer_leadership(process: NodeProcess) -> None:
    with suppress(NotLeader, NoQuorum):
        await process.raft.transfer_leadership(None)
