"""Runs a task's acceptance command on the files of its merge commit or pull request, after the check has passed.

The command is no part of the recorded check. A check's result belongs to a tree, whereas this result belongs to one
task, and a later task may rightly make the command fail. A merger that restarts runs the command again.
"""

from dataclasses import dataclass
from typing import NamedTuple

from msgspec.structs import replace

from cluster.agents.checks.result import CheckResult
from cluster.agents.merging.backoff import RetryBackoff
from cluster.agents.merging.interfaces import MergeRepository, TrialMerge
from cluster.agents.merging.log import QueueSnapshot
from cluster.agents.policy.rules import is_last_try
from cluster.agents.policy.submissions.findings import get_test_run_of_kind
from cluster.runtime.clock import Clock
from swoosh.state import RunKind, RunOutcome

_OUTCOMES_ACCEPTED_AS_UNKNOWN = (RunOutcome.CANNOT_START, RunOutcome.TIMED_OUT)
"""Only a person can accept work with such an outcome, and a repetition would only block it."""


class _RunKey(NamedTuple):
    task: str
    attempt: int
    tree: str
    rules: str


@dataclass(frozen=True, slots=True)
class AcceptanceFailure:
    """Says that merged work has failed its acceptance command twice."""

    output: str

    def explain(self, branch: str) -> str:
        """Return the reason with which the work goes back."""
        return f"merged into {branch}, it fails the task's acceptance command: {self.output}"


class AcceptanceCommands:
    """Runs acceptance commands for one merger, each for at most ``seconds``, and remembers their results.

    Both methods raise ``RepositoryError`` while a result is unknown. That delays the task, and is no failed attempt.
    """

    def __init__(self, repository: MergeRepository, clock: Clock, seconds: float) -> None:
        self._repository = repository
        self._seconds = seconds
        self._backoff = RetryBackoff(clock)
        self._results: dict[_RunKey, CheckResult] = {}

    def find_failure(self, snapshot: QueueSnapshot, name: str, merged: TrialMerge) -> AcceptanceFailure | None:
        """Return the failure if the task's command has already failed on these files."""
        if not snapshot.waiting[name].acceptance:
            return None
        self._backoff.raise_while_paused(key := _build_key(snapshot, name, merged))
        result = self._results.get(key)
        return AcceptanceFailure(result.text) if result and not result.passed else None

    async def run_if_due(self, snapshot: QueueSnapshot, name: str, merged: TrialMerge) -> bool:
        """Run the task's command unless its result on these files is known. Return whether it ran."""
        task = snapshot.waiting[name]
        if not task.acceptance or (key := _build_key(snapshot, name, merged)) in self._results:
            return False
        before_review = get_test_run_of_kind(task.runs or (), RunKind.ACCEPTANCE_AFTER).outcome
        if before_review in _OUTCOMES_ACCEPTED_AS_UNKNOWN or (
            before_review == RunOutcome.PASSED
            and not task.is_delivered  # this repository may have only the commits of the pull request
            and await self._repository.read_tree_id(task.commit) == merged.tree
        ):
            return False
        self._backoff.raise_while_paused(key)
        rules = replace(snapshot.rules, check=task.acceptance)
        result = await self._repository.check(merged.commit, rules, self._seconds, reinstall=False)
        if not result.passed:
            result = await self._repository.check(
                merged.commit, rules, self._seconds, is_final=is_last_try(task, rules)
            )
        if not result.has_command_finished:
            advice = f"Give it what it needs on this machine, or send the work back: swoosh task retry {name}"
            raise self._backoff.begin_pause(key, f"its acceptance command has no result: {result.text}\n{advice}")
        self._results = {other: each for other, each in self._results.items() if other.task in snapshot.waiting}
        self._results[key] = result
        return True


def _build_key(snapshot: QueueSnapshot, name: str, merged: TrialMerge) -> _RunKey:
    return _RunKey(name, snapshot.waiting[name].claims, merged.tree, snapshot.rules.check_hash)
