"""A repository keeps its board and its ports when it is moved, and a copy of its folder gets neither."""

import os
import shutil

import pytest

from cluster import config
from cluster.agents.local.membership import ClusterJoinOptions, LocalClusterOptions, join_cluster, prepare_local_nodes
from cluster.agents.local.plan_checkout import GitPlanFiles
from cluster.agents.page.address import load_or_create_token
from cluster.cli.agents.local_server import LocalServer
from cluster.local_cluster import node_ports
from cluster.local_cluster.background import hold_swoosh_up_lock
from cluster.local_cluster.connecting import RUNNING_LOCK_FILE, open_repository_client
from cluster.local_cluster.copies import CopiedRepositoryError, find_original_repository
from cluster.local_cluster.home import (
    OUTSIDE_KEYS_FOLDER,
    ClusterMembershipFile,
    find_repository_home,
    get_user_cache_folder,
)
from cluster.runtime.clock import ManualClock
from cluster.runtime.file_locks import try_lock_file
from swoosh.client import Key, Policy, Unavailable
from tests.helpers.common.gits import Repository
from tests.helpers.common.port_locks import UncontendedPortLock
from tests.helpers.node.terminal import listening, typed
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode

ELSEWHERE = ClusterMembershipFile(("http://127.0.0.1:9",), "atlas")


@pytest.fixture
def taken(monkeypatch):
    """The ports that other programs use. No node is started here."""
    ports = set()
    monkeypatch.setattr(node_ports, "is_port_in_use", lambda address: address[1] in ports)
    return ports


@pytest.fixture
def repository(tmp_path, monkeypatch, taken):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return Repository(tmp_path / "atlas")


@pytest.fixture
async def home(repository):
    return await find_repository_home(repository.path)


def start(home, **wanted):
    """What `swoosh up` does before its nodes run. Returns what it says."""
    said = []
    with hold_swoosh_up_lock(home):
        options = LocalClusterOptions(**wanted)
        prepare_local_nodes(home, options, LocalServer(), UncontendedPortLock(), ManualClock(), said.append)
        load_or_create_token(home)
    return " ".join(said)


def port(home):
    return int(home.read_membership().endpoints[0].rpartition(":")[2])


async def copied(home, name="copy"):
    return await find_repository_home(shutil.copytree(home.top, home.top.with_name(name), symlinks=True))


async def moved(home):
    return await find_repository_home(home.top.rename(home.top.with_name("moved")))


@pytest.mark.slow
@pytest.mark.parametrize("case", ["plain", "of version 0.7", "no cache", "original moved"])
async def test_a_copy_gets_other_ports_although_the_original_is_stopped(home, case):
    start(home)
    if case == "of version 0.7":
        (home.folder / "identity").unlink()
    copy = await copied(home)
    if case == "no cache":
        shutil.rmtree(get_user_cache_folder())
    if case == "original moved":
        home = await moved(home)
        assert not start(home)
    assert f"This is a copy of {home.git_folder}" in start(copy)
    assert not start(home) and not start(copy)
    assert (port(home), port(copy)) == (8101, 8111) and load_or_create_token(home) != load_or_create_token(copy)


@pytest.mark.slow
async def test_a_moved_folder_keeps_its_ports_from_later_repositories(home, tmp_path):
    start(home)
    home = await moved(home)
    assert not start(home)
    start(other := await find_repository_home(Repository(tmp_path / "other").path))
    assert (port(home), port(other)) == (8101, 8111)


async def test_a_backup_that_is_restored_in_place_is_the_original(home):
    start(home)
    backup = await copied(home, "backup")
    damaged = await moved(home)
    backup.top.rename(home.top)
    assert not start(home) and port(home) == 8101 and find_original_repository(damaged) == home.git_folder


@pytest.mark.slow
async def test_a_linked_worktree_and_a_symbolic_link_are_no_copies(repository, home, tmp_path):
    start(home)
    repository.commit({"readme": "hello"})
    repository.git("worktree", "add", "--quiet", "../linked")
    assert not start(await find_repository_home(tmp_path / "linked"))
    elsewhere = await moved(home)
    home.top.symlink_to(elsewhere.top)
    assert not start(elsewhere) and not start(await find_repository_home(home.top)) and port(home) == 8101


@pytest.mark.slow
async def test_three_nodes_get_other_ports_and_keep_the_users_settings(home):
    start(home, nodes=3, port=9001)
    file = home.nodes_folder / "node-2" / "swoosh.toml"
    file.write_text(f"scrub_seconds = 9002  # mine\n{file.read_text()}")
    assert "port 9002 from now on, instead of 9001" in start(home, port=9002)
    assert not start(home) and not start(home, port=9002)
    settings = config.load_config(file, {}).file
    assert (settings.http.listen, settings.peer.listen) == ("127.0.0.1:9003", "127.0.0.1:9103")
    assert list(settings.members.values()) == [f"127.0.0.1:{each}" for each in (9102, 9103, 9104)]
    assert home.read_membership().endpoints == tuple(f"http://127.0.0.1:{each}" for each in (9002, 9003, 9004))
    assert file.read_text().startswith("scrub_seconds = 9002  # mine\n")


