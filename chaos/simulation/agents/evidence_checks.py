"""Checks what a worker does before the review: it tests its agent's work, and sends failing work back to the agent."""

from collections import Counter
from collections.abc import Callable

from chaos.simulation.agents.world import Guarantee, ProgramRun, World
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import AttemptRole, BoardTask, RunKind, RunOutcome, TaskState

SENT_BACK = "failing work that went back to its session"
RESOLVED = "conflict that went back to its session"
TESTED = "submission that passed its worker's check"


def has_failed_by_itself(world: World, run: ProgramRun) -> bool:
    """Return whether the run's work has failed the check, its base has then passed, and the work has failed again
    alone.
    """
    if len(run.checks) < 2:
        return False
    first, second = run.checks[-2:]
    between = world.worker_check_runs[world.worker_check_runs.index(first) : world.worker_check_runs.index(second)]
    base = world.objects.get_first_parent(second.commit)
    base_passed = any(each.instance is run.instance and each.commit == base and not each.failure for each in between)
    return bool(first.failure and second.failure) and second.alone and base_passed


def has_come_back(world: World, run: ProgramRun) -> bool:
    """Return whether the run's work has failed or conflicted, which justifies a further run in the same attempt."""
    return run.has_conflicted or has_failed_by_itself(world, run)


class EvidenceChecks:
    """Checks the tests before the review in one run."""

    def __init__(self, world: World, report_violation: Callable[[str, str], None]) -> None:
        self._world = world
        self._report_violation = report_violation
        self.counts: Counter[str] = Counter()
        world.on_run.append(self._on_run)

    def on_entry(self, before: BoardSnapshot) -> None:
        """Check an entry of the log, which has changed the board from ``before`` to ``World.board``."""
        for name, new in self._world.board.tasks.items():
            was_claimed = before.tasks.get(name, new).state == TaskState.CLAIMED
            if was_claimed and new.commit and new.state in (TaskState.DONE, TaskState.ACCEPTED):
                for run in self._list_runs(name, new.claims)[-1:]:
                    if run.instance.tests_first:
                        self._on_submission(name, new, run)

    def _on_submission(self, name: str, task: BoardTask, run: ProgramRun) -> None:
        last = next((each for each in reversed(run.checks) if each.commit == task.commit), None)
        if last is None:
            self._report_violation(
                Guarantee.TESTED_FIRST, f"{run.agent} has submitted {name} without running the check"
            )
            return
        said = next((each.outcome for each in task.runs or () if each.kind == RunKind.SUBMISSION), RunOutcome.NOT_RUN)
        if (said in (RunOutcome.PASSED, RunOutcome.FLAKY)) == bool(last.failure):
            self._report_violation(
                Guarantee.TESTED_FIRST, f"the check of {name} is said to be {said}: {last.failure or 'passed'}"
            )
        if last.failure and not self._may_be_innocent(run, task.commit):
            self._report_violation(
                Guarantee.TESTED_FIRST, f"{name} goes to its review, although it fails: {last.failure}"
            )
        self.counts[TESTED] += not last.failure

    def _may_be_innocent(self, run: ProgramRun, commit: str) -> bool:
        """Return whether the failure may not be the work's: since the run began, a check did not start or the base
        failed.
        """
        base = self._world.objects.get_first_parent(commit)
        since = [
            each for each in self._world.worker_check_runs if each.instance is run.instance and each.ended > run.began
        ]
        return any(each.failure and (each.commit == base or not each.has_started) for each in since)

    def _on_run(self, run: ProgramRun) -> None:
        earlier = self._list_runs(run.task, run.number)[-2:-1] if run.role is AttemptRole.WORK else []
        for before in earlier:
            if has_failed_by_itself(self._world, before):
                self.counts[SENT_BACK] += 1
                if str(before.checks[-1].failure) not in run.received_text:
                    self._report_violation(
                        Guarantee.TESTED_FIRST, f"{run.agent} is not told why {run.task} has come back"
                    )
                if run.files != before.files_left:
                    self._report_violation(
                        Guarantee.TESTED_FIRST, f"{run.agent} does not find {run.task} as it has left it"
                    )
            elif before.has_conflicted:
                self.counts[RESOLVED] += 1

    def _list_runs(self, task: str, number: int) -> list[ProgramRun]:
        return [run for run in self._world.runs if (run.role, run.task, run.number) == (AttemptRole.WORK, task, number)]
