"""WHOOSH's routes for tasks: list, claim, complete, review. Ids are `<project>.<task>`.

A project's tasks are those on its board, which any agent may take, those of a plan that its council has locked, and
the finished tasks of its earlier plans.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, NamedTuple

from aiohttp import web

from cluster.agents.policy.plans.goals import PRIORITIES
from cluster.http import responses
from cluster.http.request import NODE, context_of
from cluster.http.whoosh import adapter, agents, reading, results
from cluster.http.whoosh.adapter import AlreadyDone, Call, Decision, Generation, Intent
from cluster.http.whoosh.results import Ending, Result
from cluster.node.indexes import STATUS, AnyTask, TasksByStatus
from cluster.node.node import Node
from cluster.providers import lenient
from cluster.providers.whoosh_settings import council_address
from swoosh import limits, removed_tasks
from swoosh.errors import Malformed
from swoosh.hashing import is_commit, names_result
from swoosh.hlc import time_text
from swoosh.outcome import Code
from swoosh.state import AttemptOutcome, BoardTask, FinishedTask, Project, ProjectRegions, Task, as_project

IntentForTask = Callable[[Call, Project, "Found", Task | BoardTask, Generation], Decision]
TASKS = web.AppKey("tasks_by_status", TasksByStatus)
CYCLES_SEARCHED = 64
LEASE_MS = 24 * 3600 * 1000
"""How long a claim lasts. The cluster gives a task back before, once its agent counts as gone."""


class Found(NamedTuple):
    """A task, and its project's state when the task was found."""

    project: str
    name: str
    regions: ProjectRegions


# --- reads ------------------------------------------------------------------------------------------------------------


@reading.reader
async def get_tasks(request: web.Request) -> web.Response:
    """All tasks, sorted by project and name, optionally filtered by `status`, `limit` and `offset`.

    Agents look for work with the status `open`, so it selects only what can be claimed now. Tasks that were
    removed after the retention period are only counted.
    """
    wanted = request.query.get("status", "")
    if wanted and wanted not in STATUS.values():
        words = ", ".join(dict.fromkeys(STATUS.values()))
        raise Malformed(f"status: expected {words}, got {wanted[:40]!r}")
    index = request.app[TASKS]
    await index.refresh()
    keys, counts = reading.page(request, index.by_status[wanted] if wanted else index.all)
    shown = [view(key.project, index.regions(key.project), key.name, index.get_task(key)) for key in keys]
    return responses.ok({"tasks": shown, **counts, **({"removed": index.removed} if index.removed else {})})


@reading.reader
async def get_task(request: web.Request) -> web.Response:
    """One task."""
    found = find(request.app[NODE], request.match_info["id"])
    if found is None:
        return unknown(request.match_info["id"])
    context_of(request).project = found.project
    task = _task(found.regions, found.name)
    assert task is not None, "it was just found"
    return responses.ok(view(found.project, found.regions, found.name, task))


def view(project_id: str, regions: ProjectRegions, name: str, task: AnyTask) -> dict[str, Any]:
    """A task in WHOOSH's format."""
    if isinstance(task, FinishedTask):
        ended = {"cycle": task.cycle, "delivered": task.delivered, "finished_at": time_text(task.since_ms)}
        return view(project_id, regions, name, task.task) | ended
    status, result = STATUS[task.state], task.note if isinstance(task, BoardTask) else task.result
    shown: dict[str, Any] = {
        "id": f"{project_id}.{name}",
        "title": task.title,
        "description": task.title,
        "status": status,
        "priority": "normal",
        "repository": regions.meta.repository,
        "project_id": project_id,
        "issue_url": None,
        "labels": [],
        "created_at": None,
        "claimed_by": reading.agent(task.owner) or None,
        "evidence": next(iter(_results(task)), None),
        "result": result if result and status == "completed" else None,
        "reason": None,
        "ucxl_address": council_address(project_id, task=name),
    }
    if isinstance(task, Task):
        return shown | {"cycle": regions.cycle, "reason": _last_reason(task.rejections, task.state)}
    if task.removed:
        return shown | {"description": removed_tasks.removal_text(name, task), **removal(task)}
    return shown | _of_board(task)


