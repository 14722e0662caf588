"""Handles the tasks of a council's plan for `swoosh tasks`, `swoosh task` and `swoosh review`."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

import click
import msgspec

from cluster.cli.agents.choices import PromptChoice, prompt_for_choice
from cluster.cli.common.connection import CommandConnection
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.output import print_table
from cluster.cli.common.project_status import fetch_project_status, format_status_lines
from cluster.common.text import to_one_line
from cluster.runtime.clock import SystemClock
from swoosh.client import Client, Key, Rejected
from swoosh.outcome import Code
from swoosh.status.council_tasks import CouncilTaskPage, CouncilTaskRow, CouncilTaskStage
from swoosh.text import replace_unprintable

if TYPE_CHECKING:
    from cluster.agents.actions.council import CouncilVerdict

DEFAULT_LISTED_TASKS = 50
TASKS_PER_PAGE = 1_000
"""Is the largest number of a council's tasks that a node returns in one response."""
MAX_WINDOW_POLL_SECONDS = 10.0
"""Is the longest wait before the command checks again whether a council's review window has opened.

The limit is needed because the windows' schedule may change during the wait.
"""
NO_TASKS = CouncilTaskPage((), 0, 0)


async def fetch_council_tasks(
    client: Client, project: str, *, limit: int | None = None, task: str = ""
) -> CouncilTaskPage:
    """Fetch the tasks of a project's council.

    If ``task`` is given, fetch only the task with that id. Otherwise fetch the first ``limit`` tasks, or all tasks if
    ``limit`` is None.
    """
    found: dict[str, CouncilTaskRow] = {}
    for offset in range(0, limit or 1 << 62, TASKS_PER_PAGE):
        query = (
            {"task": task}
            if task
            else {"limit": str(min(limit or TASKS_PER_PAGE, TASKS_PER_PAGE)), "offset": str(offset)}
        )
        try:
            page = msgspec.convert(await client.get("/council/tasks", project=project, **query), CouncilTaskPage)
        except Rejected as error:
            if error.code == Code.UNKNOWN_PROJECT:
                return NO_TASKS
            raise
        found |= {each.id: each for each in page.tasks}
        if task or offset + TASKS_PER_PAGE >= page.total or (limit and len(found) >= limit):
            return CouncilTaskPage(tuple(found.values()), page.total, page.removed)
    return NO_TASKS


def find_council_task(connection: CommandConnection, project: str, name: str) -> CouncilTaskRow | None:
    """Return the task of the project's council whose id is ``name``, or None if there is no such task."""
    return next(
        iter(connection.run_with_client(lambda client: fetch_council_tasks(client, project, task=name)).tasks), None
    )


def print_council_tasks(listed: CouncilTaskPage) -> None:
    """Print a table with one row for each council task in ``listed``, and say how many tasks the table leaves out."""
    rows = (
        (each.id, each.cycle, each.stage, to_one_line(each.agent) or None, to_one_line(each.title))
        for each in listed.tasks
    )
    print_table(("TASK", "CYCLE", "STATE", "AGENT", "TITLE"), rows)
    if listed.total > len(listed.tasks):
        print_message(f"The council has {listed.total - len(listed.tasks)} more tasks; --all lists them.")
    if listed.removed:
        print_message(f"{listed.removed} of the council's tasks were removed after the retention period.")
    if any(each.evidence for each in listed.tasks):
        print_message("`swoosh task show TASK` prints a task's result.")


def has_council(connection: CommandConnection, project: str) -> bool:
    """Return whether a project has requested a council, which may have no tasks yet."""
    state = connection.run_with_client(lambda client: client.state(project, projection=["Meta", "Council"]))
    regions = state.projection if state else {}
    return any(region["PlannedRoles"] for region in regions.values())


def print_project_status(connection: CommandConnection, project: str) -> None:
    """Tell the user what the project waits for."""
    if status := connection.run_with_client(lambda client: fetch_project_status(client, project)):
        print_message("\n".join(format_status_lines(project, status)))


