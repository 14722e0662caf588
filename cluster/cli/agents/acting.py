"""Performs an action on the task board for a command that a person runs.

Most actions are refused if an agent that SWOOSH has started runs the command.
"""

import os
from contextlib import suppress

from cluster.agents.actions.base import (
    SECRET_REDACTED_NOTICE,
    ActionError,
    ActionNotAccepted,
    ActionResult,
    ActionSender,
    BoardAction,
)
from cluster.agents.actions.project import ChangeBudgets, PauseAgents, ResumeAgents
from cluster.agents.actions.tasks import AddTaskAction
from cluster.agents.actions.verdicts import VerdictAction
from cluster.agents.policy.plans.goals import NewGoal, contains_secret
from cluster.cli.agents.board import exit_unless_accepted, find_current_repository, run_with_cluster_client
from cluster.cli.common.connection import CommandConnection
from cluster.cli.common.known_clusters import find_calling_agent_workspace
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.project_options import is_project_a_fallback
from cluster.common.text import get_secret_scanner
from swoosh.client import Board, Key
from swoosh.removed_tasks import describe_removed_task_refusal
from swoosh.state import AttemptRole, BoardTask


def perform_board_action_or_exit(
    connection: CommandConnection, project: str, key: Key, action: BoardAction
) -> ActionResult:
    """Perform an action, or end the command with an error."""
    try:
        return perform_board_action(connection, project, key, action)
    except ActionError as error:
        if isinstance(error, ActionNotAccepted):
            exit_unless_accepted(error.outcome)
        exit_with_error(str(error))


def perform_board_action(connection: CommandConnection, project: str, key: Key, action: BoardAction) -> ActionResult:
    """Perform ``action`` on the project's task board, and return its result.

    Unlike ``perform_board_action_or_exit``, leave it to the caller to handle an ``ActionError``.
    """
    _exit_if_forbidden_for_agent(action, key)
    try:
        result = run_with_cluster_client(
            connection, lambda client: action.redact_and_perform(ActionSender(Board(client, project))), key
        )
    except ActionNotAccepted as error:
        if error.progress:
            print_message(error.progress)
        raise
    if result.is_redacted:
        print_message(SECRET_REDACTED_NOTICE)
    names_project_itself = isinstance(action, PauseAgents | ResumeAgents | ChangeBudgets)
    if is_project_a_fallback() and not names_project_itself:
        print_message(f"This has changed the project {project}; --project names another.")
    return result


def build_redacted_goal(written: str, *, auto_accept: bool) -> NewGoal:
    """Build a ``NewGoal`` from the text ``written``, with secrets removed, and tell the user if any were removed.

    Board actions remove secrets in the same way. This function is for commands that need a goal's id before a cluster
    is running.
    """
    if contains_secret(written):
        print_message(SECRET_REDACTED_NOTICE)
    return NewGoal.from_text(get_secret_scanner().redact_text(written), auto_accept=auto_accept)


def find_task_or_exit(connection: CommandConnection, project: str, name: str) -> BoardTask:
    """Return the named task. End the command if it does not exist or was removed."""
    found = run_with_cluster_client(connection, lambda client: ActionSender(Board(client, project)).find_task(name))
    if found and found.removed:
        exit_with_error(describe_removed_task_refusal(name, found))
    return found or exit_with_error(f"there is no task {name}; `swoosh tasks --all` lists them")


def _exit_if_forbidden_for_agent(action: BoardAction, key: Key) -> None:
    """End the command with an error if ``key`` belongs to an agent that may not perform ``action``.

    An agent may only add tasks, and judge the task that it was started to review. The statechart cannot enforce this
    rule, since a key that is used with the SDK may both work and review.
    """
    if isinstance(action, AddTaskAction) or not _is_workspace_agent_key(key):
        return
    if not isinstance(action, VerdictAction):
        exit_with_error("only a person can do that, from their own checkout; an agent says in its reply what it needs")
    own_task = os.environ.get("SWOOSH_TASK_ID")
    role = os.environ.get("SWOOSH_ROLE")
    if role == AttemptRole.WORK:
        exit_with_error(
            f"an agent that works on task {own_task} cannot approve or reject anything; "
            "leave your work in your workspace and finish, and somebody else will review it"
        )
    if role == AttemptRole.REVIEW and action.task != own_task:
        exit_with_error(f"you were started to review task {own_task}, so judge that one instead of {action.task}")


def _is_workspace_agent_key(key: Key) -> bool:
    """Return whether ``key`` is the key of a workspace's agent.

    Check the workspace for which the command was started, and the workspace that contains the current folder.
    """
    for home in filter(None, (find_calling_agent_workspace(), find_current_repository())):
        with suppress(OSError, ValueError):
            if home.agent_name and home.load_signing_key().principal == key.principal:
                return True
    return False
