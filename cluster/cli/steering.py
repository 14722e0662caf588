"""The commands that steer the agents: those of ``swoosh task``, and ``swoosh pause`` and ``swoosh resume``."""

from __future__ import annotations

import sys
from typing import Any

import click

from cluster.agents.actions.messages import Message, answer_to
from cluster.agents.actions.project import PauseAgents, ResumeAgents
from cluster.agents.actions.tasks import (
    DROP_REASON,
    RELEASE_REASON,
    RETRY_REASON,
    STOP_REASON,
    Dependents,
    Drop,
    Edit,
    Release,
    Retry,
    Stop,
)
from cluster.agents.policy.tasks.dropping import all_waiting_for
from cluster.agents.policy.text import listed, one_line
from cluster.cli.acting import act, find_task
from cluster.cli.board import ask, task_argument, your_key
from cluster.cli.choices import Choice, choose, is_interactive
from cluster.cli.connection import Connection, connected
from cluster.cli.messages import fail, say
from cluster.cli.options import Command
from cluster.cli.project_options import project_option
from swoosh import limits
from swoosh.client import Board, Key
from swoosh.client.tasks import Seen
from swoosh.state import PRIORITY_LOWEST, BoardTask, TaskState

WITHOUT_HINTS = "leave out --priority, --label, --file and --acceptance"


@click.command(epilog="Example: swoosh task answer parser 'Accept both spellings'")
@task_argument
@click.argument("text")
@click.option(
    "--for-all",
    is_flag=True,
    help="Give this answer to the agents of all tasks. `swoosh task answers` lists such answers.",
)
@project_option
@your_key
@connected
def answer(connection: Connection, project: str, key: Key, task: str, text: str, for_all: bool) -> None:
    """Answer an agent's question, or its request for a permission.

    If the agent is still running, it goes on with your answer. If it offers choices, give the id or the label of one;
    `swoosh task show` lists them. If its attempt has ended, the task opens again and the next attempt gets the answer.
    """
    if not text.strip():
        raise click.UsageError(f"the answer is empty; `swoosh task retry {task}` opens the task without one")
    action = answer_to(task, find_task(connection, project, task), text, for_all=for_all)
    say(act(connection, project, key, action).message)


@click.command(epilog="Example: swoosh task message parser 'Keep the old file format'")
@task_argument
@click.argument("text")
@project_option
@your_key
@connected
def message(connection: Connection, project: str, key: Key, task: str, text: str) -> None:
    """Send a message to the agent that works on a task.

    The agent gets it at once if its program allows that, and otherwise in a further run in the same workspace, before
    its work is submitted. Later attempts get the message too.
    """
    if not text.strip():
        raise click.UsageError("the message is empty")
    say(
        act(connection, project, key, Message(task, text), until_upgraded="release the task, and edit its text").message
    )


@click.command(epilog="Example: swoosh task stop parser 'It goes the wrong way'")
@task_argument
@click.argument("reason", default=STOP_REASON)
@project_option
@your_key
@connected
def stop(connection: Connection, project: str, key: Key, task: str, reason: str) -> None:
    """Stop the work on a task until you retry it.

    Its agent saves what it has written, and the task loses no try. No agent takes it until `swoosh task retry`. To let
    the next agent take it at once, use `swoosh task release` instead.
    """
    instead = "`swoosh task drop` keeps agents off it, and `swoosh task retry` brings it back"
    act(connection, project, key, Stop(task, reason), until_upgraded=instead)
    say(f"{task} is stopped. `swoosh task retry {task}` lets the agents go on with it.")


@click.command(epilog="Example: swoosh task release parser")
@task_argument
@click.argument("reason", default=RELEASE_REASON)
@project_option
@your_key
@connected
def release(connection: Connection, project: str, key: Key, task: str, reason: str) -> None:
    """Take a task away from the agent that works on it.

    The task is open again, so any agent may take it at once. To keep agents off it, use `swoosh task stop` instead.
    """
    say(act(connection, project, key, Release(task, reason)).message)


@click.command(epilog="Example: swoosh task retry parser 'Start from the grammar'")
@task_argument
@click.argument("reason", default=RETRY_REASON)
@project_option
@your_key
@connected
def retry(connection: Connection, project: str, key: Key, task: str, reason: str) -> None:
    """Open a stuck or finished task again.

    Its next attempt gets the reason as a hint. A task that has spent its budget gets a new one.
    """
    say(act(connection, project, key, Retry(task, reason)).message)


@click.command(epilog="Example: swoosh task drop parser")
@task_argument
@click.argument("reason", default=DROP_REASON)
@click.option(
    "--dependents",
    type=click.Choice([each.value for each in Dependents]),
    help="What happens to the tasks that wait for it: they continue without its work, stop until you retry them, or "
    "are dropped too. Default: ask in a terminal, and otherwise continue.",
)
@project_option
@your_key
@connected
def drop(connection: Connection, project: str, key: Key, task: str, reason: str, dependents: str | None) -> None:
    """Drop a task that is no longer wanted.

    If other tasks wait for it, this names them. `swoosh task retry` brings a dropped task back.
    """
    if dependents is None and is_interactive() and not connection.as_json:
        board = ask(connection, lambda client: Board(client, project).read())
        dependents = ask_about_dependents(task, board) or fail(f"{task} was not dropped")
    action = Drop(task, reason, Dependents(dependents or Dependents.CONTINUE))
    say(
        act(
            connection, project, key, action, until_upgraded="drop the tasks after it too, and retry them later"
        ).message
    )


