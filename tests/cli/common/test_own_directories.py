"""The owner of a directory from `swoosh init` reads without naming a key, but only at that directory's addresses."""

from cluster.cli.common.own_directories import remember_directory
from cluster.config.node import UNMATCHABLE_READ_TOKENS
from cluster.directory.summary import ClusterSummary, NodeRow
from tests.cli.conftest import key_file
from tests.helpers.node.terminal import listening, typed
from tests.helpers.node.unreplicated_node import UnreplicatedNode


async def test_the_admins_key_is_found_for_the_listed_addresses_only(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    node = UnreplicatedNode(read_tokens=UNMATCHABLE_READ_TOKENS)
    node.begins("default")
    (tmp_path / "keys").mkdir()
    key_file(tmp_path / "keys", "admin")
    async with listening(node) as listed, listening(node) as other:
        summary = ClusterSummary(node.cluster_id, (NodeRow("n1", listed, "", ""),))
        (tmp_path / "cluster.json").write_bytes(summary.encode())
        assert (await typed("state", "--endpoint", listed)).exit_code == 1
        remember_directory(tmp_path, node.cluster_id)
        assert (await typed("state", "--endpoint", listed)).exit_code == 0
        assert (await typed("state", "--endpoint", other)).exit_code == 1
