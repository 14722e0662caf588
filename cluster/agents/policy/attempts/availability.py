"""Tracks whether the command that starts a coding agent can work now.

It decides when the agents pause for a cooldown, and when an error is the task's fault.

A known cause, such as a usage limit, pauses all agents with that command. The pause lasts until the limit's reset time
if the agent reported that time, and otherwise doubles each time. An error without a known cause may come from the
command or from the task. At first such an error does not count as a failed attempt, and other tasks go ahead. If the
command has worked, and then keeps failing with the same task and with no other, the task is at fault. If that remains
unclear, the cooldown holds back only the one or two tasks with such errors.

A command that fails with one task after the other is probably broken. If the command has never succeeded, its agents
stop. Otherwise they pause after each further failure, so that they cannot use up the retries of a whole board in one
night.

This state is kept only in memory, so after a restart it takes one more run to detect a problem again.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from cluster.agents.policy.attempts import outcomes
from cluster.agents.policy.runs import AgentUnavailability
from swoosh.client.tasks import Ending
from swoosh.state import AttemptCause, AttemptOutcome

COOLDOWN_MS_FIRST = 10_000
COOLDOWN_MS_MAX = 1_800_000
LIMIT_RESET_MARGIN_MS = 2_000
"""Agents wait this many extra milliseconds after the reset time of a usage limit, because clocks differ."""
LIMIT_RESET_WAIT_MS_MAX = 8 * 24 * 3_600_000
"""A usage limit's reset time is ignored if it is more than this many milliseconds away.

The longest usage limits are weekly, so a later reset time must have been misread.
"""
COOLDOWNS_BEFORE_FORCED_BACKOFF = 5
"""After this many consecutive cooldowns, each further cooldown gets longer.

This holds even if the agent keeps reporting that its usage limit is about to reset.
"""
ERRORS_BEFORE_BLAMING_TASK = 10
"""After this many unexplained errors with one task, the task is blamed for them, provided that the agent's command
has worked at least once.
"""
ERRORS_BEFORE_BLAMING_ONLY_SUSPECT = 2
"""So many errors suffice if the command has failed with no other task since it last worked."""
FAILED_TASKS_BEFORE_BLAMING_COMMAND = 3
COOLDOWNS_BEFORE_GIVING_UP = {AttemptCause.LOGIN: 3, AttemptCause.MACHINE: 8, AttemptCause.UNKNOWN: 8}
"""Maps each cause of unavailability to a number of consecutive cooldowns.

After that many, waiting is futile and a person must help.

