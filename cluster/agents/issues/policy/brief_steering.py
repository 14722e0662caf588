"""Decides what each comment on the issue of a brief does, or why it does nothing.

A comment is decided once: its step or its reply is followed by an entry among the brief's handled events. What its
author has seen follows from the order of the comments, or from the marks in the status comment (shown_marks.py).
"""

from collections.abc import Iterator, Sequence
from typing import assert_never

from cluster.agents.forges.policy.comments import is_stop_command
from cluster.agents.forges.policy.items import ForgeComment
from cluster.agents.issues.policy import task_comments
from cluster.agents.issues.policy.brief_decision import BriefEdit, classify_edit
from cluster.agents.issues.policy.commands import (
    CommandVerb,
    IssueCommand,
    MalformedCommand,
    is_acceptance,
    parse_issue_command,
)
from cluster.agents.issues.policy.facts import IssueFacts
from cluster.agents.issues.policy.issue_view import STATUS, IssueView
from cluster.agents.issues.policy.mention_replies import format_mention_event
from cluster.agents.issues.policy.obstacles import can_retry_from_issue
from cluster.agents.issues.policy.shown_marks import could_have_seen, explain_unseen
from cluster.agents.issues.policy.status_comment import explain_untrusted_reopening
from cluster.agents.issues.policy.steps import JudgeBrief, SteerTask
from cluster.agents.issues.policy.writes import IneffectiveComment
from cluster.agents.policy.inert_text import escape_as_one_line
from cluster.agents.policy.plans.goals import has_pending_plan
from swoosh import briefs, limits
from swoosh.regions.board.brief_steering import UNMET
from swoosh.regions.board.verdicts import APPROVE, REJECT
from swoosh.state import BoardTask, SteeringAction, TaskState
from swoosh.subjects import Subject

CommentReaction = SteerTask | JudgeBrief | IneffectiveComment


def get_plan_marker(goal: BoardTask) -> str | None:
    """Return the marker of the comment for the plan that awaits its acceptance, or None if none does.

    Markers include a time, since the issue may have comments from another board, or from before a restore.
    """
    if not has_pending_plan(goal):
        return None
    return f"plan {goal.number}.{briefs.get_brief(goal).revision}.{goal.claims} at {goal.since_ms}"


def get_question_marker(task: BoardTask) -> str | None:
    """Return the marker of the comment for the open question of one of a brief's tasks, or None if it has none."""
    marker = task_comments.get_question_marker(task)
    return marker and f"{marker} of {task.number} at {task.since_ms}"


def list_own_accounts(view: IssueView, facts: IssueFacts) -> list[str]:
    """List the users whose tokens SWOOSH has, and which an agent might therefore reach."""
    return sorted({view.user, *facts.project.runner_accounts, *(each.by for each in view.swoosh_comments)} - {""})


def decide_comment_reactions(view: IssueView, facts: IssueFacts) -> Iterator[CommentReaction]:
    """Yield a step or a reply for each comment that the brief has not handled, oldest first."""
    if not (goal := facts.task):
        for comment in view.comments_by_writers:
            is_addressed = parse_issue_command(comment.text) or comment in view.mentions_to_answer
            if is_addressed and view.is_posted_after(comment, STATUS):
                yield IneffectiveComment(comment, "This issue is no brief yet. SWOOSH's first comment says why.")
        return
    new = [each for each in view.comments_by_writers if not goal.has_handled(each.id, each.at_ms)]
    related = [*facts.work.values(), *(each for each in facts.board.tasks.values() if each.brief)] if new else []
    settled = []
    for comment in new:
        is_done = view.has_reply_to(comment) or any(
            each.handled and comment.id in each.handled.latest for each in related
        )
        is_backlog = comment not in new[-task_comments.COMMENT_BACKLOG_MAX :] and not view.is_posted_after(
            comment, STATUS
        )
        if is_done or is_backlog or not (reaction := _decide_reaction(view, facts, goal, comment)):
            settled.append(comment)
        elif why := facts.find_refusal(reaction):
            yield IneffectiveComment(comment, f"The cluster has refused it: {escape_as_one_line(why)}.")
        else:
            yield reaction
    if not new and (plan := get_plan_marker(goal)):  # or they would count if their authors got write access later
        others = (each for each in view.conversation.comments if not goal.has_handled(each.id, each.at_ms))
        settled = [each for each in others if is_acceptance(each.text) and view.is_posted_after(each, plan)]
    if settled:
        yield SteerTask(
            SteeringAction.NOTHING, {each.id: each.at_ms for each in settled[: task_comments.EVENTS_PER_STEP_MAX]}
        )


