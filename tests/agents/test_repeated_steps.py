"""A step that an agent or a merger sends twice with one idempotency key."""

from swoosh.client.tasks import Ending, Report
from swoosh.state import ConflictSource, Usage
from tests.helpers.agents.virtual_team import on_virtual_time

WORK = "1" * 40


def test_each_step_is_taken_once():
    async def run(team):
        await team.begin("parser")
        worker = team.worker
        merger = team.operator

        async def twice(step, *inputs, **more):
            key = f"step-number-{len(team.world.sent):08}"
            outcomes = [await step("parser", *inputs, **more, idem_key=key) for _ in range(2)]
            assert [each.duplicate for each in outcomes] == [False, True]

        for number, outcome in enumerate(["unavailable", "blocked"], 1):
            await team.claim("parser")
            await twice(worker.end_attempt, Ending(outcome, "not now"), Report(number))
        await team.claim("parser")
        await twice(worker.renew, seconds=60, usage=Usage(100))
        await twice(worker.done, commit=WORK, remarks=["Look here"], report=Report(3))
        await team.approve("parser")
        await twice(merger.delay, WORK, "the remote is away", cause="repository_error")
        await twice(merger.reopen, "why", commit=WORK, conflict=True, files=["a"], source=ConflictSource("files", WORK))
        assert (team.task("parser").state, team.task("parser").failures) == ("OPEN", 0)

    on_virtual_time(run)
