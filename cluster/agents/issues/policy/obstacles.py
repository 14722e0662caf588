"""Decides which of the page's needs an issue shows as obstacles, and when one of them gets a new comment.

An obstacle is announced once for as long as it lasts. Its end is noted among the handled events of the issue's task, so
the same cause is announced again if it comes back, and not because a runner has restarted.

Only the active runner or the helper writes on issues, with its own token. So while that token is revoked, an issue says
nothing new: its status comment stays as it was, and only the page and the commands name the cause. If a standby with a
working token takes over, ``announce_obstacles`` posts "The runner NAME has a problem" after ``LASTING_SECONDS``, with
the forge's error and the command `swoosh doctor`.
"""

import re
from collections.abc import Iterable, Iterator
from itertools import count

from cluster.agents.forges.policy.comments import parse_comment_marker
from cluster.agents.issues.policy.facts import IssueFacts
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.issues.policy.steps import SteerTask
from cluster.agents.issues.policy.writes import IssueWrite, post_with_mention
from cluster.agents.policy.handled_events import build_undated_event_entry
from cluster.agents.policy.inert_text import ZERO_WIDTH_SPACE, format_safe_block_quote, format_safe_code_block
from cluster.agents.policy.views import needs
from cluster.agents.policy.views.cards import ColourTone
from cluster.agents.policy.views.needs import NeedForPerson
from swoosh.hashing import compute_hex_digest
from swoosh.state import BoardTask, SteeringAction, TaskState, WaitCause
from swoosh.status.problem_codes import GRACE_PERIOD_MS

LASTING_SECONDS = GRACE_PERIOD_MS / 1000
"""A need is an obstacle once the driver has seen it for this long."""
ENDED_SECONDS = 300.0
"""An obstacle has ended once it is gone for this long."""
_SHOWN_MAX = 10
_RUNNER_NEED = "runner"
_INSTALL_COMMAND_PATTERN = re.compile(rf"(`npm install -g @){ZERO_WIDTH_SPACE}([\w-]+/[\w-]+`)")
"""Matches a package name that was disabled like a mention. In code it notifies nobody, and people will copy it."""
_SHOWN_ELSEWHERE = (needs.PLAN_REVIEW_NEED.code, needs.QUESTION_NEED.code, needs.AGENT_REQUEST_NEED.code)
_ENDING_WITHOUT_DECISION = ("login", "outage", "agent")
"""The action of these needs only makes the agents try again sooner."""
_NEVER_TRANSIENT = (needs.PERMISSION_NEED.code, needs.STUCK_TASK_NEED.code, needs.WITHHELD_PUSH_NEED.code)


class ObstacleHistory:
    """Remembers when one driver has first and last seen each need."""

    def __init__(self, now: float) -> None:
        self._started_at = now
        self._seen: dict[str, tuple[float, float]] = {}

    def select_lasting(self, found: Iterable[NeedForPerson], now: float) -> list[NeedForPerson]:
        """Record the current needs, and return the obstacles. Neutral needs, such as a stopped task, are none."""
        current = [each for each in found if each.kind not in _SHOWN_ELSEWHERE and each.tone is not ColourTone.NEUTRAL]
        self._seen = {topic: times for topic, times in self._seen.items() if now < times[1] + ENDED_SECONDS}
        for topic in map(_derive_topic, current):
            self._seen[topic] = self._seen.get(topic, (now, now))[0], now
        return [
            each
            for each in current
            if each.kind in _NEVER_TRANSIENT or now >= self._seen[_derive_topic(each)][0] + LASTING_SECONDS
        ]

    def list_recent_topics(self, now: float) -> frozenset[str] | None:
        """Return the topics that have not ended, or None if it is too early to tell."""
        return frozenset(self._seen) if now >= self._started_at + ENDED_SECONDS else None


def _derive_topic(need: NeedForPerson) -> str:
    """Name the cause of a need. The keys of a project's needs would not do, since many of them change each day."""
    if need.kind == _RUNNER_NEED:
        cause = need.key.rpartition(":")[0]  # without its time, which begins anew when the runner restarts
    else:
        cause = f"{need.kind} {need.label}" if need.subject else need.key
    return compute_hex_digest("obstacle", cause.encode())[:12]


def list_issue_obstacles(facts: IssueFacts) -> list[NeedForPerson]:
    """List the obstacles that hold up the issue's unfinished work."""
    waiting = {name for name, task in facts.work.items() if not task.is_finished}
    found = (each for each in facts.project.obstacles if waiting.intersection(each.tasks or waiting))
    return list(found)[:_SHOWN_MAX]


def format_obstacle(facts: IssueFacts, need: NeedForPerson) -> Iterator[str]:
    """Yield the cause and the remedy. Leave out outputs and agents' commands, since the issue may be public."""
    whole = need.detail if need.kind == _RUNNER_NEED else None
    sentence = "The agent waits for a permission." if need.request else whole or need.sentence
    quoted = format_safe_block_quote(f"**{need.title}**\n\n{sentence}")
    yield _INSTALL_COMMAND_PATTERN.sub(r"\1\2", quoted) if need.kind == _RUNNER_NEED else quoted
    task = facts.work.get(need.task or "")
    if task and can_retry_from_issue(task):
        command = f"/swoosh retry {need.task}" if facts.is_brief else "/swoosh retry"
        yield f"Comment `{command}`, with advice if you have any."
    elif need.actions and need.kind not in _ENDING_WITHOUT_DECISION:
        yield f"Decide this {facts.project.page_advice}."
    elif need.command:
        yield format_safe_code_block(need.command)


def can_retry_from_issue(task: BoardTask) -> bool:
    """Return whether the task is stuck, and needs neither an answer nor a new budget."""
    return task.state == TaskState.STUCK and not (task.wait and task.wait.outcome in (WaitCause.BUDGET, "question"))


def announce_obstacles(view: IssueView, facts: IssueFacts) -> Iterator[IssueWrite]:
    """Yield a comment for each new obstacle. Of all ordinary issues with the same one, only the first gets it."""
    if not facts.task or not view.issue.is_open:
        return
    tasks = facts.board.tasks
    for topic, need in {_derive_topic(each): each for each in list_issue_obstacles(facts)}.items():
        held_up = (each for each in need.tasks or facts.board.unfinished if tasks[each].source and not tasks[each].goal)
        if facts.is_brief or facts.name == next(held_up, facts.name):
            markers = (f"obstacle {topic} {facts.task.number}.{number}" for number in count(1))
            marker = next(each for each in markers if not _has_ended(facts.task, each))
            heading = "**SWOOSH: this needs a person.**"
            yield from post_with_mention(view, marker, (heading, *format_obstacle(facts, need)))


def decide_obstacle_end_steps(view: IssueView, facts: IssueFacts) -> Iterator[SteerTask]:
    """Yield a step that notes the end of each announced obstacle that is gone."""
    if not (task := facts.task) or task.removed or (recent := facts.project.recent_obstacles) is None:
        return
    last = {}
    for marker in filter(None, map(parse_comment_marker, view.swoosh_comments)):
        match marker.split():
            case ["obstacle", topic, _] if topic not in recent:
                last[topic] = marker
            case _:
                pass
    for marker in list(last.values())[-_SHOWN_MAX:]:
        if not _has_ended(task, marker):
            yield SteerTask(SteeringAction.NOTHING, build_undated_event_entry(task, _format_end_event(marker)))


def _format_end_event(marker: str) -> str:
    return f"ended-{marker.replace(' ', '-')}"


def _has_ended(task: BoardTask, marker: str) -> bool:
    return bool(task.handled and _format_end_event(marker) in task.handled.latest)
