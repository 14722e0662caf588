"""Generates plans in which nodes freeze, die and are cut off in each stage of a migration.

The operator's steps take their own time. So a step's `at` is `STAGE_SPACING` times the number of its stage, plus the
seconds since that stage began.
"""

import msgspec

from chaos.simulation.plan import Plan, PlanBuilder
from cluster.chaos.migration.site import Stage

SETTING_STEP = "setting"
STAGE_SPACING = 100.0
STAGE_SECONDS = 7.0


class Setting(msgspec.Struct, frozen=True):
    """Describes what lies before and behind the nodes."""

    has_shim: bool = False
    """The callers' writes go through the SDK's shim."""
    slow_share: float = 0.0
    """WHOOSH needs seconds for this share of the writes. If there are any, its list of tasks is slow too."""
    broken_share: float = 0.0
    """For this share of the writes, the connection to WHOOSH breaks, before or after the change."""
    has_tcp_info: bool = True


def read_setting(plan: Plan) -> Setting:
    """Return the setting of a plan."""
    return msgspec.convert(next((step.with_ for step in plan.steps if step.do == SETTING_STEP), {}), Setting)


def generate_plan(seed: int, nodes: int = 3) -> Plan:
    """Return the plan of a seed."""
    builder = PlanBuilder(-3_000_000 - seed, nodes)
    rng = builder.rng
    setting = Setting(rng.random() < 0.3, rng.choice([0.0, 0.02]), rng.choice([0.0, 0.02]), rng.random() < 0.85)
    builder.add_step(SETTING_STEP, at=0.0, **msgspec.to_builtins(setting))
    for number in range(len(Stage)):
        for _ in range(rng.choice([0, 1, 1, 2])):
            fault = rng.choice(["pause", "pause", "crash", "isolate", "restart", "hand_over"])
            moment = number * STAGE_SPACING + builder.draw_between(0.0, STAGE_SECONDS)
            builder.add_step(fault, builder.pick_node(), builder.draw_between(0.5, 8.0), at=moment)
    return Plan(
        seed=seed,
        nodes=nodes,
        seconds=len(Stage) * STAGE_SPACING,
        latency=rng.choice([(0.0002, 0.002), (0.0005, 0.01), (0.001, 0.05)]),
        heartbeat=0.15,
        snapshot_every=200,
        checkpoint_every=50,
        rarer=10,
        wall_offsets_us=tuple(rng.randint(-200_000, 200_000) for _ in range(nodes)) if rng.random() < 0.3 else (),
        steps=tuple(sorted(builder.steps, key=lambda step: step.at)),
    )
