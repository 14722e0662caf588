"""Reads the settings files of coding agents.

A missing or malformed file counts as empty, because the agent itself reports such a problem to the user.
"""

import os
from contextlib import suppress
from pathlib import Path

from cluster.agents.policy.lenient_json import LenientJson
from cluster.runtime.paths import is_file
from swoosh.text import parse_json, parse_toml

_SCRIPT_BYTES_MAX = 64 << 10


def read_settings_file(file: Path) -> LenientJson:
    """Parse a JSON or TOML file. Return an empty value if it is missing or malformed."""
    parse = parse_toml if file.suffix == ".toml" else parse_json
    try:
        return LenientJson(parse(file.read_text(encoding="utf-8-sig")))
    except OSError, ValueError:
        return LenientJson()


def parse_settings_argument(argument: str, folder: Path) -> LenientJson:
    """Parse the value of a flag that is either JSON, or the name of a file relative to ``folder``."""
    try:
        return LenientJson(parse_json(argument))
    except ValueError:
        return read_settings_file(folder / os.path.expanduser(argument))


def list_checkout_trust_paths(checkout: Path) -> list[str]:
    """Return the paths under which an agent may have recorded that it trusts a checkout.

    For a worktree, include its main repository.
    """
    link = checkout / ".git"
    git_folder = link.read_text(errors="replace").strip().removeprefix("gitdir: ") if is_file(link) else ""
    main, is_worktree, _ = git_folder.partition("/.git/worktrees/")
    return [str(checkout), *([str((checkout / main).resolve())] if is_worktree else [])]


def add_script_to_command(command: str, folder: Path) -> str:
    """Return a command followed by the text of each small file that it names, to show which programs it runs."""
    texts = [command]
    for word in command.split():
        with suppress(OSError, ValueError):
            file = folder / os.path.expandvars(os.path.expanduser(word.strip("'\"")))
            if is_file(file) and file.stat().st_size <= _SCRIPT_BYTES_MAX:
                texts.append(file.read_text())
    return "\n".join(texts)
