"""Runs each condition on a new cluster of each system, and judges SWOOSH's figures."""

import asyncio
import os
import signal
import statistics
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack, closing
from enum import Enum, StrEnum, auto
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

import msgspec

from chaos.bench import etcd
from chaos.live.tools import LAST_RELEASE, require, unpack_version
from chaos.network_faults.isolation import run_isolated
from chaos.output import append
from chaos.slow_parts.conditions import Condition, delay_syncs, limit_processor, parse_condition
from chaos.slow_parts.network import HOSTS, SlowNetwork
from chaos.slow_parts.systems import FIRST_HOSTS, EtcdNodes, Nodes, SwooshNodes, Write
from cluster.chaos.plan import InvalidChaosPlan
from cluster.chaos.result import RunVerdict
from cluster.runtime.children import PACKAGE_ROOT

CONDITIONS = ("sync=600", "sync=1200", "rtt=400,failover", "mbit=2,large=200", "cpu=4,callers=4", "cpu=4,callers=32")
SETTLING_SECONDS = 10.0
PAUSE_SECONDS_MAX = 8.0
SHARE_OF_ETCD_MIN = 0.8


class System(StrEnum):
    SWOOSH = "swoosh"
    HAPROXY = "haproxy"
    RELEASE = "release"
    ETCD = "etcd"


class CallResult(Enum):
    ACCEPTED = auto()
    REFUSED = auto()
    TIMED_OUT = auto()


class Call(NamedTuple):
    result: CallResult
    began: float
    ended: float


class Figures(msgspec.Struct, frozen=True):
    """Holds one run. Pause and terms leave out the first ten seconds, and the median is that of the last ten."""

    seconds: float
    accepted: int
    refused: int
    timed_out: int
    median: float
    pause: float
    new_terms: int
    diagnosis: list[str]

    def __str__(self) -> str:
        return (
            f"{self.accepted:5} accepted in {self.seconds:.0f} s, {self.refused} refused, {self.timed_out} timed out; "
            f"median {self.median:.2f} s, longest pause {self.pause:.1f} s, {self.new_terms} new terms"
        )


async def measure_slow_parts(
    texts: Sequence[str], systems: Sequence[System], seconds: float, directory: Path
) -> RunVerdict:
    """Measure, and print a line for each run."""
    require("strace")
    try:
        conditions = [(text, parse_condition(text)) for text in texts]
    except msgspec.ValidationError as error:
        raise InvalidChaosPlan(f"{error}. {Condition.__doc__}") from None
    if System.ETCD in systems and (reason := etcd.missing()):
        print(f"Left out: {reason}")
        systems = [each for each in systems if each is not System.ETCD]
    verdict = RunVerdict.HELD
    for number, (text, condition) in enumerate(conditions):
        runs: dict[System, Figures] = {}
        for system in systems:
            run = runs[system] = await measure_condition(system, condition, seconds, directory / f"{number}-{system}")
            print(f"{text:25} {system:8}{run}", *run.diagnosis, sep="\n    ", flush=True)
        append("slow-parts", {"condition": text, "runs": runs})
        for system in sorted(runs.keys() & {System.SWOOSH, System.HAPROXY}):
            if not _is_within_limits(condition, runs[system], runs.get(System.ETCD, runs[system])):
                print(f"{text:25} {system:8}misses a limit")
                verdict = RunVerdict.VIOLATED
    return verdict


def _is_within_limits(condition: Condition, own: Figures, peer: Figures) -> bool:
    if condition.leader or condition.grow or condition.at:  # these need an election
        return own.accepted > 0
    is_stable = not own.new_terms and own.pause <= PAUSE_SECONDS_MAX
    if condition.callers:
        return is_stable and own.timed_out <= peer.timed_out
    keeps_up = own.accepted >= SHARE_OF_ETCD_MIN * peer.accepted
    return is_stable and keeps_up and own.refused + own.timed_out <= peer.refused + peer.timed_out


async def measure_condition(system: System, condition: Condition, seconds: float, directory: Path) -> Figures:
    """Run one condition in a network of its own. A change of members may take longer than ``seconds``."""
    return await run_isolated(partial(_start_and_measure, system, condition, seconds, directory))


