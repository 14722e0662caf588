"""Reads the settings that git applies in a repository, and writes settings as a configuration file.

Writing the file ourselves saves one git process for each setting.
"""

import os
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from cluster.git.command import Git

_CONFIG_VALUE_ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "\n": "\\n"})


@dataclass(frozen=True, slots=True)
class GitSetting:
    """One line of ``git config --list``.

    Attributes:
        key: section and name in lower case, with the subsection between them as it was written.
        value: None for a key without ``=``, which means true.
        scope: ``system``, ``global``, ``local`` or ``worktree``.
        file: where it is set.
    """

    key: str
    value: str | None
    scope: str = "local"
    file: Path | None = None


async def read_git_settings(git: Git) -> list[GitSetting]:
    """Return all settings from git's configuration files and their includes, in the order in which git reads them.

    If a key occurs several times, the last value applies.
    """
    fields = await git.read_nul_terminated_entries("config", "--list", "-z", "--show-scope", "--show-origin")
    settings = []
    for scope, origin, line in zip(fields[::3], fields[1::3], fields[2::3], strict=True):
        key, has_value, value = line.partition("\n")
        if origin.startswith("file:"):
            settings.append(
                GitSetting(key, value if has_value else None, scope, git.folder / origin.removeprefix("file:"))
            )
    return settings


def format_config_file(settings: Iterable[GitSetting]) -> bytes:
    """Return the content of a git configuration file with these settings."""
    lines = []
    last = ""
    for setting in settings:
        group, _, name = setting.key.rpartition(".")
        section, has_subsection, subsection = group.partition(".")
        if group != last:
            lines.append(
                f'[{section} "{subsection.translate(_CONFIG_VALUE_ESCAPES)}"]' if has_subsection else f"[{section}]"
            )
        lines.append(
            f"\t{name}" if setting.value is None else f'\t{name} = "{setting.value.translate(_CONFIG_VALUE_ESCAPES)}"'
        )
        last = group
    return os.fsencode("\n".join(lines) + "\n")
