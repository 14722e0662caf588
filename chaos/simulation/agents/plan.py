"""Generates the plan of a run with agents: tasks, pools, mergers, the agents' misbehaviour, people, and faults.

This is the same type ``Plan`` as for the nodes alone, with further kinds of steps, so it is saved and shrunk in the
same way. Each seed enables a random few kinds of fault. The seed's number also chooses a theme:

* Every third seed tests the merge queue, with bursts of accepted tasks, and with faults of mergers but not of pools.
* In another third, a person steers the agents. Half of those seeds have no faults.
* Of the seeds that do not test the merge queue, one in four has priorities, labels, file hints and two kinds of
  agents. One in five has a plan file and goals. In three of ten, workers test their work before the review.
* Instead of all that, one seed in eight has a user who squashes, rebases and rewrites their branch, and another has
  a forge. In five of 64, rules and keys change, and the project is put on hold. In one of 32, pushes are refused.
"""

import random
from collections.abc import Callable, Iterable, Sequence
from typing import Any

import msgspec

from chaos.simulation import plan as plans
from chaos.simulation.agents.maintainer import MAINTAINER_ACTIONS
from chaos.simulation.agents.rewriting import WAYS, WAYS_TO_TAKE
from chaos.simulation.agents.world import (
    MIGRATIONS,
    OWN_SECRET,
    RANDOM_REVIEW_ACTIONS,
    RANDOM_WORK_ACTIONS,
    WORKFLOWS,
    AgentAction,
    CommitKind,
    TaskTrait,
)
from chaos.simulation.plan import HttpFaultRates, Plan, PlanBuilder, Step

SECONDS = 300.0
STRETCH = SECONDS / plans.SECONDS
"""A ``PlanBuilder`` spreads its steps over ``plans.SECONDS``. Agents need this many times longer."""
NODE_KINDS = ("crashes", "power cuts", "restarts", "pauses", "hand overs")
LINK_KINDS = ("isolations", "one way")


def _add_rules_and_tasks(builder: PlanBuilder) -> None:
    rng = builder.rng
    builder.add_step("rules", at=0.0, approvals=rng.choice([0, 1, 1, 1, 2]), tries=rng.choice([2, 3, 3]))
    traits = [TaskTrait.PLAIN, TaskTrait.PLAIN, *rng.sample(list(TaskTrait), 4)]
    names = [f"t{number}" for number in builder.draw_repeats(3, 7)]
    for place, name in rng.sample(list(enumerate(names)), len(names)):
        trait = rng.choice(traits)
        at = rng.choice([0.0, 0.0, builder.draw_between(0.0, plans.SECONDS)])
        needs = rng.sample(names[:place], min(place, rng.randint(1, 2))) if rng.random() < 0.3 else []
        builder.add_step("task", name, at=at, trait=trait.value, needs=needs, shares_a_file=rng.random() < 0.4)


def _add_pools(builder: PlanBuilder) -> None:
    rng = builder.rng
    for number, role in enumerate(["work", "review", *rng.sample(["work", "work", "review"], rng.randint(0, 2))]):
        how = {"machine": rng.randrange(2), "count": rng.randint(1, 2), "lease": rng.choice([20, 60])}
        builder.add_step("pool", f"p{number}", at=0.0, role=role, adapter=rng.random() < 0.6, **how)


def _add_random_actions(builder: PlanBuilder) -> None:
    for habit in (*RANDOM_WORK_ACTIONS, *RANDOM_REVIEW_ACTIONS):
        if builder.rng.random() < 0.3:
            builder.add_step("habit", habit.value, at=0.0, share=round(builder.draw_between(0.05, 0.4), 2))


