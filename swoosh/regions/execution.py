"""Execution: the loop PLAN → WORK → REVIEW → REVERB → PLAN, one turn per window (Brief §4, §6, §11).

A plan is locked to three hashes: content, council, environment. If one of them changes, work under the plan is refused
(``pins_hold``) until an operator drops the plan. Running work therefore never sees another index, council or
environment.

Each task is reviewed separately; ``swoosh.council_review`` says whose verdicts decide it. When a plan ends, its
finished tasks move to the region ``results``.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import limits, quorum, windows
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.council_review import APPROVE, REJECT, CouncilReview
from swoosh.guards import has_role, is_revoked, signed_by_operator
from swoosh.hlc import time_text
from swoosh.inputs import (
    Address,
    Agreement,
    Count,
    Inputs,
    OptionalText,
    Text,
    check_distinct,
    check_hashes,
    check_names,
)
from swoosh.merkle import MerkleMap
from swoosh.state import Execution, FinishedTask, Plan, Results, Submission, Task
from swoosh.state import Verdict as Review

Duration = Annotated[int, Meta(ge=0, le=limits.DURATION_MS_MAX)]

# --- what is sent -----------------------------------------------------------------------------------------------------


@inputs
class PlanLock(Agreement, frozen=True):
    """The plan, the hashes it is based on, and its tasks as {id: title}.

    The time limits of the plan and of each claim are given in beats from the newest one received, and in milliseconds
    from the time stamp. The one that ends first counts; 0 means no limit.
    """

    plan_hash: str
    tasks: Annotated[dict[str, Text], Meta(min_length=1, max_length=limits.TASKS_MAX)]
    plan_beats: Count = 0
    plan_ms: Duration = 0
    claim_beats: Count = 0
    claim_ms: Duration = 0

    def __post_init__(self) -> None:
        Agreement.__post_init__(self)
        check_hashes("plan_hash", self.plan_hash)
        check_names("tasks", *self.tasks)


@inputs
class TaskResult(Inputs, frozen=True):
    """The task that is done, and the addresses of the evidence."""

    task: str
    evidence: Address

    def __post_init__(self) -> None:
        check_names("task", self.task)


@inputs
class DescribedResult(TaskResult, frozen=True):
    """The task that is done, the address of the evidence, and the text of the result."""

    result: OptionalText = ""


@inputs
class Approval(Inputs, frozen=True):
    """A verdict, ``approve`` or ``reject``, on named tasks; a rejection says why."""

    verdict: str
    tasks: Annotated[tuple[str, ...], Meta(min_length=1, max_length=limits.TASKS_MAX)]
    reason: OptionalText = ""

    def __post_init__(self) -> None:
        if self.verdict not in (APPROVE, REJECT):
            raise ValueError(f"verdict: expected {APPROVE} or {REJECT}, got {self.verdict[:40]!r}")
        if self.verdict == REJECT and not self.reason:
            raise ValueError("reason: say why you reject the tasks")
        check_names("tasks", *self.tasks)
        check_distinct("tasks", self.tasks)


@inputs
class Artifacts(Inputs, frozen=True):
    """The hashes of the artifacts made under the plan."""

    plan_hash: str
    artifacts: Annotated[tuple[str, ...], Meta(min_length=1, max_length=limits.EVIDENCE_MAX)]

    def __post_init__(self) -> None:
        check_hashes("plan_hash", self.plan_hash)
        check_hashes("artifacts", *self.artifacts)
        check_distinct("artifacts", self.artifacts)


# --- plan -------------------------------------------------------------------------------------------------------------


@guard
def pins_hold(c: Context) -> Verdict:
    """Reads the plan; refuses if the content, the council's members or the environment have changed since the plan was
    locked."""
    r, plan = c.regions, c.regions.execution.plan
    if plan is None:
        return refused("the project has no locked plan")
    faults = [
        f"the plan needs {what} {pinned}, which is now {held or 'not set'}; ask an operator to drop the plan"
        for what, pinned, held in (
            ("content", plan.content_hash, r.ingestion.content_hash),
            ("member set", plan.member_set_hash, r.council.member_set_hash),
            ("environment", plan.environment_hash, r.environment.environment_hash),
        )
        if held != pinned
    ]
    return refused(*faults) if faults else passed(f"plan {plan.plan_hash} rests on what it was locked on")


@effect
def begin_execution(c: Context) -> Mapping[str, Any]:
    """Record the first window."""
    return {"execution": _in_window(c)}


@effect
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


@effect
def lock_plan_v2(c: Context) -> Mapping[str, Any]:
    """Record the plan with its pins, and open every task. A finished task whose id the plan uses again is renamed to
    ID@CYCLE."""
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
    results = _with_ids_freed(c.regions.results, tasks)
    return {"execution": replace(_in_window(c), plan=plan, tasks=tasks), "results": results}


def _with_ids_freed(results: Results, tasks: MerkleMap[Task]) -> Results:
    """Rename the finished tasks that have the id of one of these tasks."""
    entries = results.entries
    for name in tasks:
        if (finished := entries.get(name)) is not None:
            renamed = name
            while renamed in entries or renamed in tasks:
                renamed += f"@{finished.cycle}"
            entries = entries.without(name).set(renamed, finished)
    return replace(results, entries=entries)


def _with_finished_tasks(c: Context, *, delivered: bool) -> Results:
    """Add the finished tasks of the plan that ends now to the results."""
    execution, cycle = c.regions.execution, c.regions.cycle
    assert execution.plan is not None, "every phase in which a plan can end has one"
    results = _with_ids_freed(c.regions.results, execution.tasks)  # if an older statechart has locked the plan
    finished = (
        (name, FinishedTask(task, cycle, execution.plan.plan_hash, delivered, c.now_ms))
        for name, task in execution.tasks.entries()
        if task.state == "DONE"
    )
    return replace(results, entries=results.entries.update(finished), cycles=cycle)


@effect
def drop_plan_v2(c: Context) -> Mapping[str, Any]:
    """Remove the plan and its unfinished tasks. Finished tasks and earlier submissions stay."""
    execution = replace(c.regions.execution, plan=None, tasks=MerkleMap())
    return {"execution": execution, "results": _with_finished_tasks(c, delivered=False)}


@effect
def drop_plan(c: Context) -> Mapping[str, Any]:
    """Remove the plan's pins and tasks. Earlier submissions stay."""
    return {"execution": replace(c.regions.execution, plan=None, tasks=MerkleMap())}


