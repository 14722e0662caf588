"""Secret files are sealed for their recipients, in the standard format of `age`."""

import os
import subprocess
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster.security import secret_files
from cluster.security.secret_files import SecretError, SecretFileDecryptor, SecretString, write_private_file
from tests.helpers.needs import needs
from tests.helpers.standins.full_disk import full_disk

CANARY = b"canary-7f3a"
needs_age = needs("age")


class Home:
    """A node's directory: an identity, and one kept elsewhere."""

    def __init__(self, path: Path) -> None:
        self.path = path
        identity, self.recipient = secret_files.generate_age_identity()
        elsewhere, self.offline = secret_files.generate_age_identity()
        write_private_file(path / "age.key", identity)
        write_private_file(path / "offline.key", elsewhere)
        self.vault = SecretFileDecryptor(path / "age.key")
        self.kept = SecretFileDecryptor(path / "offline.key")

    def sealed(self, plain: bytes = CANARY, *recipients: str) -> Path:
        path = self.path / "token.age"
        path.write_bytes(secret_files.encrypt_for_recipients(plain, recipients or [self.recipient, self.offline]))
        return path


@pytest.fixture
def home(tmp_path: Path) -> Home:
    return Home(tmp_path)


def test_each_recipient_can_open_a_file_and_no_one_else_can(home: Home) -> None:
    path = home.sealed()
    assert home.vault.decrypt_file(path) == home.kept.decrypt_file(path) == CANARY
    assert CANARY not in path.read_bytes()
    home.sealed(CANARY, home.offline)
    with pytest.raises(SecretError, match="cannot be opened with the identity in"):
        home.vault.decrypt_file(path)


@given(plain=st.binary(max_size=2_000))
def test_a_sealed_text_is_opened_unchanged(tmp_path_factory: pytest.TempPathFactory, plain: bytes) -> None:
    home = Home(tmp_path_factory.mktemp("home"))
    assert home.vault.decrypt_file(home.sealed(plain)) == plain


@pytest.mark.parametrize(
    ("content", "complaint"),
    [
        (None, "No such file"),
        (CANARY, "is not encrypted.*swoosh keys seal"),
        (b"age-encryption.org/v1\ncanary-7f3a", "cannot be opened"),
        (b"-----BEGIN AGE ENCRYPTED FILE-----\ncanary-7f3a", "cannot be opened"),
    ],
)
def test_an_unreadable_file_is_named_and_not_quoted(home: Home, content: bytes | None, complaint: str) -> None:
    path = home.path / "token.age"
    if content is not None:
        path.write_bytes(content)
    with pytest.raises(SecretError, match=complaint) as refused:
        home.vault.decrypt_file(path)
    assert str(path) in str(refused.value) and CANARY.decode() not in str(refused.value)


@pytest.mark.parametrize(
    ("identity", "complaint"),
    [
        (b"", "holds 0 AGE identities"),
        (b"AGE-SECRET-KEY-1CANARY7F3A", "holds no AGE identity"),
        (b"AGE-SECRET-KEY-1A\nAGE-SECRET-KEY-1B", "holds 2 AGE identities"),
        (b"\xff", "holds no AGE identity"),
    ],
)
def test_an_invalid_identity_is_reported(home: Home, identity: bytes, complaint: str) -> None:
    path = home.sealed()
    (home.path / "age.key").write_bytes(identity)
    with pytest.raises(SecretError, match=complaint) as refused:
        home.vault.decrypt_file(path)
    assert "CANARY" not in str(refused.value)


def test_an_identity_file_that_others_can_read_is_refused(home: Home) -> None:
    path = home.sealed()
    (home.path / "age.key").chmod(0o640)
    with pytest.raises(SecretError, match="chmod 600"):
        home.vault.decrypt_file(path)


def test_an_identity_that_a_supervisor_mounted_may_be_read_by_the_group(
    home: Home, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Kubernetes mounts secrets as root's, readable by the group of the container's user."""
    path = home.sealed()
    owner = os.geteuid()
    monkeypatch.setattr(os, "geteuid", lambda: owner + 1)
    (home.path / "age.key").chmod(0o440)
    assert home.vault.decrypt_file(path) == CANARY
    (home.path / "age.key").chmod(0o444)
    with pytest.raises(SecretError, match="readable by others"):
        home.vault.decrypt_file(path)


def test_an_identity_can_be_read_repeatedly_from_a_descriptor(home: Home) -> None:
    path = home.sealed()
    with (home.path / "age.key").open() as file:
        os.unlink(home.path / "age.key")
        behind = SecretFileDecryptor(Path(f"/dev/fd/{file.fileno()}"))
        assert behind.decrypt_file(path) == behind.decrypt_file(path) == CANARY


def test_a_secret_that_finds_no_room_on_the_disk_leaves_no_file(tmp_path: Path) -> None:
    """An empty one would stand in the way once there is room again."""
    with full_disk(), pytest.raises(OSError, match="File too large"):
        write_private_file(tmp_path / "key.pem", bytes(200))
    write_private_file(tmp_path / "key.pem", CANARY)
    with pytest.raises(FileExistsError):
        write_private_file(tmp_path / "key.pem", CANARY)
    assert (tmp_path / "key.pem").read_bytes() == CANARY


def test_a_secret_is_not_shown_in_repr_or_str() -> None:
    secret = SecretString("canary-7f3a")
    assert f"Bearer {secret}" == "Bearer canary-7f3a"
    for shown in (repr(secret), repr([secret]), repr({"token": secret}), f"{secret!r}"):
        assert "canary" not in shown


def test_recipients_are_checked_before_anything_is_sealed(tmp_path: Path) -> None:
    for wrong in (["age1nobody"], ["AGE-SECRET-KEY-1X"], []):
        with pytest.raises(SecretError):
            secret_files.encrypt_for_recipients(CANARY, wrong)
    (tmp_path / "recipients.txt").write_text("# nobody yet\n\n")
    with pytest.raises(SecretError, match="names no recipient"):
        secret_files.read_recipients_file(tmp_path / "recipients.txt")


@needs_age
def test_age_can_open_files_sealed_by_swoosh(home: Home) -> None:
    command = ["age", "-d", "-i", str(home.path / "offline.key"), str(home.sealed())]
    assert subprocess.run(command, check=True, capture_output=True).stdout == CANARY


@needs_age
@pytest.mark.parametrize("armor", [[], ["-a"]], ids=["binary", "armored"])
def test_swoosh_can_open_files_sealed_by_age(home: Home, armor: list[str]) -> None:
    plain = home.path / "plain"
    listed = home.path / "recipients.txt"
    target = home.path / "by-age.age"
    plain.write_bytes(CANARY)
    listed.write_text(f"# this node\n{home.recipient}\n# offline\n{home.offline}\n")
    assert secret_files.read_recipients_file(listed) == [home.recipient, home.offline]
    subprocess.run(["age", *armor, "-R", listed, "-o", target, plain], check=True)
    assert home.vault.decrypt_file(target) == home.kept.decrypt_file(target) == CANARY


@needs_age
def test_an_identity_made_by_age_keygen_is_accepted(home: Home) -> None:
    subprocess.run(["age-keygen", "-o", home.path / "made.key"], check=True, capture_output=True)
    made = SecretFileDecryptor(home.path / "made.key")
    assert made.decrypt_file(home.sealed(CANARY, made.read_age_public_key())) == CANARY
