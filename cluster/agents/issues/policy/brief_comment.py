"""Decides what SWOOSH writes on the issue of a brief. The rules of status_comment.py apply."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate

from cluster.agents.forges.policy.items import BOARD_BRIEF_LABEL
from cluster.agents.forges.policy.material_notices import format_material_notices
from cluster.agents.forges.policy.mentions import format_mention
from cluster.agents.issues.policy import brief_steering, obstacles, plan_text
from cluster.agents.issues.policy.brief_decision import BriefEdit, classify_edit, is_brief_empty
from cluster.agents.issues.policy.facts import IssueFacts, RefusedIssueStep
from cluster.agents.issues.policy.issue_edits import announce_unapproved_edit, format_approval_instructions
from cluster.agents.issues.policy.issue_view import STATUS, IssueView
from cluster.agents.issues.policy.shown_marks import list_marks_to_show
from cluster.agents.issues.policy.status_comment import (
    STOP_NOTICE,
    WRITE_ACCESS_NOTICE,
    explain_untrusted_reopening,
    explain_why_issue_is_not_taken,
    format_footer,
    format_question,
    format_status_headline,
)
from cluster.agents.issues.policy.writes import (
    IneffectiveComment,
    IssueWrite,
    post_in_parts,
    post_once,
    post_reply,
    post_with_mention,
    update_status,
)
from cluster.agents.policy.inert_text import escape_as_one_line
from cluster.agents.policy.plans.goals import contains_secret, get_pending_proposal
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.briefs import (
    UNQUOTED_HEADING,
    CriterionStatus,
    derive_brief_status,
    describe_proposed_brief_plan,
)
from cluster.agents.policy.status.task_status import derive_task_status
from cluster.common.text import format_count_with_noun, format_name_list, to_short_line
from swoosh import briefs
from swoosh.board_council import BoardCouncil
from swoosh.client.tasks import BoardSnapshot
from swoosh.regions.board.verdicts import APPROVE
from swoosh.state import BoardTask, CriterionVerdict, ForgeKind, ProposedTask, TaskState
from swoosh.status.council_waits import list_open_roles
from swoosh.status.issue_stops import read_stop
from swoosh.status.problem_codes import ProblemCode

_LIST_CHARS_MAX = 8_000
_VERDICT_LIST_CHARS_MAX = 22_000
"""These limit each list, so that a whole comment has fewer than the 65,536 characters that forges accept."""


def decide_brief_writes(
    view: IssueView, facts: IssueFacts, refusals: Sequence[RefusedIssueStep]
) -> Iterator[IssueWrite]:
    """Yield the writes that are due, once all due steps have been taken except those in ``refusals``."""
    goal = facts.task
    if view.find_swoosh_comment(STATUS) or (view.issue.is_open and (goal or view.has_task_label)):
        marks = list_marks_to_show(facts.work.values(), is_brief=True)
        yield from update_status(view, _format_status(view, facts, refusals), marks)
    for each in brief_steering.decide_comment_reactions(view, facts):
        yield from post_reply(view, each) if isinstance(each, IneffectiveComment) else ()
    if not goal or view.counts_as_closed(goal):
        return
    if view.has_task_label and classify_edit(view, facts.name, facts.board.tasks) is BriefEdit.UNAPPROVED:
        yield from announce_unapproved_edit(view)
    for name, comment in brief_steering.list_accepted_answers(view, facts):
        taken = f"**SWOOSH has given the comment of {escape_as_one_line(comment.by)} to `{name}` as the answer.**"
        yield from post_once(view, f"answer {comment.id}", [taken])
    if marker := _get_verdict_marker(facts, goal):
        yield from post_with_mention(view, marker, _format_verdict(facts, goal))
    if marker := brief_steering.get_plan_marker(goal):
        yield from post_in_parts(view, marker, _format_plan(view, facts, goal))
    for name, task in facts.work.items():
        if marker := brief_steering.get_question_marker(task):
            heading = f"**SWOOSH: there is a question about “{escape_as_one_line(to_short_line(task.title))}”.**"
            several = f"If several questions are open, begin with `/swoosh answer {name}`."
            yield from post_with_mention(view, marker, (heading, *format_question(task), several))


# --- the status comment -----------------------------------------------------------------------------------------------


def _format_status(view: IssueView, facts: IssueFacts, refusals: Sequence[RefusedIssueStep]) -> Iterator[str]:
    goal = facts.task
    board = facts.board
    yield from _format_headline(facts, goal) if goal else ["**SWOOSH: this issue is no brief yet.**"]
    yield from _explain_issue_state(view, facts, goal) if goal else _explain_missing_brief(view, facts)
    if is_brief_empty(view, facts):
        yield "This issue has only a title. Edit it, and describe what you want."
    for refusal in refusals[-1:]:
        yield f"The council does not follow this issue as it is now: {escape_as_one_line(refusal.why)}."
        if view.agent_text.is_outside:
            yield format_approval_instructions(view)
    if not goal:
        return
    if contains_secret(f"{view.issue.title}\n{view.issue.text}"):
        yield "This issue seems to contain a secret, which the agents do not get."
    for need in obstacles.list_issue_obstacles(facts):
        yield from obstacles.format_obstacle(facts, need)
    yield from _warn_of_missing_rules(facts)
    status = derive_brief_status(facts.name, board)
    yield from _format_list([*_describe_criteria(status.criteria)], "### Criteria")
    yield from _format_list(status.unquoted, UNQUOTED_HEADING)
    yield from _format_tasks(facts)
    yield from _format_list(facts.other_checkboxes, "### Checkboxes that are no tasks")
    if board.council:
        yield from _format_council(board.council, facts.project.name)
    if view.issue.is_open and not read_stop(goal):
        yield "Edit this issue to change the brief. To stop its agents, comment `/swoosh stop` or close it."
    yield format_footer(facts, f"Brief `{facts.name}`", task_wording.describe_unread_messages(goal))


def _format_headline(facts: IssueFacts, goal: BoardTask) -> Iterator[str]:
    if read_stop(goal):
        yield "**SWOOSH: this brief is stopped.**"
    elif goal.is_checklist_brief:
        tasks = [task for task in facts.work.values() if not task.goal]
        dropped = sum(task.state == TaskState.DROPPED for task in tasks)
        finished = (
            f"{sum(task.is_finished for task in tasks) - dropped} of {format_count_with_noun(len(tasks), 'task')}"
        )
        yield f"**SWOOSH: {finished} finished{f', {dropped} dropped' if dropped else ''}.**"
        yield "The checkboxes of this issue are read as tasks, so it is not planned or verified."
    else:
        status = derive_brief_status(facts.name, facts.board)
        yield f"**SWOOSH: {status.headline}.** {escape_as_one_line(' '.join(status.notes))}"


def _explain_missing_brief(view: IssueView, facts: IssueFacts) -> Iterator[str]:
    if view.counts_as_closed(None) or not view.is_text_approved:
        yield explain_why_issue_is_not_taken(view)
    elif not facts.board.council:
        yield (
            "A brief needs a council, and this repository has none. Start `swoosh up` or `swoosh join` again with "
            "`--council`, and this issue is planned. To have it done as one task, replace its label with `swoosh`."
        )
    elif facts.board.council.is_held:
        yield f"It is taken once the project goes on. `swoosh explain --project {facts.project.name}` says more."


def _explain_issue_state(view: IssueView, facts: IssueFacts, goal: BoardTask) -> Iterator[str]:
    for last in (goal.past_verdicts or ())[-1:]:
        forge, _, login = last.by.partition(":")
        if forge in tuple(ForgeKind) and last.commit == goal.evidence:
            did = "accepted the plan" if last.verdict == APPROVE else "asked for another plan"
            yield f"{escape_as_one_line(login)} has {did}."
    if not view.issue.is_open:
        yield "This issue was closed, so no further work starts until a collaborator reopens it."
    elif view.counts_as_closed(goal):
        yield explain_untrusted_reopening(view)
    elif read_stop(goal) is ProblemCode.ISSUE_STOPPED:
        yield STOP_NOTICE
    edit = classify_edit(view, facts.name, facts.board.tasks)
    yield from format_material_notices(view.collect_material(goal, has_current_text=edit is BriefEdit.NONE))
    if edit is BriefEdit.UNAPPROVED:
        yield f"This issue was edited, and the council keeps the earlier text. {format_approval_instructions(view)}"
    elif edit is BriefEdit.AFTER_CHECKLIST:
        yield "This issue was edited. The new text becomes a new brief when the tasks below are finished."


def _warn_of_missing_rules(facts: IssueFacts) -> Iterator[str]:
    rules = facts.board.rules
    project = facts.project
    if not rules.check:
        yield "**This project has no check, so its pull requests are untested.**"
    if project.first_text is None or (rules.check and rules.day_budget):
        return
    if not rules.day_budget:
        yield f"**It has no daily budget.** Set one with `swoosh budget --day 20usd --project {project.name}`."
    yield (
        "A brief from a webhook gets a project of its own, without the rules of earlier ones. To keep them for all "
        f"briefs, set up a runner with `swoosh invite NAME --repository URL`, and use the label `{BOARD_BRIEF_LABEL}`."
    )


def _format_tasks(facts: IssueFacts) -> Iterator[str]:
    lines = [_describe_task(name, facts.board) for name, task in facts.work.items() if not task.goal]
    return _format_list(lines, "### Tasks")


# --- a plan and a verdict ---------------------------------------------------------------------------------------------


def _format_plan(view: IssueView, facts: IssueFacts, goal: BoardTask) -> Iterator[str]:
    plan = describe_proposed_brief_plan(goal)
    tasks = get_pending_proposal(goal)
    assert plan, "it has a marker"
    subject = f"revision {plan.revision} of this brief" if plan.revision > 1 else "this brief"
    yield f"**SWOOSH: {'a new' if goal.past_verdicts else 'the'} plan for {subject} waits for you.**"
    hashes = plan_text.compute_plan_hashes(tasks, plan.criteria)
    yield from plan_text.format_whole_text(goal.note)
    yield from plan_text.format_plan_changes(view, goal, hashes, facts.work)
    yield from plan_text.format_planned_tasks(tasks)
    yield from plan_text.format_whole_list([*_describe_criteria(plan.criteria)], "### Criteria")
    yield from plan_text.format_whole_list(plan.unquoted, UNQUOTED_HEADING)
    yield from plan_text.format_whole_list(plan.notes, "Before you accept it:")
    yield from _warn_of_missing_rules(facts)
    yield from format_mention(view.responsible_collaborator)
    yield from _explain_how_to_accept(view, facts, tasks)
    yield plan_text.format_plan_hashes(hashes)


def _explain_how_to_accept(view: IssueView, facts: IssueFacts, tasks: Sequence[ProposedTask]) -> Iterator[str]:
    page = facts.project.page_advice
    if not facts.project.may_judge:
        yield f"Accept it or request changes {page}."
        return
    yield f"Comment `/swoosh accept`, or `/swoosh change` and what should change. {WRITE_ACCESS_NOTICE}"
    if any(each.acceptance for each in tasks):
        yield "The plan proposes acceptance commands, which are not run if you accept it here."
    own = escape_as_one_line(format_name_list(brief_steering.list_own_accounts(view, facts)))
    yield (
        f"You cannot accept the plan here while you are signed in as {own}. SWOOSH has that token, so the comment "
        f"might come from an agent. You can also accept the plan {page}."
    )


def _get_verdict_marker(facts: IssueFacts, goal: BoardTask) -> str | None:
    """Return the marker for the brief's latest verification, or for its end without one. Return None before both."""
    brief = briefs.get_brief(goal)
    if brief.verification:
        verifier = facts.work.get(brief.verification_task or "")
        runs = [each for each in (verifier and verifier.attempts) or () if each.outcome == "submitted"]
        return f"verdict {goal.number}.{runs[-1].number} at {runs[-1].started_ms}" if runs else None
    has_ended = goal.state == TaskState.ACCEPTED and all(each.is_finished for each in facts.work.values())
    is_whole = facts.is_checklist_complete or not brief.is_checklist
    return f"verdict {goal.number} on {brief.revision} at {goal.since_ms}" if has_ended and is_whole else None


