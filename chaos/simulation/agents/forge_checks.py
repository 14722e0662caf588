"""Checks the guarantees about pull requests. With a forge, these checks replace those of the merge queue.

Every line that an agent or a person writes is unique, so the files show whose work a commit has.
"""

from collections import Counter
from collections.abc import Callable

from chaos.simulation.agents.defects import find_defects
from chaos.simulation.agents.forge import ForgeState
from chaos.simulation.agents.git import Tree, split_lines
from chaos.simulation.agents.maintainer import Maintainer
from chaos.simulation.agents.merge_checks import MergeChecks
from chaos.simulation.agents.world import BASE, OWN_SECRET, SECRET, Guarantee, ProgramRun, World
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import AttemptOutcome, AttemptRole, BoardTask, TaskState

STACKED = "task begun on an open request"
REBUILT_REQUEST = "request rebuilt without an agent"
KEPT_COMMITS = "delivery that kept commits of people"


class ForgeChecks(MergeChecks):
    """Checks one run with a forge."""

    def __init__(
        self,
        world: World,
        report_violation: Callable[[str, str], None],
        forge_state: ForgeState,
        maintainer: Maintainer,
    ) -> None:
        super().__init__(world, report_violation)
        self._forge_state = forge_state
        self._maintainer = maintainer
        self._accepted_lines: set[str] = set()
        world.on_run.append(self._on_run)

    def _count_lines(self, commit: str) -> Counter[str]:
        return _count_lines_in_tree(self._objects.read_files(commit))

    def _find_own_lines(self, submission: str) -> set[str]:
        return (
            self._count_lines(submission).keys() - self._count_lines(self._objects.get_first_parent(submission)).keys()
        )

    # --- pushes -------------------------------------------------------------------------------------------------------

    def on_push(self, helper: str, branch: str, old: str, new: str) -> None:
        """Check a helper's push to the branch of a task."""
        world = self._world
        name = branch.rpartition("/")[2]
        now = self._count_lines(new)
        if unaccepted := sorted((now.keys() & world.writers.keys()) - self._accepted_lines):
            self._report_violation(
                Guarantee.CHECKED, f"{helper} has put {unaccepted} on {branch}, which nobody has accepted"
            )
        if found := find_defects(self._objects.read_files(new), world.board.rules):
            self._report_violation(
                Guarantee.CHECKED, f"{helper} has put work on {branch} that fails the check: {sorted(found)}"
            )
        theirs = {line for line in (self._count_lines(old) if old else ()) if self._maintainer.lines.get(line) == name}
        is_open = any(each.is_open and each.task == name for each in self._forge_state.requests)
        kept = now if is_open else {line for tip in world.branches.values() for line in self._count_lines(tip)}
        if lost := sorted(theirs.difference(kept)):
            self._report_violation(Guarantee.DELIVERED, f"{helper} has pushed over {lost} on {branch}")
        self.counts[KEPT_COMMITS] += bool(theirs)

    # --- entries of the log -------------------------------------------------------------------------------------------

    def on_entry(self, before: BoardSnapshot) -> None:
        for name, new in self._world.board.tasks.items():
            old = before.tasks.get(name, new)
            if new.state == TaskState.ACCEPTED != old.state and new.commit:
                self._accepted_lines |= self._find_own_lines(new.commit)
            elif new.state == TaskState.MERGED != old.state:
                self._on_merged(name, new)
            elif old.state == TaskState.ACCEPTED and new.state == TaskState.OPEN and new.handled == old.handled:
                self._on_sent_back(name, old, new)
            elif old.is_delivered and new.is_delivered and old.pull_request != new.pull_request:
                self.counts[REBUILT_REQUEST] += 1

    def _on_merged(self, name: str, task: BoardTask) -> None:
        if task.merged not in self._objects.find_reachable(self._world.branches[BASE]):
            self._report_violation(Guarantee.DELIVERED, f"{name} is MERGED in {task.merged}, which {BASE} lacks")
        elif lost := sorted(self._find_own_lines(task.commit) - self._count_lines(task.merged).keys()):
            self._report_violation(Guarantee.DELIVERED, f"{name} is MERGED, but {BASE} lacks {lost}")
        elif task.pull_request and not task.pull_request.altered:
            theirs = {line for line in self._count_lines(task.merged) if self._maintainer.lines.get(line) == name}
            if added := sorted(theirs - self._count_lines(task.commit).keys()):
                self._report_violation(
                    Guarantee.DELIVERED, f"{name} was merged with {added}, and is not marked as altered"
                )

    def _on_sent_back(self, name: str, old: BoardTask, new: BoardTask) -> None:
        """Check why a task was reopened.

        A task with only its own file can conflict with nothing but people's commits.
        """
        world = self._world
        attempt = new.ended_claim
        if attempt and attempt.outcome == AttemptOutcome.CONFLICT:
            if not world.task_profiles[name].shared_files and name not in self._maintainer.touched:
                self._report_violation(
                    Guarantee.NO_RERUNS, f"{name} goes back to an agent without need: {new.reasons[-1]}"
                )
        elif new.failures > old.failures and not find_defects(self._objects.read_files(old.commit), world.board.rules):
            is_disturbed = any(run.incident for run in world.check_runs)
            if not (is_disturbed or name in self._maintainer.touched):
                self._report_violation(
                    Guarantee.FAIR_TRIES, f"{name} has lost a try, but breaks nothing: {new.reasons[-1]}"
                )

    def _on_run(self, run: ProgramRun) -> None:
        tasks = self._world.board.tasks
        if run.role is AttemptRole.WORK:
            self.counts[STACKED] += any(not tasks[each].is_finished for each in tasks[run.task].after)
            if missing := [x for x in tasks[run.task].after if x not in run.files and tasks[x].state != "DROPPED"]:
                self._report_violation(
                    Guarantee.DELIVERED, f"{run.agent} works on {run.task} without the work on {missing}"
                )

    # --- when agents are idle, and at the end -------------------------------------------------------------------------

    def check_idle_state(self) -> None:
        """Check that the board agrees with the forge, and that a pull request is a draft while a dependency is open."""
        tasks = self._world.board.tasks
        base = self._objects.read_files(self._world.branches[BASE])
        for request in self._forge_state.requests:
            name = request.task
            pull = request.pull
            record = tasks[name].pull_request
            if record and record.number == pull.number and record.state != pull.state and not tasks[name].is_finished:
                self._report_violation(
                    Guarantee.PROGRESS, f"the request of {name} is {pull.state}, and recorded as {record.state}"
                )
            if not (request.is_open and tasks[name].is_delivered and pull.head):
                continue
            if any(not tasks[each].is_finished for each in tasks[name].after):
                if not pull.is_draft:
                    self._report_violation(
                        Guarantee.DELIVERED, f"the request of {name} is no draft, although it has to wait"
                    )
            elif not pull.is_draft and (
                others := (self._objects.read_files(pull.head).keys() - base.keys()) & tasks.keys() - {name}
            ):
                self._report_violation(Guarantee.DELIVERED, f"the request of {name} would also merge {sorted(others)}")

    def check_final_state(self) -> None:
        """Check that the base branch has each line of each merged task exactly once."""
        world = self._world
        found = self._count_lines(world.branches[BASE])
        for name in world.board.in_state(TaskState.MERGED):
            if wrong := sorted(
                line
                for line in self._find_own_lines(world.board.tasks[name].commit)
                if not found[line] or (found[line] > 1 and line not in (SECRET, OWN_SECRET))
            ):
                self._report_violation(Guarantee.DELIVERED, f"{BASE} does not have {wrong} of {name} exactly once")

    def check_audit(self) -> None:
        """Do nothing. A pull request's receipt is verified by the id of its change, which needs real git."""


def _count_lines_in_tree(files: Tree) -> Counter[str]:
    return Counter(line for content in files.values() for line in split_lines(content))