def format_council_task(task: CouncilTaskRow) -> str:
    """Format a council's task for the terminal, with its result and the reviewers' verdicts."""
    return replace_unprintable("\n".join(_iter_task_lines(task)))


def _iter_task_lines(task: CouncilTaskRow) -> Iterator[str]:
    yield f"{task.id}: {task.title}"
    yield f"Cycle {task.cycle}: {task.stage}" + (f", by {to_one_line(task.agent)}" if task.agent else "")
    yield from (f"Rejected earlier: {reason}" for reason in task.rejections)
    if task.evidence:
        yield f"Evidence: {task.evidence}"
    if task.result:
        yield f"Result: {task.result}"
    for each in task.verdicts:
        verb = "approves" if each.verdict == "approve" else "rejects"
        yield f"{to_one_line(each.by)} {verb}" + (f": {each.reason}" if each.reason else "")


def review_council_tasks(
    connection: CommandConnection, project: str, key: Key, tasks: Sequence[CouncilTaskRow]
) -> None:
    """Ask the user for a verdict on each of the council's ``tasks`` that is in review, and then send all verdicts
    to the cluster together. If the user quits early, send the verdicts given so far.
    """
    from cluster.agents.actions.council import CouncilVerdict

    waiting = [each for each in tasks if each.stage is CouncilTaskStage.IN_REVIEW]
    verdicts = []
    with suppress(click.exceptions.Exit):
        for number, listed in enumerate(waiting, 1):
            task = find_council_task(connection, project, listed.id) or listed  # a list has only parts of long texts
            click.echo(f"\n({number} of {len(waiting)}) {format_council_task(task)}")
            # A task that missed the plan's deadline has no result.
            choices = [PromptChoice.APPROVE] if task.evidence else []
            match prompt_for_choice(task.id, *choices, PromptChoice.REJECT, PromptChoice.SKIP, PromptChoice.QUIT):
                case PromptChoice.APPROVE:
                    verdicts.append(CouncilVerdict(task.id, task.result_id, "approve"))
                case PromptChoice.REJECT:
                    verdicts.append(CouncilVerdict(task.id, task.result_id, "reject", _prompt_for_rejection_reason()))
                case _:
                    pass
    send_council_verdicts(connection, project, key, verdicts)


def _prompt_for_rejection_reason() -> str:
    while not (reason := str(click.prompt("What should change")).strip()):
        pass
    return reason


def send_council_verdicts(
    connection: CommandConnection, project: str, key: Key, verdicts: Sequence[CouncilVerdict]
) -> None:
    """Send ``verdicts`` on a council's tasks to the cluster, and wait for the review window to open if it is closed.

    Send rejections last, since a rejection ends the review.
    """
    from cluster.agents.actions.base import ActionError
    from cluster.agents.actions.council import VERDICTS_PER_REQUEST_MAX, RecordCouncilVerdicts, ReviewWindowClosed
    from cluster.cli.agents.acting import perform_board_action

    ordered = sorted(verdicts, key=lambda each: each.verdict == "reject")
    for start in range(0, len(ordered), VERDICTS_PER_REQUEST_MAX):
        action = RecordCouncilVerdicts(project, tuple(ordered[start : start + VERDICTS_PER_REQUEST_MAX]))
        has_explained = False
        while True:
            try:
                print_message(perform_board_action(connection, project, key, action).message)
                break
            except ReviewWindowClosed as closed:
                if not has_explained:
                    print_message(f"Waiting: {closed}. If you press Ctrl-C, nothing more is recorded.")
                has_explained = True
                run_async_command(SystemClock().sleep(min(closed.wait_ms / 1000, MAX_WINDOW_POLL_SECONDS)))
            except ActionError as error:
                reasons = [f"{each.task}: {each.reason}" for each in ordered[start:] if each.reason]
                introduction = ["You had written:"] if reasons else []
                exit_with_error("\n".join([str(error), *introduction, *reasons]))
