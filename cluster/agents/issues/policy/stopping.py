"""Decides when the agents of an issue stop and continue. swoosh/status/issue_stops.py says what a stop does."""

from collections.abc import Iterator

from cluster.agents.forges.policy.comments import is_stop_command, parse_comment_command
from cluster.agents.forges.policy.items import ForgeComment
from cluster.agents.issues.policy.facts import IssueFacts
from cluster.agents.issues.policy.issue_tasks import IssueCloseAction, decide_action_on_issue_close
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.issues.policy.obstacles import can_retry_from_issue
from cluster.agents.issues.policy.shown_marks import could_have_seen
from cluster.agents.issues.policy.steps import SteerTask
from cluster.agents.policy.handled_events import build_undated_event_entry
from cluster.agents.policy.issue_notes import IssueNoteTopic, build_stop_note, is_note_about_to_expire
from cluster.common.text import sanitize_text
from swoosh.state import BoardTask, SteeringAction
from swoosh.status.issue_stops import read_stop
from swoosh.status.problem_codes import ProblemCode
from swoosh.subjects import Subject


def decide_stop_steps(facts: IssueFacts) -> Iterator[SteerTask]:
    """Yield the steps that record a stop or its end. They come before all other steps of the issue."""
    task = facts.task
    view = facts.view
    if not task or task.removed:
        return
    stops = {name: stop for name, each in facts.work.items() if (stop := read_stop(each))}
    if all(each.is_finished for each in facts.work.values()):  # so that a person can retry a task on the board
        yield from (_build_step(facts, name, None) for name in stops)
        return
    if view is None or view.counts_as_closed(task):
        yield from _decide_closing_step(facts, task)
    elif stops.get(facts.name) is ProblemCode.ISSUE_CLOSED:
        yield from (_build_step(facts, name, None) for name in sorted(stops, key=lambda name: name == facts.name))
    if view and stops.get(facts.name) is not ProblemCode.ISSUE_CLOSED:
        yield from _decide_command_steps(view, facts, task, list(stops))
    for name, stop in stops.items():
        if is_note_about_to_expire(facts.work[name], IssueNoteTopic.STOP):
            yield _build_step(facts, name, stop)


def _build_step(facts: IssueFacts, name: str, stop: ProblemCode | None) -> SteerTask:
    return SteerTask(SteeringAction.NOTHING, build_stop_note(facts.work[name], stop), part=name)


def _decide_closing_step(facts: IssueFacts, task: BoardTask) -> Iterator[SteerTask]:
    """Stop the work that a closing does not drop, once for each closing."""
    if not facts.is_brief and decide_action_on_issue_close(task, facts.board.rules) is not IssueCloseAction.KEEP:
        return
    closing = facts.view.last_close_event if facts.view else None
    events = build_undated_event_entry(task, f"stopped-{closing.id}" if closing else "stopped")
    if not all(task.has_handled(*each) for each in events.items()):
        events |= build_stop_note(task, ProblemCode.ISSUE_CLOSED)
        yield SteerTask(SteeringAction.NOTHING, events, closing.by if closing else None)


def _decide_command_steps(
    view: IssueView, facts: IssueFacts, task: BoardTask, stopped: list[str]
) -> Iterator[SteerTask]:
    """Yield the steps for the last `/swoosh stop`, and then for a `/swoosh retry` that follows it."""
    comments = view.comments_by_writers
    last_stop = max((position for position, each in enumerate(comments) if is_stop_command(each.text)), default=0)
    for comment in comments[last_stop:]:
        if _is_settled(view, facts, task, comment):
            continue
        events = {comment.id: comment.at_ms}
        command = parse_comment_command(comment)
        if is_stop_command(comment.text):
            yield SteerTask(
                SteeringAction.NOTHING, events | build_stop_note(task, ProblemCode.ISSUE_STOPPED), comment.by
            )
        elif stopped and command and command.is_retry:
            stuck = filter(can_retry_from_issue, facts.work.values())
            has_seen_stuck_task = any(could_have_seen(view, comment, Subject.ATTEMPT, each) for each in stuck)
            if (command.text and not facts.is_brief) or has_seen_stuck_task:
                events = {}  # the comment has its usual effect too
            elif advice := sanitize_text(command.text).strip():
                yield from _pass_advice_on(facts, comment, advice)
            yield from (_build_step(facts, name, None) for name in stopped[1:])
            note = build_stop_note(facts.work[stopped[0]], None)
            yield SteerTask(SteeringAction.NOTHING, events | note, comment.by, part=stopped[0])


def _is_settled(view: IssueView, facts: IssueFacts, task: BoardTask, comment: ForgeComment) -> bool:
    """Return whether the comment has had its effect, perhaps on an earlier brief of the same issue."""
    if task.has_handled(comment.id, comment.at_ms) or view.has_reply_to(comment):
        return True
    return any(each.brief and each.handled and comment.id in each.handled.latest for each in facts.board.tasks.values())


def _pass_advice_on(facts: IssueFacts, comment: ForgeComment, advice: str) -> Iterator[SteerTask]:
    event = f"advice-{comment.id}"
    for name, task in facts.work.items():
        if not (task.is_finished or task.has_handled(event, comment.at_ms)):
            yield SteerTask(SteeringAction.MESSAGE, {event: comment.at_ms}, comment.by, advice, name)