Usage limits and outages are not listed, since they end by themselves.
"""
COMMAND_KEEPS_FAILING_REASON = "its command has failed with one task after the other; `swoosh tasks` shows why"
UNEXPLAINED_CAUSES = (AttemptCause.UNKNOWN, AttemptCause.MACHINE)


@dataclass(frozen=True, slots=True)
class AgentCooldown:
    """Describes a pause from ``since_ms`` to ``until_ms`` in which agents start nothing.

    ``number`` counts the consecutive cooldowns. If ``only_tasks`` is not empty, the agents may start other tasks.
    """

    why: AgentUnavailability
    since_ms: int
    until_ms: int
    number: int
    only_tasks: frozenset[str] = frozenset()

    @property
    def is_waiting_futile(self) -> bool:
        """Return whether there have been so many consecutive cooldowns that further waiting is unlikely to help."""
        return self.number >= COOLDOWNS_BEFORE_GIVING_UP.get(self.why.cause, self.number + 1)


@dataclass(frozen=True, slots=True)
class AgentRunCircumstances:
    """Records the circumstances of one run of a coding agent.

    ``began_ms`` and ``ended_ms`` are its start and end times. ``agents`` counts the agents with the same command and
    role. ``has_shortage`` says whether the machine is short of resources.
    """

    began_ms: int
    ended_ms: int
    agents: int
    has_shortage: bool
    is_council_review: bool = False


class AgentCommandAvailability:
    """Tracks the errors and cooldowns of one coding agent's command, either as a worker or as a reviewer."""

    def __init__(self) -> None:
        self.cooldown: AgentCooldown | None = None
        """The latest cooldown, unless the command has worked since. It may be over."""
        self._worked: dict[str, int | None] = {}
        """For each task, when its latest run began; None if the command did not get going. The newest run is last."""
        self._first_error_ms: dict[str, int] = {}
        self._errors: Counter[str] = Counter()
        """For each task, its unexplained errors in a row."""
        self._suspects: dict[str, int] = {}
        """The tasks with which the command has failed at once since it last worked, and when it last did so."""
        self._unavailable: Counter[str] = Counter()
        """For each task, its runs in a row that did not get going, whatever the cause."""
        self._failed: set[str] = set()
        """The tasks whose latest run has failed."""
        self._failures: list[str] = []
        """The task of each run that has failed since the last success."""
        self._has_worked = self._has_succeeded = False
        self._may_quit = True
        """A council member's reviewer cools down instead, since its seat stays taken and its verdicts are awaited."""

    def record_run_and_decide_ending(
        self, task: str, result: Ending | AgentUnavailability, run: AgentRunCircumstances
    ) -> Ending:
        """Record the ``result`` of a run, which updates the availability of the agent's command.

        Return the outcome of the attempt at ``task``.
        """
        self._may_quit = not run.is_council_review
        if isinstance(result, Ending):
            failed = result.outcome == AttemptOutcome.FAILED
            succeeded = result.outcome == AttemptOutcome.SUBMITTED
            if result.outcome != AttemptOutcome.INTERRUPTED:
                self.record_available_run(task, run.began_ms, failed=failed, succeeded=succeeded)
            if failed:
                self.start_cooldown_if_failing_repeatedly(run.agents, run.ended_ms)
            return result
        if result.cause is AttemptCause.MACHINE and run.has_shortage:
            # Nobody is to blame, and the pool waits until there is room again.
            return outcomes.build_unavailable_ending(result)
        if self.is_error_caused_by_task(task, result):
            self.record_available_run(task, run.began_ms, failed=True, blamed=True)
            return outcomes.build_failed_ending(result.message)
        self.record_unavailable_run(task, result, run.began_ms, run.ended_ms)
        return outcomes.build_unavailable_ending(result)

    def start_cooldown_for_other_role_error(
        self, result: Ending | AgentUnavailability, run: AgentRunCircumstances
    ) -> None:
        """Start a cooldown if the same agent command was unavailable in its other role, and the cause is known.

        The two roles are worker and reviewer. They share one account, so a usage limit affects both.
        """
        if isinstance(result, AgentUnavailability) and result.cause not in UNEXPLAINED_CAUSES:
            self.start_cooldown(result, run.began_ms, run.ended_ms)

    def record_available_run(
        self, task: str, began_ms: int, *, failed: bool = False, succeeded: bool = False, blamed: bool = False
    ) -> None:
        """Record a run on ``task`` in which the agent's command itself worked, whether or not the attempt succeeded.

        With ``blamed``, the run ended with an error that is attributed to the task rather than to the command.
        """
        self._record_latest_run(task, began_ms)
        self._has_worked = True
        if succeeded:
            self._has_succeeded = True
            self._failures = []
        if failed:
            self._failed.add(task)
            self._failures.append(task)
        else:
            self._failed.discard(task)
        if blamed:
            self._suspects[task] = began_ms
        else:
            del self._errors[task]
            self._suspects = {other: at_ms for other, at_ms in self._suspects.items() if at_ms > began_ms}
        if self.cooldown is not None and began_ms >= self.cooldown.since_ms:
            self.cooldown = None

    def is_error_caused_by_task(self, task: str, why: AgentUnavailability) -> bool:
        """Return whether the error ``why`` is caused by ``task`` rather than by the agent's command."""
        if why.cause not in UNEXPLAINED_CAUSES or not self._errors[task]:
            return False
        if self._errors[task] >= ERRORS_BEFORE_BLAMING_TASK:
            return self._has_worked
        is_only_suspect = why.cause is AttemptCause.UNKNOWN and self._has_worked and self._suspects.keys() == {task}
        if is_only_suspect and self._errors[task] >= ERRORS_BEFORE_BLAMING_ONLY_SUSPECT:
            return True
        others = [began_ms for other, began_ms in self._worked.items() if other != task]
        # A run that began before the first error does not show that the command still works.
        return any(began_ms is not None and began_ms >= self._first_error_ms[task] for began_ms in others[-1:])

    def record_unavailable_run(self, task: str, why: AgentUnavailability, began_ms: int, now_ms: int) -> None:
        """Record a run in which the agent was unavailable, and start a cooldown."""
        self._record_latest_run(task, None)
        if not self._errors[task]:
            self._first_error_ms[task] = now_ms
        self._errors[task] += why.cause in UNEXPLAINED_CAUSES
        if why.cause is AttemptCause.UNKNOWN:
            self._suspects[task] = now_ms
        self.start_cooldown(why, began_ms, now_ms)
        if self.cooldown and self.cooldown.why.cause is AttemptCause.UNKNOWN:
            is_command_suspect = len(self._suspects) >= FAILED_TASKS_BEFORE_BLAMING_COMMAND
            self.cooldown = replace(self.cooldown, only_tasks=frozenset(() if is_command_suspect else self._suspects))

    def start_cooldown(self, why: AgentUnavailability, began_ms: int, now_ms: int) -> None:
        """Start or extend a cooldown because the agent was unavailable in a run that began at ``began_ms``.

        Concurrent runs that fail together count as only one cooldown.
        """
        last = self.cooldown
        number = 1 if last is None else last.number + (began_ms >= last.since_ms)
        doublings = number - 1 - (why.cause is AttemptCause.UNKNOWN)  # the first time, another task is tried at once
        until = now_ms + (0 if doublings < 0 else _compute_cooldown_ms(doublings))
        if why.until_ms is not None and now_ms < why.until_ms <= now_ms + LIMIT_RESET_WAIT_MS_MAX:
            least = (
                _compute_cooldown_ms(number - COOLDOWNS_BEFORE_FORCED_BACKOFF - 1)
                if number > COOLDOWNS_BEFORE_FORCED_BACKOFF
                else 0
            )
            until = max(why.until_ms + LIMIT_RESET_MARGIN_MS, now_ms + least)
        holds_more = last is not None and last.only_tasks and why.cause is not AttemptCause.UNKNOWN
        if last is None or number > last.number or until > last.until_ms or holds_more:
            self.cooldown = AgentCooldown(why, now_ms, until, number)

    def end_cooldown(self) -> None:
        """End the cooldown because a person wants the agents to try again."""
        self.cooldown = None

    def order_problem_tasks_last(self, tasks: Iterable[str]) -> Iterator[str]:
        """Yield ``tasks`` in order, but put those last on which the agent's command had errors.

        They then do not delay the others.

        Repeated usage limits or outages with one task also count as errors, since the task may cause them. ``tasks`` is
        consumed lazily.
        """
        problem_tasks = []
        for task in tasks:
            if any(self._compute_problem_sort_key(task)):
                problem_tasks.append(task)
            else:
                yield task
        yield from sorted(problem_tasks, key=self._compute_problem_sort_key)

    def _compute_problem_sort_key(self, task: str) -> tuple[int, bool, bool]:
        return self._errors[task], self._unavailable[task] > 1, task in self._failed

    def is_command_broken(self, agents: int) -> bool:
        """Return whether the agent's command is probably broken, because it has failed with many tasks and has
        never succeeded.
        """
        return (
            self._may_quit
            and not self._has_succeeded
            and len(self._failed) >= FAILED_TASKS_BEFORE_BLAMING_COMMAND + agents - 1
        )

    def start_cooldown_if_failing_repeatedly(self, agents: int, now_ms: int) -> None:
        """Start a cooldown after a failed attempt if the agent's command has failed with many tasks since its last
        success.
        """
        most = FAILED_TASKS_BEFORE_BLAMING_COMMAND + agents - 1
        if (self._has_succeeded or not self._may_quit) and self.cooldown is None and len(set(self._failures)) >= most:
            rounds = (len(self._failures) - most) // agents
            why = AgentUnavailability(AttemptCause.UNKNOWN, COMMAND_KEEPS_FAILING_REASON, keeps_failing=True)
            self.cooldown = AgentCooldown(why, now_ms, now_ms + _compute_cooldown_ms(rounds), 0)

    def _record_latest_run(self, task: str, began_ms: int | None) -> None:
        self._worked.pop(task, None)
        self._worked[task] = began_ms
        self._unavailable[task] = self._unavailable[task] + 1 if began_ms is None else 0


def _compute_cooldown_ms(doublings: int) -> int:
    return min(COOLDOWN_MS_FIRST << min(doublings, 20), COOLDOWN_MS_MAX)