def _make_step_adder(
    do: str, shortest: float = 0.0, longest: float = 0.0, most: int = 3
) -> Callable[[PlanBuilder], None]:
    """Return a function that adds a few such steps. Each picks its pool or task only when it is performed."""

    def add_steps(builder: PlanBuilder) -> None:
        for _ in builder.draw_repeats(1, most):
            at = builder.draw_between(0.0, plans.SECONDS) * builder.rng.random()  # more agents are at work early on
            builder.add_step(do, "", builder.draw_between(shortest, longest), at=at)

    return add_steps


FAULT_KINDS: dict[str, Callable[[PlanBuilder], None]] = {
    "pools are killed and restarted": _make_step_adder("kill", 1.0, 100.0),
    "pools are killed for good": _make_step_adder("kill_for_good", most=1),
    "pools are stopped with Ctrl-C": _make_step_adder("stop", 1.0, 30.0),
    "workers come back as reviewers": _make_step_adder("change_role", 1.0, 30.0, most=1),
    "pools freeze": _make_step_adder("freeze", 5.0, 150.0),
    "machines sleep": _make_step_adder("sleep", 5.0, 150.0, most=5),
    "machines lose the network": _make_step_adder("offline", 5.0, 120.0),
    "the remote is away": _make_step_adder("remote_away", 5.0, 120.0),
    "disks fill up": _make_step_adder("no_space", 5.0, 60.0),
    "disks run low": _make_step_adder("low_space", 5.0, 60.0),
    "the setup command fails": _make_step_adder("setup_fails", 5.0, 60.0),
    "usage limits": _make_step_adder("limit", 20.0, 200.0),
    "logins expire": _make_step_adder("logout", 20.0, 200.0),
    "commands break": _make_step_adder("break_command", 20.0, 200.0, most=1),
    "the cluster is down for long": _make_step_adder("crash_all", 20.0, 120.0, most=1),
    "a person helps": _make_step_adder("help", most=6),
    "a person takes tasks back": _make_step_adder("take_back"),
    "a person drops tasks": _make_step_adder("drop_task", most=1),
}


# --- the merge queue --------------------------------------------------------------------------------------------------

CALLS = ("move", "move", "move", "check", "check", "commit", "pin", "forget", "merge", "has", "tips")
"""A fault begins at one of these calls of a merger, or within ``CALLS_LATER`` further calls and returns."""
CALLS_LATER = 8
PERSONS_WORK = (
    CommitKind.GOOD,
    CommitKind.GOOD,
    CommitKind.GOOD,
    CommitKind.LOGGED,
    CommitKind.CONFLICTING,
    CommitKind.BAD,
)


def _add_mergers(builder: PlanBuilder) -> None:
    machines = builder.rng.choice([[0], [0], [0, 1], [0, 1], [0, 1], [0, 0]])
    for number, machine in enumerate(machines):
        builder.add_step("merger", f"m{number}", at=0.0, machine=machine)
    if builder.rng.random() < 0.5:
        builder.add_step("no_remote", at=0.0)


def _add_task_bursts(builder: PlanBuilder) -> None:
    """Add one pool of each role, and groups of tasks that colleagues submit together."""
    rng = builder.rng
    approvals = rng.choice([0, 0, 1])
    builder.add_step("rules", at=0.0, approvals=approvals, tries=3)
    for number, role in enumerate(["work", "review"][: 1 + approvals]):
        builder.add_step("pool", f"p{number}", at=0.0, role=role, adapter=True, machine=number, count=1, lease=300)
    is_broken = rng.random() < 0.2
    if is_broken:
        builder.add_step("broken_base", at=0.0)
    odd = [
        each
        for each in (CommitKind.BAD, CommitKind.FLAKY, CommitKind.CONFLICTING, CommitKind.UNTIDY)
        if rng.random() < 0.6
    ]
    usual = rng.choice([[CommitKind.GOOD], [CommitKind.GOOD, CommitKind.LOGGED]])
    for burst, size in enumerate([rng.randint(12, 36), *(rng.randint(2, 8) for _ in builder.draw_repeats(1, 2))]):
        work = [rng.choice(odd if odd and rng.random() < 0.15 else usual) for _ in range(size)]
        if rng.random() < 0.5:
            for place in rng.sample(range(size), 2):
                work[place] = CommitKind.CLASHING
        if is_broken and not burst:
            work[rng.choice([at for at in range(min(size, 6)) if work[at] is not CommitKind.CLASHING])] = (
                CommitKind.MENDING
            )
        at = builder.draw_between(0.0, 0.4 * plans.SECONDS) if burst else 0.1
        builder.add_step("burst", f"b{burst}", at=at, work=[each.value for each in work])


