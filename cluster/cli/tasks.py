"""``swoosh tasks`` and ``swoosh task``: what there is to do, and what a person decides about it."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Any

import click
import msgspec
from click.core import ParameterSource

from cluster.agents.actions.tasks import Add, FollowUp
from cluster.agents.home import Home
from cluster.agents.policy.plans import goals
from cluster.agents.policy.reports import task_list
from cluster.agents.policy.scheduling.routing import Workers
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.queue_status import check_lines, elapsed, running_check
from cluster.agents.policy.tasks.revert import first_revert_id
from cluster.agents.policy.text import one_line
from cluster.agents.policy.views.source import Source
from cluster.cli import answers, council_tasks, steering, task_diff, task_logs, verdicts
from cluster.cli.acting import act
from cluster.cli.board import ask, ask_with_git, home_here, now_ms, task_argument, users_home, your_key
from cluster.cli.completion import task_ids
from cluster.cli.connection import Connection, connected
from cluster.cli.erased import notice_of
from cluster.cli.messages import fail, plain, say
from cluster.cli.options import PLAN
from cluster.cli.output import print_json, print_table
from cluster.cli.project_options import project_option
from swoosh.client import Board, Client, Key
from swoosh.client.task_index import open_in_order
from swoosh.client.tasks import Excerpt, Snapshot
from swoosh.state import AttemptRole, BoardTask, TaskState


@click.command(epilog="Example: swoosh tasks --all")
@project_option
@click.option("--all", "everything", is_flag=True, help="List every task, including merged and dropped ones.")
@connected
def tasks(connection: Connection, project: str, everything: bool) -> None:
    """List the tasks, with their state, their agent and what they wait for.

    What needs you comes first, then what is under way, then what is open, in the order in which agents take it. On a
    large board, only the first tasks of each state are listed. The JSON output has all of them. Tasks that were removed
    after the retention period are only counted. A council's tasks are listed apart, with those of earlier cycles.
    """

    async def read(client: Client) -> Excerpt:
        if not everything and not connection.as_json:
            return await Board(client, project).excerpt(each=task_list.FETCHED)
        seen, queue, usage, pools = await Board(client, project).snapshot()
        kept = (name for name, task in seen.tasks.items() if not task.removed)
        return Excerpt(seen, list(dict.fromkeys([*open_in_order(seen.tasks), *kept])), queue, usage, pools)

    seen, names, queue, usage, pools = ask(connection, read)
    if not seen.tasks and (erased := connection.ask(lambda client: notice_of(client, project))):
        say(erased)
    limit = None if everything or connection.as_json else council_tasks.LISTED
    council = connection.ask(lambda client: council_tasks.read_council_tasks(client, project, limit=limit))
    if connection.as_json:
        kept = {name: task for name, task in seen.tasks.items() if not task.removed}
        of_council = {"council_tasks": council.tasks} if council.tasks else {}
        print_json(
            msgspec.to_builtins({"rules": seen.rules, "tasks": kept, "removed": seen.totals.removed, **of_council})
        )
        return
    if council.total or council.removed:
        council_tasks.print_council_tasks(council)
        council_tasks.say_status(connection, project)
        if not seen.tasks:
            return
    elif not seen.tasks and council_tasks.has_council(connection, project):
        council_tasks.say_status(connection, project)
        return
    now, rows = now_ms(), []
    shown = task_list.in_order(seen, names) if everything else task_list.most_urgent(seen, names)
    for name in shown:
        task, what = (
            seen.tasks[name],
            task_wording.summary(name, seen, running_check(queue, now), Workers.of(pools, now)),
        )
        rows.append((name, task.state, one_line(task.agent), elapsed(now - task.since_ms), what))
    print_table(("TASK", "STATE", "AGENT", "SINCE", "WHAT"), rows)
    if not everything and (rest := task_list.left_out(seen, shown)):
        say(rest)
    if seen.totals.removed:
        say(task_wording.removed_text(seen.totals.removed))
    for line in task_list.footer(_source(connection, project, Snapshot(seen, queue, usage, pools), now), shown):
        say(line)
    if seen.tasks and click.get_current_context().get_parameter_source("project") is ParameterSource.COMMANDLINE:
        say(f"Commands about these tasks need --project {project}.")


def _source(connection: Connection, project: str, snapshot: Snapshot, now: int) -> Source:
    """The board, with what `swoosh up` knows about it if it is that of the repository here."""
    from cluster.agents.local.records import current_source

    home = connection.own_nodes.home if connection.own_nodes else home_here()
    with suppress(OSError, ValueError):  # the repository belongs to no cluster
        if home and set(home.membership().endpoints) & set(connection.endpoints):
            return current_source(home, project, snapshot, now)
    return Source(project, snapshot, now)


@click.group()
def task() -> None:
    """Add, inspect, steer or review one task."""


@task.command(epilog="Example: swoosh task show parser")
@task_argument
@project_option
@connected
def show(connection: Connection, project: str, task: str) -> None:
    """Show a task, with its attempts and checks.

    It also says why the task is waiting, and which commands you can use on it.
    """
    from cluster.agents.checks.output_location import describe_output_location
    from cluster.agents.policy.plans.proposal_text import proposal_text
    from cluster.agents.runner import prompts

    async def read(client: Client) -> Snapshot:
        board, revert = Board(client, project), first_revert_id(task)
        seen, _, queue, usage, pools = await board.excerpt(task, revert)
        if revert in seen.tasks:  # more may follow it
            return await board.snapshot()
        return Snapshot(seen, queue, usage, pools)

    seen, queue, usage, pools = ask(connection, read)
    found = seen.tasks.get(task)
    if found is None:
        planned = council_tasks.find_council_task(connection, project, task)
        if planned is None:
            fail(f"there is no task {task}; `swoosh tasks --all` lists them")
        if connection.as_json:
            print_json(planned)
        else:
            click.echo(council_tasks.details(planned))
        return
    if connection.as_json:
        print_json(msgspec.to_builtins(found))
        return
    if found.removed:
        click.echo(plain("\n".join(task_wording.details(task, seen))))
        return
    home = home_here() if found.attempts or found.checks or found.state == TaskState.CLAIMED else None
    past = [*_attempts(task, found, home), *check_lines(found, lambda check: describe_output_location(home, check))]
    by, now = f" by {one_line(found.agent)}" if found.agent else "", now_ms()
    state = f"{found.state}{by} for {elapsed(now - found.since_ms)}"
    details = list(task_wording.details(task, seen, running_check(queue, now), Workers.of(pools, now)))
    if found.state == TaskState.OPEN and (standstill := task_wording.standstill(seen, usage, now)):
        details.insert(0, f"Cause: {standstill}")
    names = ask(connection, lambda client: Board(client, project).names()) if found.added_by else {}
    about = [prompts.about(found), *goals.origin_lines(found, names)]
    if proposal := goals.awaited_proposal(found):
        about.append(proposal_text(proposal))
    click.echo(plain("\n".join([*about, *[""] * (len(about) > 1), *past, *[""] * bool(past), state, *details])))


def _attempts(name: str, task: BoardTask, home: Home | None) -> list[str]:
    """Each attempt that the board remembers, and the one that is running, with their transcripts."""
    lines = []
    for attempt in task.attempts or ():
        lines.append(task_wording.attempt_line(attempt))
        reviewer = f".{one_line(attempt.agent)}" if attempt.role == AttemptRole.REVIEW else ""
        file_name = f"{name}.{attempt.number}{reviewer}.log"
        if path := _transcript(home, file_name):
            lines.append(f"  transcript: {path}")
        elif attempt.transcript:
            lines.append(f"  transcript: .git/swoosh/logs/{file_name} in the repository where the agent ran")
    if task.state == TaskState.CLAIMED and (path := _transcript(home, f"{name}.{task.claims}.log")):
        lines += [f"Attempt {task.claims} by {one_line(task.agent)}: running", f"  transcript: {path}"]
    return lines


def _transcript(home: Home | None, file_name: str) -> Path | None:
    """Where a transcript is, if this repository has it."""
    path = home.folder / "logs" / file_name if home else None
    return path if path and os.path.isfile(path) else None


@task.command(epilog='Example: swoosh task add "Write the parser" --after grammar')
@click.argument("title", required=False)
@click.option("--text", default="", help="The task's full description.")
@click.option(
    "--after",
    multiple=True,
    metavar="TASK",
    shell_complete=task_ids,
    help="A task that must be merged before this one begins. May be repeated.",
)
@click.option("--id", "name", help="The task's id, a short name. Default: made from the title.")
@click.option(
    "--from", "path", type=PLAN, help="Add the open items of this plan (a file or a folder) instead of one task."
)
@click.option("--tag", metavar="NAME", help="With --from, add only this tag of a Task Master file.")
@steering.hint_options
@project_option
@your_key
@connected
def add(
    connection: Connection,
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
    hints = steering.hints(priority, labels, files, acceptance)
    if path:
        added = _add_plan(connection, project, key, path, tag, hints)
        say(f"Added {', '.join(added)}." if len(added) <= task_wording.MANY else f"Added {len(added)} tasks.")
    else:
        new = Add(title or "", text, after, name or "", **hints)
        say(act(connection, project, key, new, until_upgraded=steering.WITHOUT_HINTS).message)


def _add_plan(
    connection: Connection, project: str, key: Key, path: Path, tag: str | None, hints: dict[str, Any]
) -> list[str]:
    """Add the open items that the board lacks, each with these hints. Returns their ids."""
    from cluster.agents.plans.applying import add_items
    from cluster.agents.plans.reading import read_plan
    from cluster.agents.policy.plans.summary import how_read
    from cluster.agents.policy.plans.sync import Change

    home, replace = home_here(), msgspec.structs.replace
    try:
        plan = read_plan(path, home.top if home else Path.cwd(), tag)
        plan = replace(plan, items=tuple(replace(item, **hints) for item in plan.items))
        for line in how_read(plan, all_notes=True):
            say(line)
        sync = ask(connection, lambda client: add_items(Board(client, project), [plan]), key)
    except ValueError as error:
        fail(str(error))
    for remark in sync.remarks:
        say(remark)
    if not sync.changes[Change.ADDED]:
        fail(f"{path} has no open item, `- [ ] Do this`, that the board lacks")
    return sync.changes[Change.ADDED]


@task.command("follow-up", epilog="Example: swoosh task follow-up parser 'Bring back the test for empty files'")
@task_argument
@click.argument("text")
@project_option
@your_key
@connected
def follow_up(connection: Connection, project: str, key: Key, task: str, text: str) -> None:
    """Ask for more work on a merged task.

    The work stays merged. The agent of a new task gets your text, and the merged task's summary and findings.
    """
    say(act(connection, project, key, FollowUp(task, text)).message)


@task.command(epilog="Example: swoosh task revert parser 'It breaks old files'")
@task_argument
@click.argument("reason", default="")
@project_option
@your_key
@connected
def revert(connection: Connection, project: str, key: Key, task: str, reason: str) -> None:
    """Undo a merged task, through the merge queue.

    This adds the task revert-TASK, and submits and approves the revert with your key. It is then checked and merged
    like any other work. If the revert conflicts with later work, the task is left open for an agent. Your checkout
    stays as it is.
    """
    from cluster.agents.revert.request import revert_task
    from cluster.runtime.clock import SystemClock

    home, clock = users_home("task revert"), SystemClock()
    result = ask_with_git(
        connection, lambda client: revert_task(home, Board(client, project), clock, task, reason, say), key
    )
    say(result.message)
    if connection.as_json:
        print_json({"task": task, "revert": result.task, "state": result.state})


task.add_command(task_diff.diff)
task.add_command(task_logs.logs)
task.add_command(verdicts.approve)
task.add_command(verdicts.reject)
task.add_command(verdicts.allow_push)
task.add_command(steering.answer)
task.add_command(answers.answers)
task.add_command(steering.message)
task.add_command(steering.edit)
task.add_command(steering.stop)
task.add_command(steering.release)
task.add_command(steering.retry)
task.add_command(steering.drop)
