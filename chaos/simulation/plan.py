"""Defines and generates a plan, which lists all requests and faults of a run before the run begins.

`generate_plan` draws a plan from a seed. Each seed enables a random few kinds of fault, at random strength. Always
enabling all kinds would hide the bugs that need only a few (swarm testing, Groce et al., ISSTA 2012). A plan never
causes more damage than the cluster guarantees to survive, so every loss is a bug.

A plan is plain data. It can be saved as YAML, and made smaller by hand or by the command `shrink`. It gives the same
run as long as the code makes the same random draws.
"""

import random
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import yaml

from cluster.storage.kv import ColumnFamily
from swoosh.proposal import CLUSTER
from swoosh.settings import SETTINGS

SECONDS = 20.0
CALLS_A_SECOND = (2.0, 8.0)
CALL_WEIGHTS = {
    "move": 10, "stale": 2, "again": 2, "reuse": 1, "batch": 2, "dry_run": 1, "read": 4, "local_read": 2, "fact": 1,
    "setting": 0.3, "provision": 8, "apart": 4, "rules": 0.5, "board": 1.5,
}  # fmt: skip
"""Lists the steps of clients, each with its relative frequency."""
PROJECTS = 3
CLIENTS = 4
SKEW_MS = int(SETTINGS["max_skew_ms"].default)
PERIODS_MS = (1_000, 2_000, 4_000, 8_000)
REMOVER_FAILPOINTS = ("retention.archived", "retention.removed")
CLEANUP_FAILPOINTS = tuple(
    f"cleanup.{name}" for name in ("waiting", "snapshot", "log", "compacting", "compacted", "files", "replaced")
)


class HttpFaultRates(msgspec.Struct, frozen=True, omit_defaults=True):
    """Holds the shares of HTTP requests that are lost, that lose their response, and that arrive twice."""

    lost_requests: float = 0.0
    lost_replies: float = 0.0
    doubled: float = 0.0


class Step(msgspec.Struct, frozen=True, omit_defaults=True):
    """Describes one request or fault. ``at`` is its time, in seconds after the cluster first had a leader."""

    at: float
    do: str
    to: str = ""
    """Names a node, a client or a failpoint. `a>b` names the direction from node a to node b."""
    seconds: float = 0.0
    """Says how long a fault lasts, or after how long it is repaired."""
    with_: dict[str, Any] = msgspec.field(default_factory=dict, name="with")


class SlowPeriod(msgspec.Struct, frozen=True, omit_defaults=True):
    """Describes a time when all nodes are slow: the seconds of a sync, a round trip, and a wait for a processor."""

    sync: float = 0.0
    round_trip: float = 0.0
    processor_wait: float = 0.0


class Plan(msgspec.Struct, frozen=True, omit_defaults=True):
    """Describes one run. The nodes are named n0, n1 and so on."""

    seed: int
    nodes: int = 3
    spares: int = 0
    """Counts further machines, which are off until a change of members adds them."""
    seconds: float = SECONDS
    latency: tuple[float, float] = (0.0005, 0.01)
    http: HttpFaultRates = HttpFaultRates()
    heartbeat: float = 0.05
    """This interval is in seconds."""
    snapshot_every: int = 40
    """This interval and `checkpoint_every` count log entries."""
    checkpoint_every: int = 10
    caches_one_project: bool = False
    """If this is true, nodes keep only a single project in memory."""
    keep_entries: int = 10_000
    """Compaction keeps this many log entries before the newest snapshot."""
    rarer: int = 1
    """This factor stretches the intervals between snapshots and between scrubs, which suit a run of a few seconds."""
    max_skew_ms: int = SKEW_MS
    """This is the cluster's setting. An old request could be applied again only if it exceeds the retention period."""
    auto_rejoin: bool = True
    """This is the cluster's setting. If it is false, only an admin can accept a new store."""
    wall_offsets_us: tuple[int, ...] = ()
    slow_spell: SlowPeriod | None = None
    """If this is set, the cluster must make progress while it is this slow, once it has recovered from the faults."""
    steady_load: bool = False
    """If this is true, background work must finish under steady load, once the cluster has recovered."""
    steps: tuple[Step, ...] = ()

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(f"n{number}" for number in range(self.nodes + self.spares))

    def without_steps(self, steps: set[int]) -> Plan:
        """Return the same plan without the steps at these positions."""
        kept = tuple(step for number, step in enumerate(self.steps) if number not in steps)
        return msgspec.structs.replace(self, steps=kept)


def load_plan(path: Path) -> Plan:
    """Read a plan from a YAML file."""
    return msgspec.convert(yaml.safe_load(path.read_text(encoding="utf-8")), Plan)


