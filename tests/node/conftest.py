"""Three whole nodes with a leader, on virtual time."""

from collections.abc import Iterator

import pytest

from tests.helpers.raft.group import Group, NodeHost


@pytest.fixture
def group() -> Iterator[Group]:
    with Group(1) as started:
        yield started


@pytest.fixture
def leader(group: Group) -> NodeHost:
    return group.leading()


@pytest.fixture
def follower(group: Group, leader: NodeHost) -> NodeHost:
    return group.others(leader)[0]