def removal(task: BoardTask) -> dict[str, Any]:
    """The fields that say that a task was removed after the retention period, and how it had ended."""
    ended = {"outcome": removed_tasks.outcome(task), "finished_at": time_text(task.since_ms)}
    return {"removed": True, **ended} if task.removed else {}


def _of_board(task: BoardTask) -> dict[str, Any]:
    """The fields for which the tasks of a council's plan have no values."""
    issue = task.issue
    return {
        "description": task.text or task.title,
        "priority": (issue and issue.priority) or PRIORITIES[task.effective_priority],
        "issue_url": task.source or None,
        "labels": list(issue.labels if issue else task.labels or ()),
        "created_at": time_text(issue.added_ms) if issue else None,
        "reason": _last_reason(task.reasons, task.state),
    }


def _last_reason(reasons: Sequence[str], state: str) -> str | None:
    """Why the task was last opened again, unless it has been completed since."""
    return reasons[-1] if reasons and STATUS[state] != "completed" else None


def find(node: Node, named: str) -> Found | None:
    """Find a task by its id. Project and task names may both contain dots, so the first split that names a task counts.

    Each attempt reads from the store, so ids that are too long are rejected first.
    """
    if len(named) > limits.PROJECT_ID_CHARS_MAX + 1 + limits.NAME_CHARS_MAX:
        return None
    for position, letter in enumerate(named):
        if letter == "." and (project := reading.find(node, named[:position])) is not None:
            assert isinstance(project.regions, ProjectRegions)
            if _task(project.regions, named[position + 1 :]) is not None:
                return Found(project.id, named[position + 1 :], project.regions)
    return None


def _task(regions: ProjectRegions, name: str) -> AnyTask | None:
    return regions.execution.tasks.get(name) or regions.tasks.entries.get(name) or regions.results.entries.get(name)


def unknown(named: str) -> web.Response:
    """The answer if there is no such task."""
    to_do = "Choose a task from GET /api/v1/tasks. A council's unfinished tasks end when an operator drops its plan."
    return responses.refuse(Code.NOT_FOUND, f"there is no task {named[:120]}", help=to_do)


# --- work -------------------------------------------------------------------------------------------------------------


async def post_claim(request: web.Request) -> web.Response:
    """TASK_CLAIMED or EXECUTION_TASK_CLAIMED: 200 also if the agent already has the task, 409 if another has it, 404 if
    unknown."""
    return await _of_task(request, _claim, usual_state="OPEN")


async def post_complete(request: web.Request) -> web.Response:
    """TASK_DONE or EXECUTION_TASK_COMPLETED, or their forms for a late result. If the agent says that it has failed or
    gives the task back, TASK_RETURNED or EXECUTION_TASK_RELEASED."""
    return await _of_task(request, partial(_ended, request.app[NODE]), usual_state="CLAIMED")


async def post_review(request: web.Request) -> web.Response:
    """TASK_JUDGED or EXECUTION_APPROVAL_RECORDED, by an agent that did not do the task itself.

    WHOOSH had no such route. Agents that do not know it need the setting council_review, or an operator's verdict.
    """
    return await _of_task(request, _review, usual_state="DONE")


async def _of_task(request: web.Request, intent: IntentForTask, *, usual_state: str) -> web.Response:
    """A step for a task of a board names the task's hash. So if this node has the task in the state in which such a
    request usually finds it, the step is proposed without a linearizable read, which saves a round trip."""
    call = await adapter.read_for_agent(request)
    node, named = request.app[NODE], request.match_info["id"]
    found = find(node, named)
    seen = found and _task(found.regions, found.name)
    is_usual = isinstance(seen, BoardTask) and seen.state == usual_state and agents.is_noted(node, call)
    if not is_usual:
        if (failed := await agents.note_request(request, call)) is not None:
            return failed
        found = find(node, named)
    if found is None:
        return unknown(named)

    def of(project: Project) -> Decision:
        assert isinstance(project.regions, ProjectRegions)
        task = _task(project.regions, found.name)
        if isinstance(task, BoardTask) and task.removed:
            to_do = "Do not try again: a removed task never changes."
            return responses.conflict(removed_tasks.refusal_text(found.name, task), retryable=False, help=to_do)
        if task is None:
            return unknown(named)
        if not isinstance(task, FinishedTask):
            return intent(call, project, found, task, _generation(project, task))
        match intent(call, project, found, task.task, _generation(project, task)):
            case AlreadyDone() as repeat:
                return repeat
            case Intent(says=says, repeats=repeats):
                if (first := adapter.first_answer(request, call, project.id, AlreadyDone(says, repeats))) is not None:
                    return first
            case _:
                pass
        reason = f"task {found.name} is finished, and its plan has ended"
        return responses.conflict(reason, retryable=False, help="Choose a task from GET /api/v1/tasks?status=open.")

    return await adapter.propose(request, call, found.project, of, is_current=not is_usual, optimistic=is_usual)


