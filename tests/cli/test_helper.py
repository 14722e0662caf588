"""`swoosh helper` without a cluster: what it does when answers are missing."""

from __future__ import annotations

import asyncio

import pytest

from cluster.cli.queries import projects_of
from cluster.worker.helper import AGAIN_SECONDS, REMIND_SECONDS, Helper, Service, Settings, _SharedStreamBoard
from swoosh.client.transport import Reply
from tests.helpers.script import Asked, LeapClock, Script, client, refused, reply


class Over(Exception):
    """The stream of events has ended for good."""


async def test_a_cluster_without_a_leader_does_not_end_a_helper(monkeypatch: pytest.MonkeyPatch) -> None:
    script, clock, listed = Script(streams=[["event: gap", "data: {}", ""], Over()]), LeapClock(), list[float]()

    def projects(_: Asked) -> Reply:
        if clock.now < 10:
            return refused("NO_QUORUM", 503)
        listed.append(clock.now)
        return reply(200, projects=[], next=None)

    monkeypatch.setattr(script, "_state", projects)
    with pytest.raises(Over):
        await Helper(client(script, budget=2, clock=clock), projects_of, Settings(), clock, print).run()
    assert len(listed) == 1


async def test_trouble_of_any_kind_is_told_again_after_an_hour(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    clock = LeapClock()

    async def broken(*_: object) -> None:
        if clock.now > REMIND_SECONDS + AGAIN_SECONDS:
            raise asyncio.CancelledError
        raise RuntimeError if clock.now else LookupError("first")

    monkeypatch.setattr("cluster.worker.helper._home_of_project", broken)
    asked = client(Script(), clock=clock)
    helper = Helper(asked, projects_of, Settings(), clock, print)
    with pytest.raises(asyncio.CancelledError):
        await helper._keep_serving(_SharedStreamBoard(asked, "p", helper.clock, print), Service.MERGING)
    assert capsys.readouterr().out.splitlines() == ["p: first", "p: RuntimeError()", "p: RuntimeError()"]
