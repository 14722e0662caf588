"""A person's machine with a clone of a repository at a forge, and `swoosh` and a scripted `claude` on its PATH."""

import json
import os
import shlex
import signal
import subprocess
import sys
import time
from contextlib import suppress

import pytest

from chaos.live import BackgroundProgram
from cluster.agents.forges.registry import TOKEN_VARIABLES
from tests.helpers.standins import scripted_claude

SECONDS = 200


class Machine:
    """`top` is where the clone is or will be. Nothing of the tester's own logins is there."""

    def __init__(self, folder, start, **agent):
        self.folder = folder
        self.home = folder / "home"
        self.top = folder / "atlas"
        self._start = start
        self.home.mkdir(parents=True)
        (self.home / ".gitconfig").write_text(f"[user]\nname = {folder.name}\nemail = {folder.name}@example.invalid\n")
        scripted_claude.install(folder / "bin", **agent)
        scripted_claude.script(folder / "bin" / "swoosh", f'exec {shlex.quote(sys.executable)} -m cluster "$@"')
        self.variables = {
            **dict.fromkeys((*TOKEN_VARIABLES, "GITEA_HOST", "FORGEJO_HOST", "GIT_ASKPASS"), ""),
            "HOME": str(self.home),
            "XDG_CACHE_HOME": str(self.home / ".cache"),
            "XDG_CONFIG_HOME": str(self.home / ".config"),
            "GIT_CONFIG_NOSYSTEM": "1",
            "PATH": f"{folder / 'bin'}:{os.environ['PATH']}",
            "NO_PROXY": "*",
            "no_proxy": "*",
            "COLUMNS": "1000",
        }
        self._programs = []

    def clone(self, remote, login=None):
        """A clone of `remote`. It is fetched from `login`, an address with credentials, which git does not keep."""
        self.sh(f"git clone -q {login or remote} atlas && git -C atlas remote set-url origin {remote}", self.folder)
        return self

    def store_login(self, login):
        """Give git credentials of its own: an address with user and password."""
        (self.home / ".git-credentials").write_text("/".join(login.split("/")[:3]) + "\n")
        self.sh("git config --global credential.helper store", self.home)

    def tries(self, line, folder=None, **variables):
        """Type a line that ends by itself, and may fail."""
        return subprocess.run(
            ["sh", "-c", line], cwd=folder or self.top, env=os.environ | self.variables | variables,
            stdin=subprocess.DEVNULL, capture_output=True, errors="replace", timeout=SECONDS, check=False,
        )  # fmt: skip

    def sh(self, line, folder=None, **variables):
        """What a line prints that succeeds."""
        done = self.tries(line, folder, **variables)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.strip()

    def starts(self, lines, folder=None, **variables):
        """Type lines in a terminal of their own. The program is that of the last one."""
        *before, last = lines.splitlines()
        log = self.folder / f"terminal-{len(self._programs)}.log"
        script = "\n".join([*before, f"exec {last}"])
        program = BackgroundProgram(
            log, "sh", "-ec", script, cwd=folder or self.top, variables=self.variables | variables
        )
        self._programs.append(self._start(program))
        return program

    def states(self):
        """{task: state}, as `swoosh up` has last stored them."""
        with suppress(OSError, ValueError):
            tasks = json.loads((self.top / ".git/swoosh/up.json").read_text())["tasks"]
            return {name: task["State"] for name, task in tasks.items()}
        return {}

    def log(self):
        """What all runs of `swoosh up` have said."""
        path = self.top / ".git/swoosh/up.log"
        return path.read_text() if path.exists() else ""

    def said(self):
        return "\n".join(f"--- {each.log}\n{each.read_log()}" for each in self._programs) or self.log()

    def close(self):
        """Kill a run in the background."""
        with suppress(OSError, ValueError):
            os.kill(int((self.top / ".git/swoosh/lock").read_text()), signal.SIGKILL)


@pytest.fixture
def machine(tmp_path, start):
    """Makes machines by name. `work` and `review` are the scripts of their agents."""
    made = []

    def make(name, **agent):
        made.append(Machine(tmp_path / name, start, **agent))
        return made[-1]

    yield make
    for each in made:
        each.close()


def until(what, condition, *machines):
    """What `condition` returns once that is true. If it never is, the test fails with what the machines have said."""
    deadline = time.monotonic() + SECONDS
    while not (found := condition()):
        assert time.monotonic() < deadline, "\n".join([f"never: {what}", *(each.said() for each in machines)])
        time.sleep(0.25)
    return found
