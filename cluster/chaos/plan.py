"""Reads a chaos plan, which lists the faults of a run. A plan never contains a shell command, so it is safe to share.

A plan is a list of steps, which are carried out one after another while callers send proposals. Each step causes a
fault, waits, and repairs the fault. faults.py carries out the steps.
"""

import math
from collections.abc import Collection
from enum import StrEnum
from pathlib import Path

import msgspec
import yaml

from cluster.runtime.exits import ExitCode
from cluster.runtime.paths import read_user_bytes
from swoosh import text
from swoosh.settings_errors import convert_settings
from swoosh.yaml_text import parse_yaml


class FaultKind(StrEnum):
    """Lists the kinds of fault that a step of a chaos plan can cause."""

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


class FaultTarget(StrEnum):
    """Says which nodes a fault affects. The actual nodes are chosen when the plan's step begins."""

    ANY = "any"
    LEADER = "leader"
    FOLLOWER = "follower"
    MAJORITY = "majority"
    ALL = "all"
    IN_TURN = "in turn"
    """Chooses a different node in each repetition of the step."""


class StoreFileKind(StrEnum):
    """Lists the kinds of file in which a fault can flip a bit."""

    SST = "sst"
    WAL = "wal"
    MANIFEST = "manifest"
    CURRENT = "current"
    WITNESS = "witness"


PROCESS_ENDING_FAULTS = frozenset({FaultKind.KILL, FaultKind.STOP, FaultKind.POWER_CUT})
PARTITION_FAULTS = frozenset({FaultKind.ISOLATE, FaultKind.MUTE, FaultKind.DEAFEN, FaultKind.HALVE, FaultKind.BRIDGE})
"""Lists the kinds of fault that stop all traffic on some network links between nodes."""
NETWORK_FAULTS = PARTITION_FAULTS | {FaultKind.FLAP, FaultKind.SLOW}
"""Lists the kinds of fault that are possible only if the chaos run controls the network links between the nodes."""
FILE_SYSTEM_FAULTS = frozenset({FaultKind.POWER_CUT, FaultKind.FILL, FaultKind.READ_ONLY})
"""Lists the kinds of fault that need a separate file system for each node."""
DESTRUCTIVE_FAULTS = frozenset(
    {FaultKind.FLIP, FaultKind.CUT_TAIL, FaultKind.WIPE, FaultKind.ROLL_BACK, FaultKind.SWAP, FaultKind.REPLACE}
)
"""Lists the kinds of fault that destroy a node's stored data.

After such a fault, the node can only return as a new member of the cluster.
"""

CALLERS_MAX = 1_000
FAULTS_MAX = 10_000

LONG_PAUSE_SECONDS = 6.0
"""Is the default plan's limit for a pause of the writes. Without a limit, the verdict names a longer pause."""

ALLOWED_EXIT_CODES = (*ExitCode.__members__, *({"ROLLED_BACK"} - set(ExitCode.__members__)))
"""Lists the exit codes that a chaos plan may expect of a node.

ROLLED_BACK is allowed even in a build that lacks this code, so that such a build fails the plan that tests a
rolled-back disk.
"""


class _PlanStruct(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename={"hold": "for"}):
    pass


class FaultStep(_PlanStruct, frozen=True, kw_only=True, omit_defaults=True):
    """Describes one fault, which is repeated ``times`` times.

    Attributes:
        after: The run waits this many seconds before the fault.
        hold: The fault is repaired after this many seconds. A plan calls this ``for``.
        settle: The run waits until every node is ready again before the next fault.
        ends_with: The node must exit by itself, with one of these exit codes.
        file: A bit flips, or the end is cut off, in this kind of file.
        offset_ms: A clock jumps by this amount.
        days: A certificate is valid for this many more days. It has expired if this is negative.
        place: A node dies at this place in its code, as in ``SWOOSH_FAILPOINT``.
        rate_kbit, delay_ms: A slow link has this rate and delay. A slow disk adds ``delay_ms`` to each sync.
        period: A flapping link is up, and then down, for this many seconds.
    """

    do: FaultKind
    to: FaultTarget = FaultTarget.ANY
    after: float = 4.0
    hold: float = 3.0
    times: int = 1
    settle: bool = True
    ends_with: tuple[str, ...] = ()
    file: StoreFileKind = StoreFileKind.WAL
    offset_ms: int = 0
    days: int = 20
    place: str = "applied:20"
    rate_kbit: int = 256
    delay_ms: int = 100
    period: float = 0.5


class MinimumTraffic(_PlanStruct, frozen=True, kw_only=True):
    """Sets the least traffic that a run needs to prove anything.

    Attributes:
        per_second: Sets the rate of acknowledgements before the first fault.
        nodes: Sets how many nodes must acknowledge a proposal.
        effects: Sets how often each kind of fault must have an effect.
    """

    per_second: float = 5.0
    acknowledged: int = 100
    unknown: int = 0
    reads: int = 20
    nodes: int = 2
    effects: int = 1


class MessageFaults(_PlanStruct, frozen=True, kw_only=True):
    """Sets the shares of the callers' requests that are copied, delayed and dropped.

    Half of the delays and of the drops hit the request, and the other half its response.
    """

    copy: float = 0.0
    delay: float = 0.0
    drop: float = 0.0

    @property
    def total(self) -> float:
        return round(self.copy + self.delay + self.drop, 9)