def _make_merger_step_adder(
    do: str, shortest: float = 0.0, longest: float = 0.0, most: int = 2, **choices: Sequence[object]
) -> Callable[[PlanBuilder], None]:
    """Return a function that adds a few such steps.

    Each waits for a merger's call, since critical moments are short.
    """

    def add_steps(builder: PlanBuilder) -> None:
        rng = builder.rng
        for _ in builder.draw_repeats(1, most):
            at = builder.draw_between(0.0, 0.45 * plans.SECONDS) * rng.random()
            calls = int(CALLS_LATER * rng.random() ** 2)
            how = {name: rng.choice(among) for name, among in choices.items()}
            builder.add_step(
                do, "", builder.draw_between(shortest, longest), at=at, at_call=rng.choice(CALLS), calls=calls, **how
            )

    return add_steps


_WORK = [each.value for each in PERSONS_WORK]
MERGE_KINDS: dict[str, Callable[[PlanBuilder], None]] = {
    "mergers are killed and restarted": _make_merger_step_adder("kill", 1.0, 30.0, most=5),
    "mergers are stopped with Ctrl-C": _make_merger_step_adder("stop", 1.0, 30.0),
    "mergers freeze": _make_merger_step_adder("freeze", 5.0, 90.0, most=4),
    "git's answers are lost": _make_merger_step_adder("lose_answer", most=4),
    "mergers lose the network": _make_merger_step_adder("offline", 5.0, 60.0),
    "mergers lose the remote": _make_merger_step_adder("remote_away", 1.0, 60.0),
    "mergers run out of disk": _make_merger_step_adder("no_space", 5.0, 40.0, most=1),
    "the setup command fails for one merger": _make_merger_step_adder("setup_fails", 10.0, 60.0, most=1),
    "every check fails for a while": _make_merger_step_adder("outage", 10.0, 120.0, most=1),
    "the project is paused": _make_merger_step_adder("pause_project", 2.0, 20.0, most=1),
    "the check changes": _make_merger_step_adder("change_check"),
    "a person commits to the base": _make_merger_step_adder("commit_to_base", most=3, work=_WORK, amend=[False, True]),
    "a person drops accepted tasks": _make_merger_step_adder("drop_accepted"),
    "a person reopens accepted tasks": _make_merger_step_adder("reopen_accepted"),
    "a person commits to the target": _make_merger_step_adder("commit_to_target", work=_WORK),
    "a person merges by hand": _make_merger_step_adder("merge_by_hand"),
    "a person checks the target out": _make_merger_step_adder("check_out_target", 5.0, 60.0, most=1),
    "a person rewinds the target": _make_merger_step_adder(
        "rewind", commits=range(1, 5), then=["", "", "commit", "reset"], work=_WORK
    ),
    "a person deletes the target": _make_merger_step_adder("delete_target", most=1),
    "a person resets the target": _make_merger_step_adder("reset_target", commits=range(1, 5), drop=[False, True]),
}


# --- steering ---------------------------------------------------------------------------------------------------------


def _draw_early_time(builder: PlanBuilder) -> float:
    return builder.draw_between(0.0, 0.7 * plans.SECONDS) * builder.rng.random()


def _add_task_stops(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 4):
        builder.add_step(
            "stop_task",
            "",
            builder.rng.choice([0.0, 0.0, builder.draw_between(1.0, 60.0)]),
            at=_draw_early_time(builder),
        )


