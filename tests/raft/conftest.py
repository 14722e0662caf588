"""Three members with a leader on virtual time. For real ports: certificates, and members that stop at the end."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any

import pytest

from tests.helpers.raft.peer_members import Member, Papers
from tests.helpers.raft.raft_group import QUICK, Cluster, OurHost

Arrive = Callable[..., Awaitable[Member]]


@pytest.fixture
def group() -> Iterator[Cluster]:
    with Cluster(1, latency=QUICK) as started:
        yield started


@pytest.fixture
def leader(group: Cluster) -> OurHost:
    return group.settled()


@pytest.fixture
def follower(group: Cluster, leader: OurHost) -> OurHost:
    return group.others(leader)[0]


@pytest.fixture(scope="session")
def papers(tmp_path_factory: pytest.TempPathFactory) -> Papers:
    return Papers(tmp_path_factory.mktemp("papers"))


@pytest.fixture
async def arrive(papers: Papers) -> AsyncIterator[Arrive]:
    """Make a listening member; all of them are stopped after the test."""
    members: list[Member] = []

    async def listening(node: str, **options: Any) -> Member:
        members.append(await Member.listening(papers, node, **options))
        return members[-1]

    yield listening
    for member in members:
        await member.stop()
