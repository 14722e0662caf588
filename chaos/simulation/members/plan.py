"""Generates plans with changes of members. They have the usual faults, and further ones at the critical moments.

A step `change` names the new members. A fault with `on: STAGE` waits until the next change reaches that stage.
"""

from enum import StrEnum

from msgspec.structs import replace

from chaos.simulation import plan as plans
from chaos.simulation.plan import CALL_WEIGHTS, Plan, PlanBuilder
from swoosh.limits import CLUSTER_SIZES

SECONDS = 12.0
"""These plans are shorter than others, but have as many faults, so that more faults occur during a change."""
SPARES = 4
CANCEL_PROBABILITY = 0.2
CRASH_STEPS = 30
"""This exceeds a node's writes and sends between the proposal of a seal and the new members' first election."""


class Stage(StrEnum):
    """Names a moment in a change of members."""

    BEGINNING = "beginning"
    SEALING = "sealing"
    """The operator is about to propose the seal."""
    SEALED = "sealed"
    """The first node has applied the seal."""


def generate_plan(seed: int, nodes: int = 3) -> Plan:
    """Return the plan of a seed. The cluster starts with ``nodes`` members, and changes them up to three times."""
    plan = plans.generate_plan(seed, nodes + SPARES)
    builder = PlanBuilder(-1 - seed, nodes + SPARES)
    rng = builder.rng
    members = builder.names[:nodes]
    unused = builder.names[nodes:]
    for at in sorted(builder.draw_between(0.0, SECONDS / 2) for _ in builder.draw_repeats(2, 3)):
        size = rng.choice([size for size in (*CLUSTER_SIZES, 3) if size <= len(members) + len(unused)])
        added = rng.randint(max(0, size - len(members)), min(size, len(unused)))
        following = sorted(rng.sample(members, size - added) + unused[:added])
        unused = unused[added:]
        if following == members:
            continue
        for _ in builder.draw_repeats(0, 3):
            _add_fault_at_stage(builder, at, sorted({*members, *following}))
        cancels = rng.random() < CANCEL_PROBABILITY
        builder.add_step("change", at=at + 0.001, members=following, cancels=cancels, stops=rng.random() < 0.5)
        members = members if cancels else following
    calls = [step for step in plan.steps if step.do in CALL_WEIGHTS][::2]
    faults = [step for step in plan.steps if step.do not in CALL_WEIGHTS]
    sooner = [replace(step, at=round(step.at * SECONDS / plan.seconds, 4)) for step in (*calls, *faults)]
    steps = sorted((*sooner, *builder.steps), key=lambda step: step.at)
    return replace(plan, nodes=nodes, spares=SPARES, seconds=SECONDS, steady_load=False, steps=tuple(steps))


def _add_fault_at_stage(builder: PlanBuilder, at: float, nodes: list[str]) -> None:
    rng = builder.rng
    kind = rng.choice(["crash", "crash", "crash", "crash_all", "isolate", "pause", "wipe", "hand_over"])
    target = rng.choice(["leader", "leader", *nodes])
    stage = rng.choice([*Stage, Stage.SEALING])
    steps = rng.randint(0, rng.choice([6, CRASH_STEPS]))
    builder.add_step(kind, target, builder.draw_between(0.1, 4.0), at=at, on=stage.value, steps=steps)
