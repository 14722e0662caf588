"""A file that cannot be read is not a missing one, on any version of Python."""

from functools import partial

import pytest

from cluster.runtime.paths import exists, glob, is_dir, is_file, is_symlink
from tests.helpers.common.users import as_ordinary_user, closed_to_users, public_directory

QUESTIONS = (exists, is_file, is_dir, is_symlink)


@pytest.mark.parametrize(
    ("name", "holds"),
    [
        ("file", {exists, is_file}),
        (".", {exists, is_dir}),
        ("link", {exists, is_file, is_symlink}),
        ("broken", {is_symlink}),
        ("loop", {is_symlink}),
        ("missing", set()),
        ("file/below", set()),
        pytest.param("a\0b", set(), id="null"),
        pytest.param("a" * 300, set(), id="long"),
    ],
)
def test_each_kind_of_path(tmp_path, name, holds):
    (tmp_path / "file").touch()
    for link, target in {"link": "file", "broken": "missing", "loop": "loop"}.items():
        (tmp_path / link).symlink_to(target)
    assert {ask for ask in QUESTIONS if ask(tmp_path / name)} == holds


@pytest.mark.parametrize("pattern", ["*", "*/*.log", "a/*", "missing/*", "*/*/*"])
def test_glob_finds_what_pathlib_finds(tmp_path, pattern):
    (tmp_path / "a").mkdir()
    for name in ("a/1.log", "a/.2.log", "a/3.LOG", "b"):
        (tmp_path / name).touch()
    assert sorted(glob(tmp_path, pattern)) == sorted(tmp_path.glob(pattern))


@pytest.mark.parametrize("ask", [*QUESTIONS, partial(glob, pattern="*")])
def test_a_closed_directory_is_an_error(ask):
    with public_directory() as top, closed_to_users(top), as_ordinary_user(), pytest.raises(PermissionError):
        ask(top / "store")