def _decide_reaction(
    view: IssueView, facts: IssueFacts, goal: BoardTask, comment: ForgeComment
) -> CommentReaction | None:
    command = parse_issue_command(comment.text)
    if isinstance(command, MalformedCommand):
        return IneffectiveComment(comment, command.why)
    if view.counts_as_closed(goal):
        closed = "This issue is closed. Reopen it, and comment again."
        reply = IneffectiveComment(comment, explain_untrusted_reopening(view) if view.issue.is_open else closed)
        return reply if command or comment in view.mentions_to_answer else None
    text = view.prepare_message(comment, command.text if command else comment.text, goal)
    reaction = (
        _decide_command(view, facts, goal, comment, IssueCommand(command.verb, text))
        if command
        else _decide_plain_comment(view, facts, goal, comment, text)
    )
    most = limits.CRITERION_EVIDENCE_CHARS_MAX if command and command.verb == UNMET else limits.TEXT_CHARS_MAX
    if isinstance(reaction, SteerTask | JudgeBrief) and len(reaction.text) > most:
        return IneffectiveComment(comment, f"Its text may have {most:,} characters. Write a shorter comment.")
    return reaction


def _decide_command(
    view: IssueView, facts: IssueFacts, goal: BoardTask, comment: ForgeComment, command: IssueCommand
) -> CommentReaction:
    if command.verb not in (CommandVerb.ANSWER, CommandVerb.RETRY, CommandVerb.STOP) and not facts.project.may_judge:
        return IneffectiveComment(comment, f"In this project, that is decided {facts.project.page_advice}.")
    match command.verb:
        case CommandVerb.ACCEPT | CommandVerb.CHANGE:
            if why := next(_list_reasons_against_verdict(view, facts, goal, comment, command), None):
                return IneffectiveComment(comment, why)
            verdict = APPROVE if command.verb is CommandVerb.ACCEPT else REJECT
            return JudgeBrief(verdict, goal.evidence, {comment.id: comment.at_ms}, comment.by, command.text)
        case CommandVerb.ANSWER:
            return _decide_answer(view, facts, comment, *_split_name(command.text, list(facts.work)))
        case CommandVerb.RETRY:
            return _decide_retry(view, facts, comment, *_split_name(command.text, list(facts.work)))
        case CommandVerb.STOP:  # stopping.py has taken those that have an effect
            advice = "To stop the agents, write only `/swoosh stop`."
            return IneffectiveComment(
                comment, task_comments.NOTHING_TO_STOP if is_stop_command(comment.text) else advice
            )
        case CommandVerb.UNMET:
            return _decide_unmet(view, goal, comment, command.text)
        case _:
            assert_never(command.verb)


def _list_reasons_against_verdict(
    view: IssueView, facts: IssueFacts, goal: BoardTask, comment: ForgeComment, command: IssueCommand
) -> Iterator[str]:
    if not (marker := get_plan_marker(goal)):
        if goal.is_finished:
            yield "No plan waits for acceptance any more. To change what is built, edit this issue."
        yield "No plan waits for acceptance now. The next one gets a comment of its own."
    elif not view.is_posted_after(comment, marker):
        yield "It was written before the current plan was shown. Read that plan, and comment again."
    if command.verb is CommandVerb.CHANGE:
        if not command.text:
            yield "Say what the planner should do differently, as in `/swoosh change Leave out the export`."
        return
    if comment.by in list_own_accounts(view, facts):
        yield (
            "SWOOSH has this account's token, so an agent might have written it. Let a colleague accept the plan, or "
            f"accept it {facts.project.page_advice}."
        )
    if comment.is_edited:
        yield "It was edited. Write `/swoosh accept` in a new comment."
    if command.text:
        yield "No agent would read its further text. Write only `/swoosh accept`, or `/swoosh change` and that text."
    if classify_edit(view, facts.name, facts.board.tasks) is not BriefEdit.NONE:
        yield "This issue was edited, and the plan is for its earlier text. Wait for the next plan, or undo the edit."
    if hold := facts.board.hold:
        yield f"No plan can be accepted now, because {hold.reason}. Comment again afterwards."


def _decide_plain_comment(
    view: IssueView, facts: IssueFacts, goal: BoardTask, comment: ForgeComment, text: str
) -> CommentReaction | None:
    if not text:
        return None
    if _list_shown_questions(view, facts, comment):
        return _decide_answer(view, facts, comment, None, text)
    if goal.state in (TaskState.OPEN, TaskState.CLAIMED):
        return SteerTask(SteeringAction.MESSAGE, {comment.id: comment.at_ms}, comment.by, text)
    return _decide_mention(view, facts, comment, text) if comment in view.mentions else None


