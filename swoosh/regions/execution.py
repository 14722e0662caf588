"""Runs a council's cycle PLAN → WORK → REVIEW → REVERB → PLAN, once per window (Brief §4, §6, §11).

A plan is locked to three hashes: content, council, environment. If one of them changes, work under the plan is refused
(``pins_hold``) until an operator drops the plan. Running work therefore never sees another index, council or
environment.

Each task is reviewed separately; ``swoosh.council_review`` says whose verdicts decide it. When a plan ends, its
finished tasks move to the region ``results``. A council that works on the board has the steps of ``cycles`` instead.
"""

from collections.abc import Mapping
from typing import Annotated, Any, Protocol

from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import limits, windows
from swoosh.board_council import record_cycle_result
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.council_review import APPROVE, REJECT, CouncilReview
from swoosh.guards import is_revoked, signed_by_operator
from swoosh.hlc import format_timestamp
from swoosh.inputs import (
    Address,
    Agreement,
    Count,
    HasTask,
    Inputs,
    OptionalText,
    TaskName,
    Text,
    check_distinct,
    check_hashes,
    check_names,
)
from swoosh.late_copies import append_rejected_result, get_step_time, may_replace_result
from swoosh.member_submissions import add_submission_to_plan, list_unplanned_submissions
from swoosh.merkle import MerkleMap
from swoosh.state import CouncilResultsRegion, CycleOutcome, Execution, FinishedTask, Plan, SlurpSubmission, Task
from swoosh.state import Verdict as Review

DurationMs = Annotated[int, Meta(ge=0, le=limits.DURATION_MS_MAX)]

# --- inputs -----------------------------------------------------------------------------------------------------------


@inputs
class PlanLock(Agreement, frozen=True):
    """Gives a plan with its tasks, and the hashes that it is based on.

    The plan and each claim can have a time limit in beats and one in milliseconds. The limit that ends first counts.
    """

    plan_hash: str
    """A hash of your choice that identifies the plan: ``sha256-`` and 64 lower-case hex digits. SWOOSH's worker uses
    ``H("plan", tasks)`` (docs/reference/hashes.md)."""
    tasks: Annotated[dict[str, Text], Meta(min_length=1, max_length=limits.TASKS_MAX)]
    """Maps each task's id to its title, both of your choice. An id has 1 to 128 printable ASCII characters without
    spaces."""
    plan_beats: Count = 0
    """After how many beats, counted from the newest one received, you let the review begin with unfinished tasks. 0
    means no limit."""
    plan_ms: DurationMs = 0
    """After how many milliseconds, counted from this log entry's time stamp, you let the review begin with unfinished
    tasks. 0 means no limit."""
    claim_beats: Count = 0
    """How many beats you let each claim last, from the newest beat when it is made. 0 means no limit."""
    claim_ms: DurationMs = 0
    """How many milliseconds you let each claim last, from its log entry's time stamp. 0 means no limit."""

    def __post_init__(self) -> None:
        Agreement.__post_init__(self)
        check_hashes("plan_hash", self.plan_hash)
        check_names("tasks", *self.tasks)


@inputs
class TaskResult(Inputs, frozen=True):
    """Names the task that is done, and gives the address of the evidence and the text of the result."""

    task: str
    """The id of the task that you claimed: a key of ``Execution.Tasks``."""
    evidence: Address
    """An address of your choice at which reviewers find the result, such as a ``ucxl://`` address."""
    result: OptionalText = ""
    """The result, as free text. Empty means none."""

    def __post_init__(self) -> None:
        check_names("task", self.task)


@inputs
class Approval(Inputs, frozen=True):
    """Gives one verdict on tasks of the council's plan."""

    verdict: str
    """Your verdict on all the named tasks: ``approve`` or ``reject``."""
    tasks: Annotated[tuple[str, ...], Meta(min_length=1, max_length=limits.TASKS_MAX)]
    """Distinct keys of ``Execution.Tasks``, none of them your own task. Only ``DONE`` tasks can be approved."""
    reason: OptionalText = ""
    """The reason for your verdict, as free text. A rejection requires one."""

    def __post_init__(self) -> None:
        if self.verdict not in (APPROVE, REJECT):
            raise ValueError(f"verdict: expected {APPROVE} or {REJECT}, got {self.verdict[:40]!r}")
        if self.verdict == REJECT and not self.reason:
            raise ValueError("reason: say why you reject the tasks")
        check_names("tasks", *self.tasks)
        check_distinct("tasks", self.tasks)


