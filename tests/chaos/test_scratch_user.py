"""Tests and the programs of `chaos` see nothing of the user who runs them."""

import json
import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from chaos.scratch_user import REAL_HOME

PROGRAM = """
import json, os, subprocess
from chaos.scratch_user import become_scratch_user
become_scratch_user()
print(json.dumps([dict(os.environ), subprocess.getoutput("git config --list; cat ~/.npmrc ~/.config/swoosh/*")]))
"""


@pytest.mark.slow
def test_only_the_settings_for_installing_packages_are_left(tmp_path):
    (tmp_path / ".config/swoosh").mkdir(parents=True)
    (tmp_path / ".config/swoosh/@dev.toml").write_text("belongs-to-ada")
    (tmp_path / ".gitconfig").write_text("[user]\nname = belongs-to-ada\n")
    (tmp_path / ".npmrc").write_text("mirror")
    names = ("SWOOSH_ENDPOINTS", "XDG_CONFIG_HOME", "GIT_DIR", "GITHUB_TOKEN", "DATABASE_URL", "PYTEST_ADDOPTS")
    kept = {"PATH": os.environ["PATH"], "PIP_INDEX_URL": "mirror"}
    user = dict.fromkeys(names, "belongs-to-ada") | kept | {"HOME": str(tmp_path)}
    output = subprocess.check_output([sys.executable, "-c", PROGRAM], env=user, text=True)
    variables, files = json.loads(output)
    assert "belongs-to-ada" not in output and "mirror" in files and kept.items() <= variables.items()
    assert not Path(variables["HOME"]).exists() and (tmp_path / ".npmrc").exists()


def test_this_run_is_kept_from_the_users_home_and_clusters():
    assert Path.cwd() == Path.home().resolve() != REAL_HOME
    with socket.socket() as caller, pytest.raises(ConnectionRefusedError, match="default endpoint"):
        caller.connect(("127.0.0.1", 8101))
