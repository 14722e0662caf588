"""A node's store on disk is created only on request, examined without changes, and moved aside instead of deleted."""

import errno
import os
import random
import re
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from cluster import config
from cluster.cli.operations.serve import replace_store_for_rejoin
from cluster.config import NodeConfig
from cluster.directory.per_node_creation import Plan, create
from cluster.integrity import store_files
from cluster.raft.journal import Journal
from cluster.runtime import exits
from cluster.runtime.clock import SystemClock
from cluster.runtime.exits import ExitCode
from cluster.runtime.randomness import SeededEntropy
from cluster.storage.kv import RocksKeyValue
from cluster.storage.snapshot_install import CURRENT_STORE_FILE_NAME, READY_MARKER_FILE_NAME
from cluster.storage.snapshots import DiskSnapshotStorage
from cluster.storage.store import Store
from cluster.storage.sync_marker import FileSyncMarker
from swoosh.outcome import Code, Refused
from tests.helpers.common.users import NOBODY, as_ordinary_user, closed_to_users, give_all, public_directory

REPOSITORY = Path(__file__).parents[2]


@pytest.fixture
def home(tmp_path: Path) -> Path:
    create(tmp_path / "c", Plan(3), SystemClock(), SeededEntropy(1))
    return tmp_path / "c" / "node-1"


def settings(home: Path) -> NodeConfig:
    return config.load_config(home / "swoosh.toml", {})


def opened(home: Path) -> tuple[RocksKeyValue, Journal]:
    found = settings(home)
    kv = RocksKeyValue.open(found.store_path)
    witness = FileSyncMarker.open(found.witness_path)
    return kv, Journal.open(kv, witness, cluster_id=found.cluster_id, node=found.node_id)


def test_examining_a_store_does_not_change_it(home: Path) -> None:
    for _ in range(2):
        assert store_files.diagnose_store(settings(home)) == store_files.StoreCondition(None, "the store is healthy")
    kv, journal = opened(home)
    assert journal.start_count == 1
    kv.close()


def test_damage_in_a_store_that_can_be_opened_is_found(home: Path) -> None:
    found = settings(home)
    (kv, _) = opened(home)
    kv.flush()
    kv.close()
    table = max((home / "store").glob("*.sst"), key=lambda path: path.stat().st_size)
    data = bytearray(table.read_bytes())
    data[10] ^= 1
    table.write_bytes(data)
    assert store_files.diagnose_store(found).exit_code is None, "it opens"
    assert store_files.diagnose_store(found, config.packaged_chart()).exit_code is ExitCode.DAMAGED


def test_damage_in_a_table_that_only_this_node_has_is_found(home):
    """A running node stops for it, so `--rejoin` and `salvage` must not call the store healthy."""
    kv, _ = opened(home)
    store = Store(kv)
    for number in range(200):
        store.record_refusal(Refused(Code.PAUSED, (random.Random(number).randbytes(200).hex(),)), number)
    kv.close()
    table = max((home / "store").glob("*.sst"), key=lambda path: path.stat().st_size)
    content = bytearray(table.read_bytes())
    content[10] ^= 1
    table.write_bytes(content)
    assert store_files.diagnose_store(settings(home), config.packaged_chart()).exit_code is ExitCode.DAMAGED


