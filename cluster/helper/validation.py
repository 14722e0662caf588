"""Checks whether a fetched tree can become a version: valid names, no duplicates, and no links that leave the tree.

The content is not trusted. The checks do not rely on git either, since a repository may have been built by hand. They
have no side effects; faults appear in the reason of INGESTION_FAILED.
"""

import unicodedata
from collections import Counter
from collections.abc import Callable, Sequence

from cluster.helper.content import EXECUTABLE, FILE, SYMLINK, ContentTreeEntry

MAX_PATH_BYTES = 1_024
MAX_NAME_BYTES = 255
_MAX_PROBLEMS_SHOWN = 3
_LFS_POINTER_PREFIX = b"version https://git-lfs.github.com/spec/"
_MAX_LFS_POINTER_BYTES = 1_024
_LFS_POINTER_MESSAGE = "is a Git LFS pointer, not the file itself; commit the file without LFS"


def find_tree_problems(
    entries: Sequence[ContentTreeEntry], target_of: Callable[[ContentTreeEntry], bytes]
) -> dict[str, list[str]]:
    """Check the documents, names and links of a fetched tree, and return the problems of each check, keyed by the
    check's name. An empty list means that the check passed.

    Args:
        target_of: Returns a document's bytes, or a symbolic link's target as written in the tree.
    """
    links = [entry for entry in entries if entry.kind == SYMLINK]
    return {
        "documents": [
            f"{_format_path_for_log(e.path)} {_LFS_POINTER_MESSAGE}" for e in entries if _is_lfs_pointer(e, target_of)
        ]
        or _find_empty_tree_problem(entries),
        "names": [f"{_format_path_for_log(e.path)} {fault}" for e in entries if (fault := find_path_problem(e.path))]
        + _find_duplicate_paths(entries),
        "links": [
            f"{_format_path_for_log(e.path)} {fault}"
            for e in links
            if (fault := find_symlink_problem(e.path, target_of(e)))
        ],
    }


def _find_empty_tree_problem(entries: Sequence[ContentTreeEntry]) -> list[str]:
    return [] if entries else ["the tree is empty"]


def _is_lfs_pointer(entry: ContentTreeEntry, target_of: Callable[[ContentTreeEntry], bytes]) -> bool:
    """Return whether the entry is only a Git LFS pointer to a file that is stored elsewhere."""
    may_be = entry.kind in (FILE, EXECUTABLE) and 0 < entry.size <= _MAX_LFS_POINTER_BYTES
    return may_be and target_of(entry).startswith(_LFS_POINTER_PREFIX)


def summarize_problems(found: dict[str, list[str]]) -> str | None:
    """Join the first few problems from `find_tree_problems` into one message. Return None if there are no problems."""
    listed = [fault for check in found.values() for fault in check]
    more = f"; and {len(listed) - _MAX_PROBLEMS_SHOWN} more" if len(listed) > _MAX_PROBLEMS_SHOWN else ""
    return "; ".join(listed[:_MAX_PROBLEMS_SHOWN]) + more if listed else None


def find_path_problem(path: bytes) -> str | None:
    """Return the reason why a path is not acceptable, or None if it is."""
    try:
        text = path.decode("utf-8")
    except UnicodeDecodeError:
        return "is not UTF-8"
    parts = text.split("/")
    if len(path) > MAX_PATH_BYTES or any(len(part.encode()) > MAX_NAME_BYTES for part in parts):
        return f"is too long: at most {MAX_PATH_BYTES} bytes, {MAX_NAME_BYTES} in each part"
    if any(part in ("", ".", "..") for part in parts):
        return "has an empty part, . or .."
    if any(unicodedata.category(character) == "Cc" for character in text) or "\\" in text:
        return "has a control character or a backslash"
    if any(_may_be_treated_as_dot_git(part) for part in parts):
        return "is git's own directory on some file systems"
    return None


def find_symlink_problem(path: bytes, target: bytes) -> str | None:
    """Return why the symbolic link at ``path`` might point outside the tree. Return None if the link is acceptable.

    The link's ``target`` may have ``..`` only at its beginning, where it is enough to count how many directories it
    goes up. A later ``..`` could lead anywhere, because the name before it may itself be a link.
    """
    parts = target.split(b"/")
    climbs = next((place for place, part in enumerate(parts) if part != b".."), len(parts))
    if not target or target.startswith(b"/") or b".." in parts[climbs:] or climbs > path.count(b"/"):
        return f"is a link that may leave the tree, to {_format_path_for_log(target)}"
    return None


def _find_duplicate_paths(entries: Sequence[ContentTreeEntry]) -> list[str]:
    """Report the paths that appear twice, or both as a file and as a directory."""
    counts = Counter(entry.path for entry in entries)
    parents = {path[:at] for path in counts for at in range(len(path)) if path[at : at + 1] == b"/"}
    clashes = {path for path, count in counts.items() if count > 1} | (counts.keys() & parents)
    return [f"{_format_path_for_log(path)} appears twice" for path in sorted(clashes)]


def _may_be_treated_as_dot_git(part: str) -> bool:
    """Return whether some file system treats the name as ``.git``, by ignoring case, invisible characters or
    trailing dots.
    """
    visible = "".join(c for c in part if unicodedata.category(c) != "Cf").casefold().split(":")[0].rstrip(". ")
    return visible in (".git", "git~1")


def _format_path_for_log(path: bytes) -> str:
    """Convert a path to escaped and shortened text for a log."""
    text = path[:80].decode("utf-8", "backslashreplace")
    return repr(unicodedata.normalize("NFC", text)) if text.isprintable() else ascii(text)
