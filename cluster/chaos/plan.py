"""Reads a plan, which lists the faults of a run. It never contains a command, so it is safe to share.

A plan is a list of steps, carried out one after another while callers propose. Each step causes a fault, waits, and
repairs it. faults.py carries them out.
"""

from __future__ import annotations

from collections.abc import Collection
from enum import StrEnum
from pathlib import Path

import msgspec
import yaml

from cluster.runtime.exits import ExitCode
from swoosh import text


class Do(StrEnum):
    """The fault that a step causes."""

    KILL = "kill"
    STOP = "stop"
    PAUSE = "pause"
    ISOLATE = "isolate"
    MUTE = "mute"
    DEAFEN = "deafen"
    HALVE = "halve"
    BRIDGE = "bridge"
    FLAP = "flap"
    SLOW = "slow"
    POWER_CUT = "power-cut"
    FAIL_SYNC = "fail-sync"
    SLOW_DISK = "slow-disk"
    FILL = "fill"
    READ_ONLY = "read-only"
    FEW_FILES = "few-files"
    LITTLE_MEMORY = "little-memory"
    FLIP = "flip"
    CUT_TAIL = "cut-tail"
    WIPE = "wipe"
    ROLL_BACK = "roll-back"
    SWAP = "swap"
    CLOCK = "clock"
    DIE = "die"
    LOW_DISK = "low-disk"
    REPLACE = "replace"
    CERTIFICATE = "certificate"
    WRONG_CERTIFICATE = "wrong-certificate"
    TAKE_PORT = "take-port"
    STOP_BROKER = "stop-broker"
    STOP_AUTHORITY = "stop-authority"
    STOP_TOOL_SERVER = "stop-tool-server"
    STOP_SINK = "stop-sink"
    DENY_LICENSE = "deny-license"


class To(StrEnum):
    """The affected nodes, chosen when the step begins."""

    ANY = "any"
    LEADER = "leader"
    FOLLOWER = "follower"
    MAJORITY = "majority"
    ALL = "all"
    IN_TURN = "in turn"
    """Another node in each repetition of the step."""


class File(StrEnum):
    """A class of files that a bit can flip in."""

    SST = "sst"
    WAL = "wal"
    MANIFEST = "manifest"
    CURRENT = "current"
    WITNESS = "witness"


CUTS = frozenset({Do.ISOLATE, Do.MUTE, Do.DEAFEN, Do.HALVE, Do.BRIDGE})
"""Faults that stop all traffic on some links."""
LINKS = CUTS | {Do.FLAP, Do.SLOW}
"""Faults that need links of our own between the nodes."""
MOUNTED = frozenset({Do.POWER_CUT, Do.FILL, Do.READ_ONLY})
"""Faults that need a separate file system for each node."""
LEAVES_DAMAGE = frozenset({Do.FLIP, Do.CUT_TAIL, Do.WIPE, Do.ROLL_BACK, Do.SWAP, Do.REPLACE})
"""Faults after which a node can only return as a new member of the group."""

EXIT_CODES = (*ExitCode.__members__, *({"ROLLED_BACK"} - set(ExitCode.__members__)))
"""Allowed exit codes. A build that does not notice a rolled-back disk fails the plan that tests this."""


class _Document(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename={"hold": "for"}):
    pass


class Step(_Document, frozen=True, kw_only=True):
    """One fault, repeated ``times`` times.

    Attributes:
        after: seconds to wait before it.
        hold: seconds until it is repaired; written ``for`` in the plan.
        settle: wait until every node is ready again before the next.
        ends_with: the node must end by itself, with one of these exit codes.
        file: the class of files in which a bit flips or the end is cut off.
        offset_ms: by how much a clock jumps.
        days: how long a certificate is still valid; it has expired if this is negative.
        place: where in its code a node dies, as in ``SWOOSH_FAILPOINT``.
        rate_kbit, delay_ms: how slow a link becomes; a slow disk adds ``delay_ms`` to each sync.
        period: seconds a flapping link is up, and then down.
    """

    do: Do
    to: To = To.ANY
    after: float = 4.0
    hold: float = 3.0
    times: int = 1
    settle: bool = True
    ends_with: tuple[str, ...] = ()
    file: File = File.WAL
    offset_ms: int = 0
    days: int = 20
    place: str = "applied:20"
    rate_kbit: int = 256
    delay_ms: int = 100
    period: float = 0.5


