"""A restored cluster has the whole state of the earlier one and none of its votes, and a bad source leaves nothing."""

import asyncio
import importlib
import json
import shutil
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner, Result

from cluster import config
from cluster.cli import main
from cluster.integrity import restore, store_files, stored
from cluster.integrity.earlier_state import AncestorCluster, PastStateQuery, ReconstructedState
from cluster.integrity.keep_history import update_history
from cluster.raft.journal import decode_journal_meta
from cluster.runtime import exits
from cluster.storage import backup, layout
from cluster.storage import history as files
from cluster.storage.backup import BackupContents
from cluster.storage.history import DEFAULT_HISTORY_LIMITS, History, HistoryLimits, LogMark
from cluster.storage.kv import ColumnFamily, DeleteOperation, RocksKeyValue
from cluster.storage.snapshot_install import (
    SnapshotFile,
    SnapshotOffer,
    describe_snapshot_files,
    hash_file,
    read_file_chunk,
)
from cluster.storage.snapshots import MANIFEST_FILE_NAME, DiskSnapshotStorage
from cluster.storage.store import StateHashDivergence, Store
from swoosh import genesis, snapshot
from swoosh.proposal import CLUSTER
from swoosh.restore import RESTORE_INDEX_GAP, RESTORED_RECORD_NAME
from swoosh.state import as_cluster_regions
from tests.helpers.node.store_history import create, history, overwrite, write_log
from tests.helpers.standins.full_disk import full_disk
from tests.integrity.earlier_states import LATER, after, ask, hash_in

verify_command = importlib.import_module("cluster.cli.projects.verify")
LAST = len(history().entries)
APPLIED = LAST - 5
"""The node was lost before it applied the last entries of its log."""
KEPT = 20
"""The node had written its history up to here; the rest was still in its log."""


@pytest.fixture(autouse=True)
def _build(monkeypatch: pytest.MonkeyPatch) -> None:
    """A release with both charts of the history."""
    for module in (config, verify_command):
        monkeypatch.setattr(module, "packaged_chart", lambda: history().chart)


