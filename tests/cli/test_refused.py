"""Commands that are refused before a node is asked, each with its exit code and the reason."""

from pathlib import Path

import pytest

from cluster.security.secret_files import write_private_file
from swoosh.client import Key
from tests.helpers.node.terminal import swoosh

REFUSED: list[tuple[str, int, str]] = [
    ("shim --listen 8090", 2, "expected HOST:PORT"),
    ("shim --listen 127.0.0.1:http", 2, "expected HOST:PORT"),
    ("shim --endpoint node-1:81010", 2, "expected http://HOST:PORT"),
    ("shim --endpoint http://node-1:8101/?a=b", 2, "expected http://HOST:PORT"),
    ("shim --timeout 1", 2, "x>=2.0"),
    ("serve --config absent.toml", 2, "absent.toml"),
    ("member add node-4", 1, "swoosh member change"),
    ("member remove node-4", 1, "swoosh member change"),
    ("snapshot restore --node node-1", 1, "swoosh serve --rejoin"),
    ("propose T --key text", 2, "not an unencrypted PKCS #8 private key"),
    (f"scan . --report {'0' * 64}", 2, "--key"),
    ("worker ingest --repository https://token@example.org/a.git --key key.pem", 2, "the URL carries credentials"),
    ("worker ingest --repository ext::touch --key key.pem", 2, "not offered"),
    ('worker run --pins {} --terms {"claims":1} --key key.pem', 2, "known are plan_beats"),
    ("worker run --pins [] --key key.pem", 2, "expected a JSON object"),
]


@pytest.mark.parametrize(("command", "code", "reason"), REFUSED, ids=[command for command, _, _ in REFUSED])
def test_a_command_that_cannot_work_says_why(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str, code: int, reason: str
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "text").write_text("hello")
    write_private_file(tmp_path / "key.pem", Key.generate().pem())
    done = swoosh(*command.split())
    assert done.exit_code == code and reason in done.output
