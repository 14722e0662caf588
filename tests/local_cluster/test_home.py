"""What SWOOSH keeps about a repository is found from every worktree, and changes no file of the project."""

import errno
from pathlib import Path

import pytest
from msgspec.structs import replace

from cluster.agents.agent_keys import configure_workspace, register_agent
from cluster.agents.interfaces import SandboxMode
from cluster.agents.workers.pool import PoolOptions
from cluster.agents.workers.start import run_agents
from cluster.git.command import GitError, run_git_in_folder
from cluster.local_cluster.home import ClusterMembershipFile, RepositoryHome, find_repository_home
from cluster.runtime.randomness import SystemEntropy
from swoosh.client import Board, Key, Unavailable
from swoosh.read_tokens import create_read_token
from tests.helpers.agents.worker_world import PROJECT, World, sdk
from tests.helpers.common.gits import Repository
from tests.helpers.node.terminal import listening
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.helpers.standins.full_disk import synced


async def test_a_worktree_finds_the_cluster_of_its_repository(tmp_path: Path) -> None:
    top = tmp_path / "atlas"
    Repository(top).commit({"readme": "hello\n"})
    key = Key.generate()
    joined = ClusterMembershipFile(("http://127.0.0.1:8101",), "atlas")
    (await find_repository_home(top)).store_cluster_membership(joined, key)
    await run_git_in_folder(top, "worktree", "add", "-q", "-b", "other", str(tmp_path / "other"))
    (tmp_path / "other" / "folder").mkdir()
    home = await find_repository_home(tmp_path / "other" / "folder")
    assert home.read_membership() == replace(joined, key=str(top / ".git" / "swoosh" / "key.pem"))
    assert home.load_signing_key().principal == key.principal
    assert (home.folder / "key.pem").stat().st_mode & 0o077 == 0
    assert await run_git_in_folder(top, "status", "--porcelain") == ""


async def test_nodes_that_ask_for_a_token_get_that_of_the_repository(tmp_path: Path) -> None:
    home = await find_repository_home(Repository(tmp_path / "atlas").path)
    key = Key.generate()
    (tmp_path / "token").write_text("sesame\n")
    async with listening(UnreplicatedNode(read_tokens=("sesame",))) as url:
        home.store_cluster_membership(ClusterMembershipFile((url,), "atlas", token_file=str(tmp_path / "token")), key)
        async with home.read_membership().open_client(key) as client:
            assert await client.state("atlas") is None


async def test_a_key_that_was_not_written_is_made_anew(tmp_path: Path) -> None:
    Repository(tmp_path / "atlas")
    home = await find_repository_home(tmp_path / "atlas")
    key = Key.generate()
    (home.folder / "agents").mkdir(parents=True)
    (home.folder / "key.pem").touch()
    (home.folder / "agents" / "ada.pem").touch()
    home.store_cluster_membership(ClusterMembershipFile(("http://127.0.0.1:8101",), "atlas"), key)
    assert home.load_signing_key().principal == key.principal
    admin = sdk(World(), "root")
    agent, name = await register_agent(home, "ada", admin, PROJECT)
    assert (await Board(admin, PROJECT).names())[agent.principal] == name == "ada"


async def test_a_power_cut_loses_no_key_that_the_cluster_knows(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    home = await find_repository_home(Repository(tmp_path / "atlas").path)
    kept = synced(monkeypatch)
    home.store_cluster_membership(ClusterMembershipFile(("http://127.0.0.1:8101",), "atlas"), Key.generate())
    await register_agent(home, "ada", sdk(World(), "root"), PROJECT)
    assert [path for path in home.folder.rglob("*") if path.stat().st_ino not in kept] == []


async def test_a_full_disk_leaves_the_key_that_was_there(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    home = await find_repository_home(Repository(tmp_path / "atlas").path)
    key = Key.generate()
    joined = ClusterMembershipFile(("http://127.0.0.1:8101",), "atlas")
    home.store_cluster_membership(joined, key)

    def fail(path: Path, data: bytes) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr("cluster.local_cluster.home.write_private_file", fail)
    with pytest.raises(OSError, match="No space left"):
        home.store_cluster_membership(joined, key)
    assert home.load_signing_key().principal == key.principal


async def test_agents_begin_with_no_remote_that_does_not_exist(tmp_path: Path) -> None:
    repository = Repository(tmp_path / "atlas")
    repository.git("config", "swoosh.remote", "orign")
    async with listening(UnreplicatedNode()) as url:
        (await find_repository_home(repository.path)).store_cluster_membership(
            ClusterMembershipFile((url,), "atlas"), Key.generate()
        )
        with pytest.raises(GitError, match="'orign' does not appear to be a git repository"):
            await run_agents(await find_repository_home(repository.path), [], PoolOptions(), SandboxMode.OFF, print)


@pytest.mark.parametrize("has_own_nodes", [True, False])
async def test_swoosh_up_is_advised_only_where_it_starts_the_cluster(tmp_path, monkeypatch, has_own_nodes):
    monkeypatch.setattr("cluster.agents.workers.start.CONNECT_TIMEOUT_SECONDS", 0.1)
    repository = Repository(tmp_path / "atlas")
    repository.commit({"readme": "hello\n"})
    home = await find_repository_home(repository.path)
    async with listening(UnreplicatedNode()) as url:
        home.store_cluster_membership(ClusterMembershipFile((url,), "atlas"), Key.generate())
    if has_own_nodes:
        home.nodes_folder.mkdir()
    with pytest.raises(Unavailable) as raised:
        await run_agents(home, [], PoolOptions(), SandboxMode.OFF, print)
    assert ("`swoosh up`" in str(raised.value)) == has_own_nodes


async def test_agents_of_two_machines_have_different_names(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    admin = sdk(World(), "root", SystemEntropy())
    names = list[str]()
    for machine in ("north", "south.example"):
        monkeypatch.setattr("platform.node", lambda machine=machine: machine)
        home = await find_repository_home(Repository(tmp_path / machine).path)
        home.folder.mkdir()
        names += [(await register_agent(home, "claude-1", admin, PROJECT))[1] for _ in range(2)]
    assert names == ["claude-1", "claude-1", "claude-1-south", "claude-1-south"]
    assert {"claude-1", "claude-1-south"} <= set((await Board(admin, PROJECT).names()).values())


async def test_a_folder_without_a_repository_is_named(tmp_path: Path) -> None:
    with pytest.raises(GitError, match="is not in a git repository; go to one"):
        await find_repository_home(tmp_path)


@pytest.mark.parametrize("is_of_a_key", [True, False])
def test_a_workspace_never_gets_the_token_of_a_persons_key(tmp_path, is_of_a_key):
    home = RepositoryHome(tmp_path, tmp_path / "swoosh")
    person = Key.generate()
    workspace = tmp_path / "workspace"
    token = create_read_token(person, "any") if is_of_a_key else "sesame"
    home.store_cluster_membership(ClusterMembershipFile(("http://127.0.0.1:1",), "atlas"), person, token)
    (workspace / ".git").mkdir(parents=True)
    configure_workspace(home, workspace, None)
    copied = ClusterMembershipFile.read(workspace / ".git/swoosh/cluster.toml").read_token()
    assert copied == (None if is_of_a_key else token)