@inputs
class Artifacts(Inputs, frozen=True):
    """Lists the hashes of the artifacts that were made under the plan."""

    plan_hash: str
    """The hash of the locked plan. Copy it from ``Execution.Plan.PlanHash``."""
    artifacts: Annotated[tuple[str, ...], Meta(min_length=1, max_length=limits.ARTIFACTS_MAX)]
    """Distinct hashes that you compute of the artifacts, in any way: ``sha256-`` and 64 lower-case hex digits. At least
    one must be new for this plan and window."""

    def __post_init__(self) -> None:
        check_hashes("plan_hash", self.plan_hash)
        check_hashes("artifacts", *self.artifacts)
        check_distinct("artifacts", self.artifacts)


# --- plan -------------------------------------------------------------------------------------------------------------


@guard
def pins_hold(c: Context[object]) -> Verdict:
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
def begin_execution(c: Context[object]) -> Mapping[str, Any]:
    """Record the time window in which the project's execution begins."""
    return {"execution": _set_active_window(c)}


@effect
def lock_plan(c: Context[PlanLock]) -> Mapping[str, Any]:
    """Record the plan, with the hashes of the content, members and environment that it is based on, and open all
    its tasks. If a finished task of an earlier plan has the same id as a new task, rename the finished task to
    ID@CYCLE. Members' results that have waited for a plan become finished tasks of this one.
    """
    sent, beat = c.inputs, windows.beat_index(c.registry)
    plan = Plan(
        plan_hash=sent.plan_hash,
        content_hash=sent.content_hash,
        member_set_hash=sent.member_set_hash,
        environment_hash=sent.environment_hash,
        window_id=c.window_id,
        deadline_beat=_compute_deadline(beat, sent.plan_beats),
        deadline_ms=_compute_deadline(c.now_ms, sent.plan_ms),
        claim_beats=sent.claim_beats,
        claim_ms=sent.claim_ms,
    )
    tasks = MerkleMap({name: Task(title, since_ms=get_step_time(c)) for name, title in sent.tasks.items()})
    results = _rename_clashing_finished_tasks(c.regions.results, tasks)
    execution = replace(_set_active_window(c), plan=plan, tasks=tasks, member_submissions=UNSET)
    for submission in list_unplanned_submissions(c.regions.execution):
        execution = add_submission_to_plan(execution, c.regions.council, submission)
    return {"execution": execution, "results": results}


def _rename_clashing_finished_tasks(results: CouncilResultsRegion, tasks: MerkleMap[Task]) -> CouncilResultsRegion:
    """Return a copy of ``results`` in which each finished task that has the same id as one of ``tasks`` is renamed
    to ``ID@CYCLE``.
    """
    entries = results.entries
    for name in tasks:
        if (finished := entries.get(name)) is not None:
            renamed = name
            while renamed in entries or renamed in tasks:
                renamed += f"@{finished.cycle}"
            entries = entries.without_key(name).set(renamed, finished)
    return replace(results, entries=entries)


def _move_finished_tasks_to_results(c: Context[object], *, delivered: bool) -> CouncilResultsRegion:
    """Add the finished tasks of a council's plan to the region ``results`` when the plan ends, and return that region.

    ``delivered`` says whether the plan was delivered or dropped.
    """
    execution, cycle = c.regions.execution, c.regions.cycle
    assert execution.plan is not None, "every phase in which a plan can end has one"
    # Names can clash if an older statechart has locked the plan.
    results = _rename_clashing_finished_tasks(c.regions.results, execution.tasks)
    finished = (
        (name, FinishedTask(task, cycle, execution.plan.plan_hash, delivered, c.now_ms))
        for name, task in execution.tasks.entries()
        if task.state == "DONE"
    )
    return replace(results, entries=results.entries.update(finished), cycles=cycle)


