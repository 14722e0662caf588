"""Holds the rules for a council's plan that no statechart after version 6 names. Never edit them."""

from collections.abc import Mapping
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from swoosh import limits, quorum, windows
from swoosh.catalog import Context, Verdict, passed, refused, retired
from swoosh.guards import has_role, is_revoked, signed_by_operator
from swoosh.inputs import (
    Address,
    Inputs,
    check_names,
)
from swoosh.merkle import MerkleMap
from swoosh.state import Execution, Plan, Task
from swoosh.state import Verdict as Review

APPROVE, REJECT = "approve", "reject"


# --- inputs -----------------------------------------------------------------------------------------------------------


@retired("inputs", until=5)
class TaskResult(Inputs, frozen=True):
    """The task that is done, and the addresses of the evidence."""

    task: str
    evidence: Address

    def __post_init__(self) -> None:
        check_names("task", self.task)


# --- guards and effects -----------------------------------------------------------------------------------------------


@retired("effect", until=6)
def lock_plan(c: Context) -> Mapping[str, Any]:
    """Record the plan with its pins, and open every task."""
    sent, beat = c.inputs, windows.beat_index(c.registry)
    plan = Plan(
        plan_hash=sent.plan_hash,
        content_hash=sent.content_hash,
        member_set_hash=sent.member_set_hash,
        environment_hash=sent.environment_hash,
        window_id=c.window_id,
        deadline_beat=_after(beat, sent.plan_beats),
        deadline_ms=_after(c.now_ms, sent.plan_ms),
        claim_beats=sent.claim_beats,
        claim_ms=sent.claim_ms,
    )
    tasks = MerkleMap({name: Task(title) for name, title in sent.tasks.items()})
    return {"execution": replace(_in_window(c), plan=plan, tasks=tasks)}


@retired("effect", until=6)
def drop_plan(c: Context) -> Mapping[str, Any]:
    """Remove the plan's pins and tasks. Earlier submissions stay."""
    return {"execution": replace(c.regions.execution, plan=None, tasks=MerkleMap())}


@retired("effect", until=5)
def claim_task(c: Context) -> Mapping[str, Any]:
    """Record the claim. It lasts as long as the plan allows."""
    plan = c.regions.execution.plan
    assert plan is not None, "pins_hold saw it"
    changes = {
        "state": "CLAIMED",
        "owner": c.principal,
        "expires_beat": _after(windows.beat_index(c.registry), plan.claim_beats),
        "expires_ms": _after(c.now_ms, plan.claim_ms),
    }
    return {"execution": _with_task(_in_window(c), c.inputs.task, changes)}


@retired("effect", until=5)
def complete_task(c: Context) -> Mapping[str, Any]:
    """Record that the task is done, with its evidence."""
    changes = {"state": "DONE", "evidence": c.inputs.evidence, "expires_beat": 0, "expires_ms": 0}
    return {"execution": _with_task(_in_window(c), c.inputs.task, changes)}


@retired("effect", until=5)
def release_task(c: Context) -> Mapping[str, Any]:
    """Open the task again. The number of releases distinguishes a later claim from a repeated one."""
    held = c.regions.execution
    return {"execution": _with_task(held, c.inputs.task, _reopened(held.tasks[c.inputs.task]))}


@retired("effect", until=6)
def complete_task_v2(c: Context) -> Mapping[str, Any]:
    """Record that the task is done, with its evidence and the text of its result."""
    done = {"state": "DONE", "owner": c.principal, "last_owner": UNSET, "expires_beat": 0, "expires_ms": 0}
    result = {"evidence": c.inputs.evidence, "result": c.inputs.result or UNSET}
    return {"execution": _with_task(_in_window(c), c.inputs.task, {**done, **result})}


@retired("guard", until=3)
def reviewer(c: Context) -> Verdict:
    """Reads the members and the signer; refuses unless a member signs, or an operator in a council of one."""
    seats = _seats(c)
    if c.principal in seats:
        return passed(f"{c.principal} is seated as {seats[c.principal]}")
    if len(seats) == 1 and signed_by_operator(c):
        return passed("the council has one seat, so an operator reviews")
    return refused(f"{c.principal} is not a member of the council, so it cannot review")


@retired("guard", until=6)
def reviewer_v2(c: Context) -> Verdict:
    """Reads the members whose keys are not revoked; refuses unless one of them signs. If at most one is left, an
    operator may sign too."""
    return reviewer(_without_revoked(c))


@retired("guard", until=3)
def rejections_threshold(c: Context) -> Verdict:
    """Reads the verdicts, the members, the setting approval_threshold; refuses unless a task has enough rejections."""
    jury, tasks = Jury(c), c.regions.execution.tasks
    rejected = jury.decided(REJECT)
    if not rejected:
        most = max(sorted(tasks), key=lambda name: jury.count(tasks[name], REJECT))
        return refused(f"no task is rejected yet: {jury.tally(most, REJECT)}")
    return passed(f"rejected are {', '.join(rejected[:8])}{' and others' if len(rejected) > 8 else ''}")


@retired("guard", until=3)
def approvals_threshold(c: Context) -> Verdict:
    """Reads the verdicts, the members, the setting approval_threshold; refuses unless every task has its approvals."""
    jury, tasks = Jury(c), c.regions.execution.tasks
    short = sorted(set(tasks) - set(jury.decided(APPROVE)))
    if short:
        return refused(f"{len(short)} of {len(tasks)} tasks need more approvals: {jury.tally(short[0], APPROVE)}")
    return passed(f"each of {len(tasks)} tasks has the approvals it needs")


