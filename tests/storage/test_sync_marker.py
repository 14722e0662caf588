"""The witness: its two slots, and the damage that only it can detect (in the write-ahead log of a real RocksDB)."""

import queue
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path

import pytest

from cluster.raft.journal import Journal
from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from cluster.storage import sync_marker
from cluster.storage.kv import RocksKeyValue
from cluster.storage.sync_marker import FileSyncMarker, SyncMark

LIFE = b"0123456789abcdef"


# --- the file ---------------------------------------------------------------------------------------------------------


def test_the_newest_mark_is_read_back(tmp_path: Path) -> None:
    witness = FileSyncMarker.create(tmp_path / "witness")
    assert witness.read() is None
    for sequence in range(1, 6):
        witness.write(SyncMark(LIFE, sequence))
        assert witness.read() == SyncMark(LIFE, sequence)
    witness.close()
    reopened = FileSyncMarker.open(tmp_path / "witness")
    assert reopened.read() == SyncMark(LIFE, 5)
    reopened.close()


@pytest.mark.parametrize("damage", [b"\xff" * 28, b"\0" * 28, b""], ids=["garbage", "zeros", "cut off"])
def test_a_damaged_slot_does_not_affect_the_previous_mark(tmp_path: Path, damage: bytes) -> None:
    path = tmp_path / "witness"
    witness = FileSyncMarker.create(path)
    witness.write(SyncMark(LIFE, 6))
    witness.write(SyncMark(LIFE, 7))
    witness.close()
    content = bytearray(path.read_bytes())
    path.write_bytes(content[:512] + damage)  # odd numbers live in the second slot
    reopened = FileSyncMarker.open(path)
    assert reopened.read() == SyncMark(LIFE, 6)
    reopened.close()


def test_a_witness_cannot_be_created_twice(tmp_path: Path) -> None:
    FileSyncMarker.create(tmp_path / "witness").close()
    with pytest.raises(FileExistsError):
        FileSyncMarker.create(tmp_path / "witness")


# --- detecting lost writes --------------------------------------------------------------------------------------------

WRITER = """
import os, sys
from pathlib import Path
from cluster.raft.journal import Journal
from cluster.storage.kv import RocksKeyValue
from cluster.storage.sync_marker import FileSyncMarker
home = Path(sys.argv[1])
store, witness = RocksKeyValue.create(home / "store"), FileSyncMarker.create(home / "witness")
Journal.create(store, witness, cluster_id="c", node="n0", incarnation=b"0123456789abcdef")
journal = Journal.open(store, witness, cluster_id="c", node="n0")
journal.setCurrentTerm(7, "n1")
for index in range(1, 301):
    journal.add(b"\\0" + b"e%05d" % index * 40, index, 7)
    journal.sync_changes_blocking()
journal.setCurrentTerm(9, "n2")
os.kill(os.getpid(), 9)
"""


@pytest.fixture(scope="module")
def killed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The files of a node that was killed after it synced 300 entries and a vote in term 9."""
    home = tmp_path_factory.mktemp("node")
    subprocess.run([sys.executable, "-c", WRITER, str(home)], check=False)
    return home


def reopen(home: Path) -> Journal:
    witness = FileSyncMarker.open(home / "witness")
    return Journal.open(RocksKeyValue.open(home / "store"), witness, cluster_id="c", node="n0")


def copy_of(home: Path, to: Path) -> Path:
    (to / "store").mkdir(parents=True)
    for file in (home / "store").iterdir():
        if file.name != "LOCK":
            (to / "store" / file.name).write_bytes(file.read_bytes())
    (to / "witness").write_bytes((home / "witness").read_bytes())
    return to


def newest_log(home: Path) -> Path:
    return max((home / "store").glob("*.log"), key=lambda path: path.stat().st_size)


def flip_a_bit(home: Path) -> None:
    content = bytearray(newest_log(home).read_bytes())
    content[len(content) // 3] ^= 1
    newest_log(home).write_bytes(content)


def cut_in_half(home: Path) -> None:
    log = newest_log(home)
    log.write_bytes(log.read_bytes()[: log.stat().st_size // 2])


def another_witness(home: Path) -> None:
    (home / "witness").unlink()
    witness = FileSyncMarker.create(home / "witness")
    witness.write(SyncMark(b"another life....", 5))
    witness.close()


DAMAGES: dict[str, Callable[[Path], object]] = {
    "a flipped bit": flip_a_bit,
    "a cut log": cut_in_half,
    "no log": lambda home: newest_log(home).unlink(),
    "no witness": lambda home: (home / "witness").write_bytes(b""),
    "the witness of another store": another_witness,
}


@pytest.mark.parametrize("damage", DAMAGES.values(), ids=DAMAGES)
def test_a_store_that_lost_synced_data_is_refused(
    killed: Path, tmp_path: Path, damage: Callable[[Path], object]
) -> None:
    """RocksDB opens them all without an error, the first three with fewer entries and an older vote."""
    home = copy_of(killed, tmp_path / "node")
    damage(home)
    with pytest.raises(exits.FatalExit) as stop:
        reopen(home)
    assert stop.value.code is ExitCode.DAMAGED


def test_a_mark_is_synced_soon_and_not_by_its_writer(tmp_path, monkeypatch):
    witness = FileSyncMarker.create(tmp_path / "witness")
    syncs = queue.SimpleQueue()
    monkeypatch.setattr(sync_marker, "SYNC_DELAY_SECONDS", 0.001)
    monkeypatch.setattr(witness, "sync", lambda: syncs.put((threading.current_thread(), witness.read().sequence)))
    for sequence in (1, 2):
        witness.write(SyncMark(b"0123456789abcdef", sequence))
        thread, synced = syncs.get(timeout=60)
        assert thread is not threading.current_thread() and synced == sequence
    witness.close()
    assert not thread.is_alive()
