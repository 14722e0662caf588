"""`swoosh keys`: sealing secrets, listing recipients, and rotation, which may be interrupted at any point."""

import os
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from cluster import config
from cluster.cli.operations import certs, keys
from cluster.directory import node_folder
from cluster.directory.per_node_creation import Plan, create
from cluster.runtime.clock import SystemClock
from cluster.runtime.randomness import SystemEntropy
from cluster.security.secret_files import SecretError, SecretFileDecryptor, generate_age_identity, read_recipients_file
from tests.helpers.common.users import NOBODY, give_all
from tests.helpers.standins.full_disk import sync_no_directories


@pytest.fixture
def home(tmp_path: Path) -> Path:
    create(tmp_path / "cluster", Plan(nodes=1), SystemClock(), SystemEntropy())
    return tmp_path / "cluster" / "node-1"


def swoosh_keys(*words: str | Path) -> Result:
    return CliRunner().invoke(keys.keys, [str(word) for word in words])


def works(home: Path) -> str:
    """The node's configuration opens all it needs; the principal it signs as."""
    settings = config.load_config(home / "swoosh.toml", {})
    assert settings.load_peer_credentials().key.startswith(b"-----BEGIN")
    return settings.load_node_key().principal


def test_a_new_node_has_no_unencrypted_secrets(home: Path) -> None:
    works(home)
    for path in home.iterdir():
        if path.is_file() and path.name != "age.key":
            assert b"PRIVATE KEY" not in path.read_bytes(), path


def test_the_offline_identity_opens_every_secret_of_every_node(home: Path) -> None:
    offline = SecretFileDecryptor(home.parent / "offline.key")
    assert {path.name for path in node_folder.list_encrypted_node_files(home)} == {"node.pem.age", "node.key.age"}
    for path in node_folder.list_encrypted_node_files(home):
        assert offline.decrypt_file(path).startswith(b"-----BEGIN PRIVATE KEY")


def test_recipients_are_listed_and_checked(home: Path) -> None:
    own = SecretFileDecryptor(home / "age.key").read_age_public_key()
    shown = swoosh_keys("recipients", home, "-o", "json")
    assert shown.exit_code == 0 and own in shown.stdout and "node.pem.age" in shown.stdout
    (home / "recipients.txt").write_text(SecretFileDecryptor(home.parent / "offline.key").read_age_public_key())
    assert swoosh_keys("recipients", home).exit_code != 0, "this node is not among them"


def test_a_file_is_sealed_next_to_the_original_without_overwriting(home: Path) -> None:
    (home / "tokens").write_text("canary-7f3a")
    assert swoosh_keys("seal", home / "tokens").exit_code == 0
    assert SecretFileDecryptor(home / "age.key").decrypt_text_file(home / "tokens.age") == "canary-7f3a"
    again = swoosh_keys("seal", home / "tokens")
    assert again.exit_code != 0 and "canary" not in again.output


def test_sealing_for_a_whole_cluster_without_a_platform_says_to_name_each_node(home: Path) -> None:
    (home / "tokens").write_text("canary-7f3a")
    done = swoosh_keys("seal", home / "tokens", "--into", home.parent)
    assert done.exit_code == 1 and "once for each node" in done.stderr


def test_a_rotation_changes_the_recipients_and_not_the_secrets(home: Path) -> None:
    before = works(home)
    old = (home / "age.key").read_bytes()
    assert swoosh_keys("rotate", home).exit_code == 0
    assert works(home) == before
    (home / "old.key").write_bytes(old)
    (home / "old.key").chmod(0o600)
    for path in node_folder.list_encrypted_node_files(home):
        with pytest.raises(SecretError):
            SecretFileDecryptor(home / "old.key").decrypt_file(path)
        SecretFileDecryptor(home.parent / "offline.key").decrypt_file(path)
    assert (
        read_recipients_file(home / "recipients.txt")[0] == SecretFileDecryptor(home / "age.key").read_age_public_key()
    )
    assert swoosh_keys("recipients", home).exit_code == 0


def test_a_rotation_keeps_every_other_recipient(home: Path) -> None:
    offline = SecretFileDecryptor(home.parent / "offline.key").read_age_public_key()
    _, spare = generate_age_identity()
    own = SecretFileDecryptor(home / "age.key").read_age_public_key()
    for listed, kept in (([offline, own, spare], [offline, spare]), ([offline], [offline])):
        (home / "recipients.txt").write_text("\n".join(listed))
        assert swoosh_keys("rotate", home).exit_code == 0
        assert read_recipients_file(home / "recipients.txt") == [
            SecretFileDecryptor(home / "age.key").read_age_public_key(),
            *kept,
        ]


