"""``swoosh task approve``, ``reject`` and ``allow-push``: a decision about one submission."""

from __future__ import annotations

import re
from collections.abc import Sequence

import click

from cluster.agents.actions.base import Sender
from cluster.agents.actions.council import CouncilVerdict
from cluster.agents.actions.verdicts import AllowPush, Approve, Reject
from cluster.agents.policy.plans.goals import awaited_proposal
from cluster.agents.policy.text import one_line
from cluster.cli.acting import act, find_task
from cluster.cli.board import ask, ask_with_git, home_here, task_argument, your_key
from cluster.cli.connection import Connection, connected
from cluster.cli.council_tasks import read_council_tasks, send_verdicts
from cluster.cli.messages import fail, say
from cluster.cli.project_options import project_option
from swoosh.client import Board, Client, Key
from swoosh.council_tasks import CouncilTask
from swoosh.hashing import names_result
from swoosh.state import BoardTask, LineComment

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
    if planned := _planned_task(connection, project, task, commit):
        send_verdicts(connection, project, key, [CouncilVerdict(task, planned.result_id, "approve", reason)])
        return
    found = find_task(connection, project, task)
    work = _judged(task, found, commit)
    act(connection, project, key, Approve(task, work, reason))
    added = ", ".join(each.id for each in awaited_proposal(found))
    say(one_line(f"approve: {task}, {work}" + f", with the tasks {added}" * bool(added)))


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
    connection: Connection, project: str, key: Key, task: str, reason: str, commit: str, comments: Sequence[LineComment]
) -> None:
    """Reject a task's work, and say what is wrong.

    The task is opened again, and its next attempt gets your reason and comments.
    """
    if planned := _planned_task(connection, project, task, commit):
        if comments:
            fail("the task of a council's plan has no lines to comment on; put your comments into the reason")
        send_verdicts(connection, project, key, [CouncilVerdict(task, planned.result_id, "reject", reason)])
        return
    found = find_task(connection, project, task)
    work = _judged(task, found, commit)
    if comments and work in (found.commit, found.evidence):  # otherwise the statechart refuses, and says why
        from cluster.agents.changes.comments import quoted

        home = home_here() or fail("--comment quotes the code, so run the command in the project's git repository")
        rules = ask(connection, lambda client: Board(client, project).excerpt()).board.rules
        comments = ask_with_git(connection, lambda _: quoted(home, rules, task, found, comments), key)
    action = Reject.of(task, work, reason, comments)
    act(connection, project, key, action, until_upgraded="put your comments into the reason")
    say(one_line(f"reject: {task}, {work}"))


@click.command("allow-push", epilog="Example: swoosh task allow-push parser")
@task_argument
@_commit
@project_option
@your_key
@connected
def allow_push(connection: Connection, project: str, key: Key, task: str, commit: str) -> None:
    """Let withheld work be pushed to the shared remote.

    Work that seems to contain a secret, or that changes a protected CI file, stays on the machine where it was done.
    After this command, that machine pushes it, and everybody who can read the remote can see it. It still needs your
    approval.
    """
    work = _judged(task, find_task(connection, project, task), commit)
    act(connection, project, key, AllowPush(task, work))
    say(one_line(f"allow-push: {task}, {work}"))


def _planned_task(connection: Connection, project: str, name: str, evidence: str) -> CouncilTask | None:
    """Return the council's task with this id, unless the board has one. It must still have the evidence, if given."""

    async def read(client: Client) -> CouncilTask | None:
        planned = next(iter((await read_council_tasks(client, project, task=name)).tasks), None)
        return None if planned is None or await Sender(Board(client, project)).find(name) else planned

    planned = ask(connection, read)
    if planned and evidence and not names_result(evidence, planned.evidence):
        fail(f"the result of task {name} is now {planned.evidence or 'missing'}; read it, and judge again")
    return planned


def _judged(name: str, task: BoardTask, commit: str) -> str:
    """The work that a verdict is about: the present submission, unless ``commit`` names another."""
    work = task.commit or task.evidence or fail(f"task {name} is {task.state}, and has no work to judge")
    return work if not commit or names_result(commit, work) else commit