# --- work -------------------------------------------------------------------------------------------------------------


@guard
def task_open(c: Context) -> Verdict:
    """Reads the task; refuses one that is unknown, claimed or done."""
    task = _task(c, c.inputs.task)
    if task is None:
        return refused(_unknown(c.inputs.task))
    if task.state == "OPEN" or (task.state == "CLAIMED" and is_revoked(c, task.owner)):
        return passed(f"task {c.inputs.task} is open")
    return refused(f"task {c.inputs.task} is already {task.state} by {task.owner}; choose an open one")


@guard
def agent_seated(c: Context) -> Verdict:
    """Reads the members; refuses a signer that is not a member of the council."""
    role = _seats(c).get(c.principal)
    if role is None:
        return refused(f"{c.principal} is not a member of the council")
    return passed(f"{c.principal} is seated as {role}")


@guard
def task_owner(c: Context) -> Verdict:
    """Reads the task; refuses anyone but its owner. After the claim expires, the owner may still finish the task until
    it is released."""
    task = _task(c, c.inputs.task)
    if task is None:
        return refused(_unknown(c.inputs.task))
    if task.state != "CLAIMED" or task.owner != c.principal:
        return refused(f"task {c.inputs.task} is {task.state}; only the member who has claimed it can complete it")
    return passed(f"{c.principal} claimed task {c.inputs.task}")