async def _start_and_measure(system: System, condition: Condition, seconds: float, directory: Path) -> Figures:
    network = SlowNetwork()
    version = unpack_version(LAST_RELEASE, directory.with_suffix(".code")) if system is System.RELEASE else PACKAGE_ROOT
    nodes = (
        EtcdNodes(directory)
        if system is System.ETCD
        else SwooshNodes(directory, version, uses_haproxy=system is System.HAPROXY)
    )
    with closing(nodes):
        return await _Run(nodes, condition, await nodes.wait_for_leader()).measure(network, seconds)


class _Run:
    def __init__(self, nodes: Nodes, condition: Condition, leader: str) -> None:
        self._nodes = nodes
        self._condition = condition
        self._leader = leader
        self._follower, self._observer = (host for host in FIRST_HOSTS if host != leader)
        self._calls: list[Call] = []
        self._frozen: set[int] = set()
        self._is_over = False

    async def measure(self, network: SlowNetwork, seconds: float) -> Figures:
        nodes = self._nodes
        condition = self._condition
        loads = [(0, 0.0)] * condition.callers or [(0, 0.5)] * 4
        loads += [(condition.large, 5.0)] if condition.large else []
        async with AsyncExitStack() as stack:
            writes = [await stack.enter_async_context(nodes.open_caller(number)) for number in range(len(loads))]
            self._slow_down(network, stack)
            await asyncio.sleep(1)
            began = time.monotonic()
            settling = min(SETTLING_SECONDS, seconds / 3)
            event = asyncio.create_task(self._freeze_or_grow())
            callers = asyncio.gather(
                *(self._keep_writing(each, *load) for each, load in zip(writes, loads, strict=True))
            )
            await asyncio.sleep(settling)
            first_term = asyncio.create_task(nodes.fetch_term(self._observer))
            await asyncio.gather(asyncio.sleep(seconds - settling), event)
            self._is_over = True
            ended = time.monotonic()
            new_terms = await nodes.fetch_term(self._observer) - await first_term
            await callers
            diagnosis = await nodes.fetch_diagnosis() if isinstance(nodes, SwooshNodes) else []
        accepted = [each for each in self._calls if each.result is CallResult.ACCEPTED]
        moments = sorted([began + settling, ended, *(each.ended for each in accepted if each.ended > began + settling)])
        latest = [each.ended - each.began for each in accepted if each.ended > ended - settling]
        return Figures(
            seconds=ended - began,
            accepted=len(accepted),
            refused=sum(each.result is CallResult.REFUSED for each in self._calls),
            timed_out=sum(each.result is CallResult.TIMED_OUT for each in self._calls),
            median=statistics.median(latest or [float("nan")]),
            pause=max(later - earlier for earlier, later in pairwise(moments)),
            new_terms=new_terms,
            diagnosis=diagnosis,
        )

    def _slow_down(self, network: SlowNetwork, stack: AsyncExitStack) -> None:
        condition = self._condition
        if condition.leader:
            hosts = [self._leader]
        elif condition.follower:
            hosts = [self._follower]
        else:
            hosts = list(HOSTS)
        network.condition = condition
        network.slow_hosts = hosts
        for host in hosts:
            for pid in self._list_running_pids(host) if condition.sync else ():
                stack.enter_context(delay_syncs(pid, condition.sync))
            if condition.cpu < Condition().cpu:
                limiting = limit_processor(partial(self._list_running_pids, host), condition.cpu)
                stack.callback(asyncio.create_task(limiting).cancel)

    def _list_running_pids(self, host: str) -> list[int]:
        return [pid for pid in self._nodes.list_pids(host) if pid not in self._frozen]

    async def _freeze_or_grow(self) -> None:
        await asyncio.sleep(self._condition.at)
        for pid in self._nodes.list_pids(self._leader) if self._condition.failover else ():
            self._frozen.add(pid)
            os.kill(pid, signal.SIGSTOP)
        if self._condition.grow and isinstance(self._nodes, SwooshNodes):
            await self._nodes.grow_to_five_nodes()

    async def _keep_writing(self, write: Write, kb: int, interval: float) -> None:
        while not self._is_over:
            began = time.monotonic()
            try:
                result = CallResult.ACCEPTED if await write(kb) else CallResult.REFUSED
            except TimeoutError:
                result = CallResult.TIMED_OUT
            self._calls.append(Call(result, began, time.monotonic()))
            await asyncio.sleep(began + interval - time.monotonic())