@effect
def drop_plan(c: Context[object]) -> Mapping[str, Any]:
    """Remove the plan and its unfinished tasks. Finished tasks, tasks of the board and earlier submissions stay."""
    execution = replace(c.regions.execution, plan=None, tasks=MerkleMap())
    if c.regions.council.board:
        return {"execution": execution, "results": record_cycle_result(c.regions, CycleOutcome.DROPPED, c.now_ms)}
    return {"execution": execution, "results": _move_finished_tasks_to_results(c, delivered=False)}


# --- work -------------------------------------------------------------------------------------------------------------


@guard
def task_open(c: Context[TaskName]) -> Verdict:
    """Reads the task; refuses one that is unknown, claimed or done."""
    task = _find_plan_task(c, c.inputs.task)
    if task is None:
        return refused(_describe_unknown_task(c.inputs.task))
    if task.state == "OPEN" or (task.state == "CLAIMED" and is_revoked(c, task.owner)):
        return passed(f"task {c.inputs.task} is open")
    return refused(f"task {c.inputs.task} is already {task.state} by {task.owner}; choose an open one")


@guard
def agent_seated(c: Context[object]) -> Verdict:
    """Reads the members; refuses a signer that is not a member of the council."""
    role = _get_roles_by_principal(c).get(c.principal)
    if role is None:
        return refused(f"{c.principal} is not a member of the council")
    return passed(f"{c.principal} is seated as {role}")


@guard
def task_owner(c: Context[HasTask]) -> Verdict:
    """Reads the task; refuses anyone but its owner. After the claim expires, the owner may still finish the task until
    it is released."""
    task = _find_plan_task(c, c.inputs.task)
    if task is None:
        return refused(_describe_unknown_task(c.inputs.task))
    if task.state != "CLAIMED" or task.owner != c.principal:
        return refused(f"task {c.inputs.task} is {task.state}; only the member who has claimed it can complete it")
    return passed(f"{c.principal} claimed task {c.inputs.task}")


@guard
def task_owner_expired_or_operator(c: Context[TaskName]) -> Verdict:
    """Reads the claim and the time; refuses unless the owner or an operator signs, or the claim has expired."""
    task = _find_plan_task(c, c.inputs.task)
    if task is None:
        return refused(_describe_unknown_task(c.inputs.task))
    if task.state != "CLAIMED":
        return refused(f"task {c.inputs.task} is {task.state}; only a claimed task can be released")
    if task.owner == c.principal:
        return passed("the owner gives it back")
    if signed_by_operator(c):
        return passed("an operator frees it")
    if is_revoked(c, task.owner):
        return passed(f"its owner {task.owner} was revoked")
    if _is_deadline_past(c, task.expires_beat, task.expires_ms):
        return passed("its claim ran out")
    until = _describe_deadline(task.expires_beat, task.expires_ms) or "its owner or an operator releases it"
    return refused(f"{task.owner} has claimed task {c.inputs.task} until {until}")


@guard
def task_owned_last(c: Context[TaskResult]) -> Verdict:
    """Reads the task; refuses unless it is open, and the claim that was released last was that of this member. A result
    that only repeats a rejected one may be replaced too."""
    name, task = c.inputs.task, _find_plan_task(c, c.inputs.task)
    if task is None:
        return refused(_describe_unknown_task(name))
    if may_replace_result(task, c.principal, c.inputs.evidence, c.inputs.result):
        return passed(f"the present result of task {name} only repeats a rejected one")
    if task.state != "OPEN" or task.last_owner != c.principal:
        return refused(f"task {name} is {task.state}; a late result counts only if it is open and you claimed it last")
    return passed(f"{c.principal} claimed task {name} last")