@retired("guard", until=6)
def rejections_threshold_v2(c: Context) -> Verdict:
    """Reads the verdicts of members whose keys are not revoked, and the setting approval_threshold; refuses unless a
    task has enough rejections."""
    return rejections_threshold(_without_revoked(c))


@retired("guard", until=6)
def approvals_threshold_v2(c: Context) -> Verdict:
    """Reads the verdicts of members whose keys are not revoked, and the setting approval_threshold; refuses unless
    every task has enough approvals."""
    return approvals_threshold(_without_revoked(c))


@retired("effect", until=6)
def record_approval(c: Context) -> Mapping[str, Any]:
    """Record the reviewer's latest verdict on each task named."""
    held, word = _in_window(c), Review(c.inputs.verdict, c.inputs.reason)
    named = [(name, held.tasks[name]) for name in c.inputs.tasks]
    changed = [(name, replace(task, verdicts={**task.verdicts, c.principal: word})) for name, task in named]
    return {"execution": replace(held, tasks=held.tasks.update(changed))}


@retired("effect", until=3)
def reopen_rejected(c: Context) -> Mapping[str, Any]:
    """Open the rejected tasks again, keep the reasons, and remove all verdicts."""
    held, rejected = _in_window(c), Jury(c).decided(REJECT)
    changed = []
    for name, task in held.tasks.items():
        if name in rejected:
            reasons = tuple(word.reason for _, word in sorted(task.verdicts.items()) if word.verdict == REJECT)
            kept = (*task.rejections, *reasons)[-limits.REJECTIONS_KEPT :]
            changed.append((name, replace(task, verdicts={}, rejections=kept, **_reopened(task))))
        elif task.verdicts:
            changed.append((name, replace(task, verdicts={})))
    return {"execution": replace(held, tasks=held.tasks.update(changed))}


@retired("effect", until=6)
def reopen_rejected_v2(c: Context) -> Mapping[str, Any]:
    """Open the rejected tasks again, keep the reasons, and remove all verdicts. A revoked member has no seat."""
    return reopen_rejected(_without_revoked(c))


@retired("effect", until=6)
def next_window(c: Context) -> Mapping[str, Any]:
    """Remove the finished plan. The active window stays until work begins in another."""
    held = c.regions.execution
    done = () if held.plan is None else (held.plan.plan_hash,)
    history = (*held.history, *done)[-limits.HISTORY_KEPT :]
    return {"execution": replace(held, plan=None, tasks=MerkleMap(), history=history)}


# --- helpers ----------------------------------------------------------------------------------------------------------


class Jury:
    """Counts the verdicts on each task, and says who may give them.

    All members except the owner may judge a task. In a council of one, operators judge instead, and one verdict
    decides. Verdicts of revoked identities do not count.
    """

    def __init__(self, c: Context) -> None:
        self._c = c
        self._seats = _seats(c)
        self._wanted: int = c.registry.setting("approval_threshold")
        self._tasks = c.regions.execution.tasks
        self._may_judge: dict[str, bool] = {}

    def decided(self, verdict: str) -> list[str]:
        """The tasks with enough verdicts of this kind, sorted."""
        return [name for name, task in sorted(self._tasks.items()) if self.count(task, verdict) >= self.needed(task)]

    def needed(self, task: Task) -> int:
        """The number of verdicts that decide a task: the setting, else a majority of its judges. At least one, at most
        all."""
        judges = max(1, len(self._seats) - (task.owner in self._seats))
        return min(self._wanted or quorum.majority(judges), judges)

    def count(self, task: Task, verdict: str) -> int:
        """The number of valid verdicts of this kind."""
        return sum(
            1
            for principal, word in task.verdicts.items()
            if word.verdict == verdict and principal != task.owner and self._judges(principal)
        )

    def tally(self, name: str, verdict: str) -> str:
        """How many of the needed verdicts a task has, as text."""
        task = self._tasks[name]
        what = "approvals" if verdict == APPROVE else "rejections"
        return f"task {name} has {self.count(task, verdict)} of the {self.needed(task)} {what} it needs"

    def _judges(self, principal: str) -> bool:
        if principal not in self._may_judge:
            seated = principal in self._seats or (len(self._seats) == 1 and has_role(self._c, principal, "operator"))
            self._may_judge[principal] = seated and not is_revoked(self._c, principal)
        return self._may_judge[principal]


def _in_window(c: Context) -> Execution:
    """Execution with the named window as the active one. The guard window_open has checked it."""
    return replace(c.regions.execution, active_window_id=c.window_id, beat_index=windows.beat_index(c.registry))


def _with_task(held: Execution, name: str, changes: Mapping[str, Any]) -> Execution:
    return replace(held, tasks=held.tasks.set(name, replace(held.tasks[name], **changes)))


def _reopened(task: Task) -> dict[str, Any]:
    return {
        "state": "OPEN",
        "owner": "",
        "evidence": "",
        "expires_beat": 0,
        "expires_ms": 0,
        "releases": task.releases + 1,
    }


def _seats(c: Context) -> dict[str, str]:
    """{principal: role} of the seated members."""
    return {member.principal: member.role for member in c.regions.council.members}


def _without_revoked(c: Context) -> Context:
    """The project as if revoked members had no seat. One seat always stays, so that an operator can judge."""
    council = c.regions.council
    valid = tuple(member for member in council.members if not is_revoked(c, member.principal))
    council = replace(council, members=valid or council.members[:1])
    return c._replace(regions=replace(c.regions, council=council))


def _after(start: int, span: int) -> int:
    """``start`` plus ``span``, or 0 (no limit) if ``span`` is 0."""
    return min(start + span, limits.INTEGER_MAX) if span else 0
