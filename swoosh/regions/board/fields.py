"""Defines the types of the fields that several inputs of the board have, and checks their form."""

from typing import Annotated

from msgspec import Meta

from swoosh import limits
from swoosh.hashing import is_commit, is_hex
from swoosh.inputs import Word
from swoosh.state import PRIORITY_LOWEST

TASK_ID_CHARS = frozenset("abcdefghijklmnopqrstuvwxyz0123456789-")
TASK_ID_CHARS_MAX = 64
BRANCH_CHARS_MAX = 200
NEEDED_TASKS_MAX = 64
"""Limits how many tasks a blocked attempt may name as new dependencies."""
LEASE_MS_MIN, LEASE_MS_MAX = 1_000, 24 * 3600 * 1000
SIGNATURE_DIGITS = 128

Amount = Annotated[int, Meta(ge=0, le=limits.INTEGER_MAX)]
Body = Annotated[str, Meta(max_length=limits.BRIEF_CHARS_MAX)]
Branch = Annotated[str, Meta(max_length=BRANCH_CHARS_MAX)]
Commits = Annotated[tuple[str, ...], Meta(max_length=limits.TARGET_COMMITS_KEPT)]
Dependencies = Annotated[tuple[str, ...], Meta(max_length=limits.DEPENDENCIES_MAX)]
Labels = Annotated[tuple[Word, ...], Meta(max_length=limits.LABELS_MAX)]
LeaseMs = Annotated[int, Meta(ge=LEASE_MS_MIN, le=LEASE_MS_MAX)]
OptionalWord = Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)]
Order = Annotated[int, Meta(ge=1, le=limits.INTEGER_MAX)]
Path = Annotated[str, Meta(min_length=1, max_length=limits.ADDRESS_CHARS_MAX)]
Paths = Annotated[tuple[Path, ...], Meta(max_length=limits.FILE_HINTS_MAX)]
Priority = Annotated[int, Meta(ge=0, le=PRIORITY_LOWEST)]
RequiredBranch = Annotated[str, Meta(min_length=1, max_length=BRANCH_CHARS_MAX)]
Source = Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)]


def check_task_ids(what: str, *ids: str) -> None:
    """Check that each of ``ids`` is a valid task id.

    Task ids are restricted because they also serve as names of branches and folders.

    Raises:
        ValueError: An id is invalid. The message names the first invalid id.
    """
    for text in ids:
        if not (0 < len(text) <= TASK_ID_CHARS_MAX and TASK_ID_CHARS.issuperset(text) and text.strip("-") == text):
            raise ValueError(
                f"{what}: expected 1 to {TASK_ID_CHARS_MAX} of a-z, 0-9 and inner hyphens, got {text[:80]!r}"
            )


def check_commit_hashes(what: str, *commits: str) -> None:
    """Check that each of ``commits`` is a full git commit hash.

    Raises:
        ValueError: A hash is invalid. The message names the first invalid hash.
    """
    for text in commits:
        if not is_commit(text):
            raise ValueError(f"{what}: expected the 40 or 64 lower-case hex digits of a commit, got {text[:80]!r}")


def check_signature_format(text: str) -> None:
    """Check that ``text`` is empty or has the form of a signature in hex digits. The signature is not verified.

    Raises:
        ValueError: The text has another form.
    """
    if text and not is_hex(text, SIGNATURE_DIGITS):
        raise ValueError(f"signature: expected {SIGNATURE_DIGITS} lower-case hex digits, or leave it out")