@effect
def claim_task(c: Context[TaskName]) -> Mapping[str, Any]:
    """Record the member's claim to the task, which expires after the plan's time limit for claims.

    A late result from the task's previous owner no longer counts.
    """
    plan = c.regions.execution.plan
    assert plan is not None, "pins_hold has seen it"
    changes = {
        "state": "CLAIMED",
        "owner": c.principal,
        "last_owner": UNSET,
        "expires_beat": _compute_deadline(windows.beat_index(c.registry), plan.claim_beats),
        "expires_ms": _compute_deadline(c.now_ms, plan.claim_ms),
        "since_ms": get_step_time(c),
        "claimed_ms": get_step_time(c),
    }
    return {"execution": _replace_task_fields(_set_active_window(c), c.inputs.task, changes)}


@effect
def complete_task(c: Context[TaskResult]) -> Mapping[str, Any]:
    """Record that the task is done, with its evidence and the text of its result. Verdicts that were given while it had
    no result are removed."""
    done = {"state": "DONE", "owner": c.principal, "last_owner": UNSET, "expires_beat": 0, "expires_ms": 0}
    result: dict[str, object] = {"evidence": c.inputs.evidence, "result": c.inputs.result or UNSET, "verdicts": {}}
    changes = {**done, **result, "result_report": c.report, "since_ms": get_step_time(c)}
    return {"execution": _replace_task_fields(c.regions.execution, c.inputs.task, changes)}


@effect
def release_task(c: Context[TaskName]) -> Mapping[str, Any]:
    """Reopen the task, and record its last owner, because a late result from that owner may still count."""
    execution, name = c.regions.execution, c.inputs.task
    task = execution.tasks[name]
    changes = {
        **_build_reopened_task_fields(c, task),
        "last_owner": task.owner,
        "reason_report": c.report or task.reason_report,
    }
    return {"execution": _replace_task_fields(execution, name, changes)}


# --- review -----------------------------------------------------------------------------------------------------------


@guard
def tasks_done_or_deadline(c: Context[object]) -> Verdict:
    """Reads the tasks and the time; refuses while tasks are unfinished and the plan's deadline has not passed."""
    held = c.regions.execution
    undone = sorted(name for name, task in held.tasks.items() if task.state != "DONE")
    if not undone:
        return passed(f"all {len(held.tasks)} tasks are done")
    beat, ms = (held.plan.deadline_beat, held.plan.deadline_ms) if held.plan else (0, 0)
    if _is_deadline_past(c, beat, ms):
        return passed(f"the plan's time is over; {len(undone)} tasks are not done")
    until = _describe_deadline(beat, ms)
    or_wait = f", or wait for the plan's deadline at {until}" if until else ""
    return refused(f"{len(undone)} of {len(held.tasks)} tasks are not done: finish {undone[0]} and the rest{or_wait}")


@guard
def tasks_named(c: Context[Approval]) -> Verdict:
    """Reads the tasks; refuses a verdict on an unknown task, and approval of one that is not done."""
    faults = []
    for name in c.inputs.tasks:
        task = _find_plan_task(c, name)
        if task is None:
            faults.append(_describe_unknown_task(name))
        elif c.inputs.verdict == APPROVE and task.state != "DONE":
            faults.append(f"task {name} is {task.state}; only a finished task can be approved")
    return refused(*faults) if faults else passed(f"{len(c.inputs.tasks)} tasks of the plan are named")


@guard
def not_own_work(c: Context[Approval]) -> Verdict:
    """Reads the owners of the named tasks; refuses a verdict on the signer's own task."""
    named = ((name, _find_plan_task(c, name)) for name in c.inputs.tasks)
    own = [name for name, task in named if task is not None and task.owner == c.principal]
    if own:
        return refused(f"{c.principal} cannot review its own task {own[0]}; another member must")
    return passed("none of the tasks is the reviewer's own work")


@effect
def open_review(c: Context[object]) -> Mapping[str, Any]:
    """Record the window of the review."""
    return {"execution": _set_active_window(c)}


@effect
def accept_work(c: Context[object]) -> Mapping[str, Any]:
    """Record the beat at which the work was accepted."""
    return {"execution": _set_active_window(c)}