def _claim(call: Call, project: Project, found: Found, task: Task | BoardTask, generation: Generation) -> Decision:
    says = _says(found, call, "claimed")
    if task.state != "OPEN" and task.owner == call.principal:
        claimed_in = ("board", task.claims - 1) if isinstance(task, BoardTask) else generation
        return AlreadyDone({**says, "status": STATUS[task.state]}, [claimed_in])
    if isinstance(task, BoardTask):
        inputs = {"task": found.name, "agent": call.agent, "lease_ms": LEASE_MS}
        return Intent("TASK_CLAIMED", inputs, generation, says=says)
    return Intent("EXECUTION_TASK_CLAIMED", {"task": found.name}, generation, says=says)


def _ended(
    node: Node, call: Call, project: Project, found: Found, task: Task | BoardTask, generation: Generation
) -> Decision:
    result = results.read(call.document, node.secret_check.scanner)
    says = {**_says(found, call, "completed"), "evidence": result.evidence, **adapter.warned(result.warnings)}
    if STATUS[task.state] == "completed" and task.owner == call.principal and result.evidence in _results(task):
        return AlreadyDone(says, [generation])
    if result.ending is not Ending.COMPLETED:
        return _given_back(call, project, found, task, generation, result)
    inputs = {"task": found.name}
    is_late = node.chart.keeps_whoosh_details and _is_late(call, task, result)
    if isinstance(task, BoardTask):
        inputs |= {"commit" if is_commit(result.evidence) else "evidence": result.evidence, "note": result.text}
        return Intent("TASK_DONE_LATE" if is_late else "TASK_DONE", inputs, generation, says=says)
    inputs["evidence"] = result.evidence
    if node.chart.keeps_whoosh_details:
        inputs["result"] = result.text
    elif result.text:
        says |= adapter.warned(["result: its text is not kept until an admin runs `swoosh upgrade activate`"])
    transition = "EXECUTION_TASK_COMPLETED_LATE" if is_late else "EXECUTION_TASK_COMPLETED"
    holds_it = call.principal == (task.owner if task.state == "CLAIMED" else task.last_owner)
    repeats = () if holds_it else _generations_in_earlier_cycles(project, found.name)
    return Intent(transition, inputs, generation, repeats, says=says)


def _generations_in_earlier_cycles(project: Project, name: str) -> tuple[Generation, ...]:
    """The generations of the finished tasks that had this id before, whose results an agent may still repeat."""
    regions = as_project(project.regions)
    cycles = range(regions.cycle - 1, max(0, regions.cycle - 1 - CYCLES_SEARCHED), -1)
    earlier = filter(None, (regions.results.entries.get(f"{name}@{cycle}") for cycle in cycles))
    return tuple(_generation(project, task) for task in earlier)


def _is_late(call: Call, task: Task | BoardTask, result: Result) -> bool:
    """Whether the task is open after this agent's claim. A result that was turned down does not count a second time."""
    if task.state != "OPEN":
        return False
    if isinstance(task, Task):
        return task.last_owner == call.principal
    last = task.ended_claim
    if last is None or last.owner != call.principal:
        return False
    return last.outcome == AttemptOutcome.INTERRUPTED or result.evidence not in _results(task)


