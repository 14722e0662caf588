"""``swoosh snapshot save``: where a backup is written, and when it counts as finished."""

import asyncio
import socket
import sys
from pathlib import Path

import pytest
from click.testing import Result

from cluster.cli.common.messages import CommandFailed
from cluster.cli.operations.snapshot import download_backup
from cluster.storage.snapshot_server import SnapshotServer
from tests.cli.conftest import Operator, key_file
from tests.helpers.node.unreplicated_node import FakeShelf


@pytest.fixture
def keeper(operator: Operator, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Operator:
    """An admin in an empty directory, and a node with a snapshot."""
    operator.node.donor = SnapshotServer("n1", FakeShelf(), operator.node.clock)
    operator.key = key_file(tmp_path, "admin")
    (tmp_path / "here").mkdir()
    monkeypatch.chdir(tmp_path / "here")
    return operator


async def save(keeper: Operator, *arguments: str) -> Result:
    return await keeper.run("snapshot", "save", *arguments, "--key", str(keeper.key))


@pytest.mark.slow
@pytest.mark.parametrize("keep", [(), ("--keep", "14")], ids=["all", "keep"])
async def test_a_place_that_ends_with_a_slash_is_made_a_directory(keeper: Operator, keep: tuple[str, ...]) -> None:
    for _ in range(2):  # the second time it exists
        done = await save(keeper, "new/backups/", *keep)
        assert done.exit_code == 0, done.output
        [saved] = Path("new/backups").iterdir()
        assert saved.name == f"{keeper.node.cluster_id}-7.tar.gz"


async def test_a_place_without_a_slash_is_a_file(keeper: Operator) -> None:
    assert (await save(keeper, "atlas.tar.gz")).exit_code == 0
    assert Path("atlas.tar.gz").is_file()
    done = await save(keeper, "atlas.tar.gz/")
    assert done.exit_code == 1 and "atlas.tar.gz" in done.stderr and "File exists" in done.stderr


async def test_a_backup_is_made_while_the_first_node_is_down(keeper: Operator) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        done = await save(keeper, "atlas.tar.gz", "--endpoint", f"http://127.0.0.1:{closed.getsockname()[1]}")
    assert done.exit_code == 0, done.output
    assert Path("atlas.tar.gz").is_file()


async def test_a_download_that_breaks_off_points_to_the_log_of_the_node(tmp_path: Path) -> None:
    async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/admin/backup"
        with pytest.raises(CommandFailed) as failed:
            await download_backup(url, "n1", b"{}", tmp_path / "atlas.tar.gz")
    assert "If n1 has stopped, the last line of its log says why" in failed.value.error
    assert not list(tmp_path.iterdir())


async def test_keep_without_a_directory_says_how_to_name_one(keeper: Operator) -> None:
    for arguments, advice in (((), "such as backups/"), (("backups",), "write backups/")):
        done = await save(keeper, *arguments, "--keep", "14")
        assert done.exit_code == 2 and advice in done.stderr
    assert not Path("backups").exists()


async def test_status_shows_only_a_backup_that_passed_its_check(keeper):
    class DamagedShelf(FakeShelf):
        async def read(self, *arguments):
            return bytes(len(await super().read(*arguments)))

    good = keeper.node.donor
    keeper.node.donor = SnapshotServer("n1", DamagedShelf(), keeper.node.clock)
    done = await save(keeper, "backups/")
    assert done.exit_code == 1 and "is damaged" in done.stderr and not list(Path("backups").iterdir())
    assert keeper.node.reminders.describe_last_backup().state == "never"

    keeper.node.donor = good
    assert (await save(keeper, "backups/")).exit_code == 0
    assert " s ago\n" in (await keeper.run("status")).stdout


async def test_a_failed_nightly_backup_shows_with_its_cause_until_one_finishes(keeper):
    Path("file").touch()
    await save(keeper, "file/backups/")
    assert keeper.node.reminders.describe_last_backup().failure is None, "a person has seen this one"
    indexes = set()
    for _ in range(2):
        assert (await save(keeper, "file/backups/", "--keep", "14")).exit_code == 1
        indexes.add(keeper.node.machine.position.index)
    assert len(indexes) == 1, "a retry adds no record"
    for command in ("status", "health"):
        assert "s ago: [Errno 20] Not a directory: 'file/backups'" in (await keeper.run(command)).stderr
    assert "file/" not in keeper.node.reminders.describe_last_backup(with_reason=False).failure.reason
    await save(keeper, "backups/", "--keep", "14")
    assert "FAILED" not in (await keeper.run("status")).output


async def test_an_unchanged_backup_is_checked_again(keeper):
    await save(keeper, "backups/")
    [saved] = Path("backups").iterdir()
    saved.write_bytes(saved.read_bytes()[:-4])
    done = await save(keeper, "backups/")
    assert done.exit_code == 1 and "truncated or damaged" in done.stderr


@pytest.mark.system
async def test_sigterm_leaves_no_draft(keeper):
    has_ended = asyncio.Event()

    class StalledShelf(FakeShelf):
        async def read(self, *arguments):
            await has_ended.wait()
            return await super().read(*arguments)

    keeper.node.donor = SnapshotServer("n1", StalledShelf(), keeper.node.clock)
    words = ("snapshot", "save", "./", "--key", keeper.key, "--endpoint", keeper.url)
    saving = await asyncio.create_subprocess_exec(Path(sys.executable).with_name("swoosh"), *words)
    while not list(Path().iterdir()):
        assert saving.returncode is None
        await asyncio.sleep(0.02)
    saving.terminate()
    code = await saving.wait()
    has_ended.set()
    assert code == 143 and not list(Path().iterdir())
    assert keeper.node.reminders.describe_last_backup().state == "never"


async def test_the_admins_key_is_enough_if_reads_need_a_token(keeper: Operator) -> None:
    keeper.node.config.read_tokens = ("a-token",)
    assert (await keeper.run("snapshot", "list")).exit_code != 0
    done = await save(keeper, "atlas.tar.gz")
    assert done.exit_code == 0, done.output


async def test_a_missing_directory_is_named_before_a_snapshot_is_taken(keeper: Operator) -> None:
    done = await save(keeper, "nowhere/atlas.tar.gz")
    assert done.exit_code == 1
    assert "there is no directory nowhere" in done.stderr
    assert "Waiting for the snapshot" not in done.stderr