def dump_plan(plan: Plan) -> str:
    """Return a plan as YAML, with one line per step."""
    document = msgspec.to_builtins(plan)
    steps = document.pop("steps", [])
    head = yaml.safe_dump(document, sort_keys=False, default_flow_style=None)
    lines = [yaml.safe_dump(step, sort_keys=False, default_flow_style=True, width=1_000).strip() for step in steps]
    return head + "steps:\n" + "".join(f"- {line}\n" for line in lines) if lines else head


# --- generating a plan ------------------------------------------------------------------------------------------------


class PlanBuilder:
    """Collects the steps of a plan while it is generated, and makes the random choices for those steps."""

    def __init__(self, seed: int, nodes: int) -> None:
        self.rng = random.Random(f"plan/{seed}")
        self.names = [f"n{number}" for number in range(nodes)]
        self.steps: list[Step] = []

    def add_step(self, do: str, to: str = "", seconds: float = 0.0, *, at: float | None = None, **how: Any) -> None:
        """Add a step, by default at a random time. The further keywords become the step's `with`."""
        moment = self.rng.uniform(0.0, SECONDS) if at is None else at
        self.steps.append(Step(round(moment, 4), do, to, round(seconds, 4), how))

    def pick_node(self) -> str:
        """Return a random node. Half of the time, return "leader", which means the leader at the time of the step."""
        return "leader" if self.rng.random() < 0.5 else self.rng.choice(self.names)

    def pick_client(self) -> str:
        return f"c{self.rng.randrange(CLIENTS)}"

    def pick_project(self) -> str:
        return f"p{self.rng.randrange(PROJECTS)}"

    def pick_link_direction(self) -> str:
        return ">".join(self.rng.sample(self.names, 2))

    def draw_repeats(self, few: int, many: int) -> range:
        """Return a range whose length is drawn from ``few`` to ``many``."""
        return range(self.rng.randint(few, many))

    def draw_between(self, low: float, high: float) -> float:
        return self.rng.uniform(low, high)


def _add_crashes(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 6):
        steps = builder.rng.choice([0, 0, builder.rng.randint(1, 80)])
        builder.add_step("crash", builder.pick_node(), builder.draw_between(0.1, 4.0), steps=steps)


def _add_power_cuts(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 2):
        builder.add_step("crash_all", "", builder.draw_between(0.1, 2.0))


def _add_restarts(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 4):
        builder.add_step("restart", builder.pick_node(), builder.draw_between(0.05, 1.0))


def _add_pauses(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 4):
        builder.add_step("pause", builder.pick_node(), builder.draw_between(0.1, 5.0))


def _add_isolations(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 4):
        builder.add_step("isolate", builder.pick_node(), builder.draw_between(0.2, 5.0))


def _add_one_way_partitions(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 5):
        builder.add_step("drop", builder.pick_link_direction(), builder.draw_between(0.1, 5.0))


def _add_bridges(builder: PlanBuilder) -> None:
    """Cut the link between two nodes that stay connected to all others."""
    for _ in builder.draw_repeats(1, 3):
        a, b = builder.rng.sample(builder.names, 2)
        at = builder.draw_between(0.0, SECONDS)
        seconds = builder.draw_between(0.5, 5.0)
        builder.add_step("drop", f"{a}>{b}", seconds, at=at)
        builder.add_step("drop", f"{b}>{a}", seconds, at=at)


