"""Whether a command can work now: when its agents pause for a cooldown, and when a fault is the task's after all.

A known cause, such as a usage limit, pauses all agents with that command: until the reset if the agent named one, and
otherwise for twice as long each time. An error without a known cause may be the command's or the task's. It costs no
try at first, and other tasks go ahead. If the command works with those and fails again with this one, the fault is the
task's.

A command that fails with one task after the other is probably broken. If it has never succeeded, its agents stop.
Otherwise they pause after each further failure, so that a night is too short to use up the tries of a whole board.

A restart forgets all this, which costs one more run to find out again.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from cluster.agents.policy.attempts import outcomes
from cluster.agents.policy.runs import Unavailability
from swoosh.client.tasks import Ending
from swoosh.state import AttemptCause, AttemptOutcome

COOLDOWN_MS_FIRST, COOLDOWN_MS_MAX = 10_000, 1_800_000
RESET_MARGIN_MS = 2_000
"""Clocks differ, so agents wait a little longer than until the reset."""
RESET_MS_MAX = 8 * 24 * 3_600_000
"""The longest limits are weekly. A later reset was misread."""
RESETS_BELIEVED = 5
"""After so many cooldowns in a row, they grow even if the agent keeps naming a reset in a moment."""
ERRORS_UNTIL_BLAMED = 10
"""After so many unexplained errors with one task, the fault is the task's if the command has ever worked."""
FAILED_TASKS_MAX = 3
COOLDOWNS_UNTIL_HOPELESS = {AttemptCause.LOGIN: 3, AttemptCause.MACHINE: 8, AttemptCause.UNKNOWN: 8}
"""After so many cooldowns in a row, only a person can help. Limits and outages end by themselves."""
ONLY_FAILS = "its command has failed with one task after the other; `swoosh tasks` shows why"
UNEXPLAINED = (AttemptCause.UNKNOWN, AttemptCause.MACHINE)


@dataclass(frozen=True, slots=True)
class Cooldown:
    """Agents start nothing from ``since_ms`` to ``until_ms``. It is the ``number``-th cooldown in a row."""

    why: Unavailability
    since_ms: int
    until_ms: int
    number: int

    @property
    def is_hopeless(self) -> bool:
        """Whether waiting is unlikely to help any more."""
        return self.number >= COOLDOWNS_UNTIL_HOPELESS.get(self.why.cause, self.number + 1)


@dataclass(frozen=True, slots=True)
class RunFacts:
    """When a run took place, how many ``agents`` have its command and role, and whether its machine lacks room."""

    began_ms: int
    ended_ms: int
    agents: int
    has_shortage: bool


