"""Provides a user who runs `swoosh up` with a scripted coding agent."""

import json
import os
import shlex
import signal
import sys
from contextlib import suppress

import pytest

from chaos.live import find_free_port, swoosh
from tests.helpers.common.gits import Repository
from tests.helpers.standins import scripted_claude
from tests.helpers.standins.scripted_claude import script

PLAN = "- [ ] Write the parser {#parser}\n- [ ] Describe it {#docs after=parser}\n"
SECONDS = 240


class User:
    """A person with a repository, a home folder, and `swoosh` and `claude` on their PATH."""

    def __init__(self, folder, start):
        self.atlas = Repository(folder / "atlas")
        self.bin = folder / "bin"
        self._start = start
        self.top = self.atlas.path
        self.home = folder / "home"
        self.home.mkdir()
        self.atlas.commit({"PLAN.md": PLAN, "Makefile": "test:\n\t@test -s PLAN.md\n"})
        self.atlas.git("config", "swoosh.writable", str(folder))  # for the files with which agents signal to a test
        scripted_claude.install(self.bin)
        script(self.bin / "swoosh", f'exec {shlex.quote(sys.executable)} -m cluster "$@"')
        self.variables = {
            "HOME": str(self.home),
            "SWOOSH_SANDBOX": "strict",
            "XDG_CACHE_HOME": str(self.home / ".cache"),
            "PATH": f"{self.bin}:{os.environ['PATH']}",
        }
        self.up = ("up", "--tasks", "PLAN.md", "--agent", "claude", "--port", find_free_port())

    def types(self, *words):
        return swoosh(*words, cwd=self.top, timeout=SECONDS, **self.variables)

    def starts(self, *words):
        return self._start(*words, cwd=self.top, **self.variables)

    def report(self):
        return json.loads(self.types("report", "-o", "json").stdout)

    def stored(self):
        return json.loads((self.top / ".git" / "swoosh" / "up.json").read_text())

    def merged_files(self):
        return set(self.atlas.git("ls-tree", "--name-only", "swoosh/merged").split())

    def pid(self):
        return int((self.top / ".git" / "swoosh" / "lock").read_text())


@pytest.fixture
def user(tmp_path, start):
    made = User(tmp_path, start)
    yield made
    with suppress(OSError, ValueError):
        pid = made.pid()  # of a run that a failed test has left in the background
        os.kill(pid, signal.SIGKILL)
