"""The main job with everything hidden that macOS lacks: work is merged, and a killed `swoosh up` leaves no process."""

import os
import signal
import subprocess
import time

import pytest

from chaos.live import free_port, swoosh
from cluster.network.ports import is_taken
from tests.helpers import macos
from tests.helpers.gits import Repository


@pytest.mark.extended
def test_work_is_merged_and_cleaned_and_a_kill_ends_node_and_check(start, tmp_path, monkeypatch):
    for name, value in macos.variables(tmp_path).items():
        monkeypatch.setenv(name, value)
    top, pipe, port = tmp_path / "atlas", tmp_path / "pipe", free_port()
    Repository(top).commit({"PLAN.md": "- [ ] Quick {#quick}\n- [ ] Slow {#slow after=quick}\n"})
    os.mkfifo(pipe)
    check = f"if test -e slow; then sleep 600 > {pipe} & wait; fi"
    up = start("up", "--tasks", "PLAN.md", "--port", port, "--approvals", 0, "--check", check, cwd=top)
    up.until_said("Ctrl-C")
    assert start("agent", "--once", "--", "touch", "quick", cwd=top).wait() == 0
    up.until_said("quick is merged")
    assert start("agent", "--once", "--", "touch", "slow", cwd=top).wait() == 0

    with pipe.open() as held_by_check:
        cleaned = swoosh("clean", "--yes", cwd=top)
        assert cleaned.returncode == 0 and "workspaces in use" in cleaned.stdout, cleaned
        refs = subprocess.check_output(["git", "for-each-ref", "refs/swoosh/saved"], cwd=top, text=True)
        assert "/slow/" in refs and "/quick/" not in refs
        os.kill(int((top / ".git" / "swoosh" / "lock").read_text()), signal.SIGKILL)
        assert held_by_check.read() == ""

    while is_taken(("127.0.0.1", port)):  # by the node
        time.sleep(0.05)
    start("up", "--check", "true", cwd=top).until_said("slow is merged")