def _given_back(
    call: Call, project: Project, found: Found, task: Task | BoardTask, generation: Generation, result: Result
) -> Decision:
    """Open the task again. If the agent's claim is over already, there is nothing to do."""
    says = {**_says(found, call, "open"), "claimed_by": None, "evidence": None, **adapter.warned(result.warnings)}
    has_it = task.owner == call.principal
    owners = [task.last_owner] if isinstance(task, Task) else [each.owner for each in task.attempts or ()]
    if not has_it and call.principal in owners:
        now = {"status": STATUS[task.state], "claimed_by": reading.agent(task.owner) or None}
        return AlreadyDone(says | now, _generations_of_claims(call, task, generation))
    if isinstance(task, Task):
        before = () if has_it else tuple(_generations_of_claims(call, task, generation))
        return Intent("EXECUTION_TASK_RELEASED", {"task": found.name}, generation, repeats=before, says=says)
    has_failed = result.ending is Ending.FAILED
    if has_failed:
        says["status"] = _status_after_failure(project, task)
    reason = result.text or f"{call.agent} {'has failed' if has_failed else 'gave it back'}"
    return Intent("TASK_RETURNED", {"task": found.name, "reason": reason, "failed": has_failed}, generation, says=says)


def _review(call: Call, project: Project, found: Found, task: Task | BoardTask, generation: Generation) -> Decision:
    verdict = lenient.get_text(call.document, "verdict", "decision", max_chars=limits.NAME_CHARS_MAX).lower()
    reason = lenient.get_text(call.document, "reason", "comment")
    says = {**_says(found, call, STATUS[task.state]), "claimed_by": reading.agent(task.owner), "verdict": verdict}
    given = task.verdicts.get(call.principal)
    if given is not None and (given.verdict, given.reason) == (verdict, reason):
        in_plan = ((*generation, epoch) for epoch in adapter.epochs_before(project, "Execution"))
        return AlreadyDone(says, [generation] if isinstance(task, BoardTask) else in_plan)
    read, results = lenient.get_text(call.document, "commit", "evidence"), _results(task)
    if read and not any(names_result(read, result) for result in results):
        return responses.conflict(f"the result is now {' '.join(results)}, not {read[:80]}; read it and judge again")
    if isinstance(task, BoardTask):
        inputs = {"task": found.name, "commit": task.commit or task.evidence, "verdict": verdict, "reason": reason}
        if verdict == "reject":
            says |= {"status": _status_after_failure(project, task), "claimed_by": ""}
        return Intent("TASK_JUDGED", inputs, generation, says=says)
    epoch = project.regions.epoch.get("Execution", 0)
    named = {"verdict": verdict, "tasks": [found.name], "reason": reason}
    return Intent("EXECUTION_APPROVAL_RECORDED", named, (*generation, epoch), says=says)


def _status_after_failure(project: Project, task: BoardTask) -> str:
    is_last_try = task.failures + 1 >= as_project(project.regions).tasks.rules.tries
    return STATUS["STUCK" if is_last_try else "OPEN"]


def _results(task: Task | BoardTask) -> tuple[str, ...]:
    """What its agent has handed in."""
    return tuple(filter(None, (task.evidence, task.commit if isinstance(task, BoardTask) else "")))


def _generation(project: Project, task: AnyTask) -> Generation:
    """How often the task was claimed on its board, or the plan and how often the task was released under it.

    The same plan may be locked again in a later cycle, so a plan that statechart 7 has locked also has its cycle.
    """
    if isinstance(task, BoardTask):
        return ("board", task.claims)
    if isinstance(task, FinishedTask):
        return (task.plan_hash, task.task.releases, task.cycle)
    regions = as_project(project.regions)
    plan_hash = "" if regions.execution.plan is None else regions.execution.plan.plan_hash
    return (plan_hash, task.releases, regions.cycle) if "Results" in regions.epoch else (plan_hash, task.releases)


def _generations_of_claims(call: Call, task: Task | BoardTask, present: Generation) -> list[Generation]:
    """The generations of the agent's claims that have ended, newest first. A plan's task remembers only the last."""
    if isinstance(task, BoardTask):
        return [("board", each.number) for each in reversed(task.attempts or ()) if each.owner == call.principal]
    plan_hash, _, *cycle = present
    return [(plan_hash, task.releases - 1, *cycle)]


def _says(found: Found, call: Call, status: str) -> dict[str, Any]:
    return {
        "id": f"{found.project}.{found.name}",
        "task_id": f"{found.project}.{found.name}",
        "project_id": found.project,
        "status": status,
        "claimed_by": call.agent,
        "ucxl_address": council_address(found.project, call.agent, task=found.name),
    }