class Minimum(_Document, frozen=True, kw_only=True):
    """The least traffic that proves anything.

    Attributes:
        per_second: acknowledgements before the first fault.
        nodes: how many acknowledged something.
        effects: how often each kind of fault had an effect.
    """

    per_second: float = 5.0
    acknowledged: int = 100
    unknown: int = 0
    reads: int = 20
    nodes: int = 2
    effects: int = 1


class Plan(_Document, frozen=True, kw_only=True):
    """A whole run.

    Attributes:
        why: what must hold, in a sentence.
        callers: how many use the SDK, each on a project of its own, and expect to be answered.
        crowd: how many others also propose too early, on old states or without permission.
        pause: seconds that each caller rests after an answer.
        proposals: the run goes on until the crowd has sent so many.
        answered: every call must be answered, however long that takes.
        recovered_within: the longest time, in seconds, from the last repair to the next acknowledgement.
        disk_mb: size of a node's own file system, where it has one.
    """

    why: str = "Nothing that was acknowledged is lost, and all answers fit one order of events."
    steps: tuple[Step, ...]
    name: str = ""
    nodes: int = 3
    callers: int = 8
    crowd: int = 0
    pause: float = 0.0
    proposals: int = 0
    answered: bool = False
    disk_mb: int = 256
    recovered_within: float = 10.0
    minimum: Minimum = Minimum()

    @property
    def faults(self) -> frozenset[Do]:
        """What its steps do, and nodes must be prepared for."""
        return frozenset(step.do for step in self.steps)


def default_plan(possible: Collection[Do]) -> Plan:
    """The leader suffers each of the usual faults that can be caused, under a load that leaves room for others."""
    usual = [do for do in (Do.KILL, Do.STOP, Do.PAUSE, Do.ISOLATE) if do in possible] or sorted(possible)
    return Plan(name="chaos", callers=6, pause=0.05, steps=tuple(Step(do=do, to=To.LEADER, hold=5.0) for do in usual))


class BadPlan(Exception):
    """Not a plan. The text says where and why."""


def read(path: Path) -> Plan:
    """The plan in a YAML or JSON file.

    Raises:
        BadPlan: it cannot be read, or is not a plan.
    """
    try:
        found = msgspec.convert(yaml.SafeLoader(text.decode(path.read_bytes())).get_single_data(), Plan)
    except (OSError, ValueError, yaml.YAMLError, msgspec.ValidationError) as error:
        raise BadPlan(f"{path}: {error}") from None
    faults = list(_contradictions(found))
    if faults:
        raise BadPlan(f"{path}: {'; '.join(faults)}")
    return msgspec.structs.replace(found, name=path.stem)


def _contradictions(plan: Plan) -> list[str]:
    wrong = []
    if not plan.steps:
        wrong.append("a plan without steps")
    if plan.nodes not in (3, 5):
        wrong.append("nodes is 3 or 5, since a single node serves nobody during a fault")
    if plan.callers < 0 or plan.pause < 0:
        wrong.append("callers and pause are not negative")
    for number, step in enumerate(plan.steps, start=1):
        unknown = set(step.ends_with) - set(EXIT_CODES)
        if unknown:
            wrong.append(f"step {number}: no exit code {', '.join(sorted(unknown))}; there are {', '.join(EXIT_CODES)}")
        if min(step.after, step.hold, step.period) < 0 or step.times < 1:
            wrong.append(f"step {number}: times are not negative, and a step happens at least once")
        if step.do is Do.CLOCK and not step.offset_ms:
            wrong.append(f"step {number}: a clock jumps by offset_ms")
        if step.do in LEAVES_DAMAGE and step.to in (To.ALL, To.MAJORITY):
            wrong.append(f"step {number}: {step.do} of more than one node of three loses data, and rightly so")
        if step.do in (Do.BRIDGE, Do.HALVE) and plan.nodes < 3:
            wrong.append(f"step {number}: {step.do} needs three nodes")
    return wrong
