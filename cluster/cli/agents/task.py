"""Implements ``swoosh task``, which shows a task and lets a person act on it."""

import os
from pathlib import Path
from typing import Any

import click
import msgspec

from cluster.agents.actions.tasks import AddFollowUpTask, AddTaskAction
from cluster.agents.policy.plans import goals
from cluster.agents.policy.scheduling.routing import PresentWorkerPools
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.briefs import format_proposed_brief_plan
from cluster.agents.policy.status.queue_status import format_task_check_history, get_running_check
from cluster.agents.policy.tasks.revert import build_first_revert_id
from cluster.cli.agents import answers, council_tasks, steering, task_diff, task_logs, verdicts
from cluster.cli.agents.acting import perform_board_action_or_exit
from cluster.cli.agents.board import (
    find_current_repository,
    get_unix_time_ms,
    require_user_repository,
    run_with_client_and_report_git_errors,
    run_with_cluster_client,
    seen_option,
    task_argument,
    user_key_option,
)
from cluster.cli.common.completion import complete_task_id
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.messages import exit_with_error, print_message, to_plain_text
from cluster.cli.common.options import EXISTING_PLAN_PATH
from cluster.cli.common.output import print_json
from cluster.cli.common.project_options import project_option
from cluster.common.text import to_one_line
from cluster.local_cluster.home import RepositoryHome
from swoosh.client import Board, Client, Key, mark_task
from swoosh.client.tasks import FullBoardSnapshot
from swoosh.state import AttemptRole, BoardTask, TaskState


@click.group()
def task() -> None:
    """Add, inspect, steer or review one task.

    To list the tasks, use `swoosh tasks`.
    """


@task.command(epilog="Example: swoosh task show parser")
@task_argument
@project_option
@add_connection_options
def show(connection: CommandConnection, project: str, task: str) -> None:
    """Show a task, with its attempts and checks.

    It also says why the task is waiting, and which commands you can use on it.
    """
    from cluster.agents.checks.output_location import describe_output_location
    from cluster.agents.policy.plans.proposal_text import format_proposed_tasks
    from cluster.agents.policy.views.agents import explain_paused_workers
    from cluster.agents.policy.views.source import BoardViewInputs
    from cluster.agents.workers import prompts

    async def read(client: Client) -> FullBoardSnapshot:
        board = Board(client, project)
        revert = build_first_revert_id(task)
        seen, _, queue, usage, pools = await board.excerpt(task, revert)
        if revert in seen.tasks:  # more may follow it
            return await board.snapshot()
        return FullBoardSnapshot(seen, queue, usage, pools)

    seen, queue, usage, pools = run_with_cluster_client(connection, read)
    found = seen.tasks.get(task)
    if found is None:
        planned = council_tasks.find_council_task(connection, project, task)
        if planned is None:
            exit_with_error(f"there is no task {task}; `swoosh tasks --all` lists them")
        if connection.is_json_output:
            print_json(planned)
        else:
            click.echo(council_tasks.format_council_task(planned))
        return
    if connection.is_json_output:
        print_json(msgspec.to_builtins(found) | {"Seen": mark_task(found)})
        return
    if found.removed:
        click.echo(to_plain_text("\n".join(task_wording.format_task_details(task, seen))))
        return
    home = find_current_repository() if found.attempts or found.checks or found.state == TaskState.CLAIMED else None
    past = [
        *_format_attempts(task, found, home),
        *format_task_check_history(found, lambda check: describe_output_location(home, check)),
    ]
    now = get_unix_time_ms()
    state = task_wording.format_task_state_line(found, now)
    details = list(
        task_wording.format_task_details(
            task, seen, get_running_check(queue, now), PresentWorkerPools.from_announced_pools(pools, now)
        )
    )
    source = BoardViewInputs(project, FullBoardSnapshot(seen, queue, usage, pools), now)
    standstill = task_wording.explain_pause_or_spent_budget(seen, usage, now) or explain_paused_workers(source)
    if found.state == TaskState.OPEN and standstill:
        details.insert(0, f"Cause: {standstill}")
    names = run_with_cluster_client(connection, lambda client: Board(client, project).names()) if found.added_by else {}
    about = [prompts.describe_task_with_history(found), *goals.describe_task_origin(found, names)]
    if goals.has_pending_plan(found):
        about += [*format_proposed_brief_plan(found), format_proposed_tasks(goals.get_pending_proposal(found))]
    paragraphs = list(about)
    if len(about) > 1:
        paragraphs.append("")
    if past:
        paragraphs += [*past, ""]
    click.echo(to_plain_text("\n".join([*paragraphs, state, *details])))


