"""Decides the replies to a label that starts nothing, and to a removal of the label, which stops nothing."""

from collections.abc import Iterator

from cluster.agents.forges.policy.items import ForgeEventKind
from cluster.agents.issues.policy.facts import IssueFacts
from cluster.agents.issues.policy.issue_view import STATUS, IssueView
from cluster.agents.issues.policy.status_comment import explain_why_issue_is_not_taken
from cluster.agents.issues.policy.writes import PostIssueComment, post_once
from swoosh.status.issue_stops import find_forge_problem


def reply_to_label_change(view: IssueView, facts: IssueFacts) -> Iterator[PostIssueComment]:
    """Yield the reply to the last change of the label. For an issue's first label, the status comment is that reply."""
    event = view.last_label_event
    status = view.find_swoosh_comment(STATUS)
    if not (event and status and view.issue.is_open) or event.at_ms <= status.at_ms:
        return
    marker = f"label {event.id}"
    if event.kind is ForgeEventKind.LABELLED:
        if view.has_task_label and not view.trusted_label_event:
            yield from post_once(
                view, marker, ("**SWOOSH: this label has no effect.**", explain_why_issue_is_not_taken(view))
            )
    elif any(not (task.is_finished or find_forge_problem(name, facts.board)) for name, task in facts.work.items()):
        advice = (
            "To stop the agents, comment `/swoosh stop`, or close this issue. "
            "They get no edit of this issue until the label is back."
        )
        yield from post_once(view, marker, ("**SWOOSH: removing the label stops nothing.**", advice))


def explain_unknown_access(view: IssueView) -> Iterator[PostIssueComment]:
    """Yield the first status comment of a labelled issue, for which the forge has not named the collaborators."""
    paragraphs = (
        "**SWOOSH: no agent starts yet: the forge does not say who has write access or has edited this issue.**",
        "SWOOSH keeps asking. If this lasts, run `swoosh doctor --forge`.",
    )
    if view.issue.is_open and view.has_task_label:
        yield from post_once(view, STATUS, paragraphs)
