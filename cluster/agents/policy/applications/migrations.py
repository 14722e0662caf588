"""Recognizes database migrations by their paths, and finds those that were written without knowing of each other.

Migrations of one folder form a sequence. Git merges two new ones without a conflict, and tests seldom run them, but the
tool then refuses them, or applies them in another order than on a database that already has one.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from posixpath import basename, splitext

from cluster.common.text import format_path_list

_MIGRATION_PATH_PATTERN = re.compile(
    r"(?i)((?:.*/)?(?:alembic|[\w-]*migrations?)[\w-]*/(?:[\w-]+/)?versions)/(?:.*/)?(?!__init__)[^/]+\.py"
    r"|((?:.*/)?(?:(?:\w+[_.-])?migrat(?:ions?|e)|drizzle|db/changelog)(?:/[a-z_-]+\d?)?)/"
    r"(?:v|m|version|migration)?_?\d[^/]*(?:/[^/]+)?\.(?:sql|py|rb|php|[cm]?[jt]s|exs|go|rs|cs|java|kt|xml|ya?ml)"
)
_OTHER_FOLDERS = {"test", "tests", "testdata", "fixtures", "spec", "__tests__", "docs", "node_modules"}
_SEQUENCE_NUMBER_PATTERN = re.compile(r"(?i)v?(\d+(?:[._-]\d+)*)[_.-]")
_ALEMBIC_FIELD_PATTERN = re.compile(r"""(?m)^(revision|down_revision)\b[^=\n]*= *["']?([\w-]+)""")


@dataclass(frozen=True, slots=True)
class MigrationConflict:
    """Lists the migrations that some work adds, and those that ``others`` have added to the same folders meanwhile."""

    own: tuple[str, ...]
    others: tuple[str, ...]

    @property
    def files(self) -> tuple[str, ...]:
        """Return the migrations of both sides."""
        return (*self.own, *self.others)


def find_migration_folder(path: str) -> str | None:
    """Return the folder to whose sequence a migration belongs, or None if the file is no migration."""
    found = _MIGRATION_PATH_PATTERN.fullmatch(path)
    return found[1] or found[2] if found and _OTHER_FOLDERS.isdisjoint(path.split("/")) else None


def list_migration_folders(paths: Iterable[str]) -> set[str]:
    """Return the folders of the migrations among ``paths``."""
    return set(filter(None, map(find_migration_folder, paths)))


def find_migration_conflict(own: Collection[str], others: Collection[str]) -> MigrationConflict | None:
    """Return the conflict between two sides that have added these files, if both have added to one sequence."""
    if not (shared := list_migration_folders(own) & list_migration_folders(others)):
        return None
    return MigrationConflict(*(tuple(x for x in side if find_migration_folder(x) in shared) for side in (own, others)))


def list_migration_approval_requirements(own: Mapping[str, str], others: Mapping[str, str]) -> list[str]:
    """Return why a person must approve work if a migration still has the number or the parent of another's.

    Both arguments map paths to contents. A migration that names the other one, such as a merge, resolves that.
    """
    places = {_find_place(path, text) for path, text in own.items()} - {None}
    unresolved = []
    for path, text in others.items():
        name = dict(_ALEMBIC_FIELD_PATTERN.findall(text)).get("revision", splitext(basename(path))[0])
        is_named = any(re.search(rf"""["']{re.escape(name)}["']""", each) for each in own.values())
        if _find_place(path, text) in places and not is_named:
            unresolved.append(path)
    return (
        [f"its migration still has the same number or parent as {format_path_list(unresolved)}"] if unresolved else []
    )


def _find_place(path: str, text: str) -> tuple[str | None, str] | None:
    folder = find_migration_folder(path)
    if parent := dict(_ALEMBIC_FIELD_PATTERN.findall(text)).get("down_revision"):
        return folder, parent
    number = _SEQUENCE_NUMBER_PATTERN.match(path.removeprefix(f"{folder}/"))
    return (folder, number[1]) if number else None