def _format_verdict(facts: IssueFacts, goal: BoardTask) -> Iterator[str]:
    yield from _format_headline(facts, goal)
    status = derive_brief_status(facts.name, facts.board)
    yield from _format_list([*_describe_criteria(status.criteria)], "### Criteria", _VERDICT_LIST_CHARS_MAX)
    yield from _format_tasks(facts)
    if status.commit and facts.project.may_judge:
        yield "If a criterion is not met after all, comment `/swoosh unmet`, its id and what you have seen."
    elif status.commit:
        yield f"If a criterion is not met after all, say so {facts.project.page_advice}."
    if all(each.is_finished for each in facts.work.values()):
        yield "Close this issue if you have what you asked for."


def _describe_criteria(criteria: Iterable[CriterionStatus]) -> Iterator[str]:
    for each in sorted(criteria, key=lambda each: each.verdict is CriterionVerdict.MET):
        verdict = f"**{each.verdict.replace('_', ' ')}**: " if each.verdict else ""
        tasks = f" ({', '.join(each.tasks)})" if each.tasks else ""
        basis = f" ({each.basis_label})" if each.basis_label else ""
        yield f"`{each.id}`: {verdict}{each.text}{tasks} — {each.evidence or f'“{each.quote}”'}" + basis


def _describe_task(name: str, board: BoardSnapshot) -> str:
    task = board.tasks[name]
    pull = f": {task.pull_request.url}" if task.pull_request else ""
    status = "this is finished" if task.removed else format_status_headline(task, derive_task_status(name, board))
    return f"`{name}`: {to_short_line(task.title)} — {status}{pull}"


def _format_council(council: BoardCouncil, project: str) -> Iterator[str]:
    yield from _format_list([f"{seat.role}: {seat.agent or 'free'}" for seat in council.seats], "### Council")
    if council.is_held or list_open_roles(council):
        yield f"The council cannot work now. `swoosh explain --project {project}` says what it waits for."


def _format_list(items: Sequence[str], heading: str, chars_max: int = _LIST_CHARS_MAX) -> Iterator[str]:
    """Yield the paragraphs of a list of untrusted texts, or none if it is empty."""
    lines = [f"- {escape_as_one_line(each)}" for each in items]
    shown = sum(size <= chars_max for size in accumulate(map(len, lines)))
    if lines[shown:]:
        lines[shown:] = [f"- and {len(lines) - shown:,} more, which the project's page shows"]
    if lines:
        yield from (heading, "\n".join(lines))
