"""Checks or builds a machine's installation of SWOOSH. The Python that the nodes should have runs this.

    release.py check RELEASE USER...    prints why the installation does not count, or nothing
    release.py build RELEASE USER...    installs the wheel and the constraints that are in RELEASE.source

An installation counts only if each USER can run it.
RELEASE is a link to a virtual environment beside it. A process uses the environment's own path, so a new environment
takes the place of a broken one without touching the files from which a node is running.
"""

from __future__ import annotations

import hashlib
import os
import pwd
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

PYTHON = Path(sys.executable).resolve()
"""Unlike the link `python3`, this does not become another version when the system is upgraded."""
PYTHON_DESCRIPTION = f"{PYTHON} {sys.version_info.major}.{sys.version_info.minor}"
CONTENTS_FILE = "contents"


def describe_contents(environment: Path) -> list[str]:
    """List the Python, and each file of ``environment`` with its hash. Compiled files come and go, and are left out."""
    lines = []
    for folder, folders, files in os.walk(environment):
        folders[:] = [name for name in folders if name != "__pycache__"]
        for path in (Path(folder, name) for name in files if name != CONTENTS_FILE):
            content = str(path.readlink()) if path.is_symlink() else hashlib.sha256(path.read_bytes()).hexdigest()
            lines.append(f"{path} {content}")
    return [PYTHON_DESCRIPTION, *sorted(lines)]


def try_start(environment: Path, **identity: Any) -> str | None:
    """Load all that a node loads, and return the error if that fails. ``identity`` names the user and its groups."""
    command = [f"{environment}/bin/swoosh", "serve", "--help"]
    try:
        # Like a service, it gets none of root's variables.
        done = subprocess.run(command, capture_output=True, text=True, check=False, cwd="/", env={}, **identity)
    except OSError as error:
        return str(error)
    if done.returncode:
        return done.stderr.strip()[-300:] or f"exit code {done.returncode}"
    return None


def find_start_problem(environment: Path, users: list[str]) -> str | None:
    """Say why the installation does not start, or why it does not for one of the ``users``."""
    if error := try_start(environment):
        return f"it does not start: {error}"
    for name in users:
        user = pwd.getpwnam(name)
        groups = os.getgrouplist(name, user.pw_gid)
        if error := try_start(environment, user=user.pw_uid, group=user.pw_gid, extra_groups=groups):
            return (
                f"the user {name} cannot run it: {error}. "
                f"Let all users read {environment.parent} and {PYTHON}, with the folders above them."
            )
    return None


def find_problem(release: Path, users: list[str]) -> str | None:
    """Say why the installation is not the described one, or does not run."""
    environment = release.resolve()
    try:
        built = (environment / CONTENTS_FILE).read_text().splitlines()
        present = describe_contents(environment)
    except (OSError, ValueError):
        return "this release is not installed"
    if built[:1] != present[:1]:
        return f"it was not built with {PYTHON_DESCRIPTION}"
    if changed := sorted(set(built) ^ set(present)):
        return f"{changed[0].rpartition(' ')[0]} has changed"
    return find_start_problem(environment, users)


def build(release: Path, users: list[str]) -> None:
    """Build a new environment. Only once it runs and is on the disk, make ``release`` lead to it."""
    os.umask(0o022)
    source = release.with_suffix(".source")
    (wheel,) = source.glob("*.whl")
    environment = Path(tempfile.mkdtemp(prefix=f"{release.name}-", dir=release.parent))
    environment.chmod(0o755)
    pip = [f"{environment}/bin/pip", "install", "--quiet", "--constraint", f"{source}/constraints.txt"]
    try:
        subprocess.run([PYTHON, "-m", "venv", environment], check=True)
        subprocess.run([*pip, f"{wheel}[otel]"], check=True)
        problem = find_start_problem(environment, users)
    except subprocess.CalledProcessError:
        problem = f"it cannot be built with {PYTHON_DESCRIPTION}"
    if problem:
        shutil.rmtree(environment)
        sys.exit(f"The new installation is not used, because {problem}")
    (environment / CONTENTS_FILE).write_text("\n".join(describe_contents(environment)))
    subprocess.run(["sync", "--file-system", environment], check=True)
    link = environment.with_suffix(".link")
    link.symlink_to(environment.name)
    link.replace(release)


if __name__ == "__main__":
    if sys.argv[1] == "build":
        build(Path(sys.argv[2]), sys.argv[3:])
    else:
        sys.stdout.write(find_problem(Path(sys.argv[2]), sys.argv[3:]) or "")
