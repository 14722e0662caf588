"""Decides the reply to a mention of SWOOSH that has become a message for agents."""

from collections.abc import Iterator, Sequence

from cluster.agents.forges.policy.items import ForgeComment
from cluster.agents.issues.policy.facts import IssueFacts
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.issues.policy.writes import PostIssueComment, post_once
from cluster.agents.policy.inert_text import escape_as_one_line
from cluster.agents.policy.plans.goals import has_pending_plan
from swoosh import limits
from swoosh.state import BoardTask, TaskState


def format_mention_event(comment: ForgeComment) -> str:
    """Return the event with which each task of a brief records that it has got the comment."""
    return f"mention-{comment.id}"


def reply_to_mentions(view: IssueView, facts: IssueFacts) -> Iterator[PostIssueComment]:
    """Yield a reply for each such mention, which says when an agent will read it."""
    for comment in view.mentions_to_answer:
        receivers = [task for task in facts.work.values() if not task.is_finished and _has_message(view, task, comment)]
        if receivers and not view.has_reply_to(comment):
            heading = f"**SWOOSH has taken the comment of {escape_as_one_line(comment.by)} as a message.**"
            yield from post_once(view, f"message {comment.id}", (heading, _explain_delivery(facts, receivers)))


def _has_message(view: IssueView, task: BoardTask, comment: ForgeComment) -> bool:
    start = view.prepare_message(comment, comment.text, task)[
        : limits.TEXT_CHARS_MAX // 2
    ]  # a long message is shortened
    return any(each.text.startswith(start) for each in task.messages or ())


def _explain_delivery(facts: IssueFacts, receivers: Sequence[BoardTask]) -> str:
    if any(map(has_pending_plan, receivers)):
        how = "with `/swoosh change`" if facts.project.may_judge else facts.project.page_advice
        return f"The plan still waits. The planner gets the message if you ask for another plan {how}."
    if all(each.state in (TaskState.DONE, TaskState.ACCEPTED) for each in receivers):
        return "The work is already submitted. To have it changed, mention SWOOSH on its pull request."
    return "An agent gets it during its work, or when it next starts."
