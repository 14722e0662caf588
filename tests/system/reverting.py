"""Provides a board on a node that answers over HTTP, and reverts its merged tasks."""

from contextlib import AsyncExitStack

import pytest

from cluster.agents.interfaces import SandboxMode
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.policy_board import PolicyAdoptingBoard
from cluster.agents.revert.reverter import TaskReverter
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.local_cluster.home import ClusterMembershipFile, find_repository_home
from swoosh.client import Client, Key
from tests.cli.conftest import key_file
from tests.helpers.agents.merging import MergeProject
from tests.helpers.node.terminal import listening
from tests.helpers.node.unreplicated_node import UnreplicatedNode

SIGNERS = {"op": "operator", "alice": "agent", "bob": "operator", "pam": "proposer"}


@pytest.fixture
async def story(tmp_path, monkeypatch):
    """Its board is on a node that answers over HTTP, as commands and batches of steps need it."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    made = MergeProject(tmp_path)
    node = UnreplicatedNode()
    node.begins("default")
    async with listening(node) as url, AsyncExitStack() as stack:
        keys = {signer: Key.load(key_file(tmp_path, name)) for signer, name in SIGNERS.items()}
        clients = {signer: await stack.enter_async_context(Client([url], key=key)) for signer, key in keys.items()}
        made.board = lambda signer="op": PolicyAdoptingBoard(clients[signer], "default")
        (await find_repository_home(made.atlas.path)).store_cluster_membership(
            ClusterMembershipFile((url,), "default"), keys["op"]
        )
        await made.rules("true")
        yield made


async def revert(story, name, *, board=None, where=None):
    home = await find_repository_home(where or story.atlas.path)
    board = board or story.board()
    workspaces = WorkspaceFactory(home, story.clock, SandboxMode.OFF)
    reverter = TaskReverter(board, board.client.principal, GitMergeRepository(home, story.clock), workspaces)
    return await reverter.revert_merged_task(name, "it is slow", story.said.append)
