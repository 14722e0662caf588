"""Writes the status comment on the issue with a council's design brief. The rules of status_comment.py apply."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate

from cluster.agents.forges.policy.comments import add_comment_marker
from cluster.agents.issues.policy.brief_decision import BriefEdit, classify_edit, list_brief_work
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.issues.policy.status_comment import (
    STATUS,
    escape_as_one_line,
    format_approval_instructions,
    format_status_headline,
)
from cluster.agents.policy.inert_text import format_safe_block_quote
from cluster.agents.policy.plans.goals import contains_secret, get_pending_proposal
from cluster.agents.policy.status.briefs import (
    UNQUOTED_HEADING,
    CriterionStatus,
    derive_brief_status,
    describe_proposed_brief_plan,
)
from cluster.agents.policy.status.task_status import derive_task_status
from cluster.agents.policy.text import format_count_with_noun, format_name_list, to_short_line
from swoosh.board_council import BoardCouncil
from swoosh.client.tasks import BoardSnapshot
from swoosh.council_waits import list_open_roles
from swoosh.state import CriterionVerdict, TaskState

_LIST_CHARS_MAX = 8_000
"""Limits each list, so that the whole comment has fewer than the 65,536 characters that forges accept."""


def format_brief_comment(
    view: IssueView, name: str | None, board: BoardSnapshot, project: str, problem: str | None, no_tasks: Sequence[str]
) -> str:
    """Format the comment for the brief ``name``, or for none yet.

    ``problem`` says why the text is unusable, and ``no_tasks`` names the brief's checkboxes that are no tasks.
    """
    paragraphs = [*_format_answer(view, name, board)] if name else ["**SWOOSH: the council has no brief yet.**"]
    if problem:
        paragraphs.append(f"The council does not follow this issue as it is now: {escape_as_one_line(problem)}.")
        paragraphs += [format_approval_instructions(view)] * view.is_author_outsider
    if contains_secret(f"{view.issue.title}\n{view.issue.text}"):
        paragraphs.append("This issue seems to contain a secret, which the agents do not get.")
    if name:
        paragraphs += _format_work(name, board, project)
    paragraphs += _format_list(no_tasks, "### Checkboxes that are no tasks")
    if board.council:
        paragraphs += _format_council(board.council, project)
    paragraphs += (
        "Edit this issue to change the brief, or close it to start no further work. Comments here reach no agent.",
        f"<sub>Project `{project}` · this comment is kept up to date</sub>",
    )
    return add_comment_marker(STATUS, "\n\n".join(paragraphs))


def _format_answer(view: IssueView, name: str, board: BoardSnapshot) -> Iterator[str]:
    goal = board.tasks[name]
    if goal.is_checklist_brief:
        finished = [board.tasks[each].is_finished for each in list_brief_work(name, board.tasks) if each != name]
        yield f"**SWOOSH: {sum(finished)} of {format_count_with_noun(len(finished), 'task')} finished.**"
        yield "The checkboxes of this issue are read as tasks, so it is not planned or verified."
    else:
        status = derive_brief_status(name, board)
        yield f"**SWOOSH: {status.headline}.** {escape_as_one_line(' '.join(status.notes))}"
    if view.counts_as_closed(goal):
        yield "This issue was closed, so no further work starts until a collaborator reopens it."
    if (edit := classify_edit(view, name, board.tasks)) is BriefEdit.UNAPPROVED:
        yield f"This issue was edited, and the council keeps the earlier text. {format_approval_instructions(view)}"
    elif edit is BriefEdit.AFTER_CHECKLIST:
        yield "This issue was edited. The new text becomes a new brief when the tasks below are finished."


def _format_work(name: str, board: BoardSnapshot, project: str) -> Iterator[str]:
    goal, work = board.tasks[name], list_brief_work(name, board.tasks)
    review = f"run `swoosh review --project {project} --key operator.pem` in a clone of the repository"
    if stuck := [each for each in work if board.tasks[each].state == TaskState.STUCK]:
        yield f"To go on with {format_name_list(stuck)}, {review}."
        if (wait := board.tasks[stuck[0]].wait) and wait.outcome == "question":
            yield format_safe_block_quote(wait.reason)
    if plan := describe_proposed_brief_plan(goal):
        yield f"### Plan for revision {plan.revision}"
        yield f"To accept it or request changes, {review}."
        yield from _format_list([f"`{each.id}`: {to_short_line(each.title)}" for each in get_pending_proposal(goal)])
        yield from _format_list(plan.notes, "Before you accept it:")
    status = derive_brief_status(name, board)
    criteria = status.criteria
    if plan:
        judged = {(each.id, each.text): each for each in criteria if each.verdict}
        criteria = tuple(judged.get((each.id, each.text), each) for each in plan.criteria)
    yield from _format_list([*_describe_criteria(criteria)], "### Criteria")
    yield from _format_list((plan or status).unquoted, UNQUOTED_HEADING)
    yield from _format_list([_describe_task(each, board) for each in work if not board.tasks[each].goal], "### Tasks")


def _describe_criteria(criteria: Iterable[CriterionStatus]) -> Iterator[str]:
    for each in sorted(criteria, key=lambda each: each.verdict is CriterionVerdict.MET):
        verdict = f"**{each.verdict.replace('_', ' ')}**: " if each.verdict else ""
        tasks = f" ({', '.join(each.tasks)})" if each.tasks else ""
        basis = f" ({each.basis_label})" if each.basis_label else ""
        yield f"{verdict}{each.text}{tasks} — {each.evidence or f'“{each.quote}”'}" + basis


def _describe_task(name: str, board: BoardSnapshot) -> str:
    task = board.tasks[name]
    pull = f": {task.pull_request.url}" if task.pull_request else ""
    status = "this is finished" if task.removed else format_status_headline(task, derive_task_status(name, board))
    return f"`{name}`: {to_short_line(task.title)} — {status}{pull}"


def _format_council(council: BoardCouncil, project: str) -> Iterator[str]:
    yield from _format_list([f"{seat.role}: {seat.agent or 'free'}" for seat in council.seats], "### Council")
    if council.is_held or list_open_roles(council):
        yield f"The council cannot work now. `swoosh explain --project {project}` says what it waits for."


def _format_list(items: Sequence[str], heading: str | None = None) -> Iterator[str]:
    """Yield the paragraphs of a list of untrusted texts, or none if it is empty."""
    lines = [f"- {escape_as_one_line(each)}" for each in items]
    shown = sum(size <= _LIST_CHARS_MAX for size in accumulate(map(len, lines)))
    if lines[shown:]:
        lines[shown:] = [f"- and {len(lines) - shown:,} more, which the project's page shows"]
    if lines:
        yield from filter(None, (heading, "\n".join(lines)))
