"""``swoosh task approve`` and ``swoosh task reject``: a verdict on one submission."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence

import click

from cluster.agents.policy.goals import awaited_proposal
from cluster.agents.policy.text import one_line
from cluster.cli.board import accepted, ask, ask_with_git, home_here, task_argument, your_key
from cluster.cli.shared import Connection, connected, fail, project_option, say
from swoosh.client import Board, Client, Key
from swoosh.hashing import names_result
from swoosh.state import AttemptRole, LineComment

_commit = click.option(
    "--commit",
    default="",
    help="The commit that you reviewed. The verdict is refused if the task has other work by now.",
)


def _parse_comments(_: click.Context, __: click.Parameter, texts: tuple[str, ...]) -> list[LineComment]:
    comments = []
    for text in texts:
        found = re.fullmatch(r"(.+?):(-?)([0-9]{1,9}):\s*(\S.*)", text, re.DOTALL)
        if found is None:
            raise click.BadParameter(f"expected FILE:LINE:TEXT, such as 'src/parser.py:12:Check for None'; got {text}")
        comments.append(LineComment(found[1], int(found[3]), found[4], removed=bool(found[2])))
    return comments


@click.command(epilog="Example: swoosh task approve parser")
@task_argument
@click.argument("reason", default="")
@_commit
@project_option
@your_key
@connected
def approve(connection: Connection, project: str, key: Key, task: str, reason: str, commit: str) -> None:
    """Approve a task's work, so that it is merged.

    If TASK is a goal, this accepts its plan, and the plan's tasks are added to the board.
    """
    _judge(connection, project, key, task, "approve", reason, commit)


@click.command(epilog="Example: swoosh task reject parser 'It lacks a test' --comment 'parser.py:12:This may be None'")
@task_argument
@click.argument("reason")
@_commit
@click.option(
    "--comment",
    "comments",
    multiple=True,
    metavar="FILE:LINE:TEXT",
    callback=_parse_comments,
    help="A comment on a line, which the next attempt gets with the code. FILE is relative to the top of the "
    "repository. Line 0 is the whole file, and -12 is line 12 before the change. May be repeated.",
)
@project_option
@your_key
@connected
def reject(
    connection: Connection, project: str, key: Key, task: str, reason: str, commit: str, comments: list[LineComment]
) -> None:
    """Reject a task's work, and say what is wrong.

    The task is opened again, and its next attempt gets your reason and comments.
    """
    _judge(connection, project, key, task, "reject", reason, commit, comments)


def _judge(
    connection: Connection,
    project: str,
    key: Key,
    task: str,
    verdict: str,
    reason: str,
    commit: str,
    comments: Sequence[LineComment] = (),
) -> None:
    """Sign a verdict on ``commit``, or on the present submission if that is empty."""
    refuse_inside_attempt(task, key)
    home = home_here() if comments else None
    if comments and home is None:
        fail("--comment quotes the code, so it needs the project's git repository; run the command there")

    async def judge(client: Client) -> str:
        board = Board(client, project)
        seen = (await board.excerpt(task)).board
        found = seen.tasks.get(task)
        work = (found.commit or found.evidence) if found else ""
        judged = work if not commit or names_result(commit, work) else commit
        sent: Sequence[LineComment] = ()
        if home and found and work and judged == work:  # otherwise the statechart refuses the verdict, and says why
            from cluster.agents.changes.comments import quoted

            sent = await quoted(home, seen.rules, task, found, comments)
        outcome = await board.judge(task, judged, verdict, reason, comments=sent)
        accepted(outcome, until_upgraded="put your comments into the reason")
        if found and (proposal := awaited_proposal(found)) and verdict == "approve":
            return f"{work}, with the tasks {', '.join(each.id for each in proposal)}"
        return work

    say(f"{verdict}: {task}, {one_line((ask_with_git if comments else ask)(connection, judge, key))}")


def refuse_inside_attempt(task: str, key: Key) -> None:
    """End the command if an agent judges from inside its workspace, unless it was started to review this task."""
    own_task, role = os.environ.get("SWOOSH_TASK_ID"), os.environ.get("SWOOSH_ROLE")
    if not own_task or not role or (role == AttemptRole.REVIEW and own_task == task):
        return
    home = home_here()
    if home is None or home.identity is None or home.key().principal != key.principal:
        return
    if role == AttemptRole.REVIEW:
        fail(f"you were started to review task {own_task}, and cannot judge {task}; give your verdict on {own_task}")
    fail(
        f"an agent that works on task {own_task} cannot approve or reject anything; "
        "leave your work in this folder and finish, and somebody else will review it"
    )
