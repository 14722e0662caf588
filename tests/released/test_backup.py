"""A backup that a release wrote becomes a cluster with its whole state, and with the earlier states that it holds."""

from contextlib import closing
from pathlib import Path

import pytest
from click.testing import CliRunner

from cluster import config
from cluster.cli import main
from cluster.storage import backup
from cluster.storage.history import History
from cluster.storage.kv import RocksKeyValue
from cluster.storage.store import Store
from swoosh import wal

HERE = Path(__file__).parent
ANSWERED = {
    "backup-1.tar.gz": {
        4: "sha256-7bb82abbaf51d8e764de596d86a9d100a66f219fb963483d798482dc92a6beea",
        8: "sha256-292a28b7583c82bd17147817cb18d03a9fdf1e92b4eb52056e7ce62347513c44",
    },
    "backup-1-history.tar.gz": {
        4: "sha256-4829fc12379c43cea906954cab3cc736bd2bf29dd53806b053d2fb0e762b3c27",
        8: "sha256-fb2ed855b40db5de8be0bf32fddfa5668cc7a43633b606aca5a4dacf02877029",
    },
}
"""The state of the project atlas after some entries, as the node answered then."""


@pytest.mark.parametrize("name", ANSWERED)
def test_a_backup_is_restored(tmp_path: Path, name: str) -> None:
    contents = backup.verify_backup(HERE / name)
    done = CliRunner().invoke(main, ["init", str(tmp_path / "c"), "--from-snapshot", str(HERE / name), "--nodes", "1"])
    assert done.exit_code == 0, done.output
    settings = config.load_config(tmp_path / "c" / "node-1" / "swoosh.toml", {})
    with closing(RocksKeyValue.open(settings.store_path)) as kv:
        records = [wal.decode_wal_record(data) for data in Store(kv).wal("atlas", 1, 100)]
    assert ANSWERED[name].items() <= {record.index: record.state_post_hash for record in records}.items()
    kept = [(part.begin, part.end_position.index) for part in History(settings.history_path).list_parts()[:-1]]
    assert kept == (
        [(contents.oldest_log_position, contents.offer.manifest.last_applied_index)]
        if contents.oldest_log_position
        else []
    )
