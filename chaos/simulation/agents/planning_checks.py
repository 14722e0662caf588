"""Checks the guarantees about plan files and goals.

The checks compare the board with what the user has really saved, and with what planning programs have really written.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence

from chaos.simulation.agents.checks import NOTICE_SECONDS
from chaos.simulation.agents.plan_file import PlanFile
from chaos.simulation.agents.world import CORRECTIONS_MAX, SYNC, AgentAction, Guarantee, ProgramRun, World, derive_key
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import AttemptRole, BoardTask, TaskState
from swoosh.wal import WalRecord

STOPPED_BY_SYNC = "attempt stopped by plan sync"
PLAN_ADDED = "plan of a goal added"
CORRECTED = "proposal corrected"
_UNBEGUN = (TaskState.OPEN, TaskState.STUCK)


class PlanningChecks:
    """Checks the plan sync and the goals of one run."""

    def __init__(self, world: World, file: PlanFile, report_violation: Callable[[str, str], None]) -> None:
        self._world = world
        self._file = file
        self._report_violation = report_violation
        self._sync = derive_key(SYNC).principal
        self._person = world.context.client_keys["operator"].principal
        self._moved_by_sync: set[str] = set()
        """Holds the tasks whose current state the plan sync has caused."""
        self._differs_since: dict[str, float] = {}
        self.counts: Counter[str] = Counter()
        world.on_run.append(self._on_run)

    def on_entry(self, before: BoardSnapshot, records: Sequence[WalRecord]) -> None:
        """Check an entry of the log, which has changed the board from ``before`` to ``World.board``."""
        signers = {record.signer for record in records}
        tasks = self._world.board.tasks
        for name, new in tasks.items():
            old = before.tasks.get(name)
            if new.origin and new != old:
                self._on_item(name, old, new, signers)
            if new.goal and old and not (new.brief or new.is_verification):  # briefs.py checks those
                added = [other for other, task in tasks.items() if task.part_of == name and other not in before.tasks]
                self._on_goal(name, old, new, added)

    # --- the plan file ------------------------------------------------------------------------------------------------

    def _on_item(self, name: str, old: BoardTask | None, new: BoardTask, signers: set[str]) -> None:
        texts = [items[name].text for items in self._file.saves if name in items]
        if new.text not in texts:
            self._report_violation(Guarantee.PLAN_FOLLOWED, f"{name} says '{new.text}', which the user has never saved")
        if old is None:
            return
        if signers == {self._sync}:
            self._on_step_of_sync(name, old, new)
        if new.state != old.state:
            (self._moved_by_sync.add if self._sync in signers else self._moved_by_sync.discard)(name)

    def _on_step_of_sync(self, name: str, old: BoardTask, new: BoardTask) -> None:
        is_dropped = new.state == TaskState.DROPPED != old.state
        if old.state not in (*_UNBEGUN, TaskState.DROPPED) and (is_dropped or new.text != old.text):
            self._report_violation(
                Guarantee.PLAN_FOLLOWED, f"{name} is changed under its work, while it is {old.state}"
            )
        was_open = [name in items and items[name].is_open for items in self._file.saves]
        if is_dropped and all(was_open[was_open.index(True) :]):
            self._report_violation(
                Guarantee.PLAN_FOLLOWED, f"{name} is dropped, although its item has always been open"
            )
        if old.state == TaskState.DROPPED != new.state and name not in self._moved_by_sync:
            self._report_violation(Guarantee.PLAN_FOLLOWED, f"{name} is open again, although the user has dropped it")
        self.counts[STOPPED_BY_SYNC] += (old.state, new.state) == (TaskState.CLAIMED, TaskState.STUCK)

    def list_differences(self) -> Iterator[str]:
        """Describe each change of the plan that the board could follow now, but has not followed."""
        tasks = {name: task for name, task in self._world.board.tasks.items() if task.origin}
        wanted = {name: item for name, item in self._file.items.items() if item.is_open}
        yield from (f"{name} is not on the board" for name in wanted if name not in tasks)
        for name, task in tasks.items():
            if name not in wanted:
                if task.state in _UNBEGUN and not (task.origin and task.origin.withdrawn):
                    yield f"{name} is not dropped"
            elif task.state in (TaskState.STUCK, TaskState.DROPPED) and name in self._moved_by_sync:
                yield f"the sync has left {name} {task.state}"
            elif task.state in _UNBEGUN and task.text != wanted[name].text:
                yield f"{name} has an old text"
            elif task.state in _UNBEGUN and not wanted.keys() & wanted[name].after <= set(task.after):
                yield f"{name} lacks a dependency"

    def check_periodically(self) -> None:
        """Check that, without faults, no difference between the plan and the board lasts."""
        world = self._world
        self._differs_since = {each: self._differs_since.get(each, world.now) for each in self.list_differences()}
        for difference, since in self._differs_since.items():
            if world.measure_fault_free_seconds(max(since, self._file.rebase_until)) > NOTICE_SECONDS:
                self._report_violation(Guarantee.PLAN_FOLLOWED, f"for {world.now - since:.0f} s, {difference}")

    # --- goals --------------------------------------------------------------------------------------------------------

    def _on_run(self, run: ProgramRun) -> None:
        if not self._world.board.tasks[run.task].goal:
            return
        if run.role is AttemptRole.REVIEW:
            self._report_violation(
                Guarantee.GOALS, f"{run.agent} reviews the plan for {run.task}, which is for a person"
            )
        earlier = self._list_runs(run.task, run.number)[:-1]
        if sum(each.action is AgentAction.PROPOSE_BADLY for each in earlier) > CORRECTIONS_MAX:
            self._report_violation(Guarantee.GOALS, f"{run.agent} corrects its plan for {run.task} again and again")
        if earlier and (fault := earlier[-1].fault):
            self.counts[CORRECTED] += 1
            if fault not in run.received_text:
                self._report_violation(
                    Guarantee.GOALS, f"{run.agent} is not told what is wrong with its plan for {run.task}"
                )

    def _on_goal(self, name: str, old: BoardTask, new: BoardTask, added: list[str]) -> None:
        is_accepted = new.state == TaskState.ACCEPTED != old.state
        if new.commit or self._world.clones[0].list_task_branches(name):
            self._report_violation(Guarantee.GOALS, f"files that were changed while planning {name} are published")
        if old.state == TaskState.DONE and new.failures > old.failures:
            self._report_violation(Guarantee.GOALS, f"{name} has lost a try, because the user wants another plan")
        if is_accepted and new.goal and not (new.goal.auto_accept or self._person in new.verdicts):
            self._report_violation(Guarantee.GOALS, f"the plan for {name} is accepted without the user")
        written = [run.proposed for run in self._list_runs(name, new.claims) if run.proposed] if is_accepted else []
        found = {each: self._world.board.tasks[each].after for each in added}
        if found != (expected := written[-1] if written else {}) or is_accepted != bool(found):
            self._report_violation(Guarantee.GOALS, f"{name} has added {found}, but the accepted plan is {expected}")
        self.counts[PLAN_ADDED] += is_accepted

    def _list_runs(self, goal: str, attempt: int) -> list[ProgramRun]:
        return [run for run in self._world.runs if (run.task, run.number) == (goal, attempt)]