def _format_attempts(name: str, task: BoardTask, home: RepositoryHome | None) -> list[str]:
    """Return the lines that describe each of the task's recorded attempts and any running attempt, with the paths
    of their transcripts.
    """
    lines = []
    for attempt in task.attempts or ():
        lines.append(task_wording.format_attempt_line(attempt))
        reviewer = f".{to_one_line(attempt.agent)}" if attempt.role == AttemptRole.REVIEW else ""
        file_name = f"{name}.{attempt.number}{reviewer}.log"
        if path := _find_transcript_path(home, file_name):
            lines.append(f"  transcript: {path}")
        elif attempt.transcript:
            lines.append(f"  transcript: .git/swoosh/logs/{file_name} in the repository where the agent ran")
    if task.state == TaskState.CLAIMED and (path := _find_transcript_path(home, f"{name}.{task.claims}.log")):
        lines += [f"Attempt {task.claims} by {to_one_line(task.agent)}: running", f"  transcript: {path}"]
    return lines


def _find_transcript_path(home: RepositoryHome | None, file_name: str) -> Path | None:
    """Return the path of the transcript ``file_name`` in the repository ``home``, or None if the repository does
    not have that file.
    """
    path = home.folder / "logs" / file_name if home else None
    return path if path and os.path.isfile(path) else None


@task.command(epilog='Example: swoosh task add "Write the parser" --after grammar')
@click.argument("title", required=False)
@click.option("--text", default="", help="The task's full description.")
@click.option(
    "--after",
    multiple=True,
    metavar="TASK",
    shell_complete=complete_task_id,
    help="The id or title of a task that must be finished before this one begins. May be repeated.",
)
@click.option("--id", "name", help="The task's id, a short name. Default: made from the title.")
@click.option(
    "--from",
    "path",
    type=EXISTING_PLAN_PATH,
    help="Add the open items of this plan (a file or a folder) instead of one task.",
)
@click.option("--tag", metavar="NAME", help="With --from, add only this tag of a Task Master file.")
@steering.add_task_hint_options
@project_option
@user_key_option
@add_connection_options
def add(
    connection: CommandConnection,
    project: str,
    key: Key,
    title: str | None,
    text: str,
    after: tuple[str, ...],
    name: str | None,
    path: Path | None,
    tag: str | None,
    priority: int | None,
    labels: tuple[str, ...],
    files: tuple[str, ...],
    acceptance: str | None,
) -> None:
    """Add a task, or all tasks of a plan file.

    Agents may take the new tasks at once. A plan file is read only once. To have later edits reach the board too, use
    `swoosh up --tasks` instead.
    """
    if (title is None) == (path is None):
        raise click.UsageError("say what should be done, or name a file with --from")
    if tag and not path:
        raise click.UsageError("--tag chooses a part of a Task Master file; name that with --from, or use --label")
    if acceptance and path:
        raise click.UsageError("an acceptance command is for one task; write it into that task's item in the plan")
    hints = steering.convert_hint_options_to_task_fields(priority, labels, files, acceptance)
    if path:
        added = _add_tasks_from_plan(connection, project, key, path, tag, hints)
        print_message(
            f"Added {', '.join(added)}."
            if len(added) <= task_wording.LISTED_NEW_TASKS_MAX
            else f"Added {len(added)} tasks."
        )
    else:
        new = AddTaskAction(title or "", text, after, name or "", **hints)
        print_message(perform_board_action_or_exit(connection, project, key, new).message)


