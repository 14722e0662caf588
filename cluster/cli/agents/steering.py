"""Implements the commands with which a person steers the agents: ``swoosh pause``, ``swoosh resume``, and
subcommands of ``swoosh task`` such as ``answer``, ``stop`` and ``retry``.
"""

import sys
from typing import Any

import click

from cluster.agents.actions.messages import SendMessageToAgent, build_answer_action
from cluster.agents.actions.project import PauseAgents, ResumeAgents
from cluster.agents.actions.tasks import (
    DEFAULT_DROP_REASON,
    DEFAULT_RELEASE_REASON,
    DEFAULT_RETRY_REASON,
    DEFAULT_STOP_REASON,
    DependentTaskHandling,
    DropTaskAction,
    ModifyTask,
    ReleaseTaskAction,
    RetryTaskAction,
    StopTaskAction,
)
from cluster.agents.policy.tasks.dropping import list_all_waiting_dependents
from cluster.cli.agents.acting import find_task_or_exit, perform_board_action_or_exit
from cluster.cli.agents.board import run_with_cluster_client, seen_option, task_argument, user_key_option
from cluster.cli.agents.choices import PromptChoice, is_interactive_terminal, prompt_for_choice
from cluster.cli.agents.project_choice import (
    all_projects_option,
    refuse_unused_default,
    run_for_all_projects,
    warn_of_unused_default,
)
from cluster.cli.common.completion import complete_task_id
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import CommandFunction
from cluster.cli.common.project_options import project_option
from cluster.common.text import format_name_list, to_one_line
from swoosh import limits
from swoosh.client import Board, Key, mark_task
from swoosh.client.tasks import BoardSnapshot
from swoosh.rewording import REJECT_ADVICE
from swoosh.state import PRIORITY_LOWEST, BoardTask, TaskState


@click.command(epilog="Example: swoosh task answer parser 'Accept both spellings'")
@task_argument
@click.argument("text")
@click.option(
    "--for-all",
    is_flag=True,
    help="Give this answer to the agents of all tasks. `swoosh task answers` lists such answers.",
)
@seen_option
@project_option
@user_key_option
@add_connection_options
def answer(
    connection: CommandConnection, project: str, key: Key, task: str, text: str, for_all: bool, seen: str | None
) -> None:
    """Answer an agent's question, or its request for a permission.

    If the agent is still running, it goes on with your answer. If the agent offers choices, give the id or the label of
    your choice; `swoosh task show` lists them. If its attempt has ended, the task opens again and the next attempt gets
    the answer.
    """
    if not text.strip():
        raise click.UsageError(f"the answer is empty; `swoosh task retry {task}` opens the task without one")
    action = build_answer_action(task, find_task_or_exit(connection, project, task), text, for_all=for_all, seen=seen)
    print_message(perform_board_action_or_exit(connection, project, key, action).message)


@click.command(epilog="Example: swoosh task message parser 'Keep the old file format'")
@task_argument
@click.argument("text")
@project_option
@user_key_option
@add_connection_options
def message(connection: CommandConnection, project: str, key: Key, task: str, text: str) -> None:
    """Send a message to the agent that works on a task.

    If the coding agent accepts messages while it runs, it gets yours at once. Otherwise it is run again with the
    message, in the same workspace, before its work is submitted. Later attempts get the message too.
    """
    if not text.strip():
        raise click.UsageError("the message is empty")
    print_message(perform_board_action_or_exit(connection, project, key, SendMessageToAgent(task, text)).message)


@click.command(epilog="Example: swoosh task stop parser 'It goes the wrong way'")
@task_argument
@click.argument("reason", default=DEFAULT_STOP_REASON)
@seen_option
@project_option
@user_key_option
@add_connection_options
def stop(connection: CommandConnection, project: str, key: Key, task: str, reason: str, seen: str | None) -> None:
    """Stop the work on a task until you retry it.

    Its agent saves what it has written, and this does not count as a failed attempt. No agent takes the task until
    `swoosh task retry`. To let the next agent take it at once, use `swoosh task release` instead.
    """
    perform_board_action_or_exit(connection, project, key, StopTaskAction(task, reason, seen=seen))
    print_message(f"{task} is stopped. `swoosh task retry {task}` lets the agents go on with it.")


