"""Describes how machines are slow, and slows down the disk and the processor of any program."""

import asyncio
import os
import random
import signal
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress

import msgspec

QUOTA_PERIOD_SECONDS = 0.1


class Condition(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A condition is a list such as sync=300,leader, of:
    sync=MS added to each fsync; rtt=MS, mbit=RATE and loss=PERCENT between nodes; cpu=PERCENT of a core;
    leader or follower, to slow down only that node; failover, to freeze the leader, after at=SECONDS;
    grow, to change to five nodes; callers=N who never pause, instead of four who write twice a second;
    large=KB that a further caller writes every five seconds.
    """

    sync: int = 0
    rtt: float = 0
    mbit: float = float("inf")
    loss: float = 0
    cpu: float = 100
    leader: bool = False
    follower: bool = False
    failover: bool = False
    at: float = 0
    grow: bool = False
    callers: int = 0
    large: int = 0


def parse_condition(text: str) -> Condition:
    """Parse a condition, or raise ``msgspec.ValidationError``."""
    pairs = (part.partition("=") for part in text.split(","))
    return msgspec.convert({name: value or True for name, _, value in pairs}, Condition, strict=False)


@contextmanager
def delay_syncs(pid: int, ms: int) -> Iterator[None]:
    """Delay each sync of a process. This uses strace, because Go programs such as etcd bypass a preloaded library."""
    calls = "fsync,fdatasync"
    command = ["strace", "-f", f"--attach={pid}", f"--trace={calls}", f"--inject={calls}:delay_exit={ms}ms"]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as tracer:
        try:
            yield
        finally:
            tracer.kill()


async def limit_processor(list_pids: Callable[[], Sequence[int]], percent: float) -> None:
    """Let processes run only for a share of each period, as a container's CPU limit does, until cancelled."""

    def send_signal(number: signal.Signals) -> None:
        for pid in list_pids():
            with suppress(ProcessLookupError):
                os.kill(pid, number)

    running = QUOTA_PERIOD_SECONDS * percent / 100
    await asyncio.sleep(random.uniform(0, QUOTA_PERIOD_SECONDS))
    while True:
        send_signal(signal.SIGSTOP)
        try:
            await asyncio.sleep(QUOTA_PERIOD_SECONDS - running)
        finally:
            send_signal(signal.SIGCONT)
        await asyncio.sleep(running)