def test_a_linked_file_is_replaced_where_it_lies(home: Path) -> None:
    safe = home.parent / "safe"
    safe.mkdir()
    for name in ("age.key", "node.crt"):
        (home / name).rename(safe / name)
        (home / name).symlink_to(safe / name)
    before = (safe / "node.crt").read_bytes()
    assert "systemctl restart swoosh@node-1" in swoosh_keys("rotate", home).output
    assert CliRunner().invoke(certs.certs, ["renew", str(home), "--authority", str(home.parent)]).exit_code == 0
    assert (home / "age.key").is_symlink() and (home / "node.crt").is_symlink()
    assert (safe / "node.crt").read_bytes() != before
    works(home)


def test_keys_may_be_where_directories_cannot_be_synced(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    sync_no_directories(monkeypatch)
    assert swoosh_keys("rotate", home).exit_code == 0
    works(home)


def test_a_rotation_seals_what_lies_elsewhere_too(home: Path) -> None:
    (home / "tls").mkdir()
    for name in ("ca.crt", "node.crt", "node.key.age"):
        (home / name).rename(home / "tls" / name)
    (home / "tokens").write_text("canary-7f3a")
    assert swoosh_keys("seal", home / "tokens").exit_code == 0
    (home / "tokens.age").rename(home.parent / "callers")
    text = (home / "swoosh.toml").read_text()
    for table, key in (("[http]", 'read_tokens = "../callers"'), ("[peer]", 'certificates = "tls"')):
        text = text.replace(table, f"{table}\n{key}")
    (home / "swoosh.toml").write_text(text)
    before = works(home)
    rotated = swoosh_keys("rotate", home)
    assert rotated.exit_code == 0 and f"If other nodes use {home.parent / 'callers'}, too" in rotated.output
    assert works(home) == before
    assert config.load_config(home / "swoosh.toml", {}).read_tokens == ("canary-7f3a",)


def test_a_node_with_a_copy_of_its_identity_must_be_restarted(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "needs no restart. One elsewhere needs the *.age files before" in swoosh_keys("rotate", home).output
    kept = (home / "age.key").rename(home.parent / "handed-over.key")
    monkeypatch.setenv("SWOOSH_IDENTITY", str(kept))
    assert "systemctl restart swoosh@node-1" in swoosh_keys("rotate", home).output


@pytest.mark.needs_root
def test_root_leaves_a_node_the_files_that_it_replaces_and_adds(home: Path) -> None:
    give_all(home, NOBODY)
    os.chown(home / "age.key", 0, 0)
    (home / "tokens").write_text("one")
    assert swoosh_keys("seal", home / "tokens").exit_code == 0
    assert swoosh_keys("rotate", home).exit_code == 0
    renewed = CliRunner().invoke(certs.certs, ["renew", str(home), "--authority", str(home.parent)])
    assert renewed.exit_code == 0, renewed.output
    of_root = {path.name for path in home.iterdir() if (path.stat().st_uid, path.stat().st_gid) != (NOBODY, NOBODY)}
    assert of_root == {"age.key", "tokens"}


def test_a_replaced_file_stays_readable_for_its_group(home: Path) -> None:
    (home / "node.pem.age").chmod(0o640)
    assert swoosh_keys("rotate", home).exit_code == 0
    modes = {path.name: path.stat().st_mode & 0o777 for path in home.iterdir()}
    assert (modes["node.pem.age"], modes["node.key.age"], modes["age.key"]) == (0o640, 0o600, 0o600)


@pytest.mark.parametrize("step", range(6))
def test_a_node_starts_after_an_interrupted_rotation(home: Path, step: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Two secrets sealed for both, the identity, two secrets for the new one alone, the list: six writes."""
    before = works(home)
    write = node_folder.replace_file_keeping_owner
    left = step
    offline = SecretFileDecryptor(home.parent / "offline.key").read_age_public_key()

    def broken_off(path: Path, data: bytes) -> None:
        nonlocal left
        if left == 0:
            raise OSError("the power went")
        left -= 1
        write(path, data)

    monkeypatch.setattr(node_folder, "replace_file_keeping_owner", broken_off)
    assert swoosh_keys("rotate", home).exit_code != 0
    assert works(home) == before
    monkeypatch.setattr(node_folder, "replace_file_keeping_owner", write)
    assert swoosh_keys("rotate", home).exit_code == 0
    assert works(home) == before
    assert read_recipients_file(home / "recipients.txt") == [
        SecretFileDecryptor(home / "age.key").read_age_public_key(),
        offline,
    ]


def test_an_identity_is_made_with_a_separate_option(tmp_path: Path) -> None:
    made = swoosh_keys("new", tmp_path / "spare.key", "--age", "-o", "json")
    assert SecretFileDecryptor(tmp_path / "spare.key").read_age_public_key() in made.stdout
    assert swoosh_keys("new", tmp_path / "spare.key", "--age").exit_code != 0