@pytest.mark.parametrize("name", ["CURRENT", "witness"])
def test_files_that_a_damaged_file_system_cannot_read_are_a_damaged_store(
    home: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    def damaged(usual: Callable[..., Any]) -> Callable[..., Any]:
        def call(path: object, *arguments: Any, **options: Any) -> Any:
            if str(path).endswith(name):
                raise OSError(errno.EBADMSG, "Bad message", str(path))
            return usual(path, *arguments, **options)

        return call

    for call in ("stat", "open"):
        monkeypatch.setattr(os, call, damaged(getattr(os, call)))
    condition = store_files.diagnose_store(settings(home))
    assert (condition.exit_code, condition.reason) == (ExitCode.DAMAGED, "the store cannot be opened")


def test_a_damaged_store_is_distinguished_from_one_that_must_be_kept(home: Path) -> None:
    found = settings(home)
    kv, journal = opened(home)
    assert store_files.diagnose_store(found).exit_code is ExitCode.UNAVAILABLE, "another process has it"
    with exits.raise_instead_of_exiting(), pytest.raises(exits.FatalExit) as stop:
        journal.exit_if_rolled_back(journal.incarnation.hex(), journal.last_promise_batch_number + 1)
    assert stop.value.code is ExitCode.ROLLED_BACK
    kv.close()
    assert store_files.diagnose_store(found).exit_code is ExitCode.ROLLED_BACK
    assert store_files.diagnose_store(found).is_replaceable
    other = home.parent / "node-2"
    for name in ("store", "witness"):
        (home / name).rename(home / f"{name}.mine")
        (other / name).rename(home / name)
    assert store_files.diagnose_store(found).exit_code is ExitCode.MISCONFIGURED
    assert not store_files.diagnose_store(found).is_replaceable
    (home / "witness").unlink()
    assert store_files.diagnose_store(found).exit_code is ExitCode.DAMAGED
    shutil.rmtree(home / "store")
    assert store_files.diagnose_store(found).exit_code is ExitCode.DAMAGED


def test_a_replaced_store_is_kept_next_to_the_new_one(home: Path) -> None:
    found = settings(home)
    chart = config.packaged_chart()
    for number in (1, 2):
        moved = store_files.move_store_aside(found)
        assert [path.name for path in moved] == [f"store.damaged-{number}", f"witness.damaged-{number}"]
        store_files.create_store(found, found.load_genesis(), chart, SeededEntropy(number), rejoining=True)
        assert store_files.diagnose_store(found).rejoining
    with pytest.raises(FileExistsError):
        store_files.create_store(found, found.load_genesis(), chart, SeededEntropy(3))
    before = sorted(home.iterdir())
    replace_store_for_rejoin(found, found.load_genesis(), chart, confirmed=True)
    assert sorted(home.iterdir()) == before, "a supervisor repeats the command, and the node uses the same new store"
    kv, journal = opened(home)
    assert journal.is_rejoining and Store(kv).position().index == 0
    journal.mark_store_accepted()
    kv.close()
    assert not store_files.diagnose_store(found).rejoining


def test_the_manual_brings_back_a_store_that_was_replaced_by_mistake(home: Path) -> None:
    """Also the store of a node that once installed a snapshot, and that of one which has begun to install another."""
    found = settings(home)
    manual = (REPOSITORY / "docs/reference/stored-formats.md").read_text()
    _, _, steps = manual.partition("# Put a replaced store back")
    deleted = re.search(r"delete the new (.*?), as far\s+as", steps, re.DOTALL)
    assert deleted and "Rename *everything* under `aside` back" in steps
    found.store_path.rename(home / "store-1")
    (home / CURRENT_STORE_FILE_NAME).write_text("store-1")
    (found.snapshots_path / "30").mkdir(parents=True)
    before = sorted(home.rglob("*"))
    aside = store_files.move_store_aside(found)
    store_files.create_store(found, found.load_genesis(), config.packaged_chart(), SeededEntropy(2), rejoining=True)
    found.store_path.rename(home / "store-2")
    (home / CURRENT_STORE_FILE_NAME).write_text("store-2")
    (home / READY_MARKER_FILE_NAME).write_text("{}")
    for pattern in re.findall("`(.+?)`", deleted[1]):
        for path in home.glob(pattern):
            if ".damaged-" not in path.name:
                shutil.rmtree(path) if path.is_dir() else path.unlink()
    for path in aside:
        path.rename(path.with_name(path.name.partition(".damaged-")[0]))
    assert sorted(home.rglob("*")) == before
    assert store_files.diagnose_store(found) == store_files.StoreCondition(None, "the store is healthy")


def test_a_process_started_with_rejoin_can_install_a_snapshot_later(home: Path) -> None:
    """The process restarts itself with the same command, on a store that was accepted long ago."""
    found = settings(home)
    (home / READY_MARKER_FILE_NAME).write_text("{}")
    before = sorted(home.iterdir())
    replace_store_for_rejoin(found, found.load_genesis(), config.packaged_chart(), confirmed=True)
    assert sorted(home.iterdir()) == before


def test_snapshots_and_history_of_a_wrong_state_are_not_used(home: Path) -> None:
    found = settings(home)
    (found.snapshots_path / "30").mkdir(parents=True)
    (found.snapshots_path / "2025").mkdir()
    (found.snapshots_path / "2025" / "invoices.txt").write_text("of the operator")
    aside, history = store_files.move_snapshots_aside(found)
    assert history == home / "history.damaged-1" and not found.history_path.exists()
    assert aside.name == "30.damaged-1"
    assert sorted(path.name for path in found.snapshots_path.iterdir()) == ["2025", aside.name]
    assert DiskSnapshotStorage(found.snapshots_path).list_manifests() == [] and aside.exists()
    assert store_files.move_snapshots_aside(found) == [] and store_files.diagnose_store(found).exit_code is None


def test_an_unfinished_store_is_made_again(home: Path) -> None:
    """A power cut can happen between the two renames, or before the new store has its first record."""
    found = settings(home)
    found.store_path.rename(home / "store.damaged-1")
    assert store_files.diagnose_store(found).is_replaceable
    assert [path.name for path in store_files.move_store_aside(found)] == ["witness.damaged-2"]
    RocksKeyValue.create(found.store_path).close()
    assert store_files.diagnose_store(found).is_replaceable


# --- other users ------------------------------------------------------------------------------------------------------


@pytest.fixture
def shared() -> Iterator[Path]:
    """A node whose directory belongs to an ordinary user."""
    with public_directory() as directory:
        create(directory / "c", Plan(3), SystemClock(), SeededEntropy(1))
        (directory / "c").chmod(0o755)
        if os.geteuid() == 0:
            give_all(directory / "c/node-1", NOBODY)
        yield directory / "c/node-1"


CLOSED = ["store", "store/LOCK", "store/CURRENT", "store/MANIFEST*", "store/rocksdict*", "witness", "CURRENT_STORE"]


@pytest.mark.parametrize("name", CLOSED)
def test_a_store_that_is_closed_to_the_user_is_not_replaced(shared: Path, name: str) -> None:
    found, chart = settings(shared), config.packaged_chart()  # the ordinary user may not reach this checkout
    (shared / "CURRENT_STORE").write_text("store")
    (closed,) = shared.glob(name)
    before = sorted(shared.iterdir())
    with closed_to_users(closed), as_ordinary_user():
        condition = store_files.diagnose_store(found)
        with exits.raise_instead_of_exiting(), pytest.raises(exits.FatalExit) as stop:
            replace_store_for_rejoin(found, found.load_genesis(), chart, confirmed=True)
    assert condition.exit_code is stop.value.code is ExitCode.MISCONFIGURED, condition
    assert not condition.is_replaceable
    assert f"{closed} belongs to " in condition.reason
    assert condition.reason.endswith(f" {shared}"), "the command that opens it"
    assert sorted(shared.iterdir()) == before


@pytest.mark.needs_root
def test_the_user_of_a_node_can_open_a_store_that_root_made_or_examined(shared: Path) -> None:
    found = settings(shared)
    umask = os.umask(0o077)
    try:
        store_files.move_store_aside(found)
        store_files.create_store(found, found.load_genesis(), config.packaged_chart(), SeededEntropy(2), rejoining=True)
        assert store_files.diagnose_store(found).rejoining
    finally:
        os.umask(umask)
    assert {(path.stat().st_uid, path.stat().st_gid) for path in shared.rglob("*")} == {(NOBODY, NOBODY)}
    with as_ordinary_user():
        assert store_files.diagnose_store(found).rejoining
