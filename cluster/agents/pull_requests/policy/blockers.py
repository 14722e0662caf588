"""Builds warnings for people about pull requests that are blocked by something that their agents cannot fix.

The log keeps only a few warnings, and one cause often blocks every pull request. So a failing check on the base branch
gives a single warning. For other causes, only the first few blocked pull requests get their own warning.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from cluster.agents.forges.policy.items import ForgeCheck, ForgeCheckState, ForgeEvent, ForgeEventKind, ForgePull
from cluster.agents.pull_requests.policy.decision import PullSnapshot
from cluster.agents.pull_requests.policy.feedback import format_login_or_check_name
from cluster.common.text import format_name_list, to_short_line
from swoosh.state import BoardTask, PullState
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

BLOCKER_WARNING_CODES = (ProblemCode.PULL_REQUEST_BLOCKED, ProblemCode.BASE_CHECK_FAILS)
SEPARATE_WARNINGS_MAX = 8
_LISTED_NAMES_MAX = 3
_RERUN_CHECK_ADVICE = (
    "Run it again at the forge. If the work is the cause, tell the agent in a comment that begins with /swoosh."
)


@dataclass(frozen=True, slots=True)
class PullBlockers:
    """Holds the CI checks and events that block one pull request.

    ``dequeued`` is the event of the pull request's removal from the forge's merge queue, if there is one.
    """

    pull: ForgePull
    failed_on_base: tuple[ForgeCheck, ...]
    held_up: tuple[ForgeCheck, ...]
    dequeued: ForgeEvent | None


def find_pull_blockers(task: BoardTask, request: PullSnapshot) -> PullBlockers | None:
    """Return the checks and events that block the task's open pull request.

    Return None if nothing blocks it, or if new work is about to replace its commits.
    """
    if not task.is_delivered or request.pull.state is not PullState.OPEN:
        return None
    checks = request.discussion.checks
    dequeued = _find_merge_queue_removal(request)
    if not (checks.failed_on_base or checks.held_up or dequeued):
        return None
    return PullBlockers(request.pull, checks.failed_on_base, checks.held_up, dequeued)


def build_blocker_warnings(blocked: Mapping[str, PullBlockers]) -> Iterator[Problem]:
    """Yield the merger's warnings about blocked pull requests.

    ``blocked`` maps each task id to the blockers of its pull request.
    """
    oldest_first = sorted(blocked.items(), key=lambda each: each[1].pull.number)
    if on_base := {name: each for name, each in oldest_first if each.failed_on_base}:
        yield _build_base_failure_warning(on_base)
    others = [_build_blocked_pull_warning(name, each) for name, each in oldest_first if each.held_up or each.dequeued]
    yield from others[:SEPARATE_WARNINGS_MAX]
    if rest := [each.task for each in others[SEPARATE_WARNINGS_MAX:] if each.task]:
        text = f"more pull requests are blocked: those of {format_name_list(rest, _LISTED_NAMES_MAX)}"
        yield Problem(ProblemCode.PULL_REQUEST_BLOCKED, text, "Look at their checks at the forge.")


def _find_merge_queue_removal(request: PullSnapshot) -> ForgeEvent | None:
    """Return the event that removed the pull request from the forge's merge queue, or None if no such removal is still
    relevant.

    SWOOSH comments on each new submission, so a removal before SWOOSH's last comment concerned an earlier submission.
    """
    events = request.discussion.conversation.events
    last = next(
        (each for each in reversed(events) if each.kind in (ForgeEventKind.QUEUED, ForgeEventKind.DEQUEUED)), None
    )
    if last is None or last.kind is ForgeEventKind.QUEUED:
        return None
    return None if any(each.at_ms >= last.at_ms for each in request.own_comments) else last


def _build_base_failure_warning(blocked: Mapping[str, PullBlockers]) -> Problem:
    names = _format_check_names(*(check for each in blocked.values() for check in each.failed_on_base))
    base = to_short_line(next(iter(blocked.values())).pull.base)
    tasks = format_name_list(list(blocked), _LISTED_NAMES_MAX)
    text = f"a check fails for {tasks}, but also on {base}, so the work is not sent back ({names})"
    advice = "Fix it there, or add a task for that. Once it passes there, work for which it is still red goes back."
    return Problem(ProblemCode.BASE_CHECK_FAILS, text, advice)


def _build_blocked_pull_warning(name: str, blockers: PullBlockers) -> Problem:
    pull = blockers.pull
    causes = []
    advice = []
    if stopped := [each for each in blockers.held_up if each.state is ForgeCheckState.STOPPED]:
        names = _format_check_names(*stopped)
        causes.append(f"a check has timed out, was cancelled, could not run, or failed for an unknown reason ({names})")
        advice.append(_RERUN_CHECK_ADVICE)
    if waiting := [each for each in blockers.held_up if each.state is ForgeCheckState.AWAITS_APPROVAL]:
        causes.append(f"a check waits for a person to approve or start it ({_format_check_names(*waiting)})")
        advice.append("Read the change, and then let the check run at the forge.")
    if event := blockers.dequeued:
        why = (
            f", because {to_short_line(event.reason, 120)}"
            if event.reason
            else f" by {format_login_or_check_name(event.by)}"
        )
        causes.append(f"it was removed from the merge queue{why}")
        advice.append("Add it to the queue again, or request changes.")
    links = (
        f"{format_login_or_check_name(each.name)}: {to_short_line(each.url)} {to_short_line(each.summary)}".rstrip()
        for each in blockers.held_up[:_LISTED_NAMES_MAX]
        if each.url
    )
    return Problem(
        ProblemCode.PULL_REQUEST_BLOCKED,
        f"the pull request of {name} is blocked: {'; '.join(causes)}",
        " ".join(advice),
        "\n".join((pull.url, *links)),
        name,
        pull.head or "",
    )


def _format_check_names(*checks: ForgeCheck) -> str:
    return format_name_list(sorted({format_login_or_check_name(each.name) for each in checks}), _LISTED_NAMES_MAX)
