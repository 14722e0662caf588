"""Implements ``PreReviewTester`` in memory. It runs a worker's checks, with the same faults as a merger's checks."""

from collections.abc import Collection, Sequence

from chaos.simulation.agents.defects import find_defects, is_flaky
from chaos.simulation.agents.pull_workspaces import has_dependencies
from chaos.simulation.agents.repository import DISK_FULL_MESSAGE, FakeRepository
from chaos.simulation.agents.world import ProcessInstance, ProgramRun, WorkerCheckRun, World
from cluster.agents.evidence.interfaces import InvalidFiles
from cluster.agents.evidence.policy.diff import FileCombination
from cluster.agents.evidence.policy.layout import SourceLayout
from cluster.agents.evidence.policy.results import RunResult
from cluster.agents.evidence.policy.scripts import FileReferences
from cluster.agents.interfaces import RemoteUnavailable
from cluster.agents.policy.submissions.gate_rules import FileChange
from cluster.git.errors import RepositoryError
from cluster.runtime.clock import Clock
from swoosh.state import RunOutcome, TaskRules

DISTURBED_SHARE, FLAKY_SHARE = 0.15, 0.5
"""This share of the checks that run beside others fails by chance: usually, and if the tree has a flaky test."""
_SETUP_FAILURE = "the package registry does not answer"


class FakePreReviewTester:
    """Runs the project's check for the workers of the process ``name``."""

    def __init__(
        self, world: World, repository: FakeRepository, clock: Clock, name: str, instance: ProcessInstance
    ) -> None:
        self._world = world
        self._repository = repository
        self._clock = clock
        self._name = name
        self._clone = repository.clone
        self._objects = world.objects
        self._instance = instance
        self._runs = 0

    async def find_target_conflicts(self, base: str, commit: str, rules: TaskRules) -> tuple[str, ...]:
        await self._repository.pause()
        if self._clone.is_remote_away:
            raise RemoteUnavailable("the remote does not answer")
        if has_dependencies(self._objects, base):
            return ()
        conflicts = self._objects.apply_change(self._clone.get_start_commit(rules), commit)[1]
        if conflicts and (run := self._find_run_that_wrote(commit)):
            run.has_conflicted = True
        return conflicts

    async def do_dependencies_differ(self, before: str, after: str) -> bool:
        return False  # the simulated project has no packages

    async def read_tree_id(self, commit: str) -> str:
        return self._objects.commits[commit].tree

    async def read_file_references(
        self, base: str, commit: str, changed: Collection[str], commands: str
    ) -> FileReferences:
        return FileReferences(named_by_code=frozenset(changed))  # the simulated check has no settings

    async def read_source_layout(self, base: str, commit: str, changes: Sequence[FileChange]) -> SourceLayout:
        return SourceLayout()  # the simulated check reads every file, so none is made invalid

    async def write_combined_commit(self, base: str, commit: str, files: FileCombination) -> str:
        old, new = self._objects.read_files(base), self._objects.read_files(commit)
        kept = {path: content for path, content in new.items() if path not in files.restored}
        restored = {path: old[path] for path in files.restored if path in old}
        return self._objects.write_commit({**kept, **restored, **files.texts}, [commit], self._name, "combination")

    async def run_command_on_commit(
        self,
        commit: str,
        rules: TaskRules,
        command: str,
        *,
        alone: bool,
        with_report: bool,
        reinstall: bool = False,
        invalid: InvalidFiles | None = None,
        is_final: bool = False,
    ) -> RunResult:
        world = self._world
        rng = self._world.context.rng
        files = self._objects.read_files(commit)
        self._runs += 1
        draw = (self._name, self._runs)
        await self._repository.pause()
        if self._clone.is_disk_full:
            self._record_check_run(commit, "the disk is full", alone=alone, has_started=False)
            raise RepositoryError(DISK_FULL_MESSAGE)
        await self._clock.sleep(rng.draw_between(*world.check_seconds, "own check", *draw))
        if self._clone.is_setup_broken:
            self._record_check_run(commit, _SETUP_FAILURE, alone=alone, has_started=False)
            return RunResult(RunOutcome.BUILD_FAILED, output=_SETUP_FAILURE)
        failure = world.outage or ", ".join(sorted(find_defects(files, rules)))
        if not alone and rng.draw_fraction("disturbed", *draw) < (FLAKY_SHARE if is_flaky(files) else DISTURBED_SHARE):
            failure = failure or "the port is in use"
        self._record_check_run(commit, failure or None, alone=alone)
        return RunResult(RunOutcome.FAILED if failure else RunOutcome.PASSED, output=failure, starts=1)

    def _record_check_run(self, commit: str, failure: str | None, *, alone: bool, has_started: bool = True) -> None:
        check = WorkerCheckRun(self._instance, commit, alone, self._world.now, failure, has_started)
        manner = " alone" if alone else ""
        self._world.log_event(self._name, f"tests {commit[:8]}{manner}: {failure or 'passed'}")
        self._world.worker_check_runs.append(check)
        if run := self._find_run_that_wrote(commit):
            run.checks.append(check)

    def _find_run_that_wrote(self, commit: str) -> ProgramRun | None:
        """Return the program run that has written this commit, if that was a run of this process."""
        author = self._objects.commits[commit].author
        return next(
            (run for run in reversed(self._world.runs) if run.agent == author and run.instance is self._instance), None
        )
