"""The guide of v1.0.0, "Run" and "Test", word for word: its own three curl lines, by the real curl.

guide-v1.0.0.txt is the text of the guide. Its commands ask localhost:8080, so where this is run by root each test has a
network of its own with nothing on it; elsewhere another port takes that one's place if it is in use, and nothing else
is changed. What curl prints and how is decided by a .curlrc, not in the command.
"""

import json
import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from chaos.live import BackgroundProgram, find_free_port, is_port_free
from tests.helpers.needs import needs
from tests.helpers.system.loopback import own_loopback

pytestmark = needs("curl")

GUIDE = Path(__file__).with_name("guide-v1.0.0.txt")
ROOT = Path(__file__).parents[2]
PORT = 8080
DEADLINE = 60.0
SERVES = f"curl http://localhost:{PORT}/health/ready"
SWOOSH = f"{shlex.quote(sys.executable)} -m cluster"


class Said(NamedTuple):
    """An answer that curl received."""

    status: int
    body: dict[str, Any]


class GuideShell:
    """A place to run commands: a directory, a network, and a free port."""

    def __init__(self, home: Path, network: list[str], port: int) -> None:
        self.home = home
        self.port = port
        self._network = network
        self._running: list[BackgroundProgram] = []
        (home / ".curlrc").write_text('silent\nmax-time = 15\nwrite-out = "\\n%{http_code}"\n')
        self._variables = {"CURL_HOME": str(home), "HOME": str(home), "PYTHONPATH": str(ROOT)}

    def start(self, script: str) -> None:
        """Start a command and leave it running."""
        self._running.append(
            BackgroundProgram(self.home / "log", *self._command(script), cwd=self.home, variables=self._variables)
        )
        self._running[-1].start()

    def run(self, script: str) -> str:
        """Run a command that must succeed, and return its output."""
        done = subprocess.run(
            self._command(script), cwd=self.home, env=os.environ | self._variables, capture_output=True, text=True,
            check=False,
        )  # fmt: skip
        assert done.returncode == 0 or script.startswith("curl "), f"{script}\n{done.stdout}{done.stderr}"
        return done.stdout

    def ask(self, command: str) -> Said:
        """The answer to one command of the guide. Status 0 means that there was none."""
        body, _, status = self.run(command).rpartition("\n")
        return Said(int(status), json.loads(body) if body.startswith("{") else {})

    def until(self, what: str, holds: Callable[[], bool]) -> None:
        deadline = time.monotonic() + DEADLINE
        while not holds():
            ended = [each.exit_code for each in self._running if each.exit_code is not None]
            if ended or time.monotonic() > deadline:
                pytest.fail(f"waited for {what}; ended: {ended}\n{(self.home / 'log').read_text()[-4_000:]}")
            time.sleep(0.1)

    def end(self, how: signal.Signals = signal.SIGTERM) -> list[int]:
        """End all running commands. Returns their exit codes."""
        codes = [each.signal_and_wait(how) for each in self._running]
        self._running.clear()
        return codes

    def _command(self, script: str) -> list[str]:
        return [*self._network, "sh", "-euc", script.replace(f"localhost:{PORT}", f"localhost:{self.port}")]


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[GuideShell]:
    with own_loopback("guide") as network:
        found = GuideShell(tmp_path, network or [], PORT if network or is_port_free(PORT) else find_free_port())
        yield found
        found.end(signal.SIGKILL)


# --- the guide --------------------------------------------------------------------------------------------------------


def section(name: str) -> str:
    """The lines of the guide below one of its titles."""
    text = GUIDE.read_text(encoding="utf-8")
    titles = ("Run\n", "Test\n")
    begin = text.index(f"{name}\n") + len(name) + 1
    return text[begin : min((text.find(title, begin) for title in titles if title in text[begin:]), default=None)]


def commands() -> dict[str, str]:
    """{what the guide says it does: the command}."""
    parts = [part for part in section("Test").split("# ") if part]
    return {title: command for title, _, command in (part.partition("\n") for part in parts)}