def _add_agent_pauses(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 2):
        builder.add_step(
            "pause_agents",
            "",
            builder.draw_between(0.5, 90.0),
            at=_draw_early_time(builder),
            now=builder.rng.random() < 0.5,
        )


def _add_messages(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(2, 6):
        builder.add_step("message", at=_draw_early_time(builder), late=builder.rng.random() < 0.4)


def _add_line_comments(builder: PlanBuilder) -> None:
    for _ in builder.draw_repeats(1, 3):
        builder.add_step("comment", at=_draw_early_time(builder))


def _make_budget_adder(of: str, fewest: int, most: int) -> Callable[[PlanBuilder], None]:
    """Return a function that sets a budget of ``fewest`` to ``most`` thousand tokens, or of their cost."""

    def add_steps(builder: PlanBuilder) -> None:
        for at in (0.0, builder.draw_between(0.0, plans.SECONDS))[: builder.rng.randint(1, 2)]:
            thousands = builder.rng.randint(fewest, most)
            limit = {"tokens": thousands * 1_000} if builder.rng.random() < 0.7 else {"cost_micros": thousands * 3_000}
            builder.add_step("budget", of, at=at, **limit)

    return add_steps


STEERING_KINDS: dict[str, Callable[[PlanBuilder], None]] = {
    "a person stops tasks and retries them": _add_task_stops,
    "a person pauses the agents": _add_agent_pauses,
    "a person sends messages": _add_messages,
    "a person comments on lines": _add_line_comments,
    "agents ask for permissions": lambda builder: builder.add_step("asking", at=0.0, share=0.3),
    "tasks have a budget": _make_budget_adder("task", 4, 30),
    "days have a budget": _make_budget_adder("day", 10, 80),
    "a new day begins": lambda builder: builder.add_step("midnight", "", builder.draw_between(20.0, SECONDS), at=0.0),
}


# --- which agent takes which task ------------------------------------------------------------------------------------

LABELS = ("ui", "db")


def _add_routing(builder: PlanBuilder, seed: int) -> None:
    """Give the tasks priorities, labels and hints, and the pools kinds and labels. Add workers of a second kind."""
    rng = random.Random(f"routing/{seed}")

    def with_routing(step: Step) -> Step:
        more: dict[str, object] = {}
        if step.do == "pool":
            more = {"kind": "codex" if step.to == "second" else "claude", "labels": rng.sample(LABELS, 1)}
        elif step.do == "task":
            labels = rng.sample(LABELS, rng.choice([0, 0, 0, 1, 1, 2]))
            hint_probability = 0.8 if step.with_["shares_a_file"] else 0.2
            files = ["shared"] if rng.random() < hint_probability else []
            more = {"hints": {"priority": rng.randrange(5), "labels": labels, "files": files}}
        return msgspec.structs.replace(step, with_=step.with_ | more)

    builder.add_step("pool", "second", at=0.0, role="work", adapter=True, machine=1, count=1, lease=60)
    builder.steps = [with_routing(step) for step in builder.steps]


# --- tests before the review ------------------------------------------------------------------------------------------


def _add_tests_before_review(builder: PlanBuilder, seed: int) -> None:
    """Let most pools test their work before they submit it, and give them bugs, conflicts and outages to find."""
    rng = random.Random(f"evidence/{seed}")

    def with_tests_first(step: Step) -> Step:
        more: dict[str, object] = {}
        if step.do == "pool" and (step.to == "p0" or rng.random() < 0.7):
            more = {"evidence": "on"}
        elif step.do == "task" and rng.random() < 0.5:
            more = {"shares_a_file": True}
        return msgspec.structs.replace(step, with_=step.with_ | more)

    builder.steps = [with_tests_first(step) for step in builder.steps]
    builder.add_step("habit", AgentAction.WRITE_BUG.value, at=0.0, share=0.35)
    if rng.random() < 0.5:
        MERGE_KINDS["every check fails for a while"](builder)


# --- plan files and goals ---------------------------------------------------------------------------------------------


def _add_plan_edits_and_goals(builder: PlanBuilder) -> None:
    rng = builder.rng
    for at in (0.0, _draw_early_time(builder), _draw_early_time(builder)):
        builder.add_step("add_items", at=at, count=rng.randint(1, 2), saved_twice=rng.random() < 0.4)
    for _ in builder.draw_repeats(2, 6):
        how = rng.choice(["reword", "reword", "tick", "tick", "depend", "remove"])
        builder.add_step(
            "edit_plan", how, rng.choice([0.0, builder.draw_between(1.0, 60.0)]), at=_draw_early_time(builder)
        )
    for _ in builder.draw_repeats(1, 2):
        builder.add_step("reword_running", "", 120.0, at=_draw_early_time(builder), kills=rng.random() < 0.5)
    for _ in builder.draw_repeats(0, 3):
        fault = rng.choice(["kill", "stop", "freeze", "offline"])
        builder.add_step(
            "disturb_sync",
            fault,
            builder.draw_between(1.0, 40.0),
            at=_draw_early_time(builder),
            calls=rng.randint(1, 6),
        )
    if rng.random() < 0.5:
        builder.add_step("rebase", "", builder.draw_between(2.0, 40.0), at=_draw_early_time(builder))
    for number in builder.draw_repeats(1, 2):
        faulty = rng.choice([0, 1, 2, 5])
        auto_accept = rng.random() < 0.4
        builder.add_step("goal", f"g{number}", at=0.0, faulty_proposals=faulty, auto_accept=auto_accept)


# --- the user's branch ------------------------------------------------------------------------------------------------

_WHILE_REWRITING = (
    *(
        "mergers are killed and restarted",
        "mergers are stopped with Ctrl-C",
        "mergers freeze",
        "git's answers are lost",
    ),
    *("pools are killed and restarted", "a person takes tasks back"),
)


def is_about_history(seed: int) -> bool:
    """Return whether the user squashes, rebases and rewrites their branch in the run of this seed."""
    return seed % 16 in (7, 14)


def _add_history_scenario(builder: PlanBuilder) -> None:
    """Add tasks at all times, and the user's git commands: a few in a row, or one between two calls of a merger."""
    rng = builder.rng
    approvals = rng.choice([0, 0, 1])
    builder.add_step("rules", at=0.0, approvals=approvals, tries=3)
    for number, role in enumerate(["work", "review"][: 1 + approvals]):
        builder.add_step("pool", f"p{number}", at=0.0, role=role, adapter=True, machine=0, count=2, lease=60)
    is_local = rng.random() < 0.7
    for number, machine in enumerate([0] if is_local else rng.choice([[0], [0, 1]])):
        builder.add_step("merger", f"m{number}", at=0.0, machine=machine)
    if is_local:
        builder.add_step("no_remote", at=0.0)
    for number in builder.draw_repeats(5, 8):
        at = builder.draw_between(0.0, 0.8 * plans.SECONDS) if number > 1 else 0.0
        builder.add_step("task", f"t{number}", at=at, trait="plain", needs=[], shares_a_file=rng.random() < 0.25)
    for _ in range(2):
        builder.add_step("use_git", at=0.0, how="commit")
    for _ in builder.draw_repeats(5, 10):
        at = builder.draw_between(0.1, 1.0) * plans.SECONDS
        if rng.random() < 0.3:
            call = rng.choice(CALLS)
            later = rng.randrange(CALLS_LATER)
            builder.add_step("use_git", at=at, how=rng.choice(WAYS), at_call=call, calls=later)
        else:
            take = rng.choice(WAYS_TO_TAKE)
            for how in rng.choice([[take, "correct"], *(rng.choices(WAYS, k=count) for count in (1, 2, 3))]):
                builder.add_step("use_git", at=at, how=how)
    for _ in builder.draw_repeats(3, 8):
        builder.add_step("answer", at=builder.draw_between(0.2, 1.0) * plans.SECONDS)
    for kind in (*((FAULT_KINDS | MERGE_KINDS)[name] for name in _WHILE_REWRITING), plans.FAULT_KINDS["restarts"]):
        if rng.random() < 0.3:
            kind(builder)


def _add_push_scenario(builder: PlanBuilder) -> None:
    """Add workers on two machines, tasks with a secret, and periods in which the remote refuses all pushes."""
    rng = builder.rng
    approvals = rng.choice([0, 1])
    builder.add_step("rules", at=0.0, approvals=approvals, tries=3)
    builder.add_step("scan_pushes", at=0.0)
    for number, role in enumerate(["work", "work", "review"][: 2 + approvals]):
        builder.add_step("pool", f"p{number}", at=0.0, role=role, adapter=True, machine=number % 2, count=1, lease=60)
    builder.add_step("merger", "m0", at=0.0, machine=0)
    for number in builder.draw_repeats(4, 7):
        trait = "needs_a_secret" if number % 2 else "plain"
        at = builder.draw_between(0.0, 0.6 * plans.SECONDS)
        builder.add_step("task", f"t{number}", at=at, trait=trait, needs=[], shares_a_file=rng.random() < 0.25)
    for _ in builder.draw_repeats(1, 3):
        builder.add_step("refuse_pushes", seconds=builder.draw_between(30.0, 200.0))
    for _ in builder.draw_repeats(2, 5):
        builder.add_step("help")
    for kind in (
        FAULT_KINDS["pools are killed and restarted"],
        FAULT_KINDS["a person takes tasks back"],
        plans.FAULT_KINDS["restarts"],
    ):
        if rng.random() < 0.4:
            kind(builder)


# --- pull requests ----------------------------------------------------------------------------------------------------

_HELPERS_CALLS = ("move", "move", "write", "check", "open_pull", "edit_pull", "set_draft", "pull", "tips")
_AT_A_FORGE = (AgentAction.FAIL, AgentAction.WRITE_BUG, AgentAction.LEAVE_SECRET, AgentAction.REJECT)


def has_forge(seed: int) -> bool:
    """Return whether accepted work becomes pull requests in the run of this seed."""
    return seed % 32 in (4, 13, 15, 28)


def _add_forge_scenario(builder: PlanBuilder) -> None:
    """Add tasks with dependencies, and a maintainer who acts at any time, also between two calls of a helper."""
    rng = builder.rng
    approvals = rng.choice([0, 0, 1])
    names = [f"t{number}" for number in builder.draw_repeats(3, 6)]
    builder.add_step("rules", at=0.0, approvals=approvals, tries=3)
    for number, role in enumerate(["work", "review"][: 1 + approvals]):
        builder.add_step("pool", f"p{number}", at=0.0, role=role, adapter=True, machine=number, count=2, lease=60)
    for number, machine in enumerate(rng.choice([[0], [0, 1]])):
        builder.add_step("merger", f"m{number}", at=0.0, machine=machine)
    after = {name: rng.sample(names[:at], min(at, rng.choice([0, 1, 1, 1, 2]))) for at, name in enumerate(names)}
    sharing = [name for name in names if rng.random() < 0.25]
    builder.add_step("forge", at=0.0, stacks=rng.random() < 0.85, after=after, sharing=sharing)
    for habit in _AT_A_FORGE:
        if rng.random() < 0.25:
            builder.add_step("habit", habit.value, at=0.0, share=0.2)

    def draw_helper_call() -> dict[str, Any]:
        return {"at_call": rng.choice(_HELPERS_CALLS), "calls": rng.randrange(CALLS_LATER)}

    for _ in builder.draw_repeats(8, 16):
        at = builder.draw_between(0.1, 1.0) * plans.SECONDS
        when = draw_helper_call() if rng.random() < 0.3 else {}
        builder.add_step("maintain", at=at, how=rng.choice(MAINTAINER_ACTIONS), **when)
    for fault in ("kill", "kill", "stop", "freeze", "lose_answer", "offline", "remote_away", "forge_away"):
        for _ in builder.draw_repeats(1, 2) if rng.random() < 0.3 else ():
            builder.add_step(
                fault,
                "",
                builder.draw_between(1.0, 40.0),
                at=builder.draw_between(0.0, 0.8) * plans.SECONDS,
                **draw_helper_call(),
            )
    for name in ("pools are killed and restarted", "a person helps", "a person drops tasks"):
        if rng.random() < 0.3:
            FAULT_KINDS[name](builder)


# --- restrictions -----------------------------------------------------------------------------------------------------


def has_restrictions(seed: int) -> bool:
    """Return whether rules and keys change in the run of this seed."""
    return seed % 64 in (25, 42, 50, 57, 58)


def _add_restriction_scenario(builder: PlanBuilder, *, at_a_forge: bool, too_late: bool) -> None:
    """Add tasks, some by outsiders, whose work is forbidden later: at any time, or between two calls of a merger.

    With ``too_late``, everything changes after a merger has moved the target branch, and before it has recorded that.
    """
    rng = builder.rng
    end = 0.5 * plans.SECONDS
    approvals = rng.choice([0, 1, 1])
    builder.add_step("rules", at=0.0, approvals=approvals, tries=3)
    builder.add_step("restrictions", at=0.0)
    for number, role in enumerate(["work", "work", "review"][: 2 + approvals]):
        builder.add_step("pool", f"p{number}", at=0.0, role=role, adapter=True, machine=number % 2, count=1, lease=60)
    for number in builder.draw_repeats(1, 2):
        builder.add_step("merger", f"m{number}", at=0.0, machine=number)
    if at_a_forge:
        builder.add_step("forge", at=0.0, stacks=True, after={}, sharing=[])
        for _ in builder.draw_repeats(4, 8):
            builder.add_step("maintain", at=builder.draw_between(0.3, 1.2) * end, how="merge")
    else:
        builder.add_step("scan_pushes", at=0.0)
        builder.add_step("refuse_pushes", seconds=builder.draw_between(5.0, 40.0), at=builder.draw_between(0.0, end))
    for number in builder.draw_repeats(6, 9):
        name = f"t{number}"
        kind = rng.choice([MIGRATIONS, WORKFLOWS, OWN_SECRET, None])
        files = [kind + name] if kind else []
        work: dict[str, Any] = {"own_secret": True} if kind == OWN_SECRET else {"files": files}
        at = builder.draw_between(0.0, end) * rng.random()
        hints = {"outside": rng.random() < 0.3}
        builder.add_step("task", name, at=at, trait="plain", needs=[], shares_a_file=False, hints=hints, **work)
    for number in builder.draw_repeats(2, 4):
        role = rng.choice(["operator", "agent"])
        builder.add_step(
            "deputy", f"d{number}", builder.draw_between(0.0, 15.0), at=builder.draw_between(0.0, end), role=role
        )
    builder.add_step("edit_outside", at=0.0)
    builder.add_step("help")
    calls = ("check", "write" if at_a_forge else "commit", "move")
    changes = [("protect", MIGRATIONS), ("protect", WORKFLOWS)]
    for do, to in (*changes, *((each, "") for each in ("forbid", "revoke", "quarantine", "hold", "kill"))):
        aim: dict[str, Any] = {"at_call": rng.choice(calls), "calls": rng.randrange(4)}
        at = builder.draw_between(0.0, 0.7 * end)
        if too_late:
            builder.add_step(do, to, builder.draw_between(5.0, 40.0), at=0.3 * end, at_call="move", calls=2)
        elif rng.random() < 0.85:
            builder.add_step(do, to, builder.draw_between(5.0, 40.0), at=at, **(aim if rng.random() < 0.6 else {}))


def generate_plan(seed: int, nodes: int = 3) -> Plan:
    """Return the plan of a seed. Four in five plans have a single node, as `swoosh up` has by default."""
    if seed % 32 == 6:
        _add_push_scenario(builder := PlanBuilder(seed, 1))
        return build_plan_with_steps(seed, 1, HttpFaultRates(), stretch_steps(builder))
    if has_restrictions(seed):
        _add_restriction_scenario(builder := PlanBuilder(seed, 1), at_a_forge=seed % 64 == 57, too_late=seed % 64 == 58)
        return build_plan_with_steps(seed, 1, HttpFaultRates(), stretch_steps(builder))
    if is_about_history(seed):
        _add_history_scenario(builder := PlanBuilder(seed, 1))
        return build_plan_with_steps(seed, 1, HttpFaultRates(), stretch_steps(builder))
    if has_forge(seed):
        _add_forge_scenario(builder := PlanBuilder(seed, 1))
        return build_plan_with_steps(seed, 1, HttpFaultRates(), stretch_steps(builder))
    nodes = nodes if seed % 5 == 4 else 1
    is_about_merges = seed % 3 == 1
    is_steered = seed % 3 == 2
    builder = PlanBuilder(seed, nodes)
    rng = builder.rng
    for part in (_add_task_bursts,) if is_about_merges else (_add_rules_and_tasks, _add_pools, _add_random_actions):
        part(builder)
    of_nodes = [plans.FAULT_KINDS[kind] for kind in (*NODE_KINDS, *(LINK_KINDS if nodes > 1 else ()))]
    is_spared = is_steered and seed % 2 == 0  # only without faults can it be checked that agents react in seconds
    if is_spared:
        fault_kinds = []
    elif is_about_merges:
        fault_kinds = of_nodes
    else:
        fault_kinds = [*FAULT_KINDS.values(), *of_nodes]
    for kind in fault_kinds:
        if rng.random() < (0.1 if is_about_merges else 0.25):
            kind(builder)
    lossy = rng.random() < 0.4 and not is_spared
    _add_mergers(builder)
    for kind in () if is_spared else MERGE_KINDS.values():
        if rng.random() < (0.3 if is_about_merges else 0.05):
            kind(builder)
    for kind in STEERING_KINDS.values() if is_steered else ():
        if rng.random() < 0.5:
            kind(builder)
    if not is_about_merges and seed % 4 == 3:
        _add_routing(builder, seed)
    if not is_about_merges and seed % 10 in (1, 4):
        _add_plan_edits_and_goals(builder)
    if not is_about_merges and seed % 10 in (3, 4, 9):
        _add_tests_before_review(builder, seed)
    http = HttpFaultRates(*(round(rng.uniform(0.0, 0.1), 3) if lossy else 0.0 for _ in range(3)))
    return build_plan_with_steps(seed, nodes, http, stretch_steps(builder))


def stretch_steps(builder: PlanBuilder) -> list[Step]:
    """Return the builder's steps, spread over the longer run of agents."""
    return [msgspec.structs.replace(step, at=round(step.at * STRETCH, 3)) for step in builder.steps]


def build_plan_with_steps(seed: int, nodes: int, http: HttpFaultRates, steps: Iterable[Step]) -> Plan:
    """Return a plan with these steps, and with nodes that are cheap to simulate."""
    return Plan(
        seed=seed,
        nodes=nodes,
        seconds=SECONDS,
        http=http,
        latency=(0.0002, 0.002),
        heartbeat=0.15,
        snapshot_every=1_000,
        checkpoint_every=1_000,
        rarer=600,
        steps=tuple(sorted(steps, key=lambda step: step.at)),
    )