@guard
def task_owner_expired_or_operator(c: Context) -> Verdict:
    """Reads the claim and the time; refuses unless the owner or an operator signs, or the claim has expired."""
    task = _task(c, c.inputs.task)
    if task is None:
        return refused(_unknown(c.inputs.task))
    if task.state != "CLAIMED":
        return refused(f"task {c.inputs.task} is {task.state}; only a claimed task can be released")
    if task.owner == c.principal:
        return passed("the owner gives it back")
    if signed_by_operator(c):
        return passed("an operator frees it")
    if is_revoked(c, task.owner):
        return passed(f"its owner {task.owner} was revoked")
    if _is_past(c, task.expires_beat, task.expires_ms):
        return passed("its claim ran out")
    until = _limit(task.expires_beat, task.expires_ms) or "its owner or an operator releases it"
    return refused(f"{task.owner} has claimed task {c.inputs.task} until {until}")


@effect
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


@effect
def complete_task(c: Context) -> Mapping[str, Any]:
    """Record that the task is done, with its evidence."""
    changes = {"state": "DONE", "evidence": c.inputs.evidence, "expires_beat": 0, "expires_ms": 0}
    return {"execution": _with_task(_in_window(c), c.inputs.task, changes)}


@effect
def release_task(c: Context) -> Mapping[str, Any]:
    """Open the task again. The number of releases distinguishes a later claim from a repeated one."""
    held = c.regions.execution
    return {"execution": _with_task(held, c.inputs.task, _reopened(held.tasks[c.inputs.task]))}


@guard
def task_owned_last(c: Context) -> Verdict:
    """Reads the task; refuses unless it is open, and the claim that was released last was that of this member."""
    name, task = c.inputs.task, _task(c, c.inputs.task)
    if task is None:
        return refused(_unknown(name))
    if task.state != "OPEN" or task.last_owner != c.principal:
        return refused(f"task {name} is {task.state}; a late result counts only if it is open and you claimed it last")
    return passed(f"{c.principal} claimed task {name} last")


@effect
def claim_task_v2(c: Context) -> Mapping[str, Any]:
    """Record the claim. It lasts as long as the plan allows. A late result of the previous owner no longer counts."""
    claimed = claim_task(c)
    return _amended(c, claimed, last_owner=UNSET) if c.regions.execution.tasks[c.inputs.task].last_owner else claimed


@effect
def complete_task_v2(c: Context) -> Mapping[str, Any]:
    """Record that the task is done, with its evidence and the text of its result."""
    done = {"state": "DONE", "owner": c.principal, "last_owner": UNSET, "expires_beat": 0, "expires_ms": 0}
    result = {"evidence": c.inputs.evidence, "result": c.inputs.result or UNSET}
    return {"execution": _with_task(_in_window(c), c.inputs.task, {**done, **result})}


@effect
def complete_task_v3(c: Context) -> Mapping[str, Any]:
    """Record that the task is done, with its evidence and the text of its result. Verdicts that were given while it had
    no result are removed."""
    done = {"state": "DONE", "owner": c.principal, "last_owner": UNSET, "expires_beat": 0, "expires_ms": 0}
    result = {"evidence": c.inputs.evidence, "result": c.inputs.result or UNSET, "verdicts": {}}
    return {"execution": _with_task(c.regions.execution, c.inputs.task, {**done, **result})}


@effect
def release_task_v2(c: Context) -> Mapping[str, Any]:
    """Open the task again, and remember its owner, whose late result may still count."""
    return _amended(c, release_task(c), last_owner=c.regions.execution.tasks[c.inputs.task].owner)


def _amended(c: Context, changed: Mapping[str, Any], **changes: Any) -> Mapping[str, Any]:
    return {"execution": _with_task(changed["execution"], c.inputs.task, changes)}


# --- review -----------------------------------------------------------------------------------------------------------


