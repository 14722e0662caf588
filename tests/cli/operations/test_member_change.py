"""The files and arguments of `swoosh member change`. tests/system/test_member_change.py runs it on real nodes."""

import re

import pytest
from click.testing import CliRunner

from cluster import config
from cluster.cli.operations.member_change import change
from cluster.config.editing import set_toml_keys
from cluster.directory.opening import open_directory
from cluster.directory.per_node_creation import Plan, create
from cluster.integrity import store_files
from cluster.runtime.clock import SystemClock
from cluster.runtime.randomness import SystemEntropy
from cluster.security import secret_files
from swoosh.client import Key

HTTP = ("new.example", 8080)
MEMBERS = {"node-1": ("old.example", 8180), "new": ("new.example", 8180)}


@pytest.fixture
def files(tmp_path):
    create(tmp_path / "c", Plan(1), SystemClock(), SystemEntropy())
    return open_directory(tmp_path / "c")


def test_a_new_node_shares_the_secrets_of_a_member_but_no_key(files):
    old = files.path / "node-1"
    key = Key.generate()
    (old / "tokens.age").write_bytes(
        secret_files.encrypt_for_recipients(b"reader", secret_files.read_recipients_file(old / "recipients.txt"))
    )
    file = files.get_config_path("node-1")
    file.write_text(set_toml_keys(file.read_text(), "http", {"read_tokens": "tokens.age"}))
    files.create_node_directory("new", HTTP, key, like="node-1", members=MEMBERS)
    made = config.load_config(files.get_config_path("new"), {})
    assert (made.read_tokens, made.members, made.file.http.listen) == (("reader",), MEMBERS, ":8080")
    assert store_files.diagnose_store(made).rejoining and files.read_new_node_public_key("new", HTTP) == key.principal
    assert files.list_shared_secret_config_keys("new") == ["http.read_tokens"]
    assert secret_files.SecretFileDecryptor(files.path / "offline.key").decrypt_file(made.key_path) == key.pem()
    with pytest.raises(secret_files.SecretError):
        secret_files.SecretFileDecryptor(old / "age.key").decrypt_file(made.key_path)


def test_a_node_that_cannot_be_made_leaves_nothing(files):
    (files.path / "ca.key").unlink()
    with pytest.raises(config.Misconfigured, match="needs a certificate"):
        files.create_node_directory("new", HTTP, Key.generate(), like="node-1", members=MEMBERS)
    assert not list(files.path.glob("*new*"))


@pytest.mark.parametrize(
    "text",
    [
        'http = {listen = ":1"}  # ours\n',
        'http.listen = ":1"  # ours\n',
        '[http]\nlisten = [\n  ":1",\n]\n# ours\n',
    ],
)
def test_a_key_is_changed_however_it_is_written(text):
    assert set_toml_keys(text, "http", {"listen": ":2"}) == re.sub(r'\[\n.*\n\]|":1"', '":2"', text)


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("", "name the next members"),
        ("a b", "1, 3 or 5"),
        ("a a b", "named twice"),
        ("../a=host:1", "with a name of"),
        ("a", "no valid cluster.json"),
    ],
)
def test_wrong_arguments_are_refused_before_any_node_is_asked(tmp_path, words, said):
    result = CliRunner().invoke(change, [str(tmp_path), *words.split()])
    assert result.exit_code and said in result.output


def test_a_new_node_needs_two_valid_ports(files):
    result = CliRunner().invoke(change, [str(files.path), "a=host:65500"])
    assert result.exit_code and "valid ports" in result.output
