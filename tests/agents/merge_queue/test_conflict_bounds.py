"""A task that never resolves its conflict reaches a person, and honest conflicts cost nothing. On virtual time."""

import pytest

from cluster.agents.git.branches import format_task_branch_name
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from swoosh.regions.board.retries import FREE_RETRIES_MAX
from swoosh.state import WaitCause
from tests.helpers.agents.merging import sure
from tests.helpers.agents.virtual_team import on_virtual_time, story


async def hand_in(team, name, base):
    """Change the readme on top of ``base``, and wait for what a merger makes of it."""
    assert await team.claim(name)
    files = {**team.objects.read_files(base), "readme": f"{name} {team.task(name).claims}\n"}
    sure(await team.worker.done(name, commit=team.objects.write_commit(files, [base], "claude", name, dated=True)))
    await team.approve(name)
    await team.until(lambda: team.task(name).state != "ACCEPTED")


@pytest.mark.slow
def test_an_agent_that_ignores_the_target_uses_up_its_tries_although_the_target_moves():
    async def run(team):
        await team.begin("stubborn", "a", "b", "c", tries=2)
        team.helper(has_token=False)
        for failures, other in enumerate("abc"):
            await hand_in(team, other, team.branches.get(DEFAULT_TARGET_BRANCH, team.branches["main"]))
            await hand_in(team, "stubborn", team.branches["main"])
            assert team.task("stubborn").failures == failures
        assert team.task("stubborn").state == "STUCK"

    on_virtual_time(run)


@pytest.mark.extended
def test_honest_conflicts_are_free_up_to_a_bound_that_twenty_agents_do_not_reach():
    async def run(team):
        await team.begin("unlucky", tries=1)
        team.helper(has_token=False)
        while team.task("unlucky").state == "OPEN" and team.task("unlucky").claims <= FREE_RETRIES_MAX:
            base = team.branches["main"]
            team.push("main", {"readme": f"{base}\n"})
            await hand_in(team, "unlucky", base)
        task = team.task("unlucky")
        assert task.state == "STUCK" and task.claims == FREE_RETRIES_MAX > 20
        assert task.wait.outcome == WaitCause.NO_PROGRESS

    on_virtual_time(run)


@story
async def test_rework_that_lacks_the_same_commit_of_a_person_again_costs_a_try(team):
    await team.begin("parser")
    team.helper()
    await team.deliver("parser")
    sure(await team.operator.reopen("parser", "Once more"))
    for failures in range(2):
        team.push(format_task_branch_name("parser"), {f"theirs-{failures}": "text\n"})
        await hand_in(team, "parser", team.branches["main"])
        assert team.task("parser").failures == failures
