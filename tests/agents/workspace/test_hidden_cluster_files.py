"""The sandbox hides the secrets beside a cluster's key, in either layout, and nothing that comes and goes."""

import pytest

from cluster.agents.workspace.sandbox.credentials import _list_secret_paths_for_key_file
from tests.helpers.node.terminal import run_command


@pytest.mark.parametrize("options", [(), ("--for", "compose")])
def test_all_private_keys_are_hidden_and_no_pid_file(tmp_path, options):
    run_command("init", tmp_path, "--nodes", "1", *options)
    (tmp_path / "node-1.pid").write_text("7\n")
    hidden = set(_list_secret_paths_for_key_file(tmp_path / "keys" / "admin.pem"))
    visible = [path for path in tmp_path.rglob("*") if path.is_file() and hidden.isdisjoint((path, *path.parents))]
    assert tmp_path / "node-1.pid" in visible
    keys = [path for path in visible if path.suffix in (".pem", ".key", ".age")]
    assert {path.name for path in keys} <= {"callers.pem", "authority.pem"}, "only the certificates for callers"
    assert not [path for path in keys if b"PRIVATE KEY" in path.read_bytes()]
