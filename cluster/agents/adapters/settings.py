"""Reads the settings files of coding agents. A missing or malformed one is empty: the agent itself complains of it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from swoosh.text import parse_json, parse_toml


@dataclass(frozen=True, slots=True)
class Settings:
    """A file of JSON or TOML, or a member of one, which may be missing or of any type."""

    value: object = None

    @classmethod
    def read(cls, file: Path) -> Settings:
        """The whole file."""
        try:
            return cls((parse_toml if file.suffix == ".toml" else parse_json)(file.read_text(encoding="utf-8-sig")))
        except (OSError, ValueError):
            return cls()

    def __getitem__(self, key: str) -> Settings:
        return Settings(self.table.get(key))

    def __bool__(self) -> bool:
        return bool(self.value)

    @property
    def table(self) -> Mapping[str, object]:
        """Its members."""
        return self.value if isinstance(self.value, dict) else {}

    @property
    def text(self) -> str | None:
        """Its value, if that is a string."""
        return self.value if isinstance(self.value, str) else None

    @property
    def texts(self) -> list[str]:
        """The strings in it, if it is a list."""
        return [each for each in self.value if isinstance(each, str)] if isinstance(self.value, list) else []


def project_names(checkout: Path) -> list[str]:
    """The paths under which an agent may have noted that it trusts a checkout. A worktree counts as its repository."""
    link = checkout / ".git"
    git_folder = link.read_text(errors="replace").strip().removeprefix("gitdir: ") if link.is_file() else ""
    main, is_worktree, _ = git_folder.partition("/.git/worktrees/")
    return [str(checkout), *([str((checkout / main).resolve())] if is_worktree else [])]
