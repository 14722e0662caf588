"""What keeps a pull request from being merged and is nothing that its agent could mend, as needs.

The log keeps only a few warnings, and one cause often blocks every request. So a failure of the base branch is one
warning, and only the first few other blocked requests get one each.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from cluster.agents.forges.policy.items import ForgeCheck, ForgeCheckState, ForgeEvent, ForgeEventKind, ForgePull
from cluster.agents.policy.merging.problems import Problem
from cluster.agents.policy.text import listed, short_line
from cluster.agents.pull_requests.policy.decision import Request
from cluster.agents.pull_requests.policy.feedback import name_of
from swoosh.state import BoardTask, MergeWarning, PullState

CODES = (Problem.PULL_REQUEST_BLOCKED, Problem.BASE_CHECK_FAILS)
SEPARATE_MAX = 8
_NAMED_MAX = 3
_RUN_AGAIN = (
    "Run it again at the forge. If the work is the cause, tell the agent in a comment that begins with /swoosh."
)


@dataclass(frozen=True, slots=True)
class Blockers:
    """What blocks one request. ``dequeued`` is its removal from the forge's merge queue."""

    pull: ForgePull
    failed_on_base: tuple[ForgeCheck, ...]
    held_up: tuple[ForgeCheck, ...]
    dequeued: ForgeEvent | None


def blockers_of(task: BoardTask, request: Request) -> Blockers | None:
    """None if nothing blocks the request, or if new work will replace what it has."""
    if not task.is_delivered or request.pull.state is not PullState.OPEN:
        return None
    checks, dequeued = request.discussion.checks, _dequeued(request)
    if not (checks.failed_on_base or checks.held_up or dequeued):
        return None
    return Blockers(request.pull, checks.failed_on_base, checks.held_up, dequeued)


def warnings(blocked: Mapping[str, Blockers]) -> Iterator[MergeWarning]:
    """The needs for the blocked requests of these tasks."""
    oldest_first = sorted(blocked.items(), key=lambda each: each[1].pull.number)
    if on_base := {name: each for name, each in oldest_first if each.failed_on_base}:
        yield _base_fails(on_base)
    others = [_blocked(name, each) for name, each in oldest_first if each.held_up or each.dequeued]
    yield from others[:SEPARATE_MAX]
    if rest := [each.task for each in others[SEPARATE_MAX:]]:
        text = f"more pull requests are blocked: those of {listed(rest, _NAMED_MAX)}"
        yield MergeWarning(Problem.PULL_REQUEST_BLOCKED, text, "Look at their checks at the forge.")


def _dequeued(request: Request) -> ForgeEvent | None:
    """SWOOSH comments on each new submission. An earlier removal was about other work."""
    events = request.discussion.conversation.events
    last = next(
        (each for each in reversed(events) if each.kind in (ForgeEventKind.QUEUED, ForgeEventKind.DEQUEUED)), None
    )
    if last is None or last.kind is ForgeEventKind.QUEUED:
        return None
    return None if any(each.at_ms >= last.at_ms for each in request.own_comments) else last


def _base_fails(blocked: Mapping[str, Blockers]) -> MergeWarning:
    names = _names(*(check for each in blocked.values() for check in each.failed_on_base))
    base, tasks = short_line(next(iter(blocked.values())).pull.base), listed(list(blocked), _NAMED_MAX)
    text = f"a check fails for {tasks}, but also on {base}, so the work is not sent back ({names})"
    advice = "Fix it there, or add a task for that. Once it passes there, work for which it is still red goes back."
    return MergeWarning(Problem.BASE_CHECK_FAILS, text, advice)


def _blocked(name: str, blockers: Blockers) -> MergeWarning:
    pull, causes, advice = blockers.pull, [], []
    if stopped := [each for each in blockers.held_up if each.state is ForgeCheckState.STOPPED]:
        causes.append(f"a check has timed out, was cancelled or could not run ({_names(*stopped)})")
        advice.append(_RUN_AGAIN)
    if waiting := [each for each in blockers.held_up if each.state is ForgeCheckState.AWAITS_APPROVAL]:
        causes.append(f"a check waits for a person to approve or start it ({_names(*waiting)})")
        advice.append("Read the change, and then let the check run at the forge.")
    if event := blockers.dequeued:
        why = f", because {short_line(event.reason, 120)}" if event.reason else f" by {name_of(event.by)}"
        causes.append(f"it was removed from the merge queue{why}")
        advice.append("Add it to the queue again, or request changes.")
    links = (f"{name_of(each.name)}: {short_line(each.url)}" for each in blockers.held_up[:_NAMED_MAX] if each.url)
    return MergeWarning(
        Problem.PULL_REQUEST_BLOCKED,
        f"the pull request of {name} is blocked: {'; '.join(causes)}",
        " ".join(advice),
        "\n".join((pull.url, *links)),
        name,
        pull.head or "",
    )


def _names(*checks: ForgeCheck) -> str:
    return listed(sorted({name_of(each.name) for each in checks}), _NAMED_MAX)