def _add_link_resets(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(4, 16):
        builder.add_step("reset", builder.pick_link_direction())


def _add_slow_links(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(2, 8):
        builder.add_step(
            "slow",
            builder.pick_link_direction(),
            builder.draw_between(0.2, 3.0),
            late=round(builder.draw_between(0.01, 1.5), 3),
        )


def _add_wrong_clocks(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 3):
        size = builder.rng.choice([200_000, 1_000_000, 60_000_000, 3_600_000_000])
        builder.add_step(
            "clock", builder.pick_node(), builder.draw_between(1.0, 8.0), us=round(builder.draw_between(-size, size))
        )


def _add_bad_disks(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 2):
        kind = builder.rng.choice(["sync_fails", "disk_full", "disk_low"])
        builder.add_step(kind, builder.pick_node(), builder.draw_between(0.2, 3.0))


def _add_slow_disks(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 4):
        sync = builder.rng.choice([0.015, 0.05, 0.3, 1.5, 8.0, 15.0])
        builder.add_step("slow_disk", builder.pick_node(), builder.draw_between(0.2, 4.0), sync=sync)


def _add_lost_disks(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 3):
        builder.add_step("wipe", builder.pick_node(), builder.draw_between(0.1, 3.0))


def _add_disk_rollbacks(builder: PlanBuilder) -> None:
    """Copy a node's disk, and later roll the disk back to that copy, often so soon that only one batch is lost."""
    for _ in builder.draw_repeats(1, 2):
        node = builder.rng.choice(builder.names)
        at = builder.draw_between(0.0, SECONDS / 2)
        later = builder.draw_between(0.0, builder.rng.choice([0.3, SECONDS / 2]))
        builder.add_step("back_up", node, at=at)
        builder.add_step("put_back", node, builder.draw_between(0.5, 3.0), at=at + later)


def _add_flipped_bits(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 3):
        family = builder.rng.choice([family.value for family in ColumnFamily])
        builder.add_step("flip", builder.pick_node(), builder.draw_between(0.5, 5.0), family=family)


def _add_leadership_transfers(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 5):
        builder.add_step("hand_over")


def _add_snapshots(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 4):
        builder.add_step("snapshot", builder.pick_node())
        builder.add_step("busy", builder.pick_node(), builder.draw_between(0.5, 8.0))


def _add_outages(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 3):
        builder.add_step(
            "outage", builder.rng.choice(["kaching", "environment", "bubble"]), builder.draw_between(0.5, 12.0)
        )


def _add_license_refusals(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 2):
        behaviour: dict[str, Any] = builder.rng.choice(
            [{"status": "denied"}, {"status": "suspended"}, {"retry_after_s": 5}]
        )
        builder.add_step("license", "kaching", builder.draw_between(1.0, 8.0), **behaviour)


def _add_key_rotation(builder: PlanBuilder) -> None:
    """Give the nodes new keys while the license lasts so long that its expiry would cause no new request."""
    at = builder.draw_between(0.0, SECONDS / 2)
    builder.add_step("license", "kaching", SECONDS, at=at, life_ms=3_600_000)
    builder.add_step("new_keys", builder.pick_client(), at=at + 5.0, project="")


def _add_upgrades(builder: PlanBuilder) -> None:
    """Upgrade every node to a version with another statechart, perhaps downgrade one, and activate that statechart."""
    for node in builder.names:
        builder.add_step("upgrade", node, builder.draw_between(0.05, 1.0), at=builder.draw_between(0.0, SECONDS / 2))
    for _ in builder.draw_repeats(0, 1):
        builder.add_step("downgrade", builder.rng.choice(builder.names), builder.draw_between(0.05, 1.0))
    for _ in builder.draw_repeats(3, 6):
        builder.add_step("activate", builder.pick_client(), project="")


def _add_restores(builder: PlanBuilder) -> None:
    """Restore new clusters from backups, or from the disks of nodes."""
    for _ in builder.draw_repeats(2, 6):
        builder.add_step("restore", builder.pick_node(), backup=builder.rng.random() < 0.5)


FAULT_KINDS: dict[str, Callable[[PlanBuilder], None]] = {
    "crashes": _add_crashes,
    "power cuts": _add_power_cuts,
    "restarts": _add_restarts,
    "pauses": _add_pauses,
    "isolations": _add_isolations,
    "one way": _add_one_way_partitions,
    "bridges": _add_bridges,
    "flapping links": _add_link_resets,
    "slow links": _add_slow_links,
    "clocks": _add_wrong_clocks,
    "bad disks": _add_bad_disks,
    "slow disks": _add_slow_disks,
    "lost disks": _add_lost_disks,
    "old disks": _add_disk_rollbacks,
    "flipped bits": _add_flipped_bits,
    "hand overs": _add_leadership_transfers,
    "snapshots": _add_snapshots,
    "outages": _add_outages,
    "licenses": _add_license_refusals,
    "new keys": _add_key_rotation,
    "upgrades": _add_upgrades,
    "restores": _add_restores,
}


def _add_retention_periods(builder: PlanBuilder) -> None:
    """Set and change the retention periods of the cluster and of projects, and add calls and faults that test them."""
    rng = builder.rng

    def set_period(project: str, period_ms: int, at: float | None = None) -> None:
        inputs = {"period_ms": period_ms, "archive": bool(period_ms) and rng.random() < 0.7, "allow_short": True}
        builder.add_step("period", builder.pick_client(), at=at, project=project, inputs=inputs)

    set_period(CLUSTER, rng.choice(PERIODS_MS), at=builder.draw_between(0.0, 1.0))
    for _ in builder.draw_repeats(0, 3):
        set_period(rng.choice([CLUSTER, builder.pick_project(), builder.pick_project()]), rng.choice([0, *PERIODS_MS]))
    for _ in builder.draw_repeats(0, 1):
        builder.add_step(
            "period", builder.pick_client(), project=builder.pick_project(), inputs={"follow_cluster": True}
        )
    for kind in rng.choices(["again", "old_request", "drop_task"], [3, 2, 1], k=rng.randint(10, 24)):
        builder.add_step(kind, builder.pick_client(), project=builder.pick_project())
    for _ in builder.draw_repeats(1, 3):  # no guard would refuse this step a second time
        at = builder.draw_between(0.0, SECONDS / 2)
        builder.add_step("rules", builder.pick_client(), at=at, project=builder.pick_project())
        builder.add_step(
            "old_request",
            builder.pick_client(),
            at=at + builder.draw_between(0.0, SECONDS / 2),
            project="",
            of="TASKS_CONFIGURED",
        )
    for _ in builder.draw_repeats(0, 2):
        builder.add_step("outage", "archive", builder.draw_between(0.5, 6.0))
    for _ in builder.draw_repeats(0, 2):
        builder.add_step("crash_at", rng.choice(REMOVER_FAILPOINTS), builder.draw_between(0.1, 3.0))


def _add_erasures(builder: PlanBuilder) -> None:
    """Give projects a marker text and some work, and erase them, perhaps twice. Clients go on calling afterwards."""
    for project in (f"e{number}" for number in builder.draw_repeats(1, 2)):
        planted_at = builder.draw_between(0.0, SECONDS / 2)
        erased_at = builder.draw_between(planted_at + 1.0, SECONDS - 1.0)
        builder.add_step("plant", builder.pick_client(), at=planted_at, project=project)
        builder.add_step("erase", builder.pick_client(), at=erased_at, project=project)
        for kind in builder.rng.choices(["plant", "board", "provision", "old_text", "old_text", "erase"], k=5):
            builder.add_step(kind, builder.pick_client(), at=builder.draw_between(planted_at, SECONDS), project=project)
        for _ in builder.draw_repeats(0, 2):
            builder.add_step(
                "crash_at", builder.rng.choice(CLEANUP_FAILPOINTS), builder.draw_between(0.1, 3.0), at=erased_at
            )


def generate_plan(seed: int, nodes: int = 3) -> Plan:
    """Return the plan of a seed."""
    builder = PlanBuilder(seed, nodes)
    rng = builder.rng
    enabled = [kind for kind in FAULT_KINDS if rng.random() < 0.35]
    for kind in enabled:
        FAULT_KINDS[kind](builder)
    add_calls(builder, rng.uniform(*CALLS_A_SECOND), SECONDS)
    lossy = rng.random() < 0.4
    shares = [round(rng.uniform(0.0, 0.15), 3) if lossy else 0.0 for _ in range(3)]
    skewed = rng.random() < 0.3
    plan = Plan(
        seed=seed,
        nodes=nodes,
        latency=rng.choice([(0.0002, 0.002), (0.0005, 0.01), (0.001, 0.05)]),
        http=HttpFaultRates(*shares),
        snapshot_every=rng.choice([5, 20, 100]),
        checkpoint_every=rng.choice([3, 10, 50]),
        caches_one_project=seed % 2 == 1,
        keep_entries=rng.choice([2, 5, 20, 10_000]),
        wall_offsets_us=tuple(rng.randint(-150_000, 150_000) for _ in range(nodes)) if skewed else (),
        heartbeat=rng.choice([0.05, 0.1, 0.15]),
    )
    if rng.random() < 0.75:
        _add_retention_periods(builder)
        plan = msgspec.structs.replace(plan, max_skew_ms=rng.choice([SKEW_MS, 10_000]))
    if rng.random() < 0.6:
        _add_erasures(builder)
    if rng.random() < 0.25:
        spell = SlowPeriod(
            *(round(builder.draw_between(0, most), 3) * (rng.random() < 0.6) for most in (1.3, 0.6, 0.15))
        )
        builder.add_step("slow_spell", at=builder.draw_between(0.0, SECONDS / 2), **msgspec.structs.asdict(spell))
        plan = msgspec.structs.replace(plan, slow_spell=spell)
    if rng.random() < 0.25:
        builder.add_step(
            "damage_log",
            builder.pick_node(),
            builder.draw_between(0.5, 3.0),
            after=round(builder.draw_between(0.2, 3.0), 3),
        )
    plan = msgspec.structs.replace(plan, steady_load=rng.random() < 0.25)
    return msgspec.structs.replace(plan, steps=tuple(sorted(builder.steps, key=lambda step: step.at)))


def add_calls(builder: PlanBuilder, rate: float, seconds: float) -> None:
    """Add the calls of all clients, about ``rate`` per second, at random intervals."""
    rng = builder.rng
    moment = 0.0
    while (moment := moment + rng.expovariate(rate)) < seconds:
        kind = rng.choices(tuple(CALL_WEIGHTS), tuple(CALL_WEIGHTS.values()))[0]
        builder.add_step(kind, builder.pick_client(), at=moment, project=builder.pick_project())