@click.command(epilog="Example: swoosh task release parser")
@task_argument
@click.argument("reason", default=DEFAULT_RELEASE_REASON)
@seen_option
@project_option
@user_key_option
@add_connection_options
def release(connection: CommandConnection, project: str, key: Key, task: str, reason: str, seen: str | None) -> None:
    """Take a task away from the agent that works on it.

    The task is open again, so any agent may take it at once. To keep agents off it, use `swoosh task stop` instead.
    """
    action = ReleaseTaskAction(task, reason, seen=seen)
    print_message(perform_board_action_or_exit(connection, project, key, action).message)


@click.command(epilog="Example: swoosh task retry parser 'Start from the grammar'")
@task_argument
@click.argument("reason", default=DEFAULT_RETRY_REASON)
@seen_option
@project_option
@user_key_option
@add_connection_options
def retry(connection: CommandConnection, project: str, key: Key, task: str, reason: str, seen: str | None) -> None:
    """Open a stuck, given-up or finished task again.

    Its next attempt gets the reason as a hint. A task that has spent its budget gets a new budget.
    """
    action = RetryTaskAction(task, reason, seen=seen)
    print_message(perform_board_action_or_exit(connection, project, key, action).message)


@click.command(epilog="Example: swoosh task drop parser")
@task_argument
@click.argument("reason", default=DEFAULT_DROP_REASON)
@click.option(
    "--dependents",
    type=click.Choice([each.value for each in DependentTaskHandling]),
    help="What happens to the tasks that wait for it: they continue without its work, stop until you retry them, or "
    "are dropped too. Default: ask in a terminal, and otherwise continue.",
)
@seen_option
@project_option
@user_key_option
@add_connection_options
def drop(
    connection: CommandConnection,
    project: str,
    key: Key,
    task: str,
    reason: str,
    dependents: str | None,
    seen: str | None,
) -> None:
    """Drop a task that is no longer wanted.

    An agent that works on it is interrupted, and its work is saved. If other tasks wait for it, this names them.
    `swoosh task retry` brings a dropped task back.
    """
    shown = None
    if dependents is None and is_interactive_terminal() and not connection.is_json_output:
        board = run_with_cluster_client(connection, lambda client: Board(client, project).read())
        dependents = ask_about_dependents(task, board) or exit_with_error(f"{task} was not dropped")
        shown = tuple(list_all_waiting_dependents(task, board.tasks))
        if shown and seen is None:
            seen = mark_task(board.tasks[task])
    handling = DependentTaskHandling(dependents or DependentTaskHandling.CONTINUE)
    action = DropTaskAction(task, reason, handling, shown, seen=seen)
    print_message(perform_board_action_or_exit(connection, project, key, action).message)


def ask_about_dependents(task: str, board: BoardSnapshot) -> DependentTaskHandling | None:
    """Ask the user what should happen to the tasks that depend on ``task``, which the user is about to drop.

    Return the user's choice, or None if the user decides not to drop ``task``. Do not ask if no task depends on it.
    """
    if not (waiting := list_all_waiting_dependents(task, board.tasks)):
        return DependentTaskHandling.CONTINUE
    print_message(f"These tasks come after {task}, and may need its work: {format_name_list(waiting)}.")
    offered = {
        PromptChoice.STOP_THEM: DependentTaskHandling.STOP,
        PromptChoice.DROP_THEM: DependentTaskHandling.DROP,
        PromptChoice.GO_ON: DependentTaskHandling.CONTINUE,
    }
    return offered.get(prompt_for_choice("What should happen to them?", *offered, PromptChoice.BACK))


def add_task_hint_options(command: CommandFunction) -> CommandFunction:
    """Add the options --priority, --label, --file and --acceptance to ``command``.

    They say when a task should begin, which agent should take it, and when it is done.
    """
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


