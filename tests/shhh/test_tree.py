"""The scan of a content reads every file, in the same order on every machine, or gives no result."""

from pathlib import Path

import pytest

from cluster.shhh import tree
from cluster.shhh.policy import BUILT_IN
from cluster.shhh.scanner import Scanner
from tests.helpers.common.secrets import OPENAI
from tests.helpers.common.users import as_ordinary_user, closed_to_users, public_directory

SCANNER = Scanner(BUILT_IN)


def test_a_tree_is_read_without_the_git_directory_and_without_links(tmp_path: Path) -> None:
    for name in ("b/deep/x.py", "a.txt", ".git/config", ".env"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"\n{OPENAI}\n")
    (tmp_path / "data.bin").write_bytes(b"\xff\xfe\0" + OPENAI.encode() + b"\0")
    (tmp_path / "link").symlink_to(tmp_path / "a.txt")
    (tmp_path / "loop").symlink_to(tmp_path)
    found = [each.location for each in tree.scan(SCANNER, tmp_path)]
    assert found == [".env:2", "a.txt:2", "b/deep/x.py:2", "data.bin:1"]
    assert [each.location for each in tree.scan(SCANNER, tmp_path / "a.txt")] == ["a.txt:2"]


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "utf-8-sig", "cp1252"])
def test_a_secret_is_found_however_the_file_was_saved(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "notes.txt").write_bytes(f"Schl\u00fcssel\r\nkey: {OPENAI}\r\n".encode(encoding))
    assert [each.location for each in tree.scan(SCANNER, tmp_path)] == ["notes.txt:2"]


def test_a_folder_that_may_not_be_opened_does_not_count_as_clean() -> None:
    with public_directory() as root:
        (root / "closed").mkdir()
        denied = pytest.raises(tree.FileNotScannedError, match="closed: Permission denied")
        with closed_to_users(root / "closed"), as_ordinary_user(), denied:
            list(tree.scan(SCANNER, root))


def test_an_unread_file_does_not_count_as_clean(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "large").write_text("x" * 100)
    monkeypatch.setattr(tree, "FILE_BYTES_MAX", 99)
    with pytest.raises(tree.FileNotScannedError, match="large"):
        list(tree.scan(SCANNER, tmp_path))
