"""How commands find `swoosh dev`, and what it refuses. tests/system/test_dev.py runs its nodes."""

import socket
import subprocess
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from chaos.live import find_free_base_port
from cluster.agents.agent_keys import configure_workspace
from cluster.cli.common import known_clusters
from cluster.cli.common.command_key import KEY_FILE_META_KEY
from cluster.cli.common.connection import add_connection_options
from cluster.cli.common.known_clusters import DEFAULT_ENDPOINT
from cluster.cli.common.project_options import create_key_option
from cluster.cli.develop import dev_folder
from cluster.local_cluster import dev_record, node_ports
from cluster.local_cluster.connecting import RUNNING_LOCK_FILE
from cluster.local_cluster.home import ClusterMembershipFile, RepositoryHome, get_user_config_folder
from cluster.local_cluster.throwaway import create_throwaway_folder, remove_abandoned_folders
from cluster.runtime.clock import SystemClock
from cluster.runtime.file_locks import try_lock_file
from cluster.standins import agent
from swoosh.client import Key
from tests.helpers.common.port_locks import UncontendedPortLock
from tests.helpers.node.terminal import swoosh

DEV = ("http://127.0.0.1:22001", "http://127.0.0.1:22002")
OTHER = "http://other.example:8080"


@pytest.fixture(autouse=True)
def newcomer(tmp_path, monkeypatch):
    """A user who has no cluster, on a machine where nothing listens on the default port."""
    for name in ("CONFIG", "STATE", "CACHE"):
        monkeypatch.setenv(f"XDG_{name}_HOME", str(tmp_path / name.lower()))
    for name in ("SWOOSH_ENDPOINTS", "SWOOSH_FOLDER", "SSH_CONNECTION"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("GIT_CEILING_DIRECTORIES", str(tmp_path.parent))
    monkeypatch.setattr(known_clusters, "is_closed_local_port", lambda _: True)
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def key(tmp_path):
    path = tmp_path / 'a "folder" 🌊' / "keys" / "person.pem"
    path.parent.mkdir(parents=True)
    path.write_bytes(Key.generate().pem())
    return path


@pytest.fixture
def running(key):
    with dev_record.lock_dev_cluster_file() as record:
        record.write_connection_details(DEV, key)
        yield


def used(*words):
    """The endpoints and the key file that a command gets."""

    @click.command()
    @create_key_option("A key", required=False)
    @add_connection_options
    def command(connection, key):
        return connection.endpoints, click.get_current_context().meta[KEY_FILE_META_KEY]

    return command.main(words, standalone_mode=False)


def repository_with_a_cluster(top):
    subprocess.run(["git", "init", "--quiet", top], check=True)
    home = RepositoryHome(top, top / ".git" / "swoosh")
    home.store_cluster_membership(ClusterMembershipFile((OTHER,), "atlas"), Key.generate())
    return home


def contents(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


# --- finding it -------------------------------------------------------------------------------------------------------


def test_a_command_without_options_uses_it_with_its_key(running, key):
    assert used() == (DEV, key)
    assert swoosh("open", "--print").stdout == f"{DEV[0]}/\n"
    assert agent._find_dev_endpoint() == DEV[0]


def test_a_given_cluster_comes_first_and_does_not_get_the_key(running, key, monkeypatch):
    (get_user_config_folder() / "dev.toml").write_text(f'endpoints = ["{OTHER}"]')
    assert used("--endpoint", OTHER) == used("--cluster", "dev") == ((OTHER,), None)
    monkeypatch.setenv("SWOOSH_ENDPOINTS", OTHER)
    assert used() == ((OTHER,), None)
    assert used("--cluster", "@dev") == (DEV, key)


def test_the_cluster_of_a_repository_comes_first(running, key, tmp_path):
    home = repository_with_a_cluster(tmp_path)
    assert used() == ((OTHER,), home.folder / "key.pem")
    home.nodes_folder.mkdir()  # for a cluster elsewhere, `swoosh open` would serve the page itself
    assert "`swoosh up` is not running" in swoosh("open", "--print").stderr
    assert used("--cluster", "@dev") == (DEV, key)


def test_a_node_on_the_default_port_comes_first_unless_it_is_its_own(key, monkeypatch):
    monkeypatch.setattr(known_clusters, "is_closed_local_port", lambda _: False)
    with dev_record.lock_dev_cluster_file() as record:
        record.write_connection_details(DEV, key)
        assert used() == ((DEFAULT_ENDPOINT,), None)
    with dev_record.lock_dev_cluster_file() as record:
        record.write_connection_details((DEFAULT_ENDPOINT, *DEV), key)
        assert used() == ((DEFAULT_ENDPOINT, *DEV), key)


def test_its_key_is_used_where_its_nodes_are_named(running, key, tmp_path, monkeypatch):
    repository_with_a_cluster(tmp_path)
    assert used("--endpoint", DEV[1]) == ((DEV[1],), key)
    monkeypatch.setenv("SWOOSH_ENDPOINTS", "localhost:22002")
    assert used() == (("http://localhost:22002",), key)


def test_a_command_of_an_agent_does_not_get_the_users_key(running, tmp_path, monkeypatch):
    (tmp_path / "workspace" / ".git").mkdir(parents=True)
    configure_workspace(RepositoryHome(tmp_path, tmp_path / "swoosh"), tmp_path / "workspace", None)
    monkeypatch.setenv("SWOOSH_FOLDER", str(tmp_path / "workspace"))
    assert used() == ((DEFAULT_ENDPOINT,), None) and used("--endpoint", DEV[0]) == ((DEV[0],), None)


def test_the_record_of_a_killed_one_counts_nowhere(key):
    path = get_user_config_folder() / "@dev.toml"
    with dev_record.lock_dev_cluster_file() as record:
        record.write_connection_details(DEV, key)
        left = path.read_bytes()
    assert not path.exists()
    path.write_bytes(left)
    assert used() == ((DEFAULT_ENDPOINT,), None)
    for words in ("status", "--cluster", "@dev"), ("dev", "--kill-leader"):
        assert "`swoosh dev` is not running" in swoosh(*words).stderr
    assert "known clusters: none" in swoosh("status", "--cluster", "other").stderr
    assert "start `swoosh dev`" in CliRunner().invoke(agent.main, env={"WHOOSH_API_BASE_URL": ""}).stderr
    with dev_record.lock_dev_cluster_file():
        assert dev_record.find_running_dev_cluster() is None


# --- its files --------------------------------------------------------------------------------------------------------


def test_a_second_one_is_refused_and_leaves_the_first_alone(running, key, tmp_path):
    (dev_folder.get_cluster_folder_of_key(key) / "dev.pid").write_text("4711\n")
    refused = swoosh("dev", "--data", "second")
    assert refused.exit_code == 1 and f"running already at {DEV[0]}, as process 4711" in refused.stderr
    assert used() == (DEV, key) and not (tmp_path / "second").exists()


@pytest.mark.parametrize("offset", [1, 3, 102])
def test_a_named_port_that_is_in_use_is_refused(offset, tmp_path):
    base = find_free_base_port(3)
    with socket.create_server(("127.0.0.1", base + offset)):
        refused = swoosh("dev", "--port", base + 1, "--data", "new")
    assert refused.exit_code == 1 and f"another program uses port {base + offset}" in refused.stderr
    assert not contents(tmp_path) and not (tmp_path / "new").exists()


def test_a_default_port_that_is_in_use_is_replaced(tmp_path, monkeypatch):
    said = []
    monkeypatch.setattr(node_ports, "is_port_in_use", lambda address: address[1] == 8202)
    dev_folder.prepare_cluster_folder(tmp_path / "new", None, UncontendedPortLock(), SystemClock(), said.append)
    assert node_ports.read_node_ports(tmp_path / "new")[0] == 8111 and "port 8111, not 8101" in said[0]


@pytest.mark.parametrize("holds", ["notes", "a cluster of swoosh init"])
def test_a_folder_that_holds_something_else_is_left_as_it_is(holds, tmp_path):
    if holds == "notes":
        (tmp_path / "mine").mkdir()
        (tmp_path / "mine" / ".notes").write_text("mine")
    else:
        swoosh("init", "mine", "--nodes", "1")
    before = contents(tmp_path)
    refused = swoosh("dev", "--data", "mine")
    assert refused.exit_code == 1 and "holds something else" in refused.stderr and contents(tmp_path) == before


def test_a_kept_cluster_has_private_keys_and_keeps_its_ports_unless_others_are_named(tmp_path):
    folder = tmp_path / "kept"
    first = find_free_base_port(3) + 1
    second = find_free_base_port(3) + 1
    (folder / ".swoosh-dev.draft" / "keys").mkdir(parents=True)  # of a start that was killed

    def port_after_start(port):
        dev_folder.prepare_cluster_folder(folder, port, UncontendedPortLock(), SystemClock(), print)
        return node_ports.read_node_ports(folder)[0]

    assert port_after_start(first) == first
    keys = {path: path.read_bytes() for pattern in ("*.pem", "*.key") for path in folder.rglob(pattern)}
    assert dev_folder.get_user_key_path(folder) in keys and not [path for path in keys if path.stat().st_mode & 0o077]
    assert [port_after_start(port) for port in (None, second, None)] == [first, second, second]
    assert keys.items() <= contents(folder).items()
    with socket.create_server(("127.0.0.1", second)), pytest.raises(OSError, match="choose another one with --port"):
        port_after_start(None)
    with open(try_lock_file(folder / RUNNING_LOCK_FILE)), pytest.raises(OSError, match="another `swoosh dev` is using"):
        port_after_start(first)


def test_only_throwaway_folders_that_nobody_uses_are_removed(tmp_path):
    Path("state/throwaway-killed/nodes").mkdir(parents=True)
    with create_throwaway_folder(tmp_path / "state") as folder:
        folder.mkdir()
        assert remove_abandoned_folders(tmp_path / "state") == 1
        assert list(Path("state").absolute().iterdir()) == [folder.parent]
    assert not folder.parent.exists()
