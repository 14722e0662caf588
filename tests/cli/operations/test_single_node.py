"""`swoosh serve` with only the variables of v1.0.0: it creates a node once, and never replaces a lost store."""

import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner

from cluster import config
from cluster.cli import main
from cluster.cli.operations import single_node
from cluster.cli.operations.single_node import CLUSTER_FOLDER_NAME, DRAFT_FOLDER_NAME, SingleNodeNotCreated
from cluster.config import Misconfigured, NodeConfig
from cluster.integrity import store_files
from cluster.runtime import exits
from cluster.runtime.clock import ManualClock
from cluster.runtime.exits import ExitCode
from cluster.runtime.randomness import SystemEntropy
from tests.helpers.node.terminal import swoosh


class Place:
    """Two directories, and the variables that name them."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.data = root / "wal"
        self.snapshots = root / "snapshots"
        self._monkeypatch = monkeypatch
        self.says(SWOOSH_LISTEN_ADDR=":8080", SWOOSH_WAL_DIR=str(self.data), SWOOSH_SNAPSHOT_DIR=str(self.snapshots))

    def says(self, **variables: str) -> None:
        for name, value in variables.items():
            self._monkeypatch.setenv(name, value)

    def start(self) -> NodeConfig:
        """As far as `serve` has a configuration."""
        return single_node.load_or_create_single_node_config(ManualClock(), SystemEntropy())


@pytest.fixture
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Place:
    monkeypatch.delenv("SWOOSH_INSECURE_SIGNERS", raising=False)
    return Place(tmp_path, monkeypatch)


def test_later_starts_use_the_files_of_the_first_one(place: Place) -> None:
    first = place.start()
    assert first.load_genesis().nodes == ("node-1",) and not first.load_genesis().insecure
    assert first.http == ("", 8080), "on every address, as Go has it"
    assert first.snapshots_path == place.snapshots
    assert store_files.diagnose_store(first).exit_code is None
    assert (place.data / CLUSTER_FOLDER_NAME / "keys" / "proposer.pem").exists()
    place.says(SWOOSH_LISTEN_ADDR="127.0.0.1:9000")
    again = place.start()
    assert (again.cluster_id, again.http) == (first.cluster_id, ("127.0.0.1", 9000))
    assert again.load_node_key() is not None and again.load_peer_credentials() is not None
    assert "made now" in first.notices[-1] and "as it was made" in again.notices[-1]


@pytest.mark.extended
def test_three_nodes_can_take_over_from_a_single_one(place: Place, tmp_path: Path) -> None:
    single = place.start()
    command = ["init", str(tmp_path / "three"), "--nodes", "3", "--from-store", str(single.data_dir)]
    done = CliRunner().invoke(main, command)
    assert done.exit_code == 0, done.output
    for node in ("node-1", "node-2", "node-3"):
        checked = swoosh("verify", tmp_path / "three" / node)
        assert checked.exit_code == 0, checked.output


def test_verify_says_in_a_sentence_that_a_store_is_unreadable(place: Place) -> None:
    made = place.start()
    (made.store_path / "CURRENT").write_bytes(b"")
    done = swoosh("verify", made.data_dir)
    assert done.exit_code == ExitCode.DAMAGED
    assert done.stderr.startswith(f"swoosh: {made.data_dir} is not verified: the store cannot be opened (")
    assert "swoosh salvage" in done.stderr


def test_the_first_start_makes_a_normal_cluster(place: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    made = place.start()
    for name in ("SWOOSH_LISTEN_ADDR", "SWOOSH_WAL_DIR", "SWOOSH_SNAPSHOT_DIR"):
        monkeypatch.delenv(name)
    by_file = config.load_config(place.data / CLUSTER_FOLDER_NAME / "node-1" / "swoosh.toml")
    assert (by_file.store_path, by_file.cluster_id) == (made.store_path, made.cluster_id)
    assert by_file.http == ("127.0.0.1", 8080), "nobody but this machine, unless it is asked for"


def test_relative_paths_start_at_the_working_directory(
    place: Place, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    place.says(SWOOSH_WAL_DIR="wal", SWOOSH_SNAPSHOT_DIR="wal/snapshots")
    (tmp_path / "wal" / "snapshots").mkdir(parents=True)
    (tmp_path / "wal" / "lost+found").mkdir()
    made = place.start()
    assert made.store_path == place.data / CLUSTER_FOLDER_NAME / "node-1" / "store"
    assert place.start().snapshots_path == place.data / "snapshots"


def test_an_interrupted_first_start_is_repeated(place: Place) -> None:
    (place.data / DRAFT_FOLDER_NAME / "keys").mkdir(parents=True)
    (place.data / DRAFT_FOLDER_NAME / "keys" / "admin.pem").write_text("half")
    made = place.start()
    assert store_files.diagnose_store(made).exit_code is None
    assert not (place.data / DRAFT_FOLDER_NAME).exists()


def test_a_lost_store_is_not_created_again(place: Place) -> None:
    made = place.start()
    shutil.rmtree(made.store_path)
    found = store_files.diagnose_store(place.start())
    assert found.exit_code is ExitCode.DAMAGED
    assert not made.store_path.exists()


def test_an_empty_volume_is_noticed(place: Place) -> None:
    made = place.start()
    shutil.rmtree(place.data)
    with pytest.raises(SingleNodeNotCreated, match=r"group-of-one is not there, but .*group-of-one\.id is"):
        place.start()
    assert not made.store_path.exists()


@pytest.mark.parametrize("left", ["wal/store/CURRENT", "snapshots/5200/manifest.json"])
def test_existing_files_are_kept_and_named(place: Place, tmp_path: Path, left: str) -> None:
    file = tmp_path / left
    file.parent.mkdir(parents=True)
    file.write_text("somebody's")
    with pytest.raises(SingleNodeNotCreated, match=file.parent.name):
        place.start()
    assert file.read_text() == "somebody's"
    assert not (place.data / CLUSTER_FOLDER_NAME).exists()


def test_a_directory_that_cannot_be_made_is_named(place: Place, tmp_path: Path) -> None:
    (tmp_path / "wal").write_text("a file")
    with pytest.raises(SingleNodeNotCreated, match=r"cannot be created: .*wal"):
        place.start()


def test_unsigned_proposals_need_an_insecure_cluster(place: Place) -> None:
    place.says(SWOOSH_INSECURE_SIGNERS="0")
    assert not place.start().load_genesis().insecure
    place.says(SWOOSH_INSECURE_SIGNERS="1")
    later = place.start()
    assert not later.load_genesis().insecure
    assert "made without it" in later.notices[-1]


def test_unsigned_proposals_are_accepted_if_the_first_start_allowed_them(place: Place) -> None:
    place.says(SWOOSH_INSECURE_SIGNERS="1")
    assert place.start().load_genesis().insecure
    assert not any("INSECURE" in notice for notice in place.start().notices)


@pytest.mark.parametrize(
    ("variables", "complaint"),
    [
        ({"SWOOSH_WAL_DIR": ""}, "SWOOSH_WAL_DIR not set: give --config"),
        ({"SWOOSH_WAL_DIR": "", "SWOOSH_SNAPSHOT_DIR": ""}, "SWOOSH_WAL_DIR, SWOOSH_SNAPSHOT_DIR not set"),
        ({"SWOOSH_LISTEN_ADDR": "8080"}, "expected host:port or :port, got '8080'"),
        ({"SWOOSH_INSECURE_SIGNERS": "yes"}, "SWOOSH_INSECURE_SIGNERS: expected 1 or 0, got 'yes'"),
    ],
)
def test_a_bad_setting_is_named_and_no_files_are_made(place: Place, variables: dict[str, str], complaint: str) -> None:
    place.says(**variables)
    with pytest.raises(Misconfigured, match=complaint):
        place.start()
    assert not place.data.exists()


def test_without_a_configuration_serve_says_what_it_needs(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("SWOOSH_LISTEN_ADDR", "SWOOSH_WAL_DIR", "SWOOSH_SNAPSHOT_DIR"):
        monkeypatch.delenv(name, raising=False)
    with exits.raise_instead_of_exiting():
        try:
            done = CliRunner().invoke(main, ["serve"], standalone_mode=False, catch_exceptions=False)
        except exits.FatalExit as stop:
            assert stop.code is ExitCode.MISCONFIGURED and "give --config FILE" in stop.reason
        else:
            pytest.fail(f"it ended with {done.exit_code}")


def test_a_single_node_cannot_rejoin(place: Place) -> None:
    done = swoosh("serve", "--rejoin")
    assert done.exit_code == 2 and "no cluster to rejoin" in done.output
    assert not place.data.exists()
