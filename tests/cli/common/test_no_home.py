"""Commands of a user who has neither a home folder nor a name, as in a container or under systemd."""

import json
import os
import pwd

import pytest

from cluster.runtime.user import get_user_name
from tests.helpers.node.terminal import swoosh


@pytest.fixture(autouse=True)
def unknown_user(monkeypatch, tmp_path):
    def find_nobody(uid):
        raise KeyError(uid)

    for name in ("HOME", "XDG_CONFIG_HOME", "XDG_CACHE_HOME", "XDG_STATE_HOME", "LOGNAME", "USER", "LNAME", "USERNAME"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setattr(pwd, "getpwuid", find_nobody)
    monkeypatch.chdir(tmp_path)


def test_a_command_that_looks_for_the_users_files_finds_none():
    done = swoosh("clean", "-o", "json")
    assert done.exit_code == 0, done.output
    assert json.loads(done.stdout) is not None


def test_a_named_cluster_is_reported_as_missing():
    done = swoosh("status", "--cluster", "staging")
    assert done.exit_code == 2 and "staging" in done.output


def test_the_user_id_stands_for_the_name():
    assert get_user_name() == str(os.getuid())
