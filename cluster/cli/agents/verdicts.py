"""Implements ``swoosh task approve``, ``reject``, ``unmet`` and ``allow-push``, which are a person's verdicts."""

import re
from collections.abc import Sequence

import click

from cluster.agents.actions.base import ActionSender
from cluster.agents.actions.council import CouncilVerdict
from cluster.agents.actions.goals import MarkCriterionUnmet
from cluster.agents.actions.verdicts import AllowPush, ApproveSubmission, RejectSubmission
from cluster.agents.policy.plans.goals import get_pending_proposal
from cluster.agents.policy.plans.proposal_text import explain_unused_acceptance_commands
from cluster.agents.policy.status.briefs import explain_how_to_overrule
from cluster.cli.agents.acting import find_task_or_exit, perform_board_action_or_exit
from cluster.cli.agents.board import (
    find_current_repository,
    run_with_client_and_report_git_errors,
    run_with_cluster_client,
    seen_option,
    task_argument,
    user_key_option,
)
from cluster.cli.agents.council_tasks import fetch_council_tasks, send_council_verdicts
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.project_options import project_option
from cluster.common.text import to_one_line
from swoosh.client import Board, Client, Key
from swoosh.hashing import refers_to_commit_or_evidence
from swoosh.state import BoardTask, LineComment
from swoosh.status.council_tasks import CouncilTaskRow

_commit_option = click.option(
    "--commit",
    default="",
    help="The commit that you reviewed. The verdict is refused if the task's submitted work is no longer this commit.",
)


def _parse_line_comments(_: click.Context, __: click.Parameter, texts: tuple[str, ...]) -> list[LineComment]:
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
@_commit_option
@seen_option
@project_option
@user_key_option
@add_connection_options
def approve(
    connection: CommandConnection, project: str, key: Key, task: str, reason: str, commit: str, seen: str | None
) -> None:
    """Approve a task's work, so that it is merged.

    If TASK is a goal, this accepts its plan, and the plan's tasks are added to the board.
    """
    if planned := _find_council_task_to_judge(connection, project, task, commit, seen):
        send_council_verdicts(connection, project, key, [CouncilVerdict(task, planned.result_id, "approve", reason)])
        return
    found = find_task_or_exit(connection, project, task)
    work = _resolve_submission_to_judge(task, found, commit)
    perform_board_action_or_exit(connection, project, key, ApproveSubmission(task, work, reason, seen=seen))
    added = ", ".join(each.id for each in get_pending_proposal(found))
    then = f"These tasks are added: {added}" if added else f"`swoosh task show {task}` says what happens next."
    print_message(to_one_line(f"Approved {task} ({work}). {then}"))
    unused = {each.id: each.acceptance for each in get_pending_proposal(found) if each.acceptance}
    for line in explain_unused_acceptance_commands(unused):
        print_message(line)


@click.command(epilog="Example: swoosh task reject parser 'It lacks a test' --comment 'parser.py:12:This may be None'")
@task_argument
@click.argument("reason")
@_commit_option
@click.option(
    "--comment",
    "comments",
    multiple=True,
    metavar="FILE:LINE:TEXT",
    callback=_parse_line_comments,
    help="A comment on a line, which the next attempt gets with the code. FILE is relative to the top of the "
    "repository. Line 0 is the whole file, and -12 is line 12 before the change. May be repeated.",
)
@seen_option
@project_option
@user_key_option
@add_connection_options
def reject(
    connection: CommandConnection,
    project: str,
    key: Key,
    task: str,
    reason: str,
    commit: str,
    comments: Sequence[LineComment],
    seen: str | None,
) -> None:
    """Reject a task's work, and say what is wrong.

    The task is opened again, and its next attempt gets your reason and comments.
    """
    if planned := _find_council_task_to_judge(connection, project, task, commit, seen):
        if comments:
            exit_with_error(
                "the task of a council's plan has no lines to comment on; put your comments into the reason"
            )
        send_council_verdicts(connection, project, key, [CouncilVerdict(task, planned.result_id, "reject", reason)])
        return
    found = find_task_or_exit(connection, project, task)
    if advice := explain_how_to_overrule(task, found):
        exit_with_error(advice)
    work = _resolve_submission_to_judge(task, found, commit)
    if comments and work in (found.commit, found.evidence):  # otherwise the statechart refuses, and says why
        from cluster.agents.changes.comments import add_code_quotes

        home = find_current_repository() or exit_with_error(
            "--comment quotes the code, so run the command in the project's git repository"
        )
        rules = run_with_cluster_client(connection, lambda client: Board(client, project).excerpt()).board.rules
        comments = run_with_client_and_report_git_errors(
            connection, lambda _: add_code_quotes(home, rules, task, found, comments), key
        )
    action = RejectSubmission.from_line_comments(task, work, reason, comments, seen)
    perform_board_action_or_exit(connection, project, key, action)
    print_message(to_one_line(f"Rejected {task} ({work}). Its next attempt gets your reason."))