@guard
def reviewer(c: Context[object]) -> Verdict:
    """Reads the members whose keys are not revoked; refuses unless one of them or an operator signs."""
    if signed_by_operator(c):
        return passed("an operator judges, whose verdict decides alone")
    role = _build_council_review(c).seats.get(c.principal)
    if role is None:
        return refused(f"{c.principal} is not a member of the council, so it cannot review")
    return passed(f"{c.principal} is seated as {role}")


@guard
def rejections_threshold(c: Context[object]) -> Verdict:
    """Reads the verdicts and the settings approval_threshold and council_review; refuses unless an operator or enough
    members have rejected a task. If reviews are optional, an unfinished task counts as rejected."""
    review, tasks = _build_council_review(c), c.regions.execution.tasks
    rejected = sorted(name for name, task in tasks.entries() if review.is_rejected(task))
    if not tasks:
        return refused("the plan has no tasks of its own that could be rejected")
    if not rejected:
        closest = max(tasks, key=lambda name: review.count(tasks[name], REJECT))
        return refused(f"no task is rejected yet: {review.tally(closest, tasks[closest], REJECT)}")
    return passed(f"rejected are {', '.join(rejected[:8])}{' and others' if len(rejected) > 8 else ''}")


@guard
def approvals_threshold(c: Context[object]) -> Verdict:
    """Reads the verdicts and the settings approval_threshold and council_review; refuses unless an operator or enough
    members have approved each task. If reviews are optional, a finished task that nobody has rejected passes too."""
    review, tasks = _build_council_review(c), c.regions.execution.tasks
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
def record_approval(c: Context[Approval]) -> Mapping[str, Any]:
    """Record the reviewer's latest verdict on each named task.

    An operator's verdict replaces the earlier verdicts of all operators.
    """
    execution, is_operator = _set_active_window(c), signed_by_operator(c)
    verdict, seats = (
        Review(c.inputs.verdict, c.inputs.reason, by_operator=is_operator or UNSET, report=c.report),
        _get_roles_by_principal(c),
    )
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
def reopen_rejected(c: Context[object]) -> Mapping[str, Any]:
    """Reopen the rejected tasks, and keep the reasons for their rejection.

    If a rejected task was still claimed, its owner may still send a late result.

    The tasks that were not rejected keep an operator's approval, and lose the members' verdicts.
    """
    execution, review = _set_active_window(c), _build_council_review(c)
    changed = []
    for name, task in execution.tasks.entries():
        if review.is_rejected(task):
            rejecting = [each for _, each in sorted(task.verdicts.items()) if each.verdict == REJECT]
            rejections = (*task.rejections, *(each.reason for each in rejecting))[-limits.REJECTIONS_KEPT :]
            last_owner = task.owner if task.state == "CLAIMED" else task.last_owner
            reopened = replace(
                task,
                verdicts={},
                rejections=rejections,
                reason_report=rejecting[-1].report if rejecting else task.reason_report,
                last_owner=last_owner,
                rejected_results=append_rejected_result(c, task),
                **_build_reopened_task_fields(c, task),
            )
            changed.append((name, reopened))
        elif task.verdicts:
            kept = {principal: each for principal, each in task.verdicts.items() if each.by_operator}
            changed.append((name, replace(task, verdicts=kept)))
    return {"execution": replace(execution, tasks=execution.tasks.update(changed))}


def _build_council_review(c: Context[object]) -> CouncilReview:
    return CouncilReview(c.project, c.regions, c.registry)


# --- reverb -----------------------------------------------------------------------------------------------------------


class _AnyArtifacts(Protocol):
    """Stands for every version of a plan's artifacts."""

    @property
    def plan_hash(self) -> str: ...

    @property
    def artifacts(self) -> tuple[str, ...]: ...


@guard
def artifact_hashes(c: Context[_AnyArtifacts]) -> Verdict:
    """Reads the plan and its submissions; refuses artifacts of another plan, or a submission without a new artifact."""
    held = c.regions.execution
    if held.plan is None or c.inputs.plan_hash != held.plan.plan_hash:
        locked = held.plan.plan_hash if held.plan else "(none)"
        return refused(f"the artifacts belong to plan {c.inputs.plan_hash}, but the locked plan is {locked}")
    earlier = [each.artifacts for each in held.submissions if _is_submission_in_current_cycle(each, held)]
    new = [artifact for artifact in c.inputs.artifacts if not any(artifact in artifacts for artifacts in earlier)]
    if not new:
        return refused("all of these artifacts were already submitted in this window")
    return passed(f"{len(new)} artifacts of plan {c.inputs.plan_hash} are new")


