"""Readers that permit it share an answer; nobody else gets an old one."""

import pytest

from cluster.http import shared_answers
from cluster.runtime.clock import ManualClock
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.http.conftest import Caller, Serve

SHARING = {"Cache-Control": "max-age=1"}
PROJECTS = "/projects?consistency=local"


@pytest.fixture
def node() -> UnreplicatedNode:
    return UnreplicatedNode(clock=ManualClock())


async def total(ask: Caller, path: str = PROJECTS, **headers: str) -> int:
    count: int = (await ask.get(path, headers=headers)).body["total"]
    return count


async def test_readers_share_an_answer_for_as_long_as_they_permit(node: UnreplicatedNode, ask: Caller) -> None:
    assert await total(ask, **SHARING) == 1
    await ask.post("/transition", node.created("apollo"))
    assert await total(ask, **SHARING) == 1
    assert await total(ask) == 2, "a reader that permits no age"
    assert await total(ask, f"{PROJECTS}&search=a", **SHARING) == 2, "another question"
    node.clock.advance(1.0)  # type: ignore[attr-defined]
    assert await total(ask, **SHARING) == 2


async def test_a_shared_answer_is_never_older_than_min_index_or_the_leadership(
    node: UnreplicatedNode, ask: Caller
) -> None:
    first = await ask.get(PROJECTS, headers=SHARING)
    await ask.post("/transition", node.created("apollo"))
    shared = await ask.get(f"{PROJECTS}&min_index=1", headers=SHARING)
    assert shared.text == first.text and shared.headers["X-Swoosh-Index"] == "1"
    assert await total(ask, f"{PROJECTS}&min_index={node.machine.position.index}", **SHARING) == 2
    await ask.post("/transition", node.created("beacon"))
    node.raft.leader = "n2"
    assert await total(ask, **SHARING) == 3


async def test_a_reader_shares_only_what_it_may_read(serve: Serve) -> None:
    ask = await serve(UnreplicatedNode(read_tokens=("sesame",)))
    assert (await ask.get(PROJECTS, headers=SHARING | {"Authorization": "Bearer sesame"})).status == 200
    assert (await ask.get(PROJECTS, headers=SHARING)).status == 401


@pytest.mark.slow
async def test_few_answers_are_kept(node: UnreplicatedNode, ask: Caller) -> None:
    assert await total(ask, **SHARING) == 1
    await ask.post("/transition", node.created("apollo"))
    for number in range(shared_answers.CACHED_RESPONSES_MAX):
        await total(ask, f"{PROJECTS}&search={number}", **SHARING)
    assert await total(ask, **SHARING) == 2