async def test_a_change_of_ports_that_was_interrupted_is_undone(home):
    start(home)
    file = home.nodes_folder / "node-1" / "swoosh.toml"
    file.write_text((before := file.read_text()).replace("8101", "9001"))
    assert not start(home) and file.read_text() == before


async def test_an_address_in_another_form_is_not_silently_kept(home):
    start(home)
    file = home.nodes_folder / "node-1" / "swoosh.toml"
    file.write_text(file.read_text().replace("[http]\nlisten", "http.listen"))
    assert not start(home)
    with pytest.raises(ValueError, match=r"swoosh\.toml: write http\.listen as"):
        start(home, port=9001)


@pytest.mark.slow
@pytest.mark.parametrize("used", [8101, 8201])
async def test_a_port_that_is_taken_is_left_unless_the_user_names_it(home, taken, used):
    start(home)
    taken.add(used)
    with pytest.raises(OSError, match=f"another program uses port {used}; choose another one"):
        start(home, port=8101)
    assert f"Another program uses port {used}" in start(home) and port(home) == 8111


async def test_a_port_that_other_machines_know_is_left_only_on_request(home, taken):
    start(home, listen="127.0.0.1")
    taken.add(8101)
    with pytest.raises(OSError, match="with --port and tell the machines"):
        start(home)
    assert "swoosh up --join URL" in start(home, port=9001) and port(home) == 9001


async def test_a_client_reaches_only_nodes_that_run_in_this_folder_and_follows_their_address(home):
    async with listening(UnreplicatedNode()) as url:
        home.store_cluster_membership(ELSEWHERE, key := Key.generate())
        home.nodes_folder.mkdir()
        async with (
            open_repository_client(home, key) as patient,
            open_repository_client(home, key, Policy(budget=0.1)) as hasty,
        ):
            home.store_cluster_membership(ClusterMembershipFile((url,), "atlas"), key)
            with pytest.raises(Unavailable, match="are not running"):
                await hasty.health()
            with os.fdopen(try_lock_file(home.nodes_folder / RUNNING_LOCK_FILE)):
                assert (await patient.health())["cluster_id"]
                home.temporary_nodes_lock_path.write_text(url)  # agents must not begin work on such nodes
                with pytest.raises(Unavailable, match="are not running"):
                    await hasty.health()


@pytest.mark.slow
@pytest.mark.parametrize("has_identity", [True, False])
async def test_a_copy_of_a_joined_clone_is_refused_until_the_original_is_gone(home, monkeypatch, has_identity):
    home.store_cluster_membership(ELSEWHERE, Key.generate())
    start(home)
    if not has_identity:
        (home.folder / "identity").unlink()
    copy = await copied(home)
    with pytest.raises(CopiedRepositoryError):
        start(copy)
    monkeypatch.chdir(copy.top)
    assert f"is a copy of {home.git_folder}" in (await typed("task", "add", "Write it")).stderr
    with pytest.raises(CopiedRepositoryError):
        open_repository_client(copy, copy.load_signing_key())
    shutil.rmtree(home.top)
    assert not start(copy)


async def test_a_joined_clone_that_is_moved_keeps_its_plans_and_is_no_copy_of_another_clone(home, tmp_path):
    key = Key.generate()
    second = await find_repository_home(Repository(tmp_path / "second").path)
    for each in (home, second):
        with hold_swoosh_up_lock(each):
            each.store_cluster_membership(ELSEWHERE, key)
    place = (await GitPlanFiles.from_home(home)).place
    home = await moved(home)
    assert not start(home)
    assert (await GitPlanFiles.from_home(home)).place == place != (await GitPlanFiles.from_home(second)).place


@pytest.mark.slow
async def test_a_copy_that_joins_by_itself_gets_agents_of_its_own(repository, home, tmp_path):
    node = UnreplicatedNode()
    key = Key(KEYS["operator"].private)
    node.begins("atlas", repository="https://git.example/atlas")
    repository.git("remote", "add", "origin", "https://git.example/atlas")
    (tmp_path / "op.pem").write_bytes(key.pem())
    async with listening(node) as url:
        with hold_swoosh_up_lock(home):
            await join_cluster(home, wanted := ClusterJoinOptions((url,), key, key_file=tmp_path / "op.pem"))
        home.get_agent_key_path("ada").parent.mkdir()
        home.get_agent_key_path("ada").touch()
        for each in (copy := await copied(home), home):
            await join_cluster(each, wanted)
    assert (
        not find_original_repository(copy)
        and not copy.get_agent_key_path("ada").exists()
        and home.get_agent_key_path("ada").exists()
    )
    assert [link.readlink() for link in (home.folder / OUTSIDE_KEYS_FOLDER).iterdir()] == [tmp_path / "op.pem"]


@pytest.mark.parametrize("command", ["status", "health"])
async def test_stopped_nodes_are_not_mistaken_for_whatever_has_their_port(home, monkeypatch, command):
    monkeypatch.chdir(home.top)
    async with listening(UnreplicatedNode()) as url:
        home.store_cluster_membership(ClusterMembershipFile((url,), "atlas"), Key.generate())
        home.nodes_folder.mkdir()
        done = await typed(command)
    assert done.exit_code == 4 and "are stopped; `swoosh up` starts them" in done.stderr
