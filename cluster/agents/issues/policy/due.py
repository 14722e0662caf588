"""Decides all steps and writes that are due for an issue, be it a task or a brief.

A project's key sees no other project. So the status comment names the project that has taken the issue, and every other
project leaves the issue alone. A runner posts that comment before it takes the issue, and the older comment wins if two
do so at once. That happens if a repository has got a second project under a new name.
"""

from collections.abc import Iterator

from cluster.agents.issues.policy import (
    brief_comment,
    brief_decision,
    brief_steering,
    decision,
    label_replies,
    mention_replies,
    obstacles,
    status_comment,
    stopping,
    writes,
)
from cluster.agents.issues.policy.facts import IssueFacts
from cluster.agents.issues.policy.issue_view import parse_status_project
from cluster.agents.issues.policy.steps import IssueStep
from cluster.agents.issues.policy.writes import IneffectiveComment, IssueWrite
from cluster.agents.policy.inert_text import escape_as_one_line
from cluster.agents.policy.tasks.source_issue import derive_issue_brief_id
from swoosh.state import ProjectHold
from swoosh.status.issue_stops import awaits_access_check


def find_next_step(facts: IssueFacts) -> IssueStep | None:
    """Return the most urgent step that the cluster has not refused."""
    return None if must_reserve_issue(facts) or find_blocking_hold(facts) else _find_unrefused_step(facts)


def must_reserve_issue(facts: IssueFacts) -> bool:
    """Return whether a runner would take the issue, but no status comment names its project yet."""
    is_free = facts.view and facts.view.user and not facts.task and facts.view.owner is None
    return bool(facts.project.has_runners and is_free and _find_unrefused_step(facts))


def find_blocking_hold(facts: IssueFacts) -> ProjectHold | None:
    """Return the project's hold, if only that keeps the issue from getting its task."""
    if facts.board.hold and not facts.task and _find_unrefused_step(facts):
        return facts.board.hold
    return None


def _explain_hold(facts: IssueFacts, hold: ProjectHold) -> Iterator[str]:
    """Say why the issue waits. Name no finding, since the issue may be public."""
    yield f"**SWOOSH: this issue waits, because {hold.reason}.**"
    yield f"SWOOSH takes it as soon as that ends. See the cause and the remedy {facts.project.page_advice}."
    if facts.project.has_runners:
        yield status_comment.format_footer(facts)


def _find_unrefused_step(facts: IssueFacts) -> IssueStep | None:
    return next((each for each in _list_due_steps(facts) if facts.find_refusal(each) is None), None)


def _list_due_steps(facts: IssueFacts) -> Iterator[IssueStep]:
    view = facts.view
    if _find_other_owner(facts) or _has_removed_brief(facts):
        return
    yield from stopping.decide_stop_steps(facts)
    if facts.is_brief:
        yield from brief_decision.decide_brief_steps(facts)
        reactions = brief_steering.decide_comment_reactions(view, facts) if view else ()
        yield from (each for each in reactions if not isinstance(each, IneffectiveComment))
    else:
        is_unchecked = bool(facts.task and awaits_access_check(facts.name, facts.task, facts.board.rules))
        yield from decision.decide_issue_steps(
            view, facts.task, facts.board.rules, is_pull_merged=facts.is_pull_merged, is_unchecked=is_unchecked
        )
    if view:
        yield from obstacles.decide_obstacle_end_steps(view, facts)


def list_due_writes(facts: IssueFacts) -> Iterator[IssueWrite]:
    """Yield the writes that are due once no step is."""
    if (view := facts.view) is None or _has_removed_brief(facts):
        return
    if owner := _find_other_owner(facts):
        paragraphs = (
            f"**SWOOSH: this issue stays with the project {owner}, which took it first.**",
            "If that project is no longer served, delete its status comments. Then take the label "
            f"{escape_as_one_line(view.label)} off, and put it on again.",
        )
        yield from writes.post_once(view, "taken", paragraphs) if view.issue.is_open and view.has_task_label else ()
        late = (each for each in view.status_comments if parse_status_project(each) == facts.project.unique_name)
        yield from (writes.DeleteDuplicateComment(each) for each in late if each.by == view.user)
    elif hold := find_blocking_hold(facts):
        yield from writes.update_status(view, _explain_hold(facts, hold))
    elif must_reserve_issue(facts):
        yield from writes.update_status(view, ("**SWOOSH takes this issue.**", status_comment.format_footer(facts)))
    else:
        due = list(_list_due_steps(facts)) if facts.refusals else []
        decide = brief_comment.decide_brief_writes if facts.is_brief else status_comment.decide_task_writes
        yield from decide(view, facts, [each for each in facts.refusals if each.step in due])
        yield from label_replies.reply_to_label_change(view, facts)
        yield from mention_replies.reply_to_mentions(view, facts)
        yield from obstacles.announce_obstacles(view, facts)
    yield from writes.delete_duplicates(view)


def _has_removed_brief(facts: IssueFacts) -> bool:
    """Return whether the retention period has ended the issue's brief. Its comments then stay as they are."""
    first = facts.view and facts.board.tasks.get(derive_issue_brief_id(facts.view.issue.number))
    return bool(first and first.removed and not facts.task)


def _find_other_owner(facts: IssueFacts) -> str | None:
    owner = facts.view.owner if facts.view and not facts.task else None
    return None if owner == facts.project.unique_name else owner