@guard
def new_window(c: Context[object]) -> Verdict:
    """Reads the current time window; refuses if it is unknown, or if it is the one in which the project last worked."""
    opening = windows.check_window_is_new(c.window_id, c.regions.execution.active_window_id, c.registry, c.now_ms)
    return Verdict(opening.ok, (opening.reason,), opening.facts)


@effect
def record_submission(c: Context[_AnyArtifacts]) -> Mapping[str, Any]:
    """Record the artifacts, the plan and the window of the submission."""
    held = _set_active_window(c)
    submitted = SlurpSubmission(c.inputs.plan_hash, held.active_window_id, c.inputs.artifacts, c.principal, c.report)
    return {"execution": replace(held, submissions=(*held.submissions, submitted)[-limits.SUBMISSIONS_KEPT :])}


@effect
def next_window(c: Context[object]) -> Mapping[str, Any]:
    """End the council's cycle, and move its finished tasks to the region ``results``.

    The project's active time window stays the same until work begins in another window.
    """
    execution = c.regions.execution
    assert execution.plan is not None, "REVERB has a plan"
    history = (*execution.history, execution.plan.plan_hash)[-limits.HISTORY_KEPT :]
    ended = replace(execution, plan=None, tasks=MerkleMap(), history=history)
    return {"execution": ended, "results": _move_finished_tasks_to_results(c, delivered=True)}


# --- shared -----------------------------------------------------------------------------------------------------------


def _set_active_window(c: Context[object]) -> Execution:
    """Return a copy of the region ``execution`` whose active time window is the one named in the proposal.

    The guard window_open has already checked that window.
    """
    return replace(c.regions.execution, active_window_id=c.window_id, beat_index=windows.beat_index(c.registry))


def _replace_task_fields(held: Execution, name: str, changes: Mapping[str, Any]) -> Execution:
    return replace(held, tasks=held.tasks.set(name, replace(held.tasks[name], **changes)))


def _build_reopened_task_fields(c: Context[object], task: Task) -> dict[str, Any]:
    """Return the field values that reopen a council's ``task``.

    They increase the task's count of releases, which distinguishes a later claim from a repeated request.
    """
    return {
        "state": "OPEN",
        "owner": "",
        "evidence": "",
        "expires_beat": 0,
        "expires_ms": 0,
        "releases": task.releases + 1,
        "since_ms": get_step_time(c),
    }


def _find_plan_task(c: Context[object], name: str) -> Task | None:
    return c.regions.execution.tasks.get(name)


def _describe_unknown_task(name: str) -> str:
    return f"the plan has no task {name}"


def _is_submission_in_current_cycle(submission: SlurpSubmission, held: Execution) -> bool:
    """Return whether ``submission`` was made under the council's current plan and in the project's active time
    window.
    """
    plan_hash = held.plan.plan_hash if held.plan else ""
    return submission.plan_hash == plan_hash and submission.window_id == held.active_window_id


def _get_roles_by_principal(c: Context[object]) -> dict[str, str]:
    """Return the role of each member, by its principal."""
    return {member.principal: member.role for member in c.regions.council.members}


def _compute_deadline(start: int, span: int) -> int:
    """Return ``start`` plus ``span``. If ``span`` is 0, return 0, which means no limit."""
    return min(start + span, limits.INTEGER_MAX) if span else 0


def _is_deadline_past(c: Context[object], beat: int, ms: int) -> bool:
    return (0 < beat <= windows.beat_index(c.registry)) or (0 < ms <= c.now_ms)


def _describe_deadline(beat: int, ms: int) -> str:
    bounds = [f"beat {beat}"] if beat else []
    bounds += [format_timestamp(min(ms, limits.HLC_MS_MAX))] if ms else []
    return " or ".join(bounds)
