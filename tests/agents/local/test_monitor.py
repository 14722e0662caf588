"""The monitor stores what only its process knows, so that a report from elsewhere has it."""

import asyncio
from types import SimpleNamespace

import pytest

from cluster.agents.local import records
from cluster.agents.local.monitor import RunLog, RunMonitor
from cluster.agents.policy.reports.report import RunRecord, RunState, build_run_report, format_run_report
from cluster.agents.policy.views.source import AgentActivity
from cluster.agents.workers.status import AgentStatus
from cluster.local_cluster.files import get_run_record_path
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import ManualClock
from cluster.runtime.together import cancel_and_wait
from swoosh.client.tasks import BoardSnapshot, FullBoardSnapshot
from swoosh.state import AgentPool, AttemptCause, BoardTask, MergeQueue, MergeWarning, ProjectUsage, TaskRules
from swoosh.status.problem_codes import GRACE_PERIOD_MS, ProblemCode
from swoosh.status.problems import Problem


class Run:
    """A monitor, and the board and the drivers that it asks."""

    def __init__(self, folder):
        self.home = RepositoryHome(folder, folder)
        self.clock = ManualClock()
        self.home.folder.mkdir(exist_ok=True)
        self.clock.advance(1)
        self.tasks = {}
        self.pools = {}
        self.warnings = ()
        self.notices = []
        self.display = SimpleNamespace(say=print, show=lambda *_: None)
        record = RunRecord(project="atlas", as_of_ms=self.now_ms, rules=TaskRules(), tasks={})
        log = RunLog(self.home, self.display, self.clock)
        self.monitor = RunMonitor(self.home, self, record, log, self.clock, lambda: self.notices)

    @property
    def now_ms(self):
        return self.clock.wall_us() // 1000

    async def snapshot(self):
        return FullBoardSnapshot(
            BoardSnapshot(TaskRules(), self.tasks), MergeQueue(warnings=self.warnings), ProjectUsage(), self.pools
        )

    async def names(self):
        return {"key-ada": "ada", "key-far": "far"}

    async def report(self):
        """The report on the stored record, after one refresh."""
        refreshing = asyncio.ensure_future(self.monitor.refresh_periodically(self.display))
        await asyncio.sleep(0)
        await cancel_and_wait([refreshing])
        record = records.load_run_record(self.home)
        return build_run_report(record, now_ms=self.now_ms, cluster_answers=True, commits=0, take_over=None, log="")

    async def needs(self):
        return [(each.kind, each.subject) for each in (await self.report()).needs_you]


@pytest.fixture
def run(tmp_path):
    return Run(tmp_path)


async def test_a_trouble_is_a_warning_until_it_has_lasted_however_its_wording_changes(run):
    run.notices = [Problem(ProblemCode.ISSUES, "the forge says 502")]
    assert (await run.report()).warnings == ("issues: The forge says 502.",) and await run.needs() == []
    run.clock.advance(GRACE_PERIOD_MS / 1000)
    run.notices = [Problem(ProblemCode.ISSUES, "the forge says 503")]
    assert (await run.report()).warnings == () and await run.needs() == [("issues", "issues")]
    run.notices = []
    assert await run.needs() == []


async def test_the_report_says_why_an_agent_was_paused_when_the_run_ended(run):
    for name in ("ada", "bo"):
        run.monitor.record_agent_status(
            AgentStatus(name, AgentActivity.PAUSED, 0, detail="no credit", cause=AttemptCause.LIMIT)
        )
    run.monitor.record_agent_status(AgentStatus("bo", AgentActivity.IDLE, 0))
    for name in ("ada", "bo"):
        run.monitor.record_agent_status(AgentStatus(name, AgentActivity.STOPPED, 0))
    await run.monitor.record_end_of_run(RunState.STOPPED, None)
    assert list(map(str, (await run.report()).needs_you)) == ["ada: Paused: no credit."]


async def test_a_tool_call_does_not_write_the_record(run):
    run.monitor.record_agent_status(AgentStatus("ada", AgentActivity.WORKING, 0, "parser", "reads a.py"))
    await run.report()
    stored = get_run_record_path(run.home).read_bytes()
    run.clock.advance(1)
    run.monitor.record_agent_status(AgentStatus("ada", AgentActivity.WORKING, 0, "parser", "edits a.py"))
    await run.report()
    assert get_run_record_path(run.home).read_bytes() == stored


@pytest.mark.parametrize("reviewer", ["key-ada", "key-far"])
async def test_after_the_end_no_reviewer_counts(run, reviewer):
    """The nodes usually end with the run, and then a reviewer of another process cannot work either."""
    run.tasks = {"parser": BoardTask("Write it", state="DONE")}
    run.pools = {reviewer: AgentPool("claude", "review", run.now_ms + 1)}
    run.monitor.record_agent_status(AgentStatus("ada", AgentActivity.IDLE, 0, reviews=True))
    await run.monitor.record_end_of_run(RunState.STOPPED, None)
    assert await run.needs() == [("review", "parser")]


async def test_the_report_has_the_warnings_of_mergers_but_not_the_events_of_earlier_runs(run):
    run.warnings = (
        MergeWarning(ProblemCode.COMMITS_LEFT_OUT, "agents go on without main", "Fix it", "1 failed", since_ms=1),
        MergeWarning(ProblemCode.TARGET_BEHIND, "still so", since_ms=1),
        MergeWarning(ProblemCode.WORK_LOST, "long ago", since_ms=1),
        MergeWarning(ProblemCode.WORK_RESTORED, "just now", since_ms=run.now_ms),
        MergeWarning("of_a_later_release", "unknown"),
    )
    await run.monitor.record_end_of_run(RunState.DONE, None)
    report = await run.report()
    assert report.warnings == ("still so", "just now", "unknown")
    text = "\n".join(format_run_report(report))
    assert text.startswith("atlas: all tasks are finished, but something needs you.")
    until = "This stays listed until the next `swoosh up` checks it again."
    assert f"Needs you:\n  your commits: Agents go on without main. Fix it. {until}\n    | 1 failed\n" in text
