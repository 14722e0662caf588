"""Root gives a node's files to the node's user, and a closed file is named with its owner and the remedy."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster.security import owners
from cluster.security.secret_files import SecretError, SecretFileDecryptor
from tests.helpers.common.users import NOBODY, as_ordinary_user, give_all, public_directory
from tests.helpers.node.terminal import swoosh


@pytest.fixture
def home() -> Iterator[Path]:
    with public_directory() as directory:
        (directory / "node 1/store").mkdir(parents=True)
        (directory / "node 1/store/CURRENT").write_text("MANIFEST-1")
        yield directory / "node 1"


@pytest.mark.needs_root
def test_root_gives_only_its_own_files_to_the_owner_of_a_directory(home: Path) -> None:
    os.chown(home, NOBODY, NOBODY)
    (home / "others").write_text("")
    os.chown(home / "others", 12, 12)
    (home / "elsewhere").symlink_to("/etc/hostname")
    owners.chown_to_directory_owner([home / name for name in ("store", "others", "elsewhere", "missing")], home)
    found = {path.name: (path.lstat().st_uid, path.lstat().st_gid) for path in home.rglob("*")}
    mine = (NOBODY, NOBODY)
    assert found == {"store": mine, "CURRENT": mine, "elsewhere": mine, "others": (12, 12)}
    assert Path("/etc/hostname").stat().st_uid == 0


@pytest.mark.needs_root
def test_root_leaves_nothing_of_its_own_in_a_store_that_it_verifies(home: Path) -> None:
    cluster = home / "c"
    assert swoosh("init", cluster, "--nodes", "1").exit_code == 0
    give_all(cluster, NOBODY)
    verified = swoosh("verify", cluster / "node-1")
    assert verified.exit_code == 0, verified.output
    assert {path.stat().st_uid for path in cluster.rglob("*")} == {NOBODY}


@pytest.mark.needs_root
def test_a_file_of_root_is_named_with_the_command_that_opens_it(home: Path) -> None:
    closed = home / "store/CURRENT"
    closed.chmod(0o600)
    remedy = f"as root, run chown -R nobody:nogroup '{home}'"
    for owner_of_home in (0, NOBODY):
        os.chown(home, owner_of_home, owner_of_home)
        os.chown(home / "store", NOBODY, NOBODY)
        with as_ordinary_user():
            said = owners.explain_permission_error(home / "store", home)
        assert said == f"{closed} belongs to root, and nobody may not use it: {remedy}"


@pytest.mark.needs_root
def test_a_command_by_the_wrong_user_is_sent_to_the_right_one(home: Path) -> None:
    give_all(home, 1)
    with as_ordinary_user():
        assert owners.explain_permission_error(home / "store", home).endswith(
            f"run this as daemon, to whom {home} belongs"
        )
    home.parent.chmod(0o700)
    with as_ordinary_user():
        assert f"let nobody enter it, or move {home} elsewhere" in owners.explain_permission_error(home / "store", home)


def test_a_closed_file_of_the_same_user_needs_another_mode(home: Path) -> None:
    if os.geteuid() == 0:
        give_all(home, NOBODY)
    sealed = home / "node.key.age"
    with as_ordinary_user():
        sealed.write_bytes(b"")
        sealed.chmod(0)
        with pytest.raises(SecretError, match=f"{sealed}: Permission denied; .* chmod -R u.rwX '{home}'"):
            SecretFileDecryptor(home / "age.key").decrypt_file(sealed)