def ask_about_dependents(task: str, board: Seen) -> Dependents | None:
    """What the user wants for the tasks that wait for one that they drop. None if they would rather keep it."""
    if not (waiting := all_waiting_for(task, board.tasks)):
        return Dependents.CONTINUE
    say(f"These tasks come after {task}, and may need its work: {listed(waiting)}.")
    offered = {Choice.STOP_THEM: Dependents.STOP, Choice.DROP_THEM: Dependents.DROP, Choice.GO_ON: Dependents.CONTINUE}
    return offered.get(choose("What should happen to them?", *offered, Choice.BACK))


def hint_options(command: Command) -> Command:
    """The options that say when a task should begin, which agent should take it, and when it is done."""
    for option in (
        click.option(
            "--acceptance",
            metavar="COMMAND",
            help="A shell command that fails now, and must pass once the task is done. '' for none.",
        ),
        click.option(
            "--file",
            "files",
            multiple=True,
            metavar="PATH",
            help="A file or folder that the task will probably change, which helps to avoid conflicts. May be "
            "repeated; '' for none.",
        ),
        click.option(
            "--label",
            "labels",
            multiple=True,
            metavar="NAME",
            help="Only an agent with this label takes the task. May be repeated; '' for none.",
        ),
        click.option(
            "--priority", type=click.IntRange(0, PRIORITY_LOWEST), help="From 0 (most urgent) to 4; 2 is normal."
        ),
    ):
        command = option(command)
    return command


def hints(
    priority: int | None, labels: tuple[str, ...], files: tuple[str, ...], acceptance: str | None
) -> dict[str, Any]:
    """The members of a task for those ``hint_options`` that are given."""
    found: dict[str, Any] = {} if priority is None else {"priority": priority}
    if acceptance is not None:
        found["acceptance"] = acceptance.strip()
    for name, values, most in (("labels", labels, limits.LABELS_MAX), ("files", files, limits.FILE_HINTS_MAX)):
        if values:
            found[name] = tuple(dict.fromkeys(filter(None, values)))
            if len(found[name]) > most:
                raise click.UsageError(f"a task may have at most {most} {name}; leave some out")
    return found


@click.command(epilog="Example: swoosh task edit parser --title 'Write the TOML parser'")
@task_argument
@click.option("--title", help="The new title.")
@click.option("--text", help="The new text, in Markdown. With -, it is read from standard input.")
@hint_options
@project_option
@your_key
@connected
def edit(
    connection: Connection,
    project: str,
    key: Key,
    task: str,
    title: str | None,
    text: str | None,
    priority: int | None,
    labels: tuple[str, ...],
    files: tuple[str, ...],
    acceptance: str | None,
) -> None:
    """Change a task's title, text, priority, labels, files or acceptance command.

    Without an option, this opens title and text in your editor. Title, text and acceptance command can be changed only
    while the task is open or stuck, so stop a task that an agent works on first. Labels and files replace the earlier
    ones.
    """
    revision = hints(priority, labels, files, acceptance)
    if text == "-":
        text = sys.stdin.read().strip()
    uses_editor = title is None and text is None and not revision
    if uses_editor:
        title, text = _in_editor(task, find_task(connection, project, task))
    try:
        say(act(connection, project, key, Edit(task, title, text, **revision), until_upgraded=WITHOUT_HINTS).message)
    except click.exceptions.Exit:
        if uses_editor:
            say(f"This is what you wrote:\n\n{title}\n\n{text}")
        raise


def _in_editor(name: str, task: BoardTask) -> tuple[str, str]:
    """The title and the text after the user has edited them. The first line is the title, as in a commit message."""
    if task.state not in (TaskState.OPEN, TaskState.STUCK):
        fail(f"task {name} is {task.state}; only an open or stuck task can be edited")
    written = click.edit(f"{one_line(task.title)}\n\n{task.text}\n", extension=".md")
    if written is None:
        fail("the file was not saved, so the task was not changed")
    title, _, text = written.partition("\n")
    return title.strip(), text.strip("\n")


@click.command(epilog="Example: swoosh pause --now")
@click.option("--now", is_flag=True, help="Stop the running attempts too. Their work is saved, and they lose no try.")
@project_option
@your_key
@connected
def pause(connection: Connection, project: str, key: Key, now: bool) -> None:
    """Pause all agents: no new attempt begins.

    Running attempts finish, unless you give --now. You can still add, answer and review tasks, and accepted work is
    still merged. The step CONTROL_PAUSED of `swoosh propose` is different: it holds the whole project, so that it takes
    no step on any task.
    """
    done = act(
        connection, project, key, PauseAgents(now), until_upgraded="`swoosh stop` ends the agents of this repository"
    )
    say(done.message + " `swoosh pause --now` stops them." * (not now) + " `swoosh resume` ends the pause.")


@click.command(epilog="Example: swoosh resume")
@project_option
@your_key
@connected
def resume(connection: Connection, project: str, key: Key) -> None:
    """Let the agents go on after `swoosh pause`."""
    instead = "its agents cannot be paused, so there is nothing to resume"
    say(act(connection, project, key, ResumeAgents(), until_upgraded=instead).message)