class Availability:
    """What the runs of one command in one role have shown so far."""

    def __init__(self) -> None:
        self.cooldown: Cooldown | None = None
        """The latest cooldown, unless the command has worked since. It may be over."""
        self._worked: dict[str, int | None] = {}
        """For each task, when its latest run began; None if the command did not get going. The newest run is last."""
        self._first_error_ms: dict[str, int] = {}
        self._errors: Counter[str] = Counter()
        """For each task, its unexplained errors in a row."""
        self._unavailable: Counter[str] = Counter()
        """For each task, its runs in a row that did not get going, whatever the cause."""
        self._failed: set[str] = set()
        """The tasks whose latest run has failed."""
        self._failures: list[str] = []
        """The task of each run that has failed since the last success."""
        self._has_worked = self._has_succeeded = False

    def settle(self, task: str, result: Ending | Unavailability, run: RunFacts) -> Ending:
        """Note what a run has shown about the command, and return the outcome for its task."""
        if isinstance(result, Ending):
            failed, succeeded = result.outcome == AttemptOutcome.FAILED, result.outcome == AttemptOutcome.SUBMITTED
            if result.outcome != AttemptOutcome.INTERRUPTED:
                self.ran(task, run.began_ms, failed=failed, succeeded=succeeded)
            if failed:
                self.slow_down(run.agents, run.ended_ms)
            return result
        if result.cause is AttemptCause.MACHINE and run.has_shortage:
            return outcomes.unavailability(result)  # nobody is to blame, and the pool waits until there is room again
        if self.blames(task, result):
            self.ran(task, run.began_ms, failed=True, blamed=True)
            return outcomes.failure(result.message)
        self.could_not_run(task, result, run.began_ms, run.ended_ms)
        return outcomes.unavailability(result)

    def note_other_role(self, result: Ending | Unavailability, run: RunFacts) -> None:
        """Note a run of the same command in the other role. Workers and reviewers share one account."""
        if isinstance(result, Unavailability) and result.cause not in UNEXPLAINED:
            self.cool_down(result, run.began_ms, run.ended_ms)

    def ran(
        self, task: str, began_ms: int, *, failed: bool = False, succeeded: bool = False, blamed: bool = False
    ) -> None:
        """Note a run that got going, whatever came of it, or one whose error was ``blamed`` on its task."""
        self._note(task, began_ms)
        self._has_worked = True
        if succeeded:
            self._has_succeeded, self._failures = True, []
        if failed:
            self._failed.add(task)
            self._failures.append(task)
        else:
            self._failed.discard(task)
        if not blamed:
            del self._errors[task]
        if self.cooldown is not None and began_ms >= self.cooldown.since_ms:
            self.cooldown = None

    def blames(self, task: str, why: Unavailability) -> bool:
        """Whether this error is the task's fault."""
        if why.cause not in UNEXPLAINED or not self._errors[task]:
            return False
        if self._errors[task] >= ERRORS_UNTIL_BLAMED:
            return self._has_worked
        others = [began_ms for other, began_ms in self._worked.items() if other != task]
        # A run that began before the first error does not show that the command still works.
        return any(began_ms is not None and began_ms >= self._first_error_ms[task] for began_ms in others[-1:])

    def could_not_run(self, task: str, why: Unavailability, began_ms: int, now_ms: int) -> None:
        """Note a run that was unavailable, and begin a cooldown."""
        self._note(task, None)
        if not self._errors[task]:
            self._first_error_ms[task] = now_ms
        self._errors[task] += why.cause in UNEXPLAINED
        self.cool_down(why, began_ms, now_ms)

    def cool_down(self, why: Unavailability, began_ms: int, now_ms: int) -> None:
        """Begin a cooldown because of a run that began at ``began_ms``. Runs that fail together make one cooldown."""
        last = self.cooldown
        number = 1 if last is None else last.number + (began_ms >= last.since_ms)
        doublings = number - 1 - (why.cause is AttemptCause.UNKNOWN)  # the first time, another task is tried at once
        until = now_ms + (0 if doublings < 0 else _cooldown_ms(doublings))
        if why.until_ms is not None and now_ms < why.until_ms <= now_ms + RESET_MS_MAX:
            least = _cooldown_ms(number - RESETS_BELIEVED - 1) if number > RESETS_BELIEVED else 0
            until = max(why.until_ms + RESET_MARGIN_MS, now_ms + least)
        if last is None or number > last.number or until > last.until_ms:
            self.cooldown = Cooldown(why, now_ms, until, number)

    def in_order(self, tasks: Iterable[str]) -> Iterator[str]:
        """The tasks, with those last that the command had trouble with, so that they keep no others waiting.

        What looks like a limit or an outage may be caused by a task, too, if it comes with that task again. Only
        as many tasks are examined as the caller takes.
        """
        troubled = []
        for task in tasks:
            if any(self._trouble(task)):
                troubled.append(task)
            else:
                yield task
        yield from sorted(troubled, key=self._trouble)

    def _trouble(self, task: str) -> tuple[int, bool, bool]:
        return self._errors[task], self._unavailable[task] > 1, task in self._failed

    def only_fails(self, agents: int) -> bool:
        """Whether the command has failed with so many tasks, and succeeded with none, that it is probably wrong."""
        return not self._has_succeeded and len(self._failed) >= FAILED_TASKS_MAX + agents - 1

    def slow_down(self, agents: int, now_ms: int) -> None:
        """After a failure, pause if the command has failed with many tasks since its last success."""
        most = FAILED_TASKS_MAX + agents - 1
        if self._has_succeeded and self.cooldown is None and len(set(self._failures)) >= most:
            rounds = (len(self._failures) - most) // agents
            why = Unavailability(AttemptCause.UNKNOWN, ONLY_FAILS)
            self.cooldown = Cooldown(why, now_ms, now_ms + _cooldown_ms(rounds), 0)

    def _note(self, task: str, began_ms: int | None) -> None:
        self._worked.pop(task, None)
        self._worked[task] = began_ms
        self._unavailable[task] = self._unavailable[task] + 1 if began_ms is None else 0


def _cooldown_ms(doublings: int) -> int:
    return min(COOLDOWN_MS_FIRST << min(doublings, 20), COOLDOWN_MS_MAX)
