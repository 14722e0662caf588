"""Generates plans in which all clocks jump and all disks run low, besides other faults and changes of members.

A step `jump` sets every clock ahead permanently; with `boot`, all nodes are down meanwhile. In a step `accept_gaps`, an
admin confirms such jumps. A step `low_disks` fills the members' disks up to their reserve, until the operator has
repaired that.
"""

from msgspec.structs import replace

from chaos.simulation import plan as plans
from chaos.simulation.members import plan as member_plan
from chaos.simulation.members.plan import SECONDS
from chaos.simulation.plan import Plan, PlanBuilder
from swoosh.proposal import CLUSTER
from swoosh.settings import DAY_MS

LARGE_MACHINES = 3
"""This many further spare machines are kept for the move to larger disks."""
PERIODS_MS = (4_000, 8_000)


def generate_plan(seed: int, nodes: int = 3) -> Plan:
    """Return the plan of a seed. All its clocks agree, so that the checks know the true age of each record."""
    plan = member_plan.generate_plan(seed, nodes)
    builder = PlanBuilder(-1_000_000 - seed, nodes)
    rng = builder.rng
    period_ms = rng.choice(PERIODS_MS)
    inputs = {"period_ms": period_ms, "archive": rng.random() < 0.5, "allow_short": True}
    builder.add_step("period", builder.pick_client(), at=0.0, project=CLUSTER, inputs=inputs)
    for _ in builder.draw_repeats(1, 2):
        ms = rng.choice([period_ms // 2, 3 * period_ms, 40 * DAY_MS])
        builder.add_step(
            "jump", "", builder.draw_between(0.05, 1.0), at=builder.draw_between(1.0, SECONDS), ms=ms, boot=True
        )
    for _ in range(rng.choice([0, 0, 8])):  # each alone is tolerated
        builder.add_step("jump", at=builder.draw_between(1.0, SECONDS), ms=period_ms // 12, boot=False)
    for _ in builder.draw_repeats(0, 2):
        builder.add_step("accept_gaps", at=builder.draw_between(SECONDS / 3, SECONDS), is_wrong=rng.random() < 0.3)
    for _ in builder.draw_repeats(1, 2):
        builder.add_step(
            "restore", builder.pick_node(), at=builder.draw_between(1.0, SECONDS), backup=rng.random() < 0.5
        )
    if rng.random() < 0.5:
        builder.add_step("low_disks", at=builder.draw_between(1.0, SECONDS - 1.0), in_two_steps=rng.random() < 0.5)
    steps = sorted((*(step for step in plan.steps if step.do != "clock"), *builder.steps), key=lambda step: step.at)
    return replace(
        plan, spares=plan.spares + LARGE_MACHINES, wall_offsets_us=(), max_skew_ms=plans.SKEW_MS, steps=tuple(steps)
    )