class Plan(_PlanStruct, frozen=True, kw_only=True):
    """Describes a whole chaos run.

    Attributes:
        why: Says in one sentence what must hold.
        callers: This many callers use the SDK, each on its own project, and expect responses.
        crowd: This many other callers also propose too early, on old states or without permission.
        pause: Each caller waits this many seconds after a response.
        proposals: The run continues until the crowd has sent this many proposals.
        answered: Every call must get a response, however long that takes.
        recovered_within: At most this many seconds may pass from the last repair to the next acknowledgement.
        available_within: While a majority is healthy, writes may pause for at most this many seconds.
        disk_mb: Sets the size of a node's own file system, if it has one.
    """

    why: str = "Nothing that was acknowledged is lost, and the history is linearizable."
    steps: tuple[FaultStep, ...]
    name: str = ""
    nodes: int = 3
    callers: int = 8
    crowd: int = 0
    pause: float = 0.0
    proposals: int = 0
    answered: bool = False
    disk_mb: int = 256
    recovered_within: float = 10.0
    available_within: float | None = None
    messages: MessageFaults = MessageFaults()
    minimum: MinimumTraffic = MinimumTraffic()

    @property
    def fault_kinds(self) -> frozenset[FaultKind]:
        """Return the kinds of fault that the plan's steps cause. The cluster must be set up to allow each of them."""
        return frozenset(step.do for step in self.steps)


def build_default_plan(possible: Collection[FaultKind]) -> Plan:
    """Build the chaos plan that is used if the user gives none.

    It applies each common kind of fault that is in ``possible`` to the leader, under a load that leaves room for other
    clients. Each fault outlasts the limit for a pause, so that a missing failover is noticed.
    """
    usual = [
        do for do in (FaultKind.KILL, FaultKind.STOP, FaultKind.PAUSE, FaultKind.ISOLATE) if do in possible
    ] or sorted(possible)
    return Plan(
        name="chaos",
        callers=6,
        pause=0.15,
        available_within=LONG_PAUSE_SECONDS,
        minimum=MinimumTraffic(per_second=1.0),
        messages=MessageFaults(copy=0.04, delay=0.03, drop=0.03),
        steps=tuple(FaultStep(do=do, to=FaultTarget.LEADER, after=2.0, hold=7.0) for do in usual),
    )


class InvalidChaosPlan(Exception):
    """Signals that a chaos plan is invalid. The message describes the problem and its location."""


def read_chaos_plan(path: Path) -> Plan:
    """Read a plan from a YAML or JSON file.

    Raises:
        InvalidChaosPlan: The file cannot be read, or is not a valid plan.
    """
    try:
        parsed = convert_settings(parse_yaml(text.decode_text_file(read_user_bytes(path))), Plan)
    except (OSError, ValueError) as error:
        raise InvalidChaosPlan(f"{path}: {error}") from None
    problems = list(_find_plan_problems(parsed))
    if problems:
        raise InvalidChaosPlan(f"{path}: {'; '.join(problems)}")
    return msgspec.structs.replace(parsed, name=path.stem)


def format_chaos_plan(plan: Plan) -> str:
    """Return the text of a file from which `read_chaos_plan` reads the same plan."""
    return yaml.safe_dump(msgspec.json.decode(msgspec.json.encode(plan)), sort_keys=False)


def _find_plan_problems(plan: Plan) -> list[str]:
    problems = []
    if not plan.steps:
        problems.append("the plan has no steps; add at least one")
    if plan.nodes not in (3, 5):
        problems.append("nodes must be 3 or 5, since a single node serves nobody during a fault")
    if min(plan.callers, plan.crowd, plan.pause) < 0:
        problems.append("callers, crowd and pause must not be negative")
    if max(plan.callers, plan.crowd) > CALLERS_MAX:
        problems.append(f"callers and crowd may each be at most {CALLERS_MAX:,}, since one process runs them all")
    if sum(step.times for step in plan.steps) > FAULTS_MAX:
        problems.append(f"the steps may cause at most {FAULTS_MAX:,} faults in all; lower times")
    if not (math.isfinite(plan.pause) and math.isfinite(plan.recovered_within)):
        problems.append("pause and recovered_within must be finite numbers of seconds")
    messages = plan.messages
    if not (min(messages.copy, messages.delay, messages.drop) >= 0 and messages.total <= 1):
        problems.append("messages: copy, delay and drop are shares such as 0.03, and together at most 1")
    if plan.available_within is not None and not plan.available_within > plan.pause:
        problems.append("available_within must be longer than pause, the time between a caller's requests")
    for number, step in enumerate(plan.steps, start=1):
        unknown = set(step.ends_with) - set(ALLOWED_EXIT_CODES)
        if unknown:
            problems.append(
                f"step {number}: no exit code {', '.join(sorted(unknown))}; there are {', '.join(ALLOWED_EXIT_CODES)}"
            )
        if min(step.after, step.hold, step.period) < 0 or step.times < 1:
            problems.append(f"step {number}: durations must not be negative, and a step must happen at least once")
        if not all(map(math.isfinite, (step.after, step.hold, step.period))):
            problems.append(f"step {number}: durations must be finite numbers of seconds")
        if step.do is FaultKind.CLOCK and not step.offset_ms:
            problems.append(f"step {number}: a clock jump needs offset_ms")
        if step.do in DESTRUCTIVE_FAULTS and step.to in (FaultTarget.ALL, FaultTarget.MAJORITY):
            problems.append(f"step {number}: {step.do} of more than one node of three loses data; choose one node")
        if step.do in (FaultKind.BRIDGE, FaultKind.HALVE) and plan.nodes < 3:
            problems.append(f"step {number}: {step.do} needs three nodes")
    return problems
