"""Keeps tests and the programs of ``chaos`` away from the files and settings of the user who runs them.

They get an empty home, and only those variables that find programs and install packages. So they see neither the user's
clusters, keys and logins, nor settings of git or SWOOSH, nor a running `swoosh dev`.
"""

import atexit
import json
import os
import re
import shutil
import tempfile
from pathlib import Path

from cluster.runtime.children import PACKAGE_ROOT
from cluster.runtime.user import get_user_home_folder

_REAL_HOME_VARIABLE = "CHAOS_REAL_HOME"
"""This variable is set for child processes, which share the scratch home of their parent."""
REAL_HOME = Path(os.environ.get(_REAL_HOME_VARIABLE) or get_user_home_folder())
TEST_TOOLS = REAL_HOME / ".cache" / "swoosh-test-tools"
"""`make test-tools` installs programs here."""

_KEPT_VARIABLES = re.compile(
    r"""
    PATH | (DY)?LD_\w+ | TMPDIR | USER | LOGNAME | TERM | LANG | LC_\w+ | CI
    | CHAOS_\w+ | REWRITE | SEED | HYPOTHESIS_\w+ | COVERAGE_\w+ | PYTEST_XDIST_\w+  # options of a run
    | PYTHON(HOME|PATH|HASHSEED|UNBUFFERED|DEVMODE|UTF8) | GIT_EXEC_PATH | GOROOT | JAVA_HOME  # toolchains
    | (PYENV|ASDF|MISE|VOLTA|RUSTUP|COREPACK|NIX)_\w+
    | (PIP|UV|NPM_CONFIG)_\w+ | (HTTPS|NO)_PROXY | SSL_CERT_(FILE|DIR) | \w+_CA_(BUNDLE|CERTS)  # package indexes
    """,
    re.VERBOSE | re.IGNORECASE,
)
_LINKED_PATHS = (
    *(".pyenv", ".rustup", ".asdf", ".tool-versions", ".volta", ".config/mise", ".local/share/mise"),
    *(".config/pip", ".config/uv", ".npmrc", ".cache/uv", ".cache/go-build"),
)
"""Lists what programs need from the real home to start at all, and to install and build packages."""


def become_scratch_user() -> None:
    """Replace the environment of this process, unless a parent has done so. The home is removed at the exit."""
    if _REAL_HOME_VARIABLE in os.environ:
        return
    home = Path(tempfile.mkdtemp(prefix="swoosh-home-"))
    atexit.register(shutil.rmtree, home, ignore_errors=True)
    for name in _LINKED_PATHS:
        if os.access(REAL_HOME / name, os.R_OK):
            (home / name).parent.mkdir(parents=True, exist_ok=True)
            (home / name).symlink_to(REAL_HOME / name)
    # In a container, the source often belongs to another user.
    (home / ".gitconfig").write_text(f"[safe]\ndirectory = {json.dumps(str(PACKAGE_ROOT), ensure_ascii=False)}\n")
    for name in [name for name in os.environ if not _KEPT_VARIABLES.fullmatch(name)]:
        del os.environ[name]
    os.environ |= {"HOME": str(home), _REAL_HOME_VARIABLE: str(REAL_HOME), "GIT_CONFIG_NOSYSTEM": "1"}
    # Scripted agents signal through files outside their workspaces, and the fast tests have no bubblewrap.
    os.environ["SWOOSH_SANDBOX"] = "off"
    for name in ("no_proxy", "NO_PROXY") if {"https_proxy", "HTTPS_PROXY"} & os.environ.keys() else ():
        os.environ[name] = f"localhost,127.0.0.1,::1,{os.environ.get(name, '')}".rstrip(",")
