"""A backup is whole or refused, and is there only once all of it is on disk."""

import gzip
import io
import os
import tarfile
from pathlib import Path

import msgspec
import pytest

from cluster.storage import backup
from cluster.storage.backup import BackupContents
from cluster.storage.history import LogMark
from cluster.storage.snapshot_install import SnapshotFile, SnapshotOffer
from swoosh.errors import CorruptDataError
from swoosh.hashing import compute_file_digest
from swoosh.snapshot import SnapshotManifest
from tests.helpers.standins.full_disk import full_disk

FILES = {"000007.sst": b"rows" * 500, "CURRENT": b"MANIFEST-5", "000009.log": b""}
HISTORY = {"0-0/state.gz": b"rows", "0-0/7-1760840625123456.gz": b"entries" * 200}
MANIFEST = SnapshotManifest(7, 1, "2026-01-01T00:00:00.000+00:00#0", 2, "sha256-" + "a" * 64, "sha256-" + "b" * 64)


def listed(files: dict[str, bytes]) -> tuple[SnapshotFile, ...]:
    return tuple(SnapshotFile(name, len(data), compute_file_digest([data])) for name, data in files.items())


CONTENTS = BackupContents("swoosh-ab", SnapshotOffer("n1", MANIFEST, listed(FILES)), history=listed(HISTORY))


async def archive(contents: BackupContents = CONTENTS) -> bytes:
    async def read(folder: str, file: SnapshotFile, offset: int) -> bytes:
        return {backup.STORE_FOLDER_PREFIX: FILES, backup.HISTORY_FOLDER_PREFIX: HISTORY}[folder][file.name][
            offset : offset + 700
        ]

    return b"".join([piece async for piece in backup.stream_backup_archive(contents, read)])


@pytest.fixture
async def saved(tmp_path: Path) -> Path:
    with backup.open_backup_for_writing(tmp_path / "saved") as file:
        file.write(await archive())
    return tmp_path / "saved"


async def test_a_backup_gives_back_every_file(saved: Path, tmp_path: Path) -> None:
    store = tmp_path / "store"
    kept = tmp_path / "history"
    store.mkdir()
    kept.mkdir()
    assert backup.verify_backup(saved, store, kept) == backup.read_backup_table_of_contents(saved) == CONTENTS
    assert {path.name: path.read_bytes() for path in store.iterdir()} == FILES
    assert {str(path.relative_to(kept)): path.read_bytes() for path in kept.glob("*/*")} == HISTORY
    assert CONTENTS.oldest_log_position == LogMark(0, 0)
    assert len(await archive()) == backup.compute_uncompressed_size(CONTENTS)
    with tarfile.open(saved) as members:
        assert members.getnames()[0] == "backup.json", "any tar reads it"


def test_a_cut_backup_is_refused(saved: Path) -> None:
    whole = saved.read_bytes()
    for length in range(0, len(whole), 9):
        saved.write_bytes(whole[:length])
        with pytest.raises(CorruptDataError, match=r"saved is not a SWOOSH backup, or is truncated or damaged"):
            backup.verify_backup(saved)


def test_a_flipped_bit_changes_no_file_unnoticed(saved: Path) -> None:
    whole = saved.read_bytes()
    refused = 0
    places = range(0, len(whole), 3)
    for place in places:
        saved.write_bytes(whole[:place] + bytes([whole[place] ^ 4]) + whole[place + 1 :])
        try:
            assert backup.verify_backup(saved) == CONTENTS, "a bit that means nothing to gzip"
        except CorruptDataError:
            refused += 1
    assert refused > 0.9 * len(places)


def tar_of(name: str, data: bytes) -> bytes:
    made = io.BytesIO()
    with tarfile.open(fileobj=made, mode="w:gz") as archive:
        member = tarfile.TarInfo(name)
        member.size = len(data)
        archive.addfile(member, io.BytesIO(data))
    return made.getvalue()