def _add_tasks_from_plan(
    connection: CommandConnection, project: str, key: Key, path: Path, tag: str | None, hints: dict[str, Any]
) -> list[str]:
    """Add the open items of the plan at ``path`` that the board lacks as tasks, and return the new tasks' ids.

    Give each task the fields in ``hints``, such as a priority or labels.
    """
    from cluster.agents.plans.applying import add_missing_plan_items
    from cluster.agents.plans.reading import read_plan
    from cluster.agents.policy.plans.summary import describe_parsed_plan
    from cluster.agents.policy.plans.sync import SyncChangeKind
    from cluster.agents.policy_board import PolicyAdoptingBoard

    home = find_current_repository()
    replace = msgspec.structs.replace
    try:
        plan = read_plan(path, home.top if home else Path.cwd(), tag)
        plan = replace(plan, items=tuple(replace(item, **hints) for item in plan.items))
        for line in describe_parsed_plan(plan, all_notes=True):
            print_message(line)
        sync = run_with_cluster_client(
            connection, lambda client: add_missing_plan_items(PolicyAdoptingBoard(client, project), [plan]), key
        )
    except ValueError as error:
        exit_with_error(str(error))
    for remark in sync.remarks:
        print_message(remark)
    if not sync.changes[SyncChangeKind.ADDED]:
        exit_with_error(f"{path} has no open item, `- [ ] Do this`, that the board lacks")
    return sync.changes[SyncChangeKind.ADDED]


@task.command("follow-up", epilog="Example: swoosh task follow-up parser 'Bring back the test for empty files'")
@task_argument
@click.argument("text")
@seen_option
@project_option
@user_key_option
@add_connection_options
def follow_up(connection: CommandConnection, project: str, key: Key, task: str, text: str, seen: str | None) -> None:
    """Ask for more work on a merged task.

    The work stays merged. The command adds a new task. Its agent gets your text, and the merged task's summary and
    findings.
    """
    action = AddFollowUpTask(task, text, seen=seen)
    print_message(perform_board_action_or_exit(connection, project, key, action).message)


@task.command(epilog="Example: swoosh task revert parser 'It breaks old files'")
@task_argument
@click.argument("reason", default="")
@seen_option
@project_option
@user_key_option
@add_connection_options
def revert(connection: CommandConnection, project: str, key: Key, task: str, reason: str, seen: str | None) -> None:
    """Undo a merged task, through the merge queue.

    This adds the task revert-TASK, and submits and approves the revert with your key. It is then checked and merged
    like any other work. If the revert conflicts with later work, the task is left open for an agent. Your checkout
    stays as it is.
    """
    from cluster.agents.revert.request import revert_task
    from cluster.runtime.clock import SystemClock

    home = require_user_repository("task revert")
    clock = SystemClock()
    result = run_with_client_and_report_git_errors(
        connection,
        lambda client: revert_task(home, Board(client, project), clock, task, reason, print_message, seen),
        key,
    )
    print_message(result.message)
    if connection.is_json_output:
        print_json({"task": task, "revert": result.task, "state": result.state})


task.add_command(task_diff.diff)
task.add_command(task_logs.logs)
task.add_command(verdicts.approve)
task.add_command(verdicts.reject)
task.add_command(verdicts.unmet)
task.add_command(verdicts.allow_push)
task.add_command(steering.answer)
task.add_command(answers.answers)
task.add_command(steering.message)
task.add_command(steering.edit)
task.add_command(steering.stop)
task.add_command(steering.release)
task.add_command(steering.retry)
task.add_command(steering.drop)