@pytest.fixture(scope="module")
def left(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """What a node of the recorded history left: its store, its history, a snapshot, and a backup."""
    told = history()
    home = tmp_path_factory.mktemp("left")
    with closing(RocksKeyValue.create(home / "store")) as kv:
        write_log(kv, told.entries)
        store = create(kv)
        shelf = DiskSnapshotStorage(home / "snapshots")
        kept = History(home / "history")
        kept.start_part(store)
        for applied in told.applied[:APPLIED]:
            store.commit_applied_entry(applied)
            if applied.position.index == KEPT:
                update_history(kept.directory, DEFAULT_HISTORY_LIMITS, kv, None)
        manifest = snapshot.build_manifest(told.machine(store), store.last_hlc)
        store.save_snapshot_manifest(APPLIED, snapshot.encode(manifest), oldest=APPLIED)
        shelf.create_checkpoint(kv, APPLIED)
        shelf.complete_snapshot_blocking(manifest)
    files = [path for path in shelf.get_snapshot_path(APPLIED).iterdir() if path.name != MANIFEST_FILE_NAME]
    offer = SnapshotOffer(
        "n1", manifest, tuple(SnapshotFile(path.name, path.stat().st_size, hash_file(path)) for path in files)
    )
    asyncio.run(_save(home / "backup", BackupContents(told.cluster_id, offer), shelf, kept))
    return home


async def _save(path: Path, contents: BackupContents, shelf: DiskSnapshotStorage, kept: History) -> None:
    places = {
        backup.STORE_FOLDER_PREFIX: shelf.get_snapshot_path(APPLIED),
        backup.HISTORY_FOLDER_PREFIX: kept.directory,
    }
    contents = msgspec.structs.replace(
        contents, history=await describe_snapshot_files(kept.directory, kept.list_files())
    )
    with backup.open_backup_for_writing(path) as file:
        async for piece in backup.stream_backup_archive(
            contents, lambda folder, each, offset: read_file_chunk(places[folder] / each.name, offset, 1 << 20)
        ):
            file.write(piece)


def init(directory: Path, *options: str | Path, nodes: int = 1) -> Result:
    command = ["init", directory, "--nodes", nodes, "--base-port", 9100, *options]
    return CliRunner().invoke(main, list(map(str, command)))


def content(directory: Path) -> dict[str, str]:
    return {str(path): hash_file(path) for path in directory.rglob("*") if path.is_file()}


@pytest.mark.parametrize("has_digests", [True, False])
def test_verify_refuses_a_snapshot_that_a_restore_would_refuse(left, tmp_path, has_digests):
    copy = shutil.copytree(left / f"snapshots/{APPLIED}", tmp_path / "snapshot")
    if not has_digests:
        (copy / "digests").unlink()
    assert CliRunner().invoke(main, ["verify", str(copy)]).exit_code == 0
    log = max(copy.glob("*.log"))
    log.write_bytes(log.read_bytes()[:-20_000])
    for done in (CliRunner().invoke(main, ["verify", str(copy)]), init(tmp_path / "c", "--from-snapshot", copy)):
        assert done.exit_code == 1
        assert (f"{log.name} has changed" if has_digests else "lastAppliedIndex is") in done.output


SOURCES = {
    "backup": ("--from-snapshot", "backup", APPLIED),
    "snapshot": ("--from-snapshot", f"snapshots/{APPLIED}", APPLIED),
    "store": ("--from-store", ".", LAST),
}


@pytest.mark.extended
@pytest.mark.parametrize(("source", "nodes"), [("backup", 3), ("snapshot", 1), ("store", 5)])
def test_every_node_begins_with_the_whole_state(left: Path, tmp_path: Path, source: str, nodes: int) -> None:
    (option, name, index), told, before = SOURCES[source], history(), content(left)
    done = init(tmp_path / "c", option, left / name, nodes=nodes)
    assert done.exit_code == 0, done.output
    assert content(left) == before, "the source is not written to"
    origin = json.loads((tmp_path / "c" / "cluster.json").read_text())["origin"]
    assert (origin["cluster_id"], origin["index"]) == (told.cluster_id, index)
    assert origin["cluster_hash"] == told.hashes[index - 1]
    assert sorted(path.stem for path in (tmp_path / "c" / "keys").iterdir()) == ["admin", "provider"]
    for home in sorted((tmp_path / "c").glob("node-*")):
        _is_whole(home, index)


def _is_whole(home: Path, upto: int) -> None:
    told = history()
    settings = config.load_config(home / "swoosh.toml", {})
    assert store_files.diagnose_store(settings, told.chart).exit_code is None
    with exits.raise_instead_of_exiting(), closing(RocksKeyValue.open(settings.store_path)) as kv:
        found = stored.open_store_for_check(kv, told.chart)
        meta = decode_journal_meta(kv.get(ColumnFamily.META, layout.RAFT_STATE_KEY))
        assert (meta.node, meta.vote, kv.get(ColumnFamily.META, layout.MEMBERS_KEY)) == (home.name, None, None)
        assert found.store.position().index == upto + RESTORE_INDEX_GAP
        assert genesis.list_earlier_cluster_ids(found.genesis) == (told.cluster_id,)
        for applied in told.applied[:upto]:
            for record, data in applied.records:
                assert found.store.read_wal_record(record.project, record.seq) == data
            for decided, data in applied.decisions:
                assert found.store.read_decision_by_id(decided.dr_id) == data
            for project, key, entry in applied.ledger:
                assert found.store.ledger(project, key) == entry
        cluster = found.store.project(CLUSTER)
        assert cluster is not None
        regions = as_cluster_regions(cluster.regions)
        nodes = [each for _, each in regions.identities.entries.entries() if "node" in each.roles]
        assert {each.name for each in nodes if not each.revoked} == set(regions.members.nodes) == set(settings.members)
        assert [each for each in nodes if each.revoked], "the keys of the earlier nodes count no more"
        record = json.loads(found.store.read_wal_record(CLUSTER, cluster.seq) or b"")
        assert record["transition_name"] == RESTORED_RECORD_NAME
        assert record["evidence"] == [f"{told.cluster_id}@{upto}", told.hashes[upto - 1]]


@pytest.mark.extended
def test_the_first_snapshot_is_a_base_for_the_next_and_for_another_restore(left: Path, tmp_path: Path) -> None:
    assert init(tmp_path / "a", "--from-store", left).exit_code == 0
    home = tmp_path / "a" / "node-1"
    index = LAST + RESTORE_INDEX_GAP
    done = CliRunner().invoke(main, ["verify", str(home), "--base", str(home / "snapshots" / str(index))])
    assert done.exit_code == 0 and "signatures, replay" in done.output, done.output
    assert init(tmp_path / "b", "--from-snapshot", home / "snapshots" / str(index)).exit_code == 0
    again = genesis.decode_genesis((tmp_path / "b" / "genesis.json").read_bytes())
    assert len(genesis.list_earlier_cluster_ids(again)) == 2
    assert (
        store_files.diagnose_store(
            config.load_config(tmp_path / "b" / "node-1" / "swoosh.toml", {}), history().chart
        ).exit_code
        is None
    )


def test_the_survivor_says_how_much_is_certain(left: Path, tmp_path: Path) -> None:
    done = init(tmp_path / "c", "--from-store", left)
    assert f"complete up to index {APPLIED}; entries {APPLIED + 1} to {LAST} were in this node's log" in done.stderr
    assert "what the other nodes stored after it is missing" in done.stderr


@pytest.mark.extended
@pytest.mark.parametrize("source", ["backup", "store"])
def test_a_restored_cluster_shows_what_was_before(left: Path, tmp_path: Path, source: str) -> None:
    option, name, last = SOURCES[source]
    assert init(tmp_path / "c", option, left / name).exit_code == 0
    settings = config.load_config(tmp_path / "c" / "node-1" / "swoosh.toml", {})
    with closing(RocksKeyValue.open(settings.store_path)) as kv:
        ledger = Store(kv).ledger
        restored = Store(kv).position().index
        earlier = (AncestorCluster(history().cluster_id, last),)

        def about(project: str, index: int, since: int | None = None) -> ReconstructedState:
            place = None if since is None else LogMark(since, LATER)
            where = (str(settings.history_path), settings.cluster_id, project, LogMark(index, LATER), place)
            found = ask(PastStateQuery(*where, steps_max=1_000, earlier=earlier), [], ledger)
            assert isinstance(found, ReconstructedState), found
            return found

        for entry in (*range(5, last, 12), last):
            for project in set(after(entry)) - {CLUSTER}:
                assert hash_in(about(project, entry)) == after(entry)[project], (project, entry)
        assert about("apollo", last + 7).at.index == last, "the restored state ends there"
        assert hash_in(about("apollo", restored)) == after(last)["apollo"]
        records = [record for applied in history().applied[10:last] for record, _ in applied.records]
        for project, further in (("apollo", []), (CLUSTER, [RESTORED_RECORD_NAME])):
            steps = about(project, restored, since=10).steps
            done = [record.transition_name for record in records if record.project == project]
            assert [step.transition for step in steps] == done + further


def test_a_restore_removes_no_earlier_states(left: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """There may be more of them than a new node keeps by default."""
    monkeypatch.setattr(files, "PART_BYTES_MIN", 0)
    monkeypatch.setattr(config.node, "HistoryLimits", lambda **_: HistoryLimits(size=1))
    assert init(tmp_path / "c", "--from-store", left).exit_code == 0
    parts = History(tmp_path / "c" / "node-1" / "history").list_parts()
    assert [part.begin.index for part in parts] == [0, LAST, LAST + RESTORE_INDEX_GAP]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("pattern", "damage"),
    [("state.gz", lambda data: data[:99] + bytes(9) + data[108:]), (f"{KEPT}-*", lambda _: b"")],
)
def test_a_damaged_history_is_never_called_verified_and_stops_no_restore(left, tmp_path, pattern, damage):
    home = shutil.copytree(left, tmp_path / "home")
    [file] = (home / "history" / "0-0").glob(pattern)
    file.write_bytes(damage(file.read_bytes()))
    saved = tmp_path / "saved"
    contents = backup.read_backup_table_of_contents(left / "backup")
    asyncio.run(_save(saved, contents, DiskSnapshotStorage(home / "snapshots"), History(home / "history")))
    expected = f"the history is damaged in 0-0/{file.name}"

    shown = CliRunner().invoke(main, ["snapshot", "inspect", str(saved)])
    assert expected in shown.stderr
    assert "from index 0 on" not in shown.stdout
    for option, source in (("--from-snapshot", saved), ("--from-store", home)):
        verified = CliRunner().invoke(main, ["verify", str(source)])
        assert verified.exit_code == 1
        assert expected in verified.stdout
        restored = init(tmp_path / f"from-{source.name}", option, source)
        assert restored.exit_code == 0
        assert expected in restored.stderr
    with closing(RocksKeyValue.open(home / "store")) as kv:
        query = PastStateQuery(str(home / "history"), history().cluster_id, "apollo", LogMark(KEPT, LATER), None)
        assert ask(query, [], Store(kv).ledger).is_damaged


def test_a_directory_without_a_platform_is_told_how_to_restore(left, tmp_path):
    init(tmp_path / "c")
    done = CliRunner().invoke(main, ["restore", str(tmp_path / "c"), str(left / "backup")])
    assert done.exit_code == 1
    assert f"--from-snapshot {left / 'backup'}" in done.stderr


def test_a_history_that_cannot_be_read_is_left_out(left: Path, tmp_path: Path) -> None:
    """The state matters more, and a survivor's disk may be dying."""
    shutil.copytree(left, tmp_path / "home")
    [log] = (tmp_path / "home" / "history" / "0-0").glob(f"{KEPT}-*")
    log.unlink()
    log.symlink_to("nowhere")
    done = init(tmp_path / "c", "--from-store", tmp_path / "home")
    assert done.exit_code == 0, done.output
    assert "earlier states are left out: " in done.stderr and log.name in done.stderr
    assert [part.begin.index for part in History(tmp_path / "c" / "node-1" / "history").list_parts()] == [
        LAST + RESTORE_INDEX_GAP
    ]


# --- what is refused --------------------------------------------------------------------------------------------------


def _diverge(home: Path) -> None:
    with closing(RocksKeyValue.open(home / "store")) as kv:
        Store(kv).mark_diverged(StateHashDivergence(3, "sha256-a", "sha256-b"))


def _lose_a_row(home: Path) -> None:
    with closing(RocksKeyValue.open(home / "store")) as kv:
        overwrite(kv, DeleteOperation(ColumnFamily.PROJECT, next(iter(kv.iterate(ColumnFamily.PROJECT)))[0]))


def _cut(home: Path) -> None:
    (home / "backup").write_bytes((home / "backup").read_bytes()[:-100])


def _remove_the_store(home: Path) -> None:
    shutil.rmtree(home / "store")


@pytest.mark.parametrize(
    ("damage", "source", "complaint"),
    [
        (_diverge, "store", "use another node's store, or a backup"),
        (_lose_a_row, "store", "cannot be restored: project @cluster hashes to"),
        (_cut, "backup", "truncated or damaged"),
        (_remove_the_store, "store", "is not a node's directory"),
    ],
)
def test_an_unusable_source_is_refused_in_one_line(
    left: Path, tmp_path: Path, damage: Callable[[Path], None], source: str, complaint: str
) -> None:
    home = tmp_path / "home"
    (option, name, _) = SOURCES[source]
    shutil.copytree(left, home)
    damage(home)
    before = content(home)
    done = init(tmp_path / "c", option, home / name)
    assert (done.exit_code, len(done.stderr.splitlines())) == (1, 1), done.output
    assert complaint in done.stderr
    assert content(home) == before and not list((tmp_path / "c").iterdir())


def test_a_running_node_is_no_source(left: Path, tmp_path: Path) -> None:
    shutil.copytree(left, tmp_path / "home")
    script = (
        "import sys; from pathlib import Path; from cluster.storage.kv import RocksKeyValue\n"
        "kv = RocksKeyValue.open(Path(sys.argv[1])); print('open', flush=True); sys.stdin.read()"
    )
    command = [sys.executable, "-c", script, str(tmp_path / "home" / "store")]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as node:
        assert node.stdout is not None and node.stdout.readline() == b"open\n"
        done = init(tmp_path / "c", "--from-store", tmp_path / "home")
        node.communicate()
    assert done.exit_code == 1 and "a node is running on" in done.stderr


def test_a_cluster_in_use_is_not_overwritten(left: Path, tmp_path: Path) -> None:
    assert init(tmp_path / "c", "--from-snapshot", left / "backup").exit_code == 0
    before = content(tmp_path / "c")
    for target in (tmp_path / "c", tmp_path / "c" / "node-1"):
        done = init(target, "--from-snapshot", left / "backup")
        assert done.exit_code == 1 and "is not empty" in done.stderr
    assert content(tmp_path / "c") == before


def test_a_full_disk_leaves_nothing(left: Path, tmp_path: Path) -> None:
    with full_disk(1000):
        done = init(tmp_path / "c", "--from-snapshot", left / "backup")
    assert done.exit_code == 1 and "File too large" in done.stderr, done.output
    assert not list((tmp_path / "c").iterdir())


@pytest.mark.parametrize("option", [("--windows", "always_open"), ("--from-store", ".")])
def test_contradicting_options_are_refused(left: Path, tmp_path: Path, option: tuple[str, str]) -> None:
    assert init(tmp_path / "c", "--from-snapshot", left / "backup", *option).exit_code == 2
    assert not (tmp_path / "c").exists()


def test_of_several_stopped_nodes_the_one_with_the_newest_entry_counts(left: Path, tmp_path: Path) -> None:
    (tmp_path / "behind").mkdir()
    with closing(RocksKeyValue.create(tmp_path / "behind" / "store")) as kv:
        write_log(kv, history().entries[:KEPT])
        create(kv)
    nodes = [tmp_path / "behind", shutil.copytree(left, tmp_path / "ahead")]
    assert restore.load_from_most_advanced_store(nodes, tmp_path / "new", history().chart).origin.index == LAST
