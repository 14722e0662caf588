"""If the admin's key lacks a role, the refusal names the key in the cluster's directory that has the role."""

from pathlib import Path

import pytest

from tests.cli.conftest import Operator, key_file


@pytest.mark.parametrize("command", ["close-project atlas --reason done --yes", "pause --project atlas"])
async def test_a_refusal_names_the_operators_key_if_there_is_one(
    operator: Operator, tmp_path: Path, command: str
) -> None:
    operator.node.begins("atlas")
    keys = tmp_path / "keys"
    keys.mkdir()
    admin = key_file(keys, "admin")
    alone = await operator.run(*command.split(), "--key", admin)
    assert "needs the role operator" in alone.stderr and "--key" not in alone.stderr

    suitable = key_file(keys, "operator")
    refused = await operator.run(*command.split(), "--key", admin)
    assert refused.exit_code == 1 and f"Repeat the command with --key {suitable}" in refused.stderr
    assert (await operator.run(*command.split(), "--key", suitable)).exit_code == 0