@guard
def tasks_done_or_deadline(c: Context) -> Verdict:
    """Reads the tasks and the time; refuses while tasks are unfinished and the plan's deadline has not passed."""
    held = c.regions.execution
    undone = sorted(name for name, task in held.tasks.items() if task.state != "DONE")
    if not undone:
        return passed(f"all {len(held.tasks)} tasks are done")
    beat, ms = (held.plan.deadline_beat, held.plan.deadline_ms) if held.plan else (0, 0)
    if _is_past(c, beat, ms):
        return passed(f"the plan's time is over; {len(undone)} tasks are not done")
    until = _limit(beat, ms)
    or_wait = f", or wait for the plan's deadline at {until}" if until else ""
    return refused(f"{len(undone)} of {len(held.tasks)} tasks are not done: finish {undone[0]} and the rest{or_wait}")


@guard
def tasks_named(c: Context) -> Verdict:
    """Reads the tasks; refuses a verdict on an unknown task, and approval of one that is not done."""
    faults = []
    for name in c.inputs.tasks:
        task = _task(c, name)
        if task is None:
            faults.append(_unknown(name))
        elif c.inputs.verdict == APPROVE and task.state != "DONE":
            faults.append(f"task {name} is {task.state}; only a finished task can be approved")
    return refused(*faults) if faults else passed(f"{len(c.inputs.tasks)} tasks of the plan are named")


@guard
def reviewer(c: Context) -> Verdict:
    """Reads the members and the signer; refuses unless a member signs, or an operator in a council of one."""
    seats = _seats(c)
    if c.principal in seats:
        return passed(f"{c.principal} is seated as {seats[c.principal]}")
    if len(seats) == 1 and signed_by_operator(c):
        return passed("the council has one seat, so an operator reviews")
    return refused(f"{c.principal} is not a member of the council, so it cannot review")


@guard
def reviewer_v2(c: Context) -> Verdict:
    """Reads the members whose keys are not revoked; refuses unless one of them signs. If at most one is left, an
    operator may sign too."""
    return reviewer(_without_revoked(c))


@guard
def not_own_work(c: Context) -> Verdict:
    """Reads the owners of the named tasks; refuses a verdict on the signer's own task."""
    named = ((name, _task(c, name)) for name in c.inputs.tasks)
    own = [name for name, task in named if task is not None and task.owner == c.principal]
    if own:
        return refused(f"{c.principal} cannot review its own task {own[0]}; another member must")
    return passed("none of the tasks is the reviewer's own work")


@guard
def rejections_threshold(c: Context) -> Verdict:
    """Reads the verdicts, the members, the setting approval_threshold; refuses unless a task has enough rejections."""
    jury, tasks = Jury(c), c.regions.execution.tasks
    rejected = jury.decided(REJECT)
    if not rejected:
        most = max(sorted(tasks), key=lambda name: jury.count(tasks[name], REJECT))
        return refused(f"no task is rejected yet: {jury.tally(most, REJECT)}")
    return passed(f"rejected are {', '.join(rejected[:8])}{' and others' if len(rejected) > 8 else ''}")


@guard
def approvals_threshold(c: Context) -> Verdict:
    """Reads the verdicts, the members, the setting approval_threshold; refuses unless every task has its approvals."""
    jury, tasks = Jury(c), c.regions.execution.tasks
    short = sorted(set(tasks) - set(jury.decided(APPROVE)))
    if short:
        return refused(f"{len(short)} of {len(tasks)} tasks need more approvals: {jury.tally(short[0], APPROVE)}")
    return passed(f"each of {len(tasks)} tasks has the approvals it needs")


@guard
def rejections_threshold_v2(c: Context) -> Verdict:
    """Reads the verdicts of members whose keys are not revoked, and the setting approval_threshold; refuses unless a
    task has enough rejections."""
    return rejections_threshold(_without_revoked(c))


@guard
def approvals_threshold_v2(c: Context) -> Verdict:
    """Reads the verdicts of members whose keys are not revoked, and the setting approval_threshold; refuses unless
    every task has enough approvals."""
    return approvals_threshold(_without_revoked(c))


@effect
def open_review(c: Context) -> Mapping[str, Any]:
    """Record the window of the review."""
    return {"execution": _in_window(c)}


