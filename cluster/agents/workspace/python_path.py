"""Makes Python import a project's code from the workspace, and not from the user's checkout.

After `pip install -e .`, a virtual environment imports the project from the checkout, wherever it is started. Tests in
a workspace would then pass or fail by the user's files. ``PYTHONPATH`` takes precedence over such an installation.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

_MAPPED = re.compile(r"'(/[^']+)'")
"""The path of a package in the import hook that setuptools writes for a project without a ``src`` folder."""


def python_path(checkout: Path, workspace: Path) -> dict[str, str]:
    """``PYTHONPATH`` for a workspace; nothing if Python imports nothing from the checkout."""
    given = [each for each in os.environ.get("PYTHONPATH", "").split(os.pathsep) if each]
    environments = [workspace / ".venv", workspace / "venv"]  # .worktreeinclude may have copied the user's
    if python := shutil.which("python3"):
        environments += [Path(python).parent.parent, Path.home() / ".local"]
    installed = [folder for each in environments for folder in _editable_folders(each)]
    own = []
    for folder in (Path(os.path.realpath(each)) for each in (*given, *installed) if os.path.isabs(each)):
        if folder.is_relative_to(checkout) and os.path.isdir(copy := workspace / folder.relative_to(checkout)):
            own.append(str(copy))
    return {"PYTHONPATH": os.pathsep.join(dict.fromkeys([*own, *given]))} if own else {}


def _editable_folders(environment: Path) -> Iterator[str]:
    """The folders from which a Python environment imports its editable installations, among other lines of text."""
    for packages in environment.glob("lib/python*/site-packages"):
        for file in sorted([*packages.glob("*.pth"), *packages.glob("__editable__*_finder.py")]):
            with suppress(OSError):
                for line in os.fsdecode(file.read_bytes()).splitlines():
                    yield from map(os.path.dirname, _MAPPED.findall(line)) if line.startswith("MAPPING") else [line]