def the_three_lines(shell: GuideShell) -> None:
    """The answers are those of the guide, and repeated commands change nothing."""
    lines = commands()
    health = lines["Health check"]
    state = lines["Get state"]
    submit = lines["Submit transition"]
    shell.until("a node that serves", lambda: shell.ask(SERVES).status == 200)
    rehearsal = submit.replace("/transition", "/transition?dry_run=true")
    shell.until("the license", lambda: shell.ask(rehearsal).status == 200)

    found = shell.ask(health)
    assert found.status == 200 and found.body["licensed"] is False
    assert {"licensed", "quarantined", "degraded", "recovering", "hlc_last", "state_hash"} <= set(found.body)

    before = shell.ask(state)
    assert before.status == 200 and set(before.body) >= {"state_hash", "hlc_last", "projection"}
    regions = {"Meta", "Boot", "Ingestion", "Council", "Environment", "Execution", "Control", "Policy"}
    assert set(before.body["projection"]) >= regions
    assert before.body["projection"]["Boot"]["Phase"] == "LICENSE_CHECK", "nobody booted it but whoever reads this"

    first = shell.ask(submit)
    assert first.status == 200 and first.body["success"] is True and first.body["quarantined"] is False
    assert first.body["duplicate"] is False
    assert first.body["state_hash"] != before.body["state_hash"]
    after = shell.ask(state)  # linearizable: this node has applied it by then, so that /health, which is local, says so
    assert after.body["state_hash"] == first.body["state_hash"]
    assert shell.ask(health).body["licensed"] is True

    again = shell.ask(submit)
    assert again.status == 200 and again.body["success"] is True and again.body["duplicate"] is True
    assert again.body["state_hash"] == first.body["state_hash"]
    assert shell.ask(state).body["hlc_last"] == after.body["hlc_last"]


def test_the_guide_has_three_lines() -> None:
    assert list(commands()) == ["Health check", "Get state", "Submit transition"]
    assert all(command.startswith("curl ") for command in commands().values())


def test_the_unchanged_guide_works_with_one_more_variable(shell: GuideShell) -> None:
    """ "Run", its program being ours now and its paths this test's, and "Test"."""
    run = section("Run").replace("./build/swoosh-server", f"exec {SWOOSH} serve")
    run = run.replace("=/path/to/", f"={shell.home}/").replace(f"=:{PORT}", f"=:{shell.port}")
    assert run.count("export SWOOSH_") == 3
    shell.start(f"export SWOOSH_INSECURE_SIGNERS=1\n{run}")
    the_three_lines(shell)

    shell.end(signal.SIGKILL)
    shell.start(run)
    shell.until("the same node", lambda: shell.ask(SERVES).status == 200)
    found = shell.ask(commands()["Get state"]).body
    assert found["projection"]["Boot"]["Phase"] == "LICENSED", "what was acknowledged is there after a kill"
    repeated = shell.ask(commands()["Submit transition"]).body
    assert repeated["duplicate"] is True and repeated["state_hash"] == found["state_hash"]
    assert shell.end() == [0]
    log = (shell.home / "log").read_text()
    assert (
        "a cluster of one node, made now" in log
        and "a cluster of one node, as it was made" in log
        and "INSECURE" in log
    )
    shell.run(f"{SWOOSH} verify wal/group-of-one/node-1 --replay")


def test_without_that_variable_a_signature_is_needed(shell: GuideShell) -> None:
    run = section("Run").replace("./build/swoosh-server", f"exec {SWOOSH} serve")
    shell.start(run.replace("=/path/to/", f"={shell.home}/").replace(f"=:{PORT}", f"=:{shell.port}"))
    shell.until("a node that serves", lambda: shell.ask(SERVES).status == 200)
    submit = commands()["Submit transition"]
    found = shell.ask(submit)
    assert (found.status, found.body["code"]) == (401, "UNSIGNED") and "inputs_hash" in found.body["reasons"][1]
    found = shell.ask(submit.replace('"inputs_hash": "test"', f'"inputs_hash": "{64 * "0"}"'))
    assert (found.status, found.body["code"]) == (401, "UNSIGNED")
