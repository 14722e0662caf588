"""The plan of a run with agents: tasks, pools, habits of the agents, a person's actions, and faults.

It is a ``Plan`` like that of the nodes alone, with further kinds of steps, so it is saved and shrunk in the same way.
Each seed enables a random few kinds of trouble.
"""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from chaos.simulation import plan as plans
from chaos.simulation.agents.truth import REVIEW_HABITS, WORK_HABITS, Trait
from chaos.simulation.plan import Draft, Http, Plan

SECONDS = 300.0
STRETCH = SECONDS / plans.SECONDS
"""A draft spreads its steps over ``plans.SECONDS``. Agents need longer."""
NODE_KINDS = ("crashes", "power cuts", "restarts", "pauses", "hand overs")
LINK_KINDS = ("isolations", "one way")


def _board(draft: Draft) -> None:
    chance = draft.chance
    draft.add("rules", at=0.0, approvals=chance.choice([0, 1, 1, 1, 2]), tries=chance.choice([2, 3, 3]))
    traits = [Trait.PLAIN, Trait.PLAIN, *chance.sample(list(Trait), 4)]
    names = [f"t{number}" for number in draft.times(3, 7)]
    for place, name in chance.sample(list(enumerate(names)), len(names)):
        trait, at = chance.choice(traits), chance.choice([0.0, 0.0, draft.between(0.0, plans.SECONDS)])
        needs = chance.sample(names[:place], min(place, chance.randint(1, 2))) if chance.random() < 0.3 else []
        draft.add("task", name, at=at, trait=trait.value, needs=needs, shares_a_file=chance.random() < 0.4)


def _pools(draft: Draft) -> None:
    chance = draft.chance
    for number, role in enumerate(["work", "review", *chance.sample(["work", "work", "review"], chance.randint(0, 2))]):
        how = {"machine": chance.randrange(2), "count": chance.randint(1, 2), "lease": chance.choice([20, 60])}
        draft.add("pool", f"p{number}", at=0.0, role=role, adapter=chance.random() < 0.6, **how)


def _habits(draft: Draft) -> None:
    for habit in (*WORK_HABITS, *REVIEW_HABITS):
        if draft.chance.random() < 0.3:
            draft.add("habit", habit.value, at=0.0, share=round(draft.between(0.05, 0.4), 2))


def _some(do: str, shortest: float = 0.0, longest: float = 0.0, most: int = 3) -> Callable[[Draft], None]:
    """A kind of step that picks its target when it happens: mostly a pool that is at work, or a task that it fits."""

    def add(draft: Draft) -> None:
        for _ in draft.times(1, most):
            at = draft.between(0.0, plans.SECONDS) * draft.chance.random()  # more agents are at work early on
            draft.add(do, "", draft.between(shortest, longest), at=at)

    return add


KINDS: dict[str, Callable[[Draft], None]] = {
    "pools are killed and restarted": _some("kill", 1.0, 100.0),
    "pools are killed for good": _some("kill_for_good", most=1),
    "pools are stopped with Ctrl-C": _some("stop", 1.0, 30.0),
    "workers come back as reviewers": _some("change_role", 1.0, 30.0, most=1),
    "pools freeze": _some("freeze", 5.0, 150.0),
    "machines sleep": _some("sleep", 5.0, 150.0, most=5),
    "machines lose the network": _some("offline", 5.0, 120.0),
    "the remote is away": _some("remote_away", 5.0, 120.0),
    "disks fill up": _some("no_space", 5.0, 60.0),
    "disks run low": _some("low_space", 5.0, 60.0),
    "the setup command fails": _some("setup_fails", 5.0, 60.0),
    "usage limits": _some("limit", 20.0, 200.0),
    "logins expire": _some("logout", 20.0, 200.0),
    "commands break": _some("break_command", 20.0, 200.0, most=1),
    "the cluster is down for long": _some("crash_all", 20.0, 120.0, most=1),
    "a person helps": _some("help", most=6),
    "a person takes tasks back": _some("take_back"),
    "a person drops tasks": _some("drop_task", most=1),
}


def make(seed: int, nodes: int = 3) -> Plan:
    """The plan of a seed. Two in three have a single node, as `swoosh up` has by default."""
    nodes = nodes if seed % 3 == 1 else 1
    draft = Draft(seed, nodes)
    chance = draft.chance
    for part in (_board, _pools, _habits):
        part(draft)
    of_nodes = [plans.KINDS[kind] for kind in (*NODE_KINDS, *(LINK_KINDS if nodes > 1 else ()))]
    for kind in (*KINDS.values(), *of_nodes):
        if chance.random() < 0.25:
            kind(draft)
    lossy = chance.random() < 0.4
    steps = (msgspec.structs.replace(step, at=round(step.at * STRETCH, 3)) for step in draft.steps)
    return Plan(
        seed=seed,
        nodes=nodes,
        seconds=SECONDS,
        http=Http(*(round(chance.uniform(0.0, 0.1), 3) if lossy else 0.0 for _ in range(3))),
        latency=(0.0002, 0.002),
        heartbeat=0.15,
        snapshot_every=1_000,
        checkpoint_every=1_000,
        rarer=600,
        steps=tuple(sorted(steps, key=lambda step: step.at)),
    )