@effect
def record_approval(c: Context) -> Mapping[str, Any]:
    """Record the reviewer's latest verdict on each task named."""
    held, word = _in_window(c), Review(c.inputs.verdict, c.inputs.reason)
    named = [(name, held.tasks[name]) for name in c.inputs.tasks]
    changed = [(name, replace(task, verdicts={**task.verdicts, c.principal: word})) for name, task in named]
    return {"execution": replace(held, tasks=held.tasks.update(changed))}


@effect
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


@effect
def reopen_rejected_v2(c: Context) -> Mapping[str, Any]:
    """Open the rejected tasks again, keep the reasons, and remove all verdicts. A revoked member has no seat."""
    return reopen_rejected(_without_revoked(c))


@effect
def accept_work(c: Context) -> Mapping[str, Any]:
    """Record the beat at which the work was accepted."""
    return {"execution": _in_window(c)}


@guard
def reviewer_v3(c: Context) -> Verdict:
    """Reads the members whose keys are not revoked; refuses unless one of them or an operator signs."""
    if signed_by_operator(c):
        return passed("an operator judges, whose verdict decides alone")
    role = _review(c).seats.get(c.principal)
    if role is None:
        return refused(f"{c.principal} is not a member of the council, so it cannot review")
    return passed(f"{c.principal} is seated as {role}")


@guard
def rejections_threshold_v3(c: Context) -> Verdict:
    """Reads the verdicts and the settings approval_threshold and council_review; refuses unless an operator or enough
    members have rejected a task. If reviews are optional, an unfinished task counts as rejected."""
    review, tasks = _review(c), c.regions.execution.tasks
    rejected = sorted(name for name, task in tasks.entries() if review.is_rejected(task))
    if not rejected:
        closest = max(tasks, key=lambda name: review.count(tasks[name], REJECT))
        return refused(f"no task is rejected yet: {review.tally(closest, tasks[closest], REJECT)}")
    return passed(f"rejected are {', '.join(rejected[:8])}{' and others' if len(rejected) > 8 else ''}")


@guard
def approvals_threshold_v3(c: Context) -> Verdict:
    """Reads the verdicts and the settings approval_threshold and council_review; refuses unless an operator or enough
    members have approved each task. If reviews are optional, a finished task that nobody has rejected passes too."""
    review, tasks = _review(c), c.regions.execution.tasks
    lacking = [name for name, task in tasks.entries() if not review.is_approved(task)]
    if lacking:
        first = min(lacking)
        tally = review.tally(first, tasks[first], APPROVE)
        return refused(f"{len(lacking)} of {len(tasks)} tasks need more approvals: {tally}")
    unreviewed = sum(not review.has_verdict(task) for _, task in tasks.entries())
    if unreviewed:
        return passed(f"nobody reviewed {unreviewed} of {len(tasks)} tasks, since council_review is optional")
    return passed(f"each of {len(tasks)} tasks has the approvals it needs")


@effect
def record_approval_v2(c: Context) -> Mapping[str, Any]:
    """Record the reviewer's latest verdict on each named task. An operator's verdict replaces that of any operator."""
    execution, is_operator = _in_window(c), signed_by_operator(c)
    verdict, seats = Review(c.inputs.verdict, c.inputs.reason, by_operator=is_operator or UNSET), _seats(c)
    changed = []
    for name in c.inputs.tasks:
        task = execution.tasks[name]
        kept = {
            principal: earlier
            for principal, earlier in task.verdicts.items()
            if not is_operator or (principal in seats and not earlier.by_operator)
        }
        changed.append((name, replace(task, verdicts={**kept, c.principal: verdict})))
    return {"execution": replace(execution, tasks=execution.tasks.update(changed))}


