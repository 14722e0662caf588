"""Runners take turns, and what stops one of them or the helper reaches the board."""

import asyncio
from contextlib import AsyncExitStack
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from chaos.workload.steer import drive
from cluster.agents.forges.backoff import ForgeThrottled
from cluster.agents.local import runner_lease
from cluster.agents.local.helper_remedies import PLAIN_REMEDY
from cluster.agents.local.runner_health import RunnerChecker
from cluster.agents.policy.views.source import AgentActivity, LocalAgent
from cluster.git.credentials import FORGE_CREDENTIALS
from cluster.helper.helper_problems import HelperProblemReporter
from cluster.runtime.randomness import SystemEntropy
from cluster.runtime.together import run_until_first_ends
from swoosh.client import Board
from swoosh.state import AttemptCause
from swoosh.status.obstacles import describe_obstacle, list_obstacles
from tests.helpers.agents.worker_world import World, sdk

TOKEN = "plain-words-that-no-scanner-knows"


class Runner:
    """A lease and its checks, on a machine whose faults the test sets. Each `polls` is one pass of their loops."""

    def __init__(self, world, client):
        self.world = world
        self.board = Board(client, "default")
        self.shortage = None
        self.agents = []
        self.forge = SimpleNamespace(
            home=SimpleNamespace(top="/srv/my atlas"), user="bot", recheck_forge_access=AsyncMock()
        )
        disk = SimpleNamespace(shortage=lambda: self.shortage)
        say = world.said.append
        self.checker = RunnerChecker(
            self.board,
            self.forge,
            disk,
            list,
            AsyncMock(),
            lambda: self.agents,
            list,
            world,
            say,
            asyncio.Event(),
            "swoosh up",
        )
        self.lease = runner_lease.RunnerLease(self.board, self.checker, "swoosh up", world, say)

    async def polls(self, *, after=0, checks=0):
        """Return whether it is active."""
        await self.world.sleep(after)
        for _ in range(checks):
            await self.checker.check_now()
        await self.lease._update()
        return self.lease.active.is_set()


@pytest.fixture
def world(monkeypatch):
    monkeypatch.setattr(FORGE_CREDENTIALS, "tokens", {TOKEN})
    world = World()
    world.busy = False
    drive(world.solo, lambda regions: regions.lifecycle.phase == "PROJECT_LIFECYCLE")
    return world


@pytest.fixture
async def runners(world):
    solo = world.solo
    solo.propose("IDENTITY_ADDED", {"principal": solo.principals["bob"], "name": "bob", "roles": ["operator"]})
    solo.propose("RUNNERS_ENABLED")
    solo.propose("TASK_DELIVERY_SET", {"forge": "gitea"}, signer="op")
    async with AsyncExitStack() as stack:
        first, second = [
            Runner(world, await stack.enter_async_context(sdk(world, name, SystemEntropy()))) for name in ("op", "bob")
        ]
        assert await first.polls() and not await second.polls()
        yield first, second


def causes(world):
    return [
        (describe_obstacle(each), each.command) for each in list_obstacles(world.regions.tasks.queue, world.solo.now_ms)
    ]


async def test_idle_runners_add_no_records(world, runners):
    first, second = runners
    before = len(world.wal())
    world.sent.clear()
    for _ in range(10):
        assert await first.polls(after=runner_lease.RENEW_SECONDS)
        assert not await second.polls()
    assert len(world.wal()) - before == len(world.sent) == 0


async def test_a_runner_with_heartbeats_and_one_without_exclude_each_other(world, runners):
    first, second = runners
    released_claim = runner_lease.RunnerStatus("swoosh up", active=True)
    for _ in range(5):
        await released_claim.report(second.board, runner_lease.LEASE_SECONDS)
        assert await first.polls(after=runner_lease.RENEW_SECONDS)
    await world.sleep(runner_lease.LEASE_SECONDS + 1)
    for _ in range(5):
        await released_claim.report(second.board, runner_lease.LEASE_SECONDS)
        assert not await first.polls(after=runner_lease.RENEW_SECONDS)


async def test_a_standby_replaces_a_silent_runner_which_then_stands_by(runners):
    first, second = runners
    assert not await second.polls(after=runner_lease.LEASE_SECONDS + 1)
    assert await second.polls(after=runner_lease.TAKEOVER_WAIT_SECONDS)
    assert not await first.polls()


async def test_an_outage_of_the_cluster_or_the_forge_causes_no_takeover(runners):
    first, second = runners
    assert not await second.polls(after=600) and await first.polls(after=5)
    for each in runners:
        each.forge.recheck_forge_access.side_effect = OSError("the forge is down")
    assert await first.polls(checks=2) and not await second.polls(after=60)


async def test_a_lasting_problem_is_shown_without_the_token_until_the_standby_takes_over(world, runners):
    first, second = runners
    first.forge.recheck_forge_access.side_effect = ValueError(f"the forge refuses {TOKEN}")
    assert await first.polls(checks=1) and not causes(world)
    await first.polls(checks=1)
    assert causes(world) == [("On op: the forge refuses.", "swoosh doctor '/srv/my atlas'")]
    assert await second.polls() and not causes(world)


@pytest.mark.parametrize("error", [ForgeThrottled("it limits requests", 90), OSError("the URL returned error: 429")])
async def test_a_rate_limit_is_shown_and_causes_no_takeover(world, runners, error):
    first, second = runners
    first.forge.recheck_forge_access.side_effect = error
    assert await first.polls(checks=3)
    assert not await second.polls()
    assert causes(world) == [(f"On op: {error}.", None)]
    first.forge.recheck_forge_access.side_effect = None
    assert await first.polls(checks=1)
    assert not causes(world)


async def test_a_full_disk_and_a_missing_login_are_shown_while_they_last(world, runners):
    first, _ = runners
    first.shortage = "the disk is full"
    await first.polls(checks=2)
    assert causes(world) == [("On op: the disk is full.", "swoosh clean '/srv/my atlas'")]
    first.shortage = None
    first.agents = [LocalAgent("a", AgentActivity.PAUSED, 0, detail="Run /login", cause=AttemptCause.LOGIN)]
    await first.polls(checks=1)
    first.agents = [LocalAgent("a", AgentActivity.WORKING, 0)]  # it tries again
    await first.polls(after=5)
    assert "Run /login" in causes(world)[0][0]
    await first.polls(after=60)
    assert not causes(world)


async def test_two_runners_that_are_logged_out_do_not_keep_taking_turns(runners):
    first, second = runners
    logged_out = [LocalAgent("a", AgentActivity.PAUSED, 0, detail="Run /login", cause=AttemptCause.LOGIN)]
    first.agents = logged_out
    assert await first.polls() and await second.polls()
    first.agents = []
    second.agents = logged_out
    for _ in range(3):
        assert await second.polls(after=100) and not await first.polls()


async def test_the_helpers_problem_is_recorded_once_and_cleared_after_its_restart(world):
    async def wait_until_cleared():
        while causes(world):
            await world.sleep(1)

    async with sdk(world, "pam") as client:
        board = Board(client, "default")
        for _ in range(2):
            await HelperProblemReporter(board, world, PLAIN_REMEDY).report("merging", f"the token {TOKEN} is refused")
        assert len(world.sent) == 1 and "the token is refused" in causes(world)[0][0]
        watching = HelperProblemReporter(board, world, PLAIN_REMEDY).watch_running_service("merging", list)
        await run_until_first_ends(watching, wait_until_cleared())
