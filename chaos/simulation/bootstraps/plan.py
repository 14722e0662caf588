"""Draws a plan with interrupted, repeated and replayed bootstraps, and with volumes that fail to mount."""

from chaos.simulation.plan import SECONDS, HttpFaultRates, Plan, PlanBuilder

OWN_COPY, OLD_COPY = "own", "old"
"""These name two copies of the cluster's directory. The old copy was made before the first bootstrap."""


def generate_plan(seed: int, nodes: int = 3) -> Plan:
    """Return the plan of a seed."""
    builder = PlanBuilder(seed, nodes)
    rng = builder.rng
    names = builder.names
    _add_bootstraps(builder, OWN_COPY, 0.0)
    if rng.random() < 0.6:  # no volume mounts, and somebody begins the cluster again
        at = builder.draw_between(4.0, 9.0)
        for name in names:
            builder.add_step("unmount", name, at=at)
        builder.add_step("replay", at=at + 0.3)
        builder.add_step("bootstrap", OWN_COPY, at=at + 0.4)
        _add_bootstraps(builder, OLD_COPY, at + 0.5)
        for name in rng.sample(names, rng.randint(1, nodes)):
            builder.add_step("remount", name, at=at + builder.draw_between(2.0, 10.0))
    for _ in builder.draw_repeats(0, 3):
        name = rng.choice(names)
        at = builder.draw_between(0.0, SECONDS - 5.0)
        builder.add_step("unmount", name, at=at)
        builder.add_step(rng.choice(["remount", "replace"]), name, at=at + builder.draw_between(2.0, 5.0))
        builder.add_step("isolate", "leader", builder.draw_between(0.5, 2.0), at=at + builder.draw_between(0.5, 3.0))
    for _ in builder.draw_repeats(0, 4):
        builder.add_step("crash", rng.choice(names), builder.draw_between(0.1, 1.5))
    for _ in builder.draw_repeats(1, 4):
        builder.add_step("replay")
    for _ in builder.draw_repeats(40, 60):
        builder.add_step("write", rng.choice(names))
    losses = HttpFaultRates(0.01, 0.05, 0.1) if rng.random() < 0.5 else HttpFaultRates()
    steps = tuple(sorted(builder.steps, key=lambda step: step.at))
    return Plan(seed, nodes, http=losses, keep_entries=rng.choice([5, 10_000]), auto_rejoin=False, steps=steps)


def _add_bootstraps(builder: PlanBuilder, copy: str, at: float) -> None:
    """Add commands that are interrupted after some of their orders, and then one that may finish."""
    for _ in builder.draw_repeats(0, 2):
        builder.add_step("bootstrap", copy, at=at, orders=builder.rng.randint(1, 2 * len(builder.names) - 1))
        if builder.rng.random() < 0.4:
            builder.add_step("crash", builder.rng.choice(builder.names), 0.2, at=at, steps=builder.rng.randint(1, 8))
        at += builder.draw_between(0.5, 2.0)
    builder.add_step("bootstrap", copy, at=at + 0.1)
