"""Generates plans in which nodes freeze and are cut off while WHOOSH's callers work.

The step `callers` describes those callers.
"""

import msgspec
from msgspec.structs import replace

from chaos.simulation.plan import Plan, PlanBuilder
from cluster.chaos.whoosh.callers import CallerHeaders

CALLERS_STEP = "callers"
SECONDS = 14.0
FIRST_FAULT_SECONDS = 2.0
WRONG_CLOCKS_BEHIND_MS = (0, 300, 5_000, 3_600_000)
ANY_CLOCKS_BEHIND_MS = (-3_600_000, -5_000, 5_000, 3_600_000)
"""Half of the callers that name their attempts have such clocks, which may also be ahead."""


class Callers(msgspec.Struct, frozen=True):
    """Describes the callers of a run, and what lies between them and the nodes."""

    headers: CallerHeaders = CallerHeaders.NONE
    disturbed: float = 0.0
    """This share of the requests is copied, delayed or dropped on its way."""
    has_bursts: bool = False
    """If this is true, a copy of each claim is held up, and the copies arrive together, as when a partition heals."""
    unread: float = 0.0
    """This share of the requests waits in a node's socket, although the node runs."""
    behind_ms: int = 0
    """The callers' clock is behind by this much."""
    balancer_behind_ms: int | None = None
    """The load balancer's clock is behind by this much. With None, it sends no `X-Request-Start`."""
    timeout: float = 1.0
    """After this many seconds, the load balancer tries another node."""
    has_tcp_info: bool = True
    """If this is true, the nodes' sockets know how long a request has waited."""
    names_attempts: bool = False
    """If this is true, results, failures and reviews name their attempt, and are disturbed whatever the headers."""

    @property
    def has_wrong_clock(self) -> bool:
        """Return whether the clock of the callers or of the load balancer is wrong."""
        return bool(self.behind_ms or self.balancer_behind_ms)


def read_callers(plan: Plan) -> Callers:
    """Return the callers of a plan."""
    return msgspec.convert(next((step.with_ for step in plan.steps if step.do == CALLERS_STEP), {}), Callers)


def generate_plan(seed: int, nodes: int = 3) -> Plan:
    """Return the plan of a seed."""
    builder = PlanBuilder(-2_000_000 - seed, nodes)
    rng = builder.rng
    names_attempts = seed % 4 == 3
    has_any_clocks = seed % 8 == 7
    has_wrong_clocks = rng.random() < 0.3 or has_any_clocks
    callers = _draw_callers(builder, has_wrong_clocks=has_wrong_clocks)
    callers = replace(callers, has_bursts=bool(callers.disturbed) and seed % 2 == 1, names_attempts=names_attempts)
    if has_any_clocks:
        callers = replace(
            callers,
            headers=CallerHeaders.WALL_TIME,
            behind_ms=rng.choice(ANY_CLOCKS_BEHIND_MS),
            balancer_behind_ms=rng.choice(ANY_CLOCKS_BEHIND_MS),
        )
    builder.add_step(CALLERS_STEP, at=0.0, **msgspec.to_builtins(callers))
    faults = ["pause", "pause", "pause", "isolate", "hand_over"]
    if callers.timeout == 1.0 and callers.has_tcp_info:  # a node that dies loses the webhooks that have got a 202
        faults.append("crash")
    moment = FIRST_FAULT_SECONDS
    while (moment := moment + builder.draw_between(0.2, 2.0)) < SECONDS:
        seconds = builder.draw_between(1.0, 7.0) + callers.timeout
        builder.add_step(rng.choice(faults), builder.pick_node(), seconds, at=moment)
        moment += seconds * rng.choice([0.5, 1.0, 1.0, 1.0])
    if has_wrong_clocks and rng.random() < 0.5:
        builder.add_step(
            "clock",
            builder.pick_node(),
            builder.draw_between(2.0, 8.0),
            at=builder.draw_between(0.0, SECONDS),
            us=rng.choice([-60, -3, 3, 60]) * 1_000_000,
        )
    return Plan(
        seed=seed,
        nodes=nodes,
        seconds=SECONDS,
        latency=rng.choice([(0.0002, 0.002), (0.0005, 0.01), (0.001, 0.05)]),
        heartbeat=0.15,
        snapshot_every=200,
        checkpoint_every=50,
        rarer=10,
        caches_one_project=seed % 4 == 1,
        wall_offsets_us=tuple(rng.randint(-200_000, 200_000) for _ in range(nodes)) if has_wrong_clocks else (),
        steps=tuple(sorted(builder.steps, key=lambda step: step.at)),
    )


def _draw_callers(builder: PlanBuilder, *, has_wrong_clocks: bool) -> Callers:
    rng = builder.rng
    has_tcp_info = rng.random() < 0.85
    callers = Callers(
        unread=rng.choice([0.0, 0.1, 0.2]) if has_tcp_info else 0.0,
        balancer_behind_ms=rng.choice([None, 0]),
        timeout=rng.choice([1.0, 1.0, 1.0, 1.0, 1.0, 5.0]),
        has_tcp_info=has_tcp_info,
    )
    if has_wrong_clocks:
        return replace(
            callers,
            headers=rng.choice(list(CallerHeaders)),
            behind_ms=rng.choice(WRONG_CLOCKS_BEHIND_MS),
            balancer_behind_ms=rng.choice(WRONG_CLOCKS_BEHIND_MS),
        )
    if rng.random() < 0.4:
        return replace(callers, headers=CallerHeaders.WALL_TIME, disturbed=rng.choice([0.05, 0.1]))
    return callers
