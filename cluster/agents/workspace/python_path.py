"""Makes Python import a project's code from the workspace, and not from the user's checkout.

After `pip install -e .`, an environment imports the project from the checkout, wherever it is started. Tests in a
workspace would then pass or fail by the user's files. ``PYTHONPATH`` takes precedence over such an installation, and
python_startup/sitecustomize.py takes the checkout off the search path.
"""

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from cluster.runtime.user import get_user_home_folder

PYTHON_STARTUP_FOLDER = Path(__file__).with_name("python_startup")
_EDITABLE_HOOK_GLOBS = ("__editable__*_finder.py", "_editable_impl_*.py", "__editables_*.py")
"""Matches the import hooks that setuptools, hatch and pdm write where a plain folder on the search path is not
enough.
"""
_MAPPED_PATH_PATTERN = re.compile(r"""['"](/[^'"]+?)(?:/__init__\.py)?['"]""")
"""Matches the path of a package or module in an editable installation's import hook."""
_USUAL_VENV_NAMES = (".venv", "venv", "env")


def build_python_path_variables(checkout: Path, workspace: Path) -> dict[str, str]:
    """Return the environment variables that make Python import the project from ``workspace`` instead of ``checkout``.

    Return an empty dict if Python imports nothing from the checkout.
    """
    given = [
        each
        for each in os.environ.get("PYTHONPATH", "").split(os.pathsep)
        if each and each != str(PYTHON_STARTUP_FOLDER)
    ]
    installed = [
        folder
        for each in _list_python_environments(checkout, workspace)
        for folder in _list_editable_install_folders(each)
    ]
    real = (Path(os.path.realpath(each)) for each in (*given, *installed) if os.path.isabs(each))
    copies = [workspace / folder.relative_to(checkout) for folder in real if folder.is_relative_to(checkout)]
    if not copies:
        return {}
    folders = dict.fromkeys(
        [str(PYTHON_STARTUP_FOLDER), *(str(each) for each in copies if os.path.isdir(each)), *given]
    )
    return {"PYTHONPATH": os.pathsep.join(folders), "SWOOSH_CHECKOUT": str(checkout)}


def _list_python_environments(checkout: Path, workspace: Path) -> list[Path]:
    """Return the folders of the Python environments that a command in the workspace may use.

    The workspace is searched too, since ``.worktreeinclude`` may have copied the user's virtual environment there.
    """
    found = [top / name for top in (workspace, checkout) for name in _USUAL_VENV_NAMES]
    found += [Path(python).parent.parent for name in ("python3", "python") if (python := shutil.which(name))]
    found += [Path(os.environ[name]) for name in ("VIRTUAL_ENV", "CONDA_PREFIX") if os.environ.get(name)]
    pyenv = Path(os.environ.get("PYENV_ROOT") or get_user_home_folder() / ".pyenv")
    if pyenv in found:  # its programs only choose among these
        found += sorted(pyenv.glob("versions/*"))
    return list(dict.fromkeys([*found, get_user_home_folder() / ".local"]))


def _list_editable_install_folders(environment: Path) -> Iterator[str]:
    """Yield the folders from which a Python environment imports its editable installations.

    All lines of ``.pth`` files are yielded, so some results may not be paths.
    """
    for packages in environment.glob("lib/python*/site-packages"):
        for file in sorted(packages.glob("*.pth")):
            yield from _read_text_or_empty(file).splitlines()
        for file in sorted(each for pattern in _EDITABLE_HOOK_GLOBS for each in packages.glob(pattern)):
            lines = (
                line for line in _read_text_or_empty(file).splitlines() if line.startswith(("MAPPING", "F.map_module"))
            )
            yield from (os.path.dirname(path) for line in lines for path in _MAPPED_PATH_PATTERN.findall(line))


def _read_text_or_empty(file: Path) -> str:
    with suppress(OSError):
        return os.fsdecode(file.read_bytes())
    return ""
