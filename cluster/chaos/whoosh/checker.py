"""Compares what WHOOSH's callers were told with a cluster's records and its final state.

Read that state once the stories have ended, and no copy of a request is on its way any more.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import NamedTuple

import msgspec

from cluster.chaos.whoosh.callers import WhooshCaller
from cluster.chaos.whoosh.history import CountedRequest, RequestKind, ShownTask, WhooshFinalState, WhooshHistory
from swoosh.principal import WHOOSH_CALLER_PREFIX
from swoosh.wal import WalRecord

HOLDER_NOT_TOLD = "holder not told"
BOARD_DIFFERS = "board differs from the forge"
STATUS_UNDONE = "status undone"
UNEXPECTED_RESPONSE = "unexpected response"
_KINDS_BY_TRANSITION = {
    "TASK_CLAIMED": RequestKind.TASK_CLAIM,
    "TASK_DONE": RequestKind.RESULT,
    "TASK_DONE_LATE": RequestKind.RESULT,
    "TASK_RETURNED": RequestKind.RELEASE,
    "TASK_JUDGED": RequestKind.REVIEW,
    "COUNCIL_ROLE_CLAIMED": RequestKind.ROLE_CLAIM,
    "PROJECT_CREATED": RequestKind.COUNCIL,
    "COUNCIL_PROFILES_LOADED": RequestKind.COUNCIL,
}


class WhooshViolation(NamedTuple):
    """Describes a broken guarantee."""

    kind: str
    text: str


async def read_final_state(history: WhooshHistory, caller: WhooshCaller) -> WhooshFinalState:
    """Read the tasks, councils and agents that the history names."""
    tasks = {}
    for task_id in (*history.task_holders, *history.issues):
        tasks[task_id] = msgspec.convert(await caller.read(f"tasks/{task_id}"), ShownTask)
    seat_holders = {}
    for project in history.seat_holders:
        roles = (await caller.read(f"councils/{project}")).get("core_roles", ())
        seat_holders[project] = {each["role_name"]: each["agent_id"] for each in roles if each["agent_id"]}
    agents = (await caller.read("agents?limit=100"))["agents"] if history.statuses else ()
    return WhooshFinalState(tasks, seat_holders, {each["agent_id"]: each["status"] for each in agents})


def find_violations(
    history: WhooshHistory, records: Iterable[WalRecord], final: WhooshFinalState
) -> list[WhooshViolation]:
    """Return all violations, causes before their consequences. ``records`` are those of the stories' projects."""
    return [
        *_compare_counts(history, records),
        *_compare_holders(history, final),
        *_compare_issues(history, final),
        *_compare_statuses(history, final),
        *(WhooshViolation(UNEXPECTED_RESPONSE, text) for text in history.unexpected),
    ]


def find_other_agents(records: Iterable[WalRecord]) -> dict[str, str]:
    """Map each project in which a real agent has claimed a task to that agent. The stories' agents are named after
    their projects.
    """
    found = {}
    for record in records:
        agent = record.on_behalf_of.removeprefix(WHOOSH_CALLER_PREFIX) or record.signer
        if record.transition_name == "TASK_CLAIMED" and not agent.startswith(record.project):
            found[record.project] = agent
    return found


def _compare_counts(history: WhooshHistory, records: Iterable[WalRecord]) -> Iterator[WhooshViolation]:
    applied = Counter(filter(None, map(_identify_request, records)))
    accepted = Counter(history.accepted)
    for request in dict.fromkeys((*applied, *accepted)):
        subject = f"{request.project}.{request.task}" if request.task else request.project
        sender = request.agent or "its caller"
        text = f"{subject} has {applied[request]} in its records, but {sender} had {accepted[request]} accepted"
        if applied[request] > accepted[request]:
            yield WhooshViolation(f"{request.kind} applied too often", text)
        elif applied[request] < accepted[request]:
            yield WhooshViolation(f"{request.kind} lost", text)


def _identify_request(record: WalRecord) -> CountedRequest | None:
    kind = _KINDS_BY_TRANSITION.get(record.transition_name)
    if kind is None or not record.on_behalf_of.startswith(WHOOSH_CALLER_PREFIX):
        return None
    if kind is RequestKind.COUNCIL:
        return CountedRequest(record.project, kind)
    task = str((record.logged_inputs or {}).get("task", ""))
    return CountedRequest(record.project, kind, task, record.on_behalf_of.removeprefix(WHOOSH_CALLER_PREFIX))


def _compare_holders(history: WhooshHistory, final: WhooshFinalState) -> Iterator[WhooshViolation]:
    for task_id, told in history.task_holders.items():
        holder = final.tasks[task_id].claimed_by
        if holder != told:
            text = f"{holder or 'nobody'} has {task_id}, but by the responses {told or 'nobody'} should have it"
            yield WhooshViolation(HOLDER_NOT_TOLD, text)
    for project, seats in history.seat_holders.items():
        holders = final.seat_holders[project]
        if holders != seats:
            yield WhooshViolation(HOLDER_NOT_TOLD, f"{project} has the members {holders}, but {seats} were told so")


def _compare_issues(history: WhooshHistory, final: WhooshFinalState) -> Iterator[WhooshViolation]:
    for task_id, issue in history.issues.items():
        task = final.tasks[task_id]
        if issue.is_open:
            agrees = (task.status, task.description) == ("open", issue.text)
        else:
            agrees = task.status in ("cancelled", None)
        if not agrees:
            shown = f"{task.status} with {task.description!r}" if task.status else "missing"
            expected = f"open with {issue.text!r}" if issue.is_open else "closed"
            yield WhooshViolation(BOARD_DIFFERS, f"{task_id} is {shown}, but its issue is {expected}")


def _compare_statuses(history: WhooshHistory, final: WhooshFinalState) -> Iterator[WhooshViolation]:
    for agent, status in final.statuses.items():
        reported = history.statuses.get(agent, status)
        if status != reported:
            yield WhooshViolation(STATUS_UNDONE, f"{agent} is {status}, not {reported}")