def convert_hint_options_to_task_fields(
    priority: int | None, labels: tuple[str, ...], files: tuple[str, ...], acceptance: str | None
) -> dict[str, Any]:
    """Convert the values of --priority, --label, --file and --acceptance to the fields of a task.

    Leave out the options that the user has not given.
    """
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
@click.option(
    "--after",
    multiple=True,
    metavar="TASK",
    shell_complete=complete_task_id,
    help="The id or title of a task that must be finished before this one begins. May be repeated; '' for none.",
)
@add_task_hint_options
@seen_option
@project_option
@user_key_option
@add_connection_options
def edit(
    connection: CommandConnection,
    project: str,
    key: Key,
    task: str,
    title: str | None,
    text: str | None,
    after: tuple[str, ...],
    priority: int | None,
    labels: tuple[str, ...],
    files: tuple[str, ...],
    acceptance: str | None,
    seen: str | None,
) -> None:
    """Change a task's text, priority or other fields.

    Without an option, this opens title and text in your editor. Title, text, dependencies and acceptance command can be
    changed only while the task is open or stuck, so if an agent is working on the task, stop the task first. --after,
    --label and --file replace the task's earlier dependencies, labels and files.
    """
    revision = convert_hint_options_to_task_fields(priority, labels, files, acceptance)
    if after:
        revision["after"] = tuple(filter(None, after))
    if text == "-":
        text = sys.stdin.read().strip()
    uses_editor = title is None and text is None and not revision
    if uses_editor:
        shown = find_task_or_exit(connection, project, task)
        seen = mark_task(shown) if seen is None else seen
        title, text = _edit_task_in_editor(task, shown)
    action = ModifyTask(task, title, text, **revision, seen=seen)
    try:
        print_message(perform_board_action_or_exit(connection, project, key, action).message)
    except click.exceptions.Exit:
        if uses_editor:
            print_message(f"This is what you wrote:\n\n{title}\n\n{text}")
        raise


def _edit_task_in_editor(name: str, task: BoardTask) -> tuple[str, str]:
    """Let the user edit a task's title and text in their editor, and return both.

    The first line of the edited file is the title, as in a commit message.
    """
    if task.state == TaskState.DONE:
        exit_with_error(f"task {name} is in review; {REJECT_ADVICE}")
    if task.state not in (TaskState.OPEN, TaskState.STUCK):
        exit_with_error(f"task {name} is {task.state}; only an open or stuck task can be edited")
    written = click.edit(f"{to_one_line(task.title)}\n\n{task.text}\n", extension=".md")
    if written is None:
        exit_with_error("the file was not saved, so the task was not changed")
    title, _, text = written.partition("\n")
    return title.strip(), text.strip("\n")


@click.command(epilog="Example: swoosh pause --now")
@click.option("--now", is_flag=True, help="Stop running attempts too. Their work is saved; none counts as failed.")
@project_option
@all_projects_option
@user_key_option
@add_connection_options
def pause(connection: CommandConnection, project: str, is_all: bool, key: Key, now: bool) -> None:
    """Pause a project's agents: no new attempt begins.

    Running attempts finish, unless you give --now. You can still add, answer and review tasks, and accepted work is
    still merged. The step CONTROL_PAUSED of `swoosh propose` is different: it puts the whole project on hold, so that
    no step on any task is accepted.
    """

    def pause_project(name: str) -> None:
        done = perform_board_action_or_exit(connection, name, key, PauseAgents(now))
        print_message(f"Project {name}: {done.message}")

    if is_all:
        run_for_all_projects(connection, key, pause_project)
    else:
        refuse_unused_default(connection, key)
        pause_project(project)
    scope = "--all" if is_all else f"--project {project}"
    if not now:
        print_message(f"`swoosh pause --now {scope}` stops the running attempts.")
    print_message(f"`swoosh resume {scope}` ends the pause.")


@click.command(epilog="Example: swoosh resume")
@project_option
@all_projects_option
@user_key_option
@add_connection_options
def resume(connection: CommandConnection, project: str, is_all: bool, key: Key) -> None:
    """Let the agents go on after `swoosh pause`, or after an error.

    Agents that have paused by themselves, as for a usage limit or a missing login, try again at once.
    """

    def resume_project(name: str) -> None:
        done = perform_board_action_or_exit(connection, name, key, ResumeAgents())
        print_message(f"Project {name}: {done.message}")

    if is_all:
        run_for_all_projects(connection, key, resume_project)
    else:
        warn_of_unused_default(connection, key)
        resume_project(project)
