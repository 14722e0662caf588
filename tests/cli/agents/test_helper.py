"""`swoosh helper` without a cluster: what it does when answers are missing."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from cluster.cli.common.queries import iter_project_rows
from cluster.common.refusals import OLD_STATECHART_MESSAGE
from cluster.common.versions import LAST_RELEASE_STATECHART
from cluster.helper.helper import (
    ACTIVATION_POLL_SECONDS,
    FAILURE_REMINDER_SECONDS,
    SERVICE_RETRY_SECONDS,
    Helper,
    HelperService,
    HelperSettings,
    _SharedStreamBoard,
)
from swoosh.client.transport import HttpReply
from tests.helpers.standins.scripted_transport import HEAD, HLC_LAST, Asked, LeapClock, Script, client, refused, reply


class Over(Exception):
    """The stream of events has ended for good."""


async def run_helper(monkeypatch, answer_state):
    """Run a helper until its stream ends, and return the times at which it has listed the projects."""
    script = Script(streams=[["event: gap", "data: {}", ""], Over()])
    clock = LeapClock()
    listed = list[float]()

    def answer(asked: Asked) -> HttpReply:
        if "/projects" not in asked.url:
            return answer_state(clock.now)
        listed.append(clock.now)
        return reply(200, projects=[], next=None)

    monkeypatch.setattr(script, "_state", answer)
    with pytest.raises(Over):
        await Helper(client(script, budget=2, clock=clock), iter_project_rows, HelperSettings(), clock, print).run()
    return listed


def state_with_statechart(version):
    node = {"index": 1, "node": "n1", "leader": "n1", "consistency": "linearizable"}
    return reply(200, state_hash=HEAD, hlc_last=HLC_LAST, projection={"Chart": {"Version": str(version)}}, **node)


async def test_a_cluster_without_a_leader_does_not_end_a_helper(monkeypatch: pytest.MonkeyPatch) -> None:
    healthy = state_with_statechart(LAST_RELEASE_STATECHART)
    listed = await run_helper(monkeypatch, lambda now: refused("NO_QUORUM", 503) if now < 10 else healthy)
    assert len(listed) == 1


async def test_a_helper_asks_once_for_the_activation_of_a_newer_statechart_and_waits(monkeypatch, capsys):
    asked_at = []

    def answer(now):
        asked_at.append(now)
        return state_with_statechart(LAST_RELEASE_STATECHART - 1 if now < 60 else LAST_RELEASE_STATECHART)

    (listed_at,) = await run_helper(monkeypatch, answer)
    assert listed_at >= 60 and len(asked_at) == 60 / ACTIVATION_POLL_SECONDS + 1
    assert capsys.readouterr().out.splitlines() == [OLD_STATECHART_MESSAGE]


async def test_trouble_of_any_kind_is_told_again_after_an_hour(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    clock = LeapClock()

    async def broken(*_: object, **__: object) -> None:
        if clock.now > FAILURE_REMINDER_SECONDS + SERVICE_RETRY_SECONDS:
            raise asyncio.CancelledError
        raise RuntimeError if clock.now else LookupError("first")

    monkeypatch.setattr("cluster.helper.helper._open_project_repository", broken)
    monkeypatch.setattr("cluster.helper.helper._has_remote_repository", AsyncMock(return_value=True))
    asked = client(Script(), clock=clock)
    reporter = AsyncMock()
    helper = Helper(asked, iter_project_rows, HelperSettings(["p"]), clock, print)
    with pytest.raises(asyncio.CancelledError):
        await helper._keep_service_running(_SharedStreamBoard(asked, "p", print), HelperService.MERGING, reporter)
    reporter.report.assert_any_await(HelperService.MERGING, "first")
    assert capsys.readouterr().out.splitlines() == ["p: first", "p: RuntimeError()", "p: RuntimeError()"]
