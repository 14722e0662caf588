"""No outcome of an attempt or a review repeats for ever without a person hearing of it."""

from itertools import cycle, islice

import pytest

from chaos.workload.steer import drive
from cluster.agents.interfaces import AgentIdentity, Submission
from cluster.agents.policy.attempts import supervision
from cluster.agents.policy.scheduling.outages import ATTEMPTS_MIN, LASTING_MS, detect_lasting_outage
from cluster.agents.policy.views.needs import BoardNeedsCollector
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.agents.workers.attempt import ClaimLost, TaskAttempt, record_attempt_without_state_change
from cluster.agents.workers.connection import AgentConnection
from cluster.runtime.clock import SystemClock
from cluster.runtime.randomness import SystemEntropy
from swoosh import state
from swoosh.client.tasks import BoardSnapshot, Ending, Report
from swoosh.regions.board.retries import FREE_RETRIES_MAX
from swoosh.state import AttemptCause, AttemptOutcome, AttemptRole, BoardTask, Budget, TaskRules, Usage, Wait
from swoosh.status.task_waits import REVIEWS_WITHOUT_VERDICT_MAX
from tests.helpers.agents.merging import sure
from tests.helpers.agents.worker_world import PROJECT, World, sdk

HOLDS = ("pause", "budget")
CAUSES = {
    "failed": [""],
    "blocked": [""],
    "question": [""],
    "conflict": [""],
    "unavailable": ["login", "limit", "outage", "machine", "unknown"],
    "interrupted": ["", "stopped", "sleep", "lease", *HOLDS],
}
ENDINGS = [f"{outcome}/{cause}" for outcome, causes in CAUSES.items() for cause in causes]
MIXED = ["interrupted/lease blocked/ conflict/", "unavailable/limit interrupted/sleep"]


class Project:
    """One task, with more tries than it keeps records of attempts. Alice works, and Bob reviews."""

    def __init__(self):
        self.world = World()
        self.world.busy = False
        drive(self.world.solo, lambda regions: regions.lifecycle.phase == "PROJECT_LIFECYCLE")
        self.person, self.alice, self.bob = (
            AgentConnection(sdk(self.world, name, SystemEntropy()), PROJECT, SystemClock(), 60)
            for name in ("op", "alice", "bob")
        )

    async def claim(self):
        return await TaskAttempt.claim_and_start(AgentIdentity("alice", "alice"), self.alice, None, "parser")

    async def submit(self):
        attempt = await self.claim()
        await attempt.submit(Submission(commit := f"{attempt.number:040x}", ""), "swoosh/tasks/parser", "")
        return commit

    async def work(self, ending):
        if ending.outcome == "conflict":
            commit = await self.submit()
            sure(await self.bob.board.judge("parser", commit, "approve"))
            sure(await self.person.board.reopen("parser", ending.reason, commit=commit, conflict=True))
        else:
            await (await self.claim()).return_task_to_board(ending)

    async def review(self, ending):
        await record_attempt_without_state_change(
            self.bob, AgentIdentity("bob", "bob"), "parser", AttemptRole.REVIEW, 0, ending, Report(1, wrote=False)
        )

    async def needs(self):
        return list(
            BoardNeedsCollector(BoardViewInputs(PROJECT, await self.person.read_snapshot(), self.world.solo.now_ms))
        )

    async def reaches_a_person(self, run, endings, bound):
        """Whether there is a need after these endings have come in turn, each at most so often."""
        assert not await self.needs()
        for each in islice(cycle(endings.split()), bound * len(endings.split())):
            outcome, _, cause = each.partition("/")
            await run(Ending(outcome, "it did not get on", cause))
            if await self.needs():
                return True
        return False


@pytest.fixture
async def project():
    project = Project()
    sure(await project.person.board.configure(TaskRules("main", "merged", approvals=1, tries=20)))
    sure(await project.person.board.add([{"id": "parser", "title": "Write it"}]))
    sure(await project.bob.board.announce("script", AttemptRole.REVIEW, seconds=900))
    return project


def test_every_outcome_and_every_cause_is_tested():
    assert {*CAUSES, "submitted"} == set(AttemptOutcome)
    assert {cause for causes in CAUSES.values() for cause in causes} == {"", *AttemptCause}


@pytest.mark.slow
@pytest.mark.parametrize("endings", [each for each in ENDINGS + MIXED if not each.endswith(HOLDS)])
async def test_attempts_that_get_nowhere_reach_a_person(project, endings):
    assert await project.reaches_a_person(project.work, endings, FREE_RETRIES_MAX)


@pytest.mark.slow
@pytest.mark.parametrize("endings", [each for each in ENDINGS + MIXED if "conflict" not in each])
async def test_reviews_without_a_verdict_reach_a_person(project, endings):
    await project.submit()
    assert await project.reaches_a_person(project.review, endings, REVIEWS_WITHOUT_VERDICT_MAX)


async def test_a_command_that_keeps_failing_at_once_reaches_a_person_after_three_attempts(project):
    assert await project.reaches_a_person(project.work, "unavailable/unknown", 3)
    [need] = await project.needs()
    assert "keeps failing at once, with parser" in need.sentence and need.actions == ("resume",)


@pytest.mark.parametrize("cause", HOLDS)
async def test_after_a_pause_or_a_spent_budget_no_further_attempt_begins(project, cause):
    attempt = await project.claim()
    person = project.person.board
    sure(await project.alice.board.renew("parser", seconds=60, usage=Usage(100)))
    sure(await (person.pause(now=True) if cause == "pause" else person.set_budgets(day=Budget(100))))
    stop = supervision.decide_attempt_action(await person.snapshot(), attempt.progress, project.world.solo.now_ms)
    assert stop.cause == cause
    await attempt.return_task_to_board(stop.ending)
    with pytest.raises(ClaimLost):
        await project.claim()


def limited(at_ms):
    attempt = state.Attempt(1, "work", "ada", "key", "unavailable", at_ms, at_ms, "limit")
    return BoardTask("Do it", attempts=(attempt,), wait=Wait("unavailable", "no credit"))


@pytest.mark.parametrize(
    ("last_ms", "other", "is_outage"),
    [
        (LASTING_MS, BoardTask("Open"), True),
        (1_000, BoardTask("Open"), False),
        (LASTING_MS, BoardTask("Submitted since", state="DONE", since_ms=LASTING_MS + 1), False),
        (LASTING_MS, BoardTask("Merged since", state="MERGED"), False),
    ],
)
def test_an_outage_that_is_spread_over_many_tasks_counts_while_it_lasts(last_ms, other, is_outage):
    tasks = {f"t{number}": limited(0) for number in range(ATTEMPTS_MIN)} | {"last": limited(last_ms), "other": other}
    outage = detect_lasting_outage(BoardSnapshot(TaskRules(), tasks))
    assert (outage and outage.task) == ("last" if is_outage else None)