def _decide_mention(view: IssueView, facts: IssueFacts, comment: ForgeComment, text: str) -> CommentReaction | None:
    """Give the comment to the next unfinished task of the brief that lacks it."""
    event = format_mention_event(comment)
    unfinished = {name: task for name, task in facts.work.items() if not task.is_finished}
    for name, task in unfinished.items():
        if not task.has_handled(event, comment.at_ms):
            return SteerTask(SteeringAction.MESSAGE, {event: comment.at_ms}, comment.by, text, name)
    if unfinished or comment not in view.mentions_to_answer:
        return None
    return IneffectiveComment(comment, "The work on this brief has ended. To ask for more, edit this issue.")


def _list_shown_questions(view: IssueView, facts: IssueFacts, comment: ForgeComment) -> list[str]:
    markers = {name: get_question_marker(task) for name, task in facts.work.items()}
    return [name for name, marker in markers.items() if marker and view.is_posted_after(comment, marker)]


def _decide_answer(
    view: IssueView, facts: IssueFacts, comment: ForgeComment, named: str | None, text: str
) -> CommentReaction:
    asking = [each for each in _list_shown_questions(view, facts, comment) if named in (None, each)]
    if not asking:
        return IneffectiveComment(comment, "The question has been answered already, or none was asked.")
    if len(asking) > 1 or not text:
        return IneffectiveComment(comment, f"Write {_format_commands(CommandVerb.ANSWER, asking)}, and your answer.")
    if not task_comments.is_valid_answer(facts.work[asking[0]], text):
        return IneffectiveComment(comment, "Answer with only one of the choices that the agent offers.")
    return SteerTask(SteeringAction.ANSWER, {comment.id: comment.at_ms}, comment.by, text, asking[0])


def _decide_retry(
    view: IssueView, facts: IssueFacts, comment: ForgeComment, named: str | None, text: str
) -> CommentReaction:
    tasks = {name: task for name, task in facts.work.items() if named in (None, name) and not task.removed}
    stuck = [name for name, task in tasks.items() if can_retry_from_issue(task) or (named and task.state == "DROPPED")]
    seen = [name for name in stuck if could_have_seen(view, comment, Subject.ATTEMPT, tasks[name])]
    if len(seen) == 1:
        return SteerTask(SteeringAction.RETRY, {comment.id: comment.at_ms}, comment.by, text, seen[0])
    if len(stuck) > 1:
        why = f"Several tasks are stuck. Write {_format_commands(CommandVerb.RETRY, stuck)}."
    elif stuck:
        why = explain_unseen(Subject.ATTEMPT, tasks[stuck[0]])
    elif any(map(get_question_marker, tasks.values())):
        why = "The agent waits for the answer to its question."
    elif any(each.state == TaskState.STUCK for each in tasks.values()):
        why = f"The task has spent its budget, which a comment cannot renew. Retry it {facts.project.page_advice}."
    else:
        why = f"{'That task is not' if named else 'No task of this brief is'} stuck."
    return IneffectiveComment(comment, why)


def _decide_unmet(view: IssueView, goal: BoardTask, comment: ForgeComment, text: str) -> CommentReaction:
    if not (verified := list(briefs.get_brief(goal).results)):
        return IneffectiveComment(comment, "No criterion has a verdict yet. To change the brief, edit this issue.")
    criterion, reason = _split_name(text, verified)
    if not (criterion and reason):
        commands = _format_commands(CommandVerb.UNMET, [criterion] if criterion else verified)
        return IneffectiveComment(comment, f"Write {commands}, and what you have seen.")
    if not could_have_seen(view, comment, Subject.VERIFICATION, goal):
        return IneffectiveComment(comment, explain_unseen(Subject.VERIFICATION, goal))
    return JudgeBrief(UNMET, criterion, {comment.id: comment.at_ms}, comment.by, reason)


def _split_name(text: str, known: Sequence[str]) -> tuple[str | None, str]:
    """Split off the first word of ``text`` if that is one of the ``known`` ids."""
    first, rest, *_ = (*text.split(maxsplit=1), "", "")
    name = first.strip("`:,")
    return (name, rest) if name in known else (None, text)


def _format_commands(verb: CommandVerb, names: Sequence[str]) -> str:
    return " or ".join(f"`/swoosh {verb} {each}`" for each in names[: limits.CRITERIA_MAX])


def list_accepted_answers(view: IssueView, facts: IssueFacts) -> Iterator[tuple[str, ForgeComment]]:
    """Yield each comment that was taken as an answer, with the id of the task that had asked."""
    for name, task in facts.work.items():
        answers = [each.answer for each in task.answers or ()]
        answers += [task.request.answer] if task.request and task.request.answer else []
        for comment in view.comments_by_writers if answers and task.handled else ():
            is_taken = task.has_handled(comment.id, comment.at_ms) and not view.has_reply_to(comment)
            command = parse_issue_command(comment.text)
            text = command.text if isinstance(command, IssueCommand) else comment.text
            if is_taken and view.prepare_message(comment, text, facts.task or task).endswith(tuple(answers)):
                yield name, comment
