"""Writes and parses the source of a project's content that names a commit of a git repository."""

from typing import NamedTuple

from swoosh.hashing import is_commit


class CommitSource(NamedTuple):
    """Identifies one commit of one repository.

    In a project's source set, it is written as ``git+<repository>@<commit>``.
    """

    repository: str
    commit: str

    def __str__(self) -> str:
        return f"git+{self.repository}@{self.commit}"

    @classmethod
    def parse(cls, text: str) -> CommitSource | None:
        """Parse text of the form ``git+<repository>@<commit>``. Return None if the text has any other form."""
        repository, at, commit = text.removeprefix("git+").rpartition("@")
        if not text.startswith("git+") or not at or not is_commit(commit):
            return None
        return cls(repository, commit)
