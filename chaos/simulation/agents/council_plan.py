"""Generates the plan of a run in which a council works on the board.

Each seed has one or two briefs, one to three roles, perhaps a spare agent, and one or two helpers. Deadlines range from
seconds to the default, and tides may be so short that a window closes between a decision and its proposal.

Every third seed has no faults, since only then can the checks show that no work is wasted. The other seeds have the
faults of the agents' simulation, and also members that leave or are ejected, dropped plans, quarantines and an expiring
license.
"""

from collections.abc import Callable, Sequence

from chaos.simulation import plan as plans
from chaos.simulation.agents import plan as agent_plans
from chaos.simulation.agents.briefs import BRIEF, ISSUE_BRIEF, NEVER_MET
from chaos.simulation.agents.world import AgentAction, TaskTrait
from chaos.simulation.plan import HttpFaultRates, Plan, PlanBuilder

ROLES = ("lead", "build", "test")
OPTIONAL_ROLE = "docs"
UNKNOWN_ROLE = "typo"
DEFAULT_SECONDS = 1_800
_TRAITS = (*[TaskTrait.PLAIN] * 8, *(each for each in TaskTrait if each is not TaskTrait.FAILS_AT_ONCE), TaskTrait.SLOW)
_HABITS = (
    AgentAction.FAIL,
    AgentAction.HANG,
    AgentAction.WRITE_BUG,
    AgentAction.ASK,
    AgentAction.APPROVE_ITSELF,
    AgentAction.REJECT,
    AgentAction.REJECT,
    AgentAction.WAFFLE,
)
_LEFT_OUT = ("workers come back as reviewers",)
_HELPER_FAULTS = (
    *("mergers are killed and restarted", "mergers freeze", "mergers lose the network", "mergers lose the remote"),
    *("the project is paused", "a person commits to the base", "a person checks the target out"),
    *("a person reopens accepted tasks", "the setup command fails for one merger"),
)


def _add_council(builder: PlanBuilder) -> tuple[str, ...]:
    """Add the rules, the members and the helpers. Return the required roles."""
    rng = builder.rng
    roles = ROLES[: rng.choice([1, 2, 3, 3, 3])]
    builder.add_step("rules", at=0.0, approvals=rng.choice([0, 1, 1, 1, 2]), tries=3)
    builder.add_step(
        "council",
        at=0.0,
        roles=list(roles),
        tide_ms=rng.choice([0, 0, 300, 1_500, 10_000, 60_000]),
        work_seconds=rng.choice([15, 90, DEFAULT_SECONDS, DEFAULT_SECONDS]),
        review_seconds=rng.choice([5, 60, DEFAULT_SECONDS, DEFAULT_SECONDS]),
    )
    wanted: list[str | None] = [*roles]
    if rng.random() < 0.3:
        wanted = [role if rng.random() < 0.5 else None for role in roles]
    spare = rng.choice([None, *roles])
    spares = [spare] if rng.random() < 0.5 else []
    for number, role in enumerate([*wanted, *spares]):
        at = rng.choice([0.0, 0.0, builder.draw_between(0.0, 0.3 * plans.SECONDS)])
        builder.add_step("member", f"a{number}", at=at, role=role, machine=number % 2, count=rng.randint(1, 2))
    for number, machine in enumerate(rng.choice([[0], [0, 1]])):
        builder.add_step("merger", f"m{number}", at=0.0, machine=machine)
    return roles


def _add_tasks(builder: PlanBuilder, roles: tuple[str, ...]) -> None:
    rng = builder.rng
    names = [f"t{number}" for number in builder.draw_repeats(4, 7)]
    for place, name in enumerate(names):
        role = rng.choice([None, *roles] * 4 + [OPTIONAL_ROLE, UNKNOWN_ROLE])
        needs = rng.sample(names[:place], 1) if place and rng.random() < 0.25 else []
        builder.add_step(
            "task",
            name,
            at=rng.choice([0.0, 0.0, builder.draw_between(0.0, 0.8 * plans.SECONDS)]),
            trait=rng.choice(_TRAITS).value,
            needs=needs,
            shares_a_file=rng.random() < 0.3,
            hints={"labels": [f"role:{role}"] if role else []},
        )
    if rng.random() < 0.3:
        builder.add_step("goal", "g0", at=0.0, faulty_proposals=rng.choice([0, 1]), auto_accept=rng.random() < 0.5)
    for habit in _HABITS:
        if rng.random() < 0.2:
            builder.add_step("habit", habit.value, at=0.0, share=round(builder.draw_between(0.1, 0.4), 2))
    for _ in builder.draw_repeats(1, 3):
        builder.add_step("intrude", at=builder.draw_between(0.0, 0.6 * plans.SECONDS))


