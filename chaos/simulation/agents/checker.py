"""``Checker`` in memory: the checks that workers run before a review. They meet the same faults as those of mergers."""

from __future__ import annotations

from chaos.simulation.agents.defects import defects, is_flaky
from chaos.simulation.agents.repository import FakeRepository
from chaos.simulation.agents.truth import World
from cluster.agents.interfaces import RemoteAway, RepositoryError
from cluster.agents.policy.evidence.diff import Combination
from cluster.agents.policy.evidence.results import RunResult
from cluster.runtime.clock import Clock
from swoosh.state import RunOutcome, TaskRules

DISTURBED_SHARE, FLAKY_SHARE = 0.15, 0.5
"""How many of the runs fail by chance that are not made alone: usually, and with a flaky test."""


class FakeChecker:
    """The checks of the process ``name``."""

    def __init__(self, world: World, repository: FakeRepository, clock: Clock, name: str) -> None:
        self._world, self._repository, self._clock, self._name = world, repository, clock, name
        self._clone, self._objects, self._runs = repository.clone, world.objects, 0

    async def conflicts(self, base: str, commit: str, rules: TaskRules) -> tuple[str, ...]:
        await self._repository.pause()
        if self._clone.is_remote_away:
            raise RemoteAway("the remote does not answer")
        return self._objects.apply(self._clone.tip(rules), commit)[1]

    async def tree(self, commit: str) -> str:
        return self._objects.commits[commit].tree

    async def combine(self, base: str, commit: str, files: Combination) -> str:
        old, new = self._objects.files(base), self._objects.files(commit)
        kept = {path: content for path, content in new.items() if path not in files.restored}
        restored = {path: old[path] for path in files.restored if path in old}
        return self._objects.commit({**kept, **restored, **files.texts}, [commit], self._name, "combination")

    async def run(self, commit: str, rules: TaskRules, command: str, *, alone: bool, with_report: bool) -> RunResult:
        world, chance, files = self._world, self._world.context.chance, self._objects.files(commit)
        self._runs += 1
        draw = (self._name, self._runs)
        await self._repository.pause()
        if self._clone.is_disk_full:
            raise RepositoryError("No space left on device; delete something")
        await self._clock.sleep(chance.between(*world.check_seconds, "own check", *draw))
        if self._clone.is_setup_broken:
            return RunResult(RunOutcome.BUILD_FAILED, output="the package registry does not answer")
        failure = world.outage or ", ".join(sorted(defects(files, rules)))
        if not alone and chance.at("disturbed", *draw) < (FLAKY_SHARE if is_flaky(files) else DISTURBED_SHARE):
            failure = failure or "the port is in use"
        world.note(self._name, f"tests {commit[:8]}{' alone' * alone}: {failure or 'passed'}")
        return RunResult(RunOutcome.FAILED if failure else RunOutcome.PASSED, output=failure, starts=1)
