"""A board on a single machine, for tests of the rules of tasks, attempts and merges."""

from copy import copy

from chaos.workload.solo import Solo
from chaos.workload.steer import drive
from cluster.config import packaged_chart
from swoosh.outcome import Accepted


class SoloBoard:
    """A project with a board. Steps are about the task `parser` unless they name another."""

    def __init__(self, chart, names=("parser",)):
        self.solo = Solo(chart)
        drive(self.solo, lambda regions: regions.lifecycle.phase == "PROJECT_LIFECYCLE")
        added = self.solo.propose("TASKS_ADDED", {"tasks": [{"id": name, "title": name} for name in names]})
        assert isinstance(added, Accepted), added

    @property
    def tasks(self):
        return self.solo.regions().tasks.entries

    def tries(self, signer, transition, task="parser", **inputs):
        return self.solo.propose(transition, {"task": task, **inputs}, signer=signer)

    def does(self, signer, transition, **inputs):
        outcome = self.tries(signer, transition, **inputs)
        assert isinstance(outcome, Accepted), outcome

    def claims(self, signer):
        self.does(signer, "TASK_CLAIMED", agent=signer, lease_ms=60_000)

    def upgrade(self):
        build = self.solo.machine.build = packaged_chart()
        inputs = {"chart_hash": build.hash, "version": build.version, "supported_by": ["n1", "n2", "n3"]}
        assert isinstance(self.solo.propose("CHART_ACTIVATED", inputs), Accepted)

    def fork(self):
        other = copy(self)
        other.solo = self.solo.fork()
        return other
