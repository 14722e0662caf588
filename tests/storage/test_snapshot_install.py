"""Installing a checkpoint on a real disk. After a kill at any moment, the next start continues."""

import asyncio
import errno
import os
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

from cluster.integrity.background import verify_checkpoint_in_background
from cluster.raft.install import RECHECK_SECONDS, SnapshotInstaller, finish_snapshot_install
from cluster.raft.journal import Journal
from cluster.runtime import exits
from cluster.runtime.clock import ManualClock
from cluster.runtime.exits import ExitCode
from cluster.storage.kv import RocksKeyValue
from cluster.storage.snapshot_install import DiskSnapshotInbox, SnapshotFile, SnapshotOffer, find_current_store_path
from cluster.storage.snapshot_server import LOAN_TIMEOUT_SECONDS, SnapshotServer
from cluster.storage.snapshot_taker import SnapshotTaker
from cluster.storage.snapshots import DiskSnapshotStorage
from cluster.storage.store import Store
from cluster.storage.sync_marker import FileSyncMarker, SyncMark
from swoosh.errors import CorruptDataError
from swoosh.snapshot import SnapshotManifest
from tests.helpers.node.store_history import advance, create, dump, history, log, write_log

AT = 40
OWN = 20


class Killed(BaseException):
    """Ends the node at this point, as a kill does."""


async def unchecked(path: Path, manifest: SnapshotManifest) -> str | None:
    return None


def fill(kv: RocksKeyValue, upto: int, witness: FileSyncMarker, node: str) -> Store:
    """A node's store that has logged and applied the history up to an entry."""
    write_log(kv, history().entries[:upto], witness, node)
    return advance(create(kv), upto)


def reopen(kv: RocksKeyValue, witness: FileSyncMarker) -> Journal:
    return Journal.open(kv, witness, cluster_id=history().cluster_id, node="n0")


async def donate(home: Path) -> SnapshotOffer:
    """A donor's snapshot, and its offer beside it."""
    home.mkdir()
    kv = RocksKeyValue.create(home / "store")
    witness = FileSyncMarker.create(home / "witness")
    store = fill(kv, AT, witness, "n1")
    shelf = DiskSnapshotStorage(home / "snapshots")
    clock = ManualClock()
    manifest = await SnapshotTaker(store, shelf, history().chart, clock).take_snapshot(history().machine(store))
    offer = await SnapshotServer("n1", shelf, clock).reserve_for_download("n0", manifest.last_applied_index)
    assert offer is not None
    (home / "offer").write_bytes(msgspec.json.encode(offer))
    kv.close()
    witness.close()
    return offer


class Home:
    """A node's data directory, at entry OWN with a log up to it, and a donor at entry AT."""

    def __init__(self, root: Path, donor: Path) -> None:
        self.path = root / "n0"
        self.donor = donor
        self.path.mkdir()
        kv = RocksKeyValue.create(self.path / "store")
        witness = FileSyncMarker.create(self.path / "witness")
        fill(kv, OWN, witness, "n0")
        kv.close()
        witness.close()

    def offer(self) -> SnapshotOffer:
        return msgspec.json.decode((self.donor / "offer").read_bytes(), type=SnapshotOffer)

    def run(self, failpoint: str = "") -> None:
        """Receive the checkpoint if it is not here yet, and start. The node is killed at the failpoint."""

        def die() -> None:
            raise Killed

        if failpoint:
            exits.arm_failpoint(failpoint, 1, die)
        place = DiskSnapshotInbox(self.path, unchecked)
        witness = FileSyncMarker.open(self.path / "witness")
        try:
            if place.read_ready_manifest() is None and not (self.path / "CURRENT_STORE").exists():
                asyncio.run(self.receive(place))
            finish_snapshot_install(place, witness, cluster_id=history().cluster_id, node="n0")
            assert not failpoint, "it was not reached"
        except Killed:
            pass
        finally:
            witness.close()

    async def receive(self, place: DiskSnapshotInbox) -> None:
        offer = self.offer()
        if place.read_current_offer() != offer:
            await place.start_download(offer)
        for file in offer.files:
            data = (self.donor / "snapshots" / str(AT) / file.name).read_bytes()
            await place.append_to_file(file.name, data[place.count_received_bytes(file.name) :])
        assert await place.find_download_mismatch(offer) is None
        await place.mark_ready_to_install(offer)

    def names(self) -> set[str]:
        return {path.name for path in self.path.iterdir()}


