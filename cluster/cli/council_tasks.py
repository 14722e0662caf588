"""The part of `swoosh tasks`, `swoosh task` and `swoosh review` that concerns the tasks of a council's plan."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress

import click
import msgspec

from cluster.agents.actions.base import ActionError
from cluster.agents.actions.council import VERDICTS_MAX, CouncilVerdict, JudgeCouncil, WindowClosed
from cluster.agents.policy.text import one_line
from cluster.cli.acting import perform
from cluster.cli.choices import Choice, choose
from cluster.cli.connection import Connection
from cluster.cli.errors import run
from cluster.cli.messages import fail, say
from cluster.cli.output import print_table
from cluster.cli.project_status import read_status, status_lines
from cluster.runtime.clock import SystemClock
from swoosh.client import Client, Key, Rejected
from swoosh.council_tasks import CouncilTask, CouncilTasks, Stage
from swoosh.outcome import Code
from swoosh.text import legible

LISTED = 50
PAGE = 1_000
"""As many as a node gives at once."""
WINDOW_SECONDS_MAX = 10.0
"""The longest time between two looks at a closed window, since the schedule may change meanwhile."""
NO_TASKS = CouncilTasks((), 0, 0)


async def read_council_tasks(client: Client, project: str, *, limit: int | None = None, task: str = "") -> CouncilTasks:
    """Read the first ``limit`` tasks of a project's council, all of them, or the one named ``task``."""
    found: dict[str, CouncilTask] = {}
    for offset in range(0, limit or 1 << 62, PAGE):
        query = {"task": task} if task else {"limit": str(min(limit or PAGE, PAGE)), "offset": str(offset)}
        try:
            page = msgspec.convert(await client.get("/council/tasks", project=project, **query), CouncilTasks)
        except Rejected as error:
            if error.code in (Code.NOT_FOUND, Code.UNKNOWN_PROJECT):  # nodes of 0.8.0 lack the route
                return NO_TASKS
            raise
        found |= {each.id: each for each in page.tasks}
        if task or offset + PAGE >= page.total or (limit and len(found) >= limit):
            return CouncilTasks(tuple(found.values()), page.total, page.removed)
    return NO_TASKS


def find_council_task(connection: Connection, project: str, name: str) -> CouncilTask | None:
    """Return the council's task with this id, if there is one."""
    return next(iter(connection.ask(lambda client: read_council_tasks(client, project, task=name)).tasks), None)


def print_council_tasks(listed: CouncilTasks) -> None:
    """Print one row for each task, and say what the list leaves out."""
    rows = (
        (each.id, each.cycle, each.stage, one_line(each.agent) or None, one_line(each.title)) for each in listed.tasks
    )
    print_table(("TASK", "CYCLE", "STATE", "AGENT", "TITLE"), rows)
    if listed.total > len(listed.tasks):
        say(f"The council has {listed.total - len(listed.tasks)} more tasks; --all lists them.")
    if listed.removed:
        say(f"{listed.removed} of the council's tasks were removed after the retention period.")
    if any(each.evidence for each in listed.tasks):
        say("`swoosh task show TASK` prints a task's result.")


def has_council(connection: Connection, project: str) -> bool:
    """Whether a project has asked for a council, which may have no tasks yet."""
    state = connection.ask(lambda client: client.state(project, projection=["Meta", "Council"]))
    regions = state.projection if state else {}
    return any(region["PlannedRoles"] for region in regions.values())


def say_status(connection: Connection, project: str) -> None:
    """Tell the user what the project waits for."""
    if status := connection.ask(lambda client: read_status(client, project)):
        say("\n".join(status_lines(project, status)))


def details(task: CouncilTask) -> str:
    """Describe a task with its result and its verdicts."""
    return legible("\n".join(_details(task)))


def _details(task: CouncilTask) -> Iterator[str]:
    yield f"{task.id}: {task.title}"
    yield f"Cycle {task.cycle}: {task.stage}" + (f", by {one_line(task.agent)}" if task.agent else "")
    yield from (f"Rejected earlier: {reason}" for reason in task.rejections)
    if task.evidence:
        yield f"Evidence: {task.evidence}"
    if task.result:
        yield f"Result: {task.result}"
    for each in task.verdicts:
        verb = "approves" if each.verdict == "approve" else "rejects"
        yield f"{one_line(each.by)} {verb}" + (f": {each.reason}" if each.reason else "")


def review_council(connection: Connection, project: str, key: Key, tasks: Sequence[CouncilTask]) -> None:
    """Ask for a verdict on each undecided task, and then send all verdicts together. Quitting sends those given."""
    waiting, verdicts = [each for each in tasks if each.stage is Stage.IN_REVIEW], []
    with suppress(click.exceptions.Exit):
        for number, task in enumerate(waiting, 1):
            click.echo(f"\n({number} of {len(waiting)}) {details(task)}")
            choices = [Choice.APPROVE] * bool(task.evidence)  # a task that missed the plan's deadline has no result
            match choose(task.id, *choices, Choice.REJECT, Choice.SKIP, Choice.QUIT):
                case Choice.APPROVE:
                    verdicts.append(CouncilVerdict(task.id, task.result_id, "approve"))
                case Choice.REJECT:
                    verdicts.append(CouncilVerdict(task.id, task.result_id, "reject", _ask_for_reason()))
                case _:
                    pass
    send_verdicts(connection, project, key, verdicts)


def _ask_for_reason() -> str:
    while not (reason := str(click.prompt("What should change")).strip()):
        pass
    return reason


def send_verdicts(connection: Connection, project: str, key: Key, verdicts: Sequence[CouncilVerdict]) -> None:
    """Record verdicts as soon as the review window is open. Rejections go last, since they end the review."""
    ordered = sorted(verdicts, key=lambda each: each.verdict == "reject")
    for start in range(0, len(ordered), VERDICTS_MAX):
        action, has_explained = JudgeCouncil(project, tuple(ordered[start : start + VERDICTS_MAX])), False
        while True:
            try:
                say(perform(connection, project, key, action).message)
                break
            except WindowClosed as closed:
                if not has_explained:
                    say(f"Waiting: {closed}. If you press Ctrl-C, nothing more is recorded.")
                has_explained = True
                run(SystemClock().sleep(min(closed.wait_ms / 1000, WINDOW_SECONDS_MAX)))
            except ActionError as error:
                reasons = [f"{each.task}: {each.reason}" for each in ordered[start:] if each.reason]
                fail("\n".join([str(error), *["You had written:"] * bool(reasons), *reasons]))
