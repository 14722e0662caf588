"""Decides whether a merger delivers pull requests, and what it does if the project wants them and it cannot.

A project has a delivery rule (``TaskRules.delivery``) if its forge merges. A merger without access to that forge stands
by: it touches no branch, and leaves the work to a merger that has access.
"""

from cluster.agents.forges.interface import Forge
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import MergerLog, QueueSnapshot
from cluster.agents.merging.notes import MergerReporter
from cluster.agents.merging.progress import MergerPassOutcome
from cluster.agents.pull_requests.log import check_accepted_or_lost_race, was_overtaken_by_other_merger
from cluster.common.refusals import explain_unaccepted_step
from cluster.runtime.clock import Clock
from swoosh.client import Board, Refused
from swoosh.state import Delivery, TaskRules
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

STANDBY_GRACE_SECONDS = 50.0
"""If a merger cannot open pull requests, it waits this many seconds for another merger to do so.

Then it records on the board why a task waits.
"""


class DeliveryRuleManager:
    """Records and reads a project's delivery rule for one merger.

    The rule says that work becomes pull requests at a forge.

    The rule ``wanted`` is recorded unless the project already has one. An operator may remove it later.
    """

    def __init__(self, board: Board, repository: MergeRepository, forge: Forge | None, wanted: Delivery | None) -> None:
        self._board = board
        self._repository = repository
        self._forge = forge
        self._wanted = wanted
        self._refusal: str | None = None
        """Why the cluster has refused to record the wanted rule, until it does."""

    async def record_configured_rule_if_missing(self, rules: TaskRules) -> bool:
        """Record the delivery rule that this merger was started with, unless the project already has a rule.

        Return True if the board must be read again.

        A merger that shares no branches with the forge records nothing, since it must not stop other mergers from
        merging.

        Raises:
            MergerStepNotRecorded, Unavailable: The outcome is unknown.
        """
        if rules.delivery:
            self._wanted = self._refusal = None
        if self._wanted is None or not self._repository.is_remote:
            return False
        outcome = await self._board.set_delivery(self._wanted)
        if isinstance(outcome, Refused) and not was_overtaken_by_other_merger(outcome):
            self._refusal = explain_unaccepted_step(outcome)
            return False
        check_accepted_or_lost_race(outcome)  # raises unless this helper or another one has recorded a rule
        self._wanted = self._refusal = None
        return True

    def get_effective_rule(self, rules: TaskRules) -> Delivery | None:
        """Return the delivery rule by which this merger must open pull requests, or None if the merger merges work
        itself.
        """
        return rules.delivery or self._wanted

    def explain_why_cannot_open_pulls(self, rule: Delivery) -> str | None:
        """Return a message that says why this merger cannot open pull requests under ``rule``, and what to do about it.

        Return None if it can.
        """
        if self._forge is None or self._forge.kind != rule.forge:
            return f"this helper has no token for {rule.forge}; `swoosh up --forge` or `swoosh helper --forge` has one"
        if not self._repository.is_remote:
            return (
                f"{self._repository.branch_location} shares no branches with the forge; "
                "type `git config swoosh.remote origin`"
            )
        return self._refusal


class MergerStandbyReporter:
    """Explains why accepted tasks wait while the project wants pull requests and this merger cannot open them."""

    def __init__(self, rule: DeliveryRuleManager, log: MergerLog, notes: MergerReporter, clock: Clock) -> None:
        self._rule = rule
        self._log = log
        self._notes = notes
        self._clock = clock
        self.reason: str | None = None
        """Why the merger stands by, or None if it does not."""
        self._undelivered: dict[tuple[str, str], float] = {}
        """When to say on the board why each task and submission waits."""

    def clear_standby_reason(self) -> None:
        """Forget why the merger could not open pull requests, because it is no longer standing by."""
        self.reason = None

    async def report_standby_reason(self, snapshot: QueueSnapshot) -> MergerPassOutcome:
        """Print why this merger cannot open pull requests.

        If no other merger seems to open them either, also record the reason on the board, once for each waiting task.
        """
        rule = self._rule.get_effective_rule(snapshot.rules)
        now = self._clock.monotonic()
        assert rule, "only a rule of delivery makes a merger stand by"
        why = f"accepted work is to become pull requests, but {self._rule.explain_why_cannot_open_pulls(rule)}"
        if why != self.reason:
            self.reason = why
            self._notes.report_event(why)
        running = snapshot.queue.running
        is_served = running and running.until_ms > self._clock.wall_us() // 1000
        waiting = {name: task for name, task in snapshot.waiting.items() if not (task.is_delivered or is_served)}
        keys = [(name, task.commit) for name, task in waiting.items()]
        self._undelivered = {key: self._undelivered.get(key, now + STANDBY_GRACE_SECONDS) for key in keys}
        for name, task in waiting.items():
            if not task.delay and now >= self._undelivered[name, task.commit]:
                await self._log.record_task_delay(name, task, Problem(ProblemCode.CANNOT_DELIVER, why))
                self._undelivered[name, task.commit] = float("inf")
        return MergerPassOutcome.BLOCKED
