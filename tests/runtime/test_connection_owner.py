"""Who is at the other end of a loopback connection."""

import socket
from contextlib import contextmanager, nullcontext

import pytest

from cluster.runtime import system
from tests.helpers.common.users import as_ordinary_user


@contextmanager
def connection(made_by=nullcontext, family=socket.AF_INET, host="127.0.0.1"):
    """The client's socket, and the two addresses as the server sees them."""
    with made_by():
        client = socket.socket(family)
    with client, socket.create_server(("127.0.0.1", 0)) as listener:
        client.connect((host, listener.getsockname()[1]))
        accepted, peer = listener.accept()
        with accepted:
            yield client, (accepted.getsockname(), peer)


@pytest.mark.parametrize("on_macos", [False, True])
def test_a_connection_is_ours_until_its_client_has_closed_it(on_macos, monkeypatch):
    if on_macos:
        monkeypatch.setattr(system, "IS_LINUX", False)
    with connection() as (client, ends):
        assert not system.is_connection_from_other_user(*ends)
        client.close()
        assert system.is_connection_from_other_user(*ends)


@pytest.mark.needs_root
@pytest.mark.may_skip("the kernel may lack IPv6")
@pytest.mark.parametrize(("family", "host"), [(socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::ffff:127.0.0.1")])
def test_another_user_is_noticed(family, host):
    try:
        with connection(as_ordinary_user, family, host) as (_, ends):
            assert system.is_connection_from_other_user(*ends)
            with as_ordinary_user():
                assert not system.is_connection_from_other_user(*ends)
    except OSError:
        pytest.skip("this machine has no IPv6")


def test_a_system_that_lists_no_connections_refuses_nobody(monkeypatch, tmp_path):
    monkeypatch.setattr(system, "_PROC", tmp_path)
    with connection() as (_, ends):
        assert not system.is_connection_from_other_user(*ends)
