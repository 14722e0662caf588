"""How a command performs a person's action, and what it refuses to an agent that SWOOSH has started."""

from __future__ import annotations

import os
from contextlib import suppress

from cluster.agents.actions.base import SECRET_REMOVED, Action, ActionError, NotAccepted, Result, Sender
from cluster.agents.actions.tasks import Add
from cluster.agents.actions.verdicts import Verdict
from cluster.agents.policy.plans.goals import NewGoal, has_secret
from cluster.agents.policy.text import scanner
from cluster.cli.board import accepted, ask, home_here
from cluster.cli.connection import Connection
from cluster.cli.known_clusters import own_workspace
from cluster.cli.messages import fail, say
from swoosh.client import Board, Key
from swoosh.removed_tasks import refusal_text
from swoosh.state import AttemptRole, BoardTask


def act(connection: Connection, project: str, key: Key, action: Action, until_upgraded: str | None = None) -> Result:
    """Perform an action, or end the command. ``until_upgraded`` is what to do if the statechart is too old for it."""
    try:
        return perform(connection, project, key, action)
    except ActionError as error:
        if isinstance(error, NotAccepted):
            accepted(error.outcome, until_upgraded)
        fail(str(error))


def perform(connection: Connection, project: str, key: Key, action: Action) -> Result:
    """As ``act``, for a command that goes on after an ``ActionError``."""
    _refuse_agent(action, key)
    try:
        result = ask(connection, lambda client: action.perform(Sender(Board(client, project))), key)
    except NotAccepted as error:
        if error.progress:
            say(error.progress)
        raise
    if result.is_redacted:
        say(SECRET_REMOVED)
    return result


def new_goal(written: str, *, auto_accept: bool) -> NewGoal:
    """``NewGoal.of`` with the actions' rule for secrets, for commands that need a goal's id before a cluster runs."""
    if has_secret(written):
        say(SECRET_REMOVED)
    return NewGoal.of(scanner().redact_text(written), auto_accept=auto_accept)


def find_task(connection: Connection, project: str, name: str) -> BoardTask:
    """One task. The command ends if there is none, or it was removed."""
    found = ask(connection, lambda client: Sender(Board(client, project)).find(name))
    if found and found.removed:
        fail(refusal_text(name, found))
    return found or fail(f"there is no task {name}; `swoosh tasks --all` lists them")


def _refuse_agent(action: Action, key: Key) -> None:
    """An agent may only add tasks, and judge the one that it was started to review.

    The statechart cannot enforce that, since a key of the SDK may both work and review.
    """
    if isinstance(action, Add) or not _is_key_of_workspace(key):
        return
    if not isinstance(action, Verdict):
        fail("only a person can do that, from their own checkout; an agent says in its reply what it needs")
    own_task, role = os.environ.get("SWOOSH_TASK_ID"), os.environ.get("SWOOSH_ROLE")
    if role == AttemptRole.WORK:
        fail(
            f"an agent that works on task {own_task} cannot approve or reject anything; "
            "leave your work in your workspace and finish, and somebody else will review it"
        )
    if role == AttemptRole.REVIEW and action.task != own_task:
        fail(f"you were started to review task {own_task}, so judge that one instead of {action.task}")


def _is_key_of_workspace(key: Key) -> bool:
    """Whether the key is that of the workspace for which the command was started, or of the one that it runs in."""
    for home in filter(None, (own_workspace(), home_here())):
        with suppress(OSError, ValueError):
            if home.agent_name and home.key().principal == key.principal:
                return True
    return False
