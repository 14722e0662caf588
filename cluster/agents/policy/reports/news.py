"""What has changed on a board, in one line for each task: the running output of `swoosh up`."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from cluster.agents.policy.plans.goals import standing
from cluster.agents.policy.status.task_status import (
    Asked,
    Asking,
    Checking,
    Completed,
    Delayed,
    Delivered,
    Dropped,
    InReview,
    Merged,
    OutOfTries,
    Planned,
    PlanProposed,
    Queued,
    Stuck,
    Working,
    last_return,
    status_of,
)
from cluster.agents.policy.status.task_wording import MANY, cause_text, next_step, return_text, why_stuck
from cluster.agents.policy.text import SHORT, counted, one_line, short_line
from swoosh.client.task_index import changed_tasks
from swoosh.client.tasks import Seen
from swoosh.state import TaskState


def news(before: Seen, after: Seen, agents: Collection[str] = ()) -> Iterator[str]:
    """One sentence for each task that is new or has changed its state, asks something, or has trouble in review.

    What the ``agents`` say themselves is left out: that they take, submit or give back a task.
    """
    changed = {name: task for name, task in changed_tasks(before.tasks, after.tasks).items() if not task.removed}
    new = sum(name not in before.tasks for name in changed)
    if new > MANY:
        yield f"{new} new tasks"
    for name, task in changed.items():
        is_new = name not in before.tasks
        if is_new and new <= MANY:
            yield f"new task {name}: {one_line(task.title)}"
        if task.state != TaskState.OPEN if is_new else _is_news(name, before, after, agents):
            yield sentence(name, after)


def _is_news(name: str, before: Seen, after: Seen, agents: Collection[str]) -> bool:
    old, task = before.tasks[name], after.tasks[name]
    has_moved = (old.state, old.claims, old.failures) != (task.state, task.claims, task.failures)
    if task.state == TaskState.OPEN:
        return has_moved and not (old.state == TaskState.CLAIMED and old.agent in agents)
    match status_of(name, before), status_of(name, after):
        case _, Working() | InReview(holds=()) if task.agent in agents:
            return False
        case _ if has_moved:
            return True
        case was, Asking() as now:
            return now != was
        case was, Delivered():
            return not isinstance(was, Delivered)
        case InReview() as was, InReview() as now:
            return _review_trouble(now) not in ([], _review_trouble(was))
        case _:
            return False


def _review_trouble(status: InReview) -> list[tuple[str, str, str]]:
    return [(each.owner, each.outcome, each.cause) for each in status.undecided[-1:]]


def sentence(name: str, board: Seen) -> str:
    """Where a task stands."""
    task, status = board.tasks[name], status_of(name, board)
    agent, why, step = one_line(task.agent), cause_text(status), next_step(name, task, status)
    match status:
        case Working(is_planning):
            return f"{agent} {'plans' if is_planning else 'works on'} {name}"
        case Asking():
            return f"{name} needs you, {why} (`{step}`)"
        case Asked(question):
            return f"{name} needs you, the agent asks: {short_line(question)} (`{step}`)"
        case OutOfTries() | Stuck():
            return f"{name} needs you, it {why_stuck(status)} (`swoosh task show {name}`)"
        case PlanProposed(tasks):
            return f"{name} needs you, {agent} proposes {counted(len(tasks), 'task')} (`{step}`)"
        case InReview() if why:
            return f"{agent} has done {name}; {why} (`swoosh task show {name}`)"
        case InReview():
            return f"{agent} has done {name}; somebody else must look at it"
        case Planned():
            return standing(name, task)
        case Completed():
            return f"{name} is accepted"
        case Queued() | Checking() | Delayed():
            return f"{name} is accepted and waits to be merged"
        case Merged(commit):
            return f"{name} is merged as {commit[:SHORT]}"
        case Dropped(reason):
            return f"{name} is dropped: {short_line(reason)}"
        case _ if task.state == TaskState.OPEN:
            return f"{name} is open again: {return_text(last_return(task))}"
        case _:
            return f"{name} {why}"