@pytest.mark.parametrize(
    ("data", "complaint"),
    [
        (b"", "not a SWOOSH backup"),
        (b"a text", "not a SWOOSH backup"),
        (gzip.compress(b"a text", mtime=0), "not a SWOOSH backup"),
        (tar_of("letter.txt", b"dear"), "not a SWOOSH backup: it does not begin with backup.json"),
        (tar_of("backup.json", b"{"), "damaged: backup.json"),
        (tar_of("backup.json", b'{"format":1,"cluster_id":"\xfe"}'), "damaged: backup.json: Invalid UTF-8"),
        (tar_of("backup.json", b'{"format":2,"new":1}'), "has format 2; this release reads format 1: use a newer one"),
        (
            tar_of("backup.json", msgspec.json.encode(CONTENTS).replace(b'"CURRENT"', b'"../CURRENT"')),
            "file names that are not allowed",
        ),
        (
            tar_of("backup.json", msgspec.json.encode(CONTENTS).replace(b'"0-0/state.gz"', b'"0-0/../../state.gz"')),
            "names files that no history has",
        ),
    ],
)
def test_foreign_and_newer_files_are_refused(tmp_path: Path, data: bytes, complaint: str) -> None:
    (tmp_path / "file").write_bytes(data)
    with pytest.raises(CorruptDataError, match=complaint):
        backup.read_backup_table_of_contents(tmp_path / "file")


async def test_a_backup_that_cannot_be_written_leaves_nothing(tmp_path: Path) -> None:
    whole = await archive()
    with (
        full_disk(),
        pytest.raises(OSError, match="File too large"),
        backup.open_backup_for_writing(tmp_path / "new") as file,
    ):
        file.write(whole)
    assert list(tmp_path.iterdir()) == []


async def test_an_incomplete_backup_leaves_nothing(tmp_path: Path) -> None:
    whole = await archive()
    with pytest.raises(CorruptDataError), backup.open_backup_for_writing(tmp_path / "new") as file:
        file.write(whole[:-2000])
    assert list(tmp_path.iterdir()) == []


def test_a_backup_replaces_no_file(saved: Path) -> None:
    before = saved.read_bytes()
    with pytest.raises(FileExistsError, match="is not overwritten"), backup.open_backup_for_writing(saved):
        pass
    assert saved.read_bytes() == before


def test_only_the_newest_backups_of_the_cluster_are_kept(tmp_path: Path) -> None:
    others = [tmp_path / "swoosh-a-old.tar.gz", tmp_path / "notes", backup.build_backup_path(tmp_path, "swoosh-b", 1)]
    ours = [backup.build_backup_path(tmp_path, "swoosh-a", index) for index in (9, 80, 700)]
    for path in (*ours, *others):
        path.touch()
    assert backup.prune_backups(ours[0], 2) == [], "the one that was just written stays"
    assert backup.prune_backups(ours[2], 2) == ours[:1]
    assert backup.prune_backups(ours[2], 2) == []
    assert sorted(tmp_path.iterdir()) == sorted((*others, *ours[1:]))


def test_what_a_killed_backup_left_is_removed_a_day_later(tmp_path: Path) -> None:
    paths = [backup.build_backup_path(tmp_path, "swoosh-a", index) for index in (9, 10, 11)]
    killed, running = (path.with_name(path.name + ".draft") for path in paths[:2])
    for path, hour in ((killed, 1), (running, 20), (paths[2], 26)):
        path.touch()
        os.utime(path, (0, hour * 3600))
    assert backup.prune_backups(paths[1], 1) == [killed]
    assert sorted(tmp_path.iterdir()) == sorted([running, paths[2]])


@pytest.mark.parametrize("is_from_earlier_release", [False, True])
def test_a_second_bootstrap_prunes_only_its_own_backups(tmp_path, is_from_earlier_release):
    def save(bootstrap, index):
        prefix = backup.choose_backup_prefix(tmp_path, "swoosh-a", bootstrap, index, "state")
        (path := backup.build_backup_path(tmp_path, prefix, index)).touch(exist_ok=False)
        backup.prune_backups(path, 1)

    for index in (8, 9):
        save(None if is_from_earlier_release else "111", index)
    for index in (3, 9, 20):
        save("222", index)
    assert {path.name for path in tmp_path.glob("*.gz")} == {"swoosh-a-9.tar.gz", "swoosh-a-222-20.tar.gz"}
    save("111", 10)
    assert {path.name for path in tmp_path.glob("*.gz")} == {"swoosh-a-10.tar.gz", "swoosh-a-222-20.tar.gz"}


@pytest.mark.parametrize("kind", [tarfile.REGTYPE, tarfile.GNUTYPE_LONGNAME, tarfile.XHDTYPE])
def test_a_huge_table_of_contents_or_header_is_refused_unread(tmp_path: Path, kind: bytes) -> None:
    member = tarfile.TarInfo(backup.CONTENTS_FILE_NAME)
    member.type = kind
    member.size = 1 << 32
    (tmp_path / "huge").write_bytes(gzip.compress(member.tobuf(tarfile.GNU_FORMAT)))
    with pytest.raises(CorruptDataError, match=r"has more than 64 MiB|a header is longer"):
        backup.read_backup_table_of_contents(tmp_path / "huge")