@pytest.fixture(scope="module")
def donor(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("donor") / "n1"
    asyncio.run(donate(path))
    return path


@pytest.fixture
def home(tmp_path: Path, donor: Path) -> Home:
    return Home(tmp_path, donor)


@pytest.fixture
def installed(home: Home) -> Iterator[Home]:
    yield home
    kv = RocksKeyValue.open(find_current_store_path(home.path))
    witness = FileSyncMarker.open(home.path / "witness")
    journal = reopen(kv, witness)
    assert (journal.first_index, journal.last_index) == (AT - 1, AT)
    assert journal.incarnation == b"n0".rjust(16)
    store = Store(kv)
    assert store.position().index == AT
    machine = history().machine(store)
    assert machine.cluster_hash == history().hashes[AT - 1]
    for entry in history().entries[AT : AT + 10]:
        store.commit_applied_entry(machine.apply(*entry))
    assert machine.cluster_hash == history().hashes[AT + 9]
    kv.close()
    assert home.names() == {"store-1", "CURRENT_STORE", "witness"}


def test_a_checkpoint_becomes_the_store(installed: Home) -> None:
    installed.run()


@pytest.mark.parametrize(
    "place",
    [
        "install.synced",
        "install.ready",
        "install.moved",
        "install.renamed",
        "install.switched",
        "install.removed",
        "install.withdrawn",
    ],
)
def test_a_start_after_a_kill_at_any_point_repairs_the_install(installed: Home, place: str) -> None:
    installed.run(place)
    if place in ("install.synced", "install.ready", "install.moved", "install.renamed"):
        assert (installed.path / "store").exists(), "the old store goes only when the new one counts"
    installed.run()


def test_an_old_store_behind_a_link_is_left_there(installed: Home) -> None:
    elsewhere = (installed.path / "store").rename(installed.path.parent / "elsewhere")
    (installed.path / "store").symlink_to(elsewhere)
    installed.run()
    assert (elsewhere / "CURRENT").exists()


def test_a_node_starts_although_its_old_store_cannot_be_removed(home: Home, monkeypatch: pytest.MonkeyPatch) -> None:
    """Nobody can remove a mount point."""

    def refuse(path: Path, **options: object) -> None:
        if path.name == "store":
            raise OSError(errno.EBUSY, "Device or resource busy", str(path))

    home.run("install.ready")
    monkeypatch.setattr(shutil, "rmtree", refuse)
    home.run()
    assert home.names() == {"store", "store-1", "CURRENT_STORE", "witness"}


async def test_files_are_synced_before_they_get_their_final_name(home: Home, monkeypatch: pytest.MonkeyPatch) -> None:
    steps: list[str] = []

    def sync(descriptor: int) -> None:
        """Threads of earlier tests may sync their own files meanwhile, while this test renames its files."""
        for path in (home.path, *home.path.glob("*"), *home.path.glob("incoming/*")):
            with suppress(FileNotFoundError):
                if os.path.samestat(path.stat(), os.fstat(descriptor)):
                    steps.append(f"sync {path.name}")

    def rename(source: Path, target: Path) -> None:
        steps.append(f"name {target.name}")
        source.replace(target)

    place = DiskSnapshotInbox(home.path, verify_checkpoint_in_background)
    offer = home.offer()
    await place.start_download(offer)
    monkeypatch.setattr("os.fsync", sync)
    monkeypatch.setattr(Path, "rename", rename)
    remover = SimpleNamespace(rmtree=lambda path, **_: steps.append(f"remove {path.name}"))
    monkeypatch.setattr("cluster.storage.snapshot_install.shutil", remover)  # finalizers need the real one
    await place.mark_ready_to_install(offer)
    named = steps.index("name install.ready")
    needed = {*(file.name for file in offer.files), "incoming", "n0", "install.ready.draft"}
    assert {f"sync {name}" for name in needed} <= set(steps[:named])
    assert steps[named + 1 :] == ["sync n0"]
    steps.clear()
    place.switch_to_received_store()
    assert steps[:2] == ["name store-1", "sync n0"]
    assert steps[2:5] == ["sync CURRENT_STORE.draft", "name CURRENT_STORE", "sync n0"]
    assert steps[5] == "remove store"


@pytest.mark.parametrize("gone", ["*", "*.sst", "CURRENT"])
def test_the_store_stays_if_files_that_should_replace_it_are_gone(home: Home, gone: str) -> None:
    home.run("install.ready")
    for path in (home.path / "incoming").glob(gone):
        path.unlink()
    if gone == "*":
        (home.path / "incoming").rmdir()
    home.run()
    assert home.names() == {"store", "witness"}


def test_a_checkpoint_without_new_entries_is_dropped(home: Home) -> None:
    home.run("install.ready")
    kv = RocksKeyValue.open(home.path / "store")
    witness = FileSyncMarker.open(home.path / "witness")
    journal = reopen(kv, witness)
    log(journal, history().entries[OWN : AT + 5])
    advance(Store(kv), AT + 5)
    journal.close()
    before = dump(kv)
    kv.close()
    witness.close()
    home.run("install.withdrawn")
    assert home.names() == {"store", "witness", "incoming"}, "the mark goes before the files"
    kv = RocksKeyValue.open(home.path / "store")
    assert dump(kv) == before
    kv.close()


@pytest.mark.extended
async def test_a_separate_process_checks_the_hash_of_the_received_state(home: Home) -> None:
    offer = home.offer()
    target = home.donor / "snapshots" / str(AT)
    assert await verify_checkpoint_in_background(target, offer.manifest) is None
    other = msgspec.structs.replace(offer.manifest, cluster_hash="sha256-" + "0" * 64)
    problem = await verify_checkpoint_in_background(target, other)
    assert problem is not None
    assert "cluster_hash" in problem


async def test_a_file_that_differs_from_the_offer_is_noticed(home: Home) -> None:
    offer = home.offer()
    place = DiskSnapshotInbox(home.path, unchecked)
    await place.start_download(offer)
    for file in offer.files:
        await place.append_to_file(file.name, (home.donor / "snapshots" / str(AT) / file.name).read_bytes())
    assert await place.find_download_mismatch(offer) is None
    bent = home.path / "incoming" / offer.files[0].name
    bent.write_bytes(bytes([bent.read_bytes()[0] ^ 1]) + bent.read_bytes()[1:])
    problem = await place.find_download_mismatch(offer)
    assert problem is not None
    assert offer.files[0].name in problem
    await place.discard_download()
    assert place.read_current_offer() is None


@pytest.mark.parametrize("names", [("../x",), ("a/b",), ("",), (".hidden",), ("offer",), ("x", "x"), ()])
def test_no_file_name_of_an_offer_leads_outside_its_directory(names: tuple[str, ...]) -> None:
    manifest = SnapshotManifest(1, 1, "", 0, "", "")
    with pytest.raises(CorruptDataError):
        SnapshotOffer("n1", manifest, tuple(SnapshotFile(name, 1, "") for name in names)).check_file_names()


async def test_an_incomplete_checkpoint_is_kept_only_while_it_is_useful(home: Home) -> None:
    place = DiskSnapshotInbox(home.path, verify_checkpoint_in_background)
    clock = ManualClock()
    applied = AT - 1
    await place.start_download(home.offer())
    (home.path / "incoming.reading-1").mkdir()
    installer = SnapshotInstaller(["n1"], place, None, clock)  # type: ignore[arg-type]
    running = asyncio.create_task(installer.run(lambda: applied))
    await asyncio.sleep(0.01)
    assert home.names() == {"store", "witness", "incoming", "incoming.reading-1"}
    applied = AT  # the node has caught up by other means
    clock.advance(RECHECK_SECONDS)
    await cleared(home)
    running.cancel()


async def test_a_checkpoint_that_was_removed_in_part_is_not_continued(home: Home) -> None:
    place = DiskSnapshotInbox(home.path, unchecked)
    offer = home.offer()
    await place.start_download(offer)
    assert place.read_current_offer() == offer
    (home.path / "incoming" / offer.files[-1].name).unlink()
    running = asyncio.create_task(SnapshotInstaller(["n1"], place, None, ManualClock()).run(lambda: 0))  # type: ignore[arg-type]
    await cleared(home)
    running.cancel()


async def cleared(home: Home) -> None:
    """Wait until nothing is left of a checkpoint that was being received."""
    while home.names() != {"store", "witness"}:
        await asyncio.sleep(0.01)


# --- lending ----------------------------------------------------------------------------------------------------------


async def test_one_peer_at_a_time_reserves_a_snapshot_which_is_then_kept(tmp_path: Path) -> None:
    offer = await donate(tmp_path / "n1")
    clock = ManualClock()
    index = offer.manifest.last_applied_index
    donor = SnapshotServer("n1", DiskSnapshotStorage(tmp_path / "n1" / "snapshots"), clock)
    assert donor.find_newest_manifest() == offer.manifest
    assert await donor.reserve_for_download("n0", index + 1) is None
    assert await donor.reserve_for_download("n0", index) == offer
    assert await donor.reserve_for_download("n2", index) is None, "lent already"
    assert donor.is_being_downloaded(index)
    first = offer.files[0]
    assert await donor.read("n2", index, first.name, 0, 10) is None
    assert await donor.read("n0", index, "manifest.json", 0, 10) is None
    clock.advance(LOAN_TIMEOUT_SECONDS - 1)
    whole = await donor.read("n0", index, first.name, 0, 1 << 30)
    assert whole == (tmp_path / "n1" / "snapshots" / str(index) / first.name).read_bytes()
    clock.advance(LOAN_TIMEOUT_SECONDS - 1)
    assert donor.is_being_downloaded(index), "each piece renews the loan"
    clock.advance(1)
    assert not donor.is_being_downloaded(index)
    assert await donor.read("n0", index, first.name, 0, 10) is None
    assert await donor.reserve_for_download("n2", index) is not None


async def test_a_snapshot_read_to_its_end_is_free_for_the_next_peer(tmp_path: Path) -> None:
    offer = await donate(tmp_path / "n1")
    index = offer.manifest.last_applied_index
    donor = SnapshotServer("n1", DiskSnapshotStorage(tmp_path / "n1" / "snapshots"), ManualClock())
    assert await donor.reserve_for_download("n0", index) == offer
    for file in offer.files:
        for offset in range(0, file.size, 1000):
            assert donor.is_being_downloaded(index), "there is more to read"
            assert await donor.read("n0", index, file.name, offset, 1000)
    assert not donor.is_being_downloaded(index)
    assert await donor.reserve_for_download("n2", index) == offer


async def test_a_snapshot_that_an_operator_removes_is_not_lent_any_more(tmp_path: Path) -> None:
    offer = await donate(tmp_path / "n1")
    index = offer.manifest.last_applied_index
    snapshots = tmp_path / "n1" / "snapshots"
    donor = SnapshotServer("n1", DiskSnapshotStorage(snapshots), ManualClock())
    assert await donor.reserve_for_download("n0", index) == offer
    shutil.rmtree(snapshots)
    assert await donor.read("n0", index, offer.files[0].name, 0, 10) is None
    assert not donor.is_being_downloaded(index)
    assert donor.find_newest_manifest() is None


async def test_a_reserved_snapshot_is_kept_when_newer_ones_arrive(tmp_path: Path) -> None:
    kv = RocksKeyValue.create(tmp_path / "store")
    lent = {10}
    store = create(kv)
    shelf = DiskSnapshotStorage(tmp_path / "snapshots")
    snapshots = SnapshotTaker(store, shelf, history().chart, ManualClock(), is_lent=lent.__contains__)
    for upto in (10, 20, 30, 40):
        await snapshots.take_snapshot(history().machine(advance(store, upto)))
    assert [manifest.last_applied_index for manifest in snapshots.list_manifests()] == [10, 30, 40]
    lent.clear()
    await snapshots.take_snapshot(history().machine(advance(store, 50)))
    assert [manifest.last_applied_index for manifest in shelf.list_manifests()] == [40, 50]
    kv.close()


def test_a_store_in_use_is_named_by_a_file(tmp_path: Path) -> None:
    assert find_current_store_path(tmp_path) == tmp_path / "store"
    (tmp_path / "CURRENT_STORE").write_text("store-3\n")
    assert find_current_store_path(tmp_path) == tmp_path / "store-3"


def test_no_snapshot_is_installed_over_a_store_that_lost_data(home: Home) -> None:
    """The store is behind its witness, so after an install the node could vote a second time in a term."""
    home.run("install.ready")
    kv = RocksKeyValue.open(home.path / "store")
    witness = FileSyncMarker.open(home.path / "witness")
    reopen(kv, witness).close()
    mark = witness.read()
    assert mark is not None
    witness.write(SyncMark(mark.incarnation, mark.sequence + 5))
    kv.close()
    witness.close()
    with pytest.raises(exits.FatalExit) as stop:
        home.run()
    assert stop.value.code is ExitCode.DAMAGED
    assert {"store", "install.ready"} <= home.names()