def _add_brief(builder: PlanBuilder, name: str, usual_wishes: Sequence[str]) -> None:
    """Add a brief, and up to two revisions of it."""
    rng = builder.rng
    wishes = [*usual_wishes, NEVER_MET] if rng.random() < 0.3 else [*usual_wishes]
    auto_accept = rng.random() < 0.7
    skips = rng.choice([0, 0, 1, 5])
    builder.add_step("brief", name, at=0.0, wishes=rng.sample(wishes, 2), auto_accept=auto_accept, skips=skips)
    for _ in builder.draw_repeats(0, 2):
        at = builder.draw_between(0.0, 0.9 * plans.SECONDS)
        builder.add_step("revise", name, at=at, wishes=rng.sample(wishes, 2), auto_accept=auto_accept)


def _make_step_adder(do: str, shortest: float = 0.0, longest: float = 0.0) -> Callable[[PlanBuilder], None]:
    def add_steps(builder: PlanBuilder) -> None:
        for _ in builder.draw_repeats(1, 2):
            builder.add_step(
                do, "", builder.draw_between(shortest, longest), at=builder.draw_between(0.0, 0.7 * plans.SECONDS)
            )

    return add_steps


FAULT_KINDS: dict[str, Callable[[PlanBuilder], None]] = {
    "members leave": _make_step_adder("leave"),
    "members are killed for good": _make_step_adder("kill_for_good"),
    "an operator ejects members": _make_step_adder("eject"),
    "an operator drops the plan": _make_step_adder("drop_plan"),
    "a scan quarantines the project": _make_step_adder("quarantine"),
    "the license expires": _make_step_adder("deny_license", 5.0, 100.0),
    "helpers are killed between two steps": _make_step_adder("kill_helper", 1.0, 40.0),
}


def generate_plan(seed: int, nodes: int = 3) -> Plan:
    """Return the plan of a seed. Four in five have a single node, as `swoosh up` has by default."""
    nodes = nodes if seed % 5 == 4 else 1
    is_calm = seed % 3 == 0
    builder = PlanBuilder(seed, nodes)
    rng = builder.rng
    _add_tasks(builder, _add_council(builder))
    shares = (
        *((kind, 0.35) for kind in FAULT_KINDS.values()),
        *((kind, 0.12) for name, kind in agent_plans.FAULT_KINDS.items() if name not in _LEFT_OUT),
        *((agent_plans.MERGE_KINDS[name], 0.1) for name in _HELPER_FAULTS),
        *((plans.FAULT_KINDS[name], 0.15) for name in agent_plans.NODE_KINDS),
    )
    for kind, share in () if is_calm else shares:
        if rng.random() < share:
            kind(builder)
    is_lossy = not is_calm and rng.random() < 0.4
    http = HttpFaultRates(*(round(rng.uniform(0.0, 0.1), 3) if is_lossy else 0.0 for _ in range(3)))
    _add_brief(builder, BRIEF, ("wish-a", "wish-b", "wish-c"))
    if rng.random() < 0.5:
        _add_brief(builder, ISSUE_BRIEF, ("wish-x", "wish-y", "wish-z"))
    if rng.random() < 0.8:
        builder.add_step(
            "stop_issue", BRIEF, at=builder.draw_between(0.0, 0.3 * plans.SECONDS), closes=rng.random() < 0.5
        )
    return agent_plans.build_plan_with_steps(seed, nodes, http, agent_plans.stretch_steps(builder))