@effect
def reopen_rejected_v3(c: Context) -> Mapping[str, Any]:
    """Open the rejected tasks again, and keep the reasons. If such a task was still claimed, its result counts as a
    late one. The other tasks keep an operator's approval, and lose the members' verdicts."""
    execution, review = _in_window(c), _review(c)
    changed = []
    for name, task in execution.tasks.entries():
        if review.is_rejected(task):
            reasons = tuple(each.reason for _, each in sorted(task.verdicts.items()) if each.verdict == REJECT)
            rejections = (*task.rejections, *reasons)[-limits.REJECTIONS_KEPT :]
            last_owner = task.owner if task.state == "CLAIMED" else task.last_owner
            reopened = replace(task, verdicts={}, rejections=rejections, last_owner=last_owner, **_reopened(task))
            changed.append((name, reopened))
        elif task.verdicts:
            kept = {principal: each for principal, each in task.verdicts.items() if each.by_operator}
            changed.append((name, replace(task, verdicts=kept)))
    return {"execution": replace(execution, tasks=execution.tasks.update(changed))}


def _review(c: Context) -> CouncilReview:
    return CouncilReview(c.project, c.regions, c.registry)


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


# --- reverb -----------------------------------------------------------------------------------------------------------


@guard
def artifact_hashes(c: Context) -> Verdict:
    """Reads the plan and its submissions; refuses artifacts of another plan, or a submission without a new artifact."""
    held = c.regions.execution
    if held.plan is None or c.inputs.plan_hash != held.plan.plan_hash:
        locked = held.plan.plan_hash if held.plan else "(none)"
        return refused(f"the artifacts belong to plan {c.inputs.plan_hash}, but the locked plan is {locked}")
    earlier = [each.artifacts for each in held.submissions if _is_of(each, held)]
    new = [artifact for artifact in c.inputs.artifacts if not any(artifact in artifacts for artifacts in earlier)]
    if not new:
        return refused("all of these artifacts were already submitted in this window")
    return passed(f"{len(new)} artifacts of plan {c.inputs.plan_hash} are new")


@guard
def new_window(c: Context) -> Verdict:
    """Reads the current time window; refuses if it is unknown, or if it is the one in which the project last worked."""
    opening = windows.renewed(c.window_id, c.regions.execution.active_window_id, c.registry, c.now_ms)
    return Verdict(opening.ok, (opening.reason,), opening.facts)


@effect
def record_submission(c: Context) -> Mapping[str, Any]:
    """Record the artifacts, the plan and the window of the submission."""
    held = _in_window(c)
    submitted = Submission(c.inputs.plan_hash, held.active_window_id, c.inputs.artifacts, c.principal)
    return {"execution": replace(held, submissions=(*held.submissions, submitted)[-limits.SUBMISSIONS_KEPT :])}


@effect
def next_window(c: Context) -> Mapping[str, Any]:
    """Remove the finished plan. The active window stays until work begins in another."""
    held = c.regions.execution
    done = () if held.plan is None else (held.plan.plan_hash,)
    history = (*held.history, *done)[-limits.HISTORY_KEPT :]
    return {"execution": replace(held, plan=None, tasks=MerkleMap(), history=history)}


@effect
def next_window_v2(c: Context) -> Mapping[str, Any]:
    """End the cycle, and move its tasks to the results. The active window stays until work begins in another."""
    execution = c.regions.execution
    assert execution.plan is not None, "REVERB has a plan"
    history = (*execution.history, execution.plan.plan_hash)[-limits.HISTORY_KEPT :]
    ended = replace(execution, plan=None, tasks=MerkleMap(), history=history)
    return {"execution": ended, "results": _with_finished_tasks(c, delivered=True)}


# --- shared -----------------------------------------------------------------------------------------------------------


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


def _task(c: Context, name: str) -> Task | None:
    return c.regions.execution.tasks.get(name)


def _unknown(name: str) -> str:
    return f"the plan has no task {name}"


def _is_of(submission: Submission, held: Execution) -> bool:
    plan_hash = held.plan.plan_hash if held.plan else ""
    return submission.plan_hash == plan_hash and submission.window_id == held.active_window_id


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


def _is_past(c: Context, beat: int, ms: int) -> bool:
    return (0 < beat <= windows.beat_index(c.registry)) or (0 < ms <= c.now_ms)


def _limit(beat: int, ms: int) -> str:
    bounds = [f"beat {beat}"] if beat else []
    bounds += [time_text(min(ms, limits.HLC_MS_MAX))] if ms else []
    return " or ".join(bounds)
