"""With `http.readers = "owner"`, as in `swoosh dev`, only the user who runs a node reads without a token."""

import os
import socket
import sys

import pytest

from cluster.config.file import HttpSection
from cluster.config.node import UNMATCHABLE_READ_TOKENS
from cluster.network.node_list import TARGET_NODE_HEADER
from cluster.runtime.socket_owner import is_connected_to_own_user
from tests.helpers.node.unreplicated_node import UnreplicatedNode

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux says whose a socket is")


@pytest.mark.parametrize(("is_owner", "status"), [(True, 200), (False, 401)])
async def test_another_user_needs_a_token(serve, monkeypatch, is_owner, status):
    node = UnreplicatedNode(read_tokens=UNMATCHABLE_READ_TOKENS)
    node.config.file.http = HttpSection(":0", readers="owner")
    node.begins("default")
    ask = await serve(node)
    node_user = os.geteuid() if is_owner else os.geteuid() + 1
    monkeypatch.setattr(os, "geteuid", lambda: node_user)
    assert [(await ask.get(path)).status for path in ("/state", "/tasks", "/projects")] == [status] * 3
    assert (await ask.get("/health")).status == 200
    relayed = await ask.get("/state", headers={TARGET_NODE_HEADER: "n2"})
    assert ("only its owner's requests" in relayed.text) != is_owner


def test_a_closed_socket_is_nobodys():
    with socket.create_server(("127.0.0.1", 0)) as server:
        socket.create_connection(server.getsockname()).close()
        accepted, peer = server.accept()
        with accepted:
            assert not is_connected_to_own_user(accepted.fileno(), accepted.getsockname(), peer)