@click.command(epilog="Example: swoosh task unmet orders-3f2a list 'I tried it, and /orders is empty'")
@task_argument
@click.argument("criterion")
@click.argument("reason")
@seen_option
@project_option
@user_key_option
@add_connection_options
def unmet(
    connection: CommandConnection, project: str, key: Key, task: str, criterion: str, reason: str, seen: str | None
) -> None:
    """Say that a criterion of a brief is not met.

    TASK is the id of the brief, and CRITERION is the id of the criterion. `swoosh report` shows both, with each
    criterion's id in brackets. Your verdict replaces the verdict of the verifier (the agent that checks the criteria).
    The council plans more work, and its next verifier gets your reason.
    """
    action = MarkCriterionUnmet(task, criterion, reason, seen=seen)
    print_message(perform_board_action_or_exit(connection, project, key, action).message)


@click.command("allow-push", epilog="Example: swoosh task allow-push parser")
@task_argument
@_commit_option
@seen_option
@project_option
@user_key_option
@add_connection_options
def allow_push(connection: CommandConnection, project: str, key: Key, task: str, commit: str, seen: str | None) -> None:
    """Let withheld work be pushed to the shared remote.

    Work that seems to contain a secret, or that changes a CI file, stays on the machine where it was done.
    After this command, that machine pushes the work, and everybody who can read the remote can see it. The work still
    needs your approval.
    """
    work = _resolve_submission_to_judge(task, find_task_or_exit(connection, project, task), commit)
    perform_board_action_or_exit(connection, project, key, AllowPush(task, work, seen=seen))
    print_message(to_one_line(f"Allowed the push of {task} ({work}). It still needs your approval."))


def _find_council_task_to_judge(
    connection: CommandConnection, project: str, name: str, evidence: str, seen: str | None
) -> CouncilTaskRow | None:
    """Return the council's task with the id ``name``, or None if the council has no such task or the board has a task
    with that id.

    If ``evidence`` is given, end the command unless it names the council task's current result.
    """

    async def read(client: Client) -> CouncilTaskRow | None:
        planned = next(iter((await fetch_council_tasks(client, project, task=name)).tasks), None)
        return None if planned is None or await ActionSender(Board(client, project)).find_task(name) else planned

    planned = run_with_cluster_client(connection, read)
    if planned and seen is not None:
        exit_with_error(f"task {name} is in a council's plan, and has no mark; name its result with --commit")
    if planned and evidence and not refers_to_commit_or_evidence(evidence, planned.evidence):
        exit_with_error(f"the result of task {name} is now {planned.evidence or 'missing'}; read it, and judge again")
    return planned


def _resolve_submission_to_judge(name: str, task: BoardTask, commit: str) -> str:
    """Return the commit or result to which the user's verdict on ``task`` applies.

    This is the task's current submission, unless the user's ``commit`` names different work.
    """
    work = task.commit or task.evidence or exit_with_error(f"task {name} is {task.state}, and has no work to judge")
    return work if not commit or refers_to_commit_or_evidence(commit, work) else commit
