"""Runs a plan in which a cluster replaces a simulated WHOOSH."""

from collections import Counter

from msgspec.structs import replace

from chaos.simulation import run as runs
from chaos.simulation.checks import Violation
from chaos.simulation.cluster_state import are_ready, have_applied_same_log
from chaos.simulation.migration.plan import read_setting
from chaos.simulation.migration.site import SimulatedSite
from chaos.simulation.migration.whoosh import MigratingHost, SystemsWithWhoosh
from chaos.simulation.plan import Plan
from chaos.simulation.run import RECOVERY_SECONDS, Result, Simulation
from cluster.chaos.migration.story import MigrationOutcome, MigrationStory

STORY_SECONDS_MAX = 600.0
WRITES, DUPLICATES, COMPARED, SKIPPED, FOUND = EXPECTED = (
    "writes at WHOOSH",
    "duplicates in SWOOSH",
    "compared requests",
    "skipped after a fault",
    "planted differences found",
)


def run_plan(plan: Plan) -> Result:
    """Run a plan, and return its result."""
    return runs.run_plan(plan, MigrationSimulation)


class MigrationSimulation(Simulation):
    """Performs one migration."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan, systems=SystemsWithWhoosh, host=MigratingHost)
        for host in self._hosts.values():
            host.has_tcp_info = read_setting(plan).has_tcp_info
        self._outcome = MigrationOutcome()

    def _run_plan_steps(self, plan: Plan) -> None:
        site = SimulatedSite(self._context, self._clients, self._systems, self._perform_step)
        story = MigrationStory(site, plan.seed, lambda text: self._log.add_event("--", text))
        telling = self._loop.create_task(story.run())
        try:
            self._run_until(telling.done, STORY_SECONDS_MAX, "the migration never ended")
        finally:
            telling.cancel()
        self._outcome = telling.result()
        for each in self._outcome.violations:
            self._log.add_event("--", f"{each.kind}: {each.text}")
        if self._outcome.violations:
            raise Violation(*self._outcome.violations[0])

    def _require_recovery(self) -> None:
        hosts = list(self._hosts.values())
        self._run_until(lambda: are_ready(hosts) and have_applied_same_log(hosts), RECOVERY_SECONDS, "not equal")

    def build_result(self, violation: Violation | None, took: float) -> Result:
        result = super().build_result(violation, took)
        outcome = self._outcome
        counts = {
            WRITES: outcome.writes_at_whoosh,
            DUPLICATES: outcome.duplicates,
            COMPARED: outcome.compared,
            SKIPPED: outcome.skipped,
            FOUND: outcome.found_differences,
        }
        return replace(result, counts=dict(Counter(result.counts) + Counter(counts)))
