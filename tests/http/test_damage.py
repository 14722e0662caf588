"""Errors that stop the node instead of giving a 500: a row with a wrong checksum, and a lack of memory."""

import asyncio
from collections.abc import Iterator, Sequence

import aiohttp
import pytest

from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from swoosh.entry import Item
from swoosh.errors import CorruptDataError
from swoosh.outcome import Answer
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.http.conftest import Caller


@pytest.fixture
def codes() -> Iterator[list[ExitCode]]:
    """The exit codes that would have ended the process."""
    found: list[ExitCode] = []

    def stop(code: ExitCode, reason: str, facts: dict[str, object]) -> None:
        found.append(code)
        raise asyncio.CancelledError

    exits.set_stop_handler(stop)
    yield found
    exits.set_stop_handler(None)


async def test_a_damaged_row_stops_the_node_even_if_only_a_header_needs_it(
    node: UnreplicatedNode, ask: Caller, codes: list[ExitCode], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Every answer has the project's state hash in a header, even if its body does not need the project."""

    def project(project_id: str) -> None:
        raise CorruptDataError("a row of project fails its checksum")

    monkeypatch.setattr(node.machine, "read_outline", project)
    with pytest.raises(aiohttp.ClientError):
        await ask.get("/health/live")
    assert set(codes) == {ExitCode.DAMAGED}


FATAL = [(MemoryError(), ExitCode.MEMORY), (CorruptDataError("a row of wal fails its checksum"), ExitCode.DAMAGED)]
"""Without memory, a leader would refuse every request, and no other node could take over."""


@pytest.mark.parametrize(("error", "code"), FATAL)
async def test_a_read_stops_the_node_if_it_must_not_go_on(
    node: UnreplicatedNode,
    ask: Caller,
    codes: list[ExitCode],
    monkeypatch: pytest.MonkeyPatch,
    error: Exception,
    code: ExitCode,
) -> None:
    def wal(project: str, from_seq: int, limit: int) -> Iterator[bytes]:
        raise error

    monkeypatch.setattr(node.store, "wal", wal)
    with pytest.raises(aiohttp.ClientError):
        await ask.get("/wal")
    assert set(codes) == {code}


@pytest.mark.parametrize(("error", "code"), FATAL)
async def test_a_proposal_stops_the_node_for_the_same_reasons(
    node: UnreplicatedNode, ask: Caller, codes: list[ExitCode], error: Exception, code: ExitCode
) -> None:
    def submit(items: Sequence[Item]) -> list[Answer]:
        raise error

    node.instead = submit
    asked = asyncio.ensure_future(ask.post("/transition", node.created("apollo")))
    async with asyncio.timeout(20):
        while not codes:
            await asyncio.sleep(0)
    asked.cancel()  # a process that has ended does not answer
    assert set(codes) == {code}


@pytest.mark.slow
async def test_a_bug_while_reading_is_a_500(
    node: UnreplicatedNode, ask: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    def wal(project: str, from_seq: int, limit: int) -> Iterator[bytes]:
        raise RuntimeError("secret detail")

    monkeypatch.setattr(node.store, "wal", wal)
    reply = await ask.get("/wal")
    assert (reply.status, reply.body["code"]) == (500, "INTERNAL") and "secret detail" not in reply.text
