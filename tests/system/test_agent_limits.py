"""`swoosh up` keeps its agents within --memory and --run-budget. The agent is a script."""

import shlex
import sys
from itertools import accumulate

import pytest

from tests.helpers.needs import needs, needs_linux
from tests.helpers.standins import scripted_claude
from tests.system.up_user import user

__all__ = ["user"]
pytestmark = [needs_linux, needs("bwrap")]
UNATTENDED = ("--until-done", "--approvals", "0", "--check", "")
GROW = """\
import os, time
def note(change):
    with open(os.path.expanduser("~/../changes"), "a") as file:
        print(change, file=file)
held, size = [], 0
while size < 150e6:
    held.append(b"x" * 10_000_000)
    before, size = size, int(open("/proc/self/statm").read().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    note(size - before)
    time.sleep(0.1)
time.sleep(2)
held.clear()
note(-size)
"""


def plan(tasks):
    return "".join(f"- [ ] Write note {number} {{#n{number}}}\n" for number in range(tasks))


@pytest.mark.extended
def test_twenty_agents_that_grow_to_150_megabytes_stay_under_800(user):
    user.atlas.commit({"PLAN.md": plan(20), "grow.py": GROW})
    scripted_claude.install(user.bin, work=f"{shlex.quote(sys.executable)} -S grow.py; {scripted_claude.WORK}")
    done = user.types(*user.up, *UNATTENDED, "--count", "20", "--memory", "800MB")
    assert done.returncode == 0 and "waits for memory" in done.stderr, done.stderr
    assert {f"n{number}.txt" for number in range(20)} <= user.merged_files()
    peak = max(accumulate(map(int, (user.home.parent / "changes").read_text().split())))
    print(f"together at most {peak / 1e6:.0f} MB")
    assert 200e6 < peak < 800e6


@pytest.mark.extended
def test_a_run_ends_at_its_budget_and_says_how_to_go_on(user):
    user.atlas.commit({"PLAN.md": plan(3)})
    done = user.types(*user.up, *UNATTENDED, "--count", "2", "--memory", "1MB", "--run-budget", "0.40usd")
    assert done.returncode == 1 and "waits for memory" in done.stderr, done.stderr
    assert len([name for name in user.merged_files() if name.endswith(".txt")]) == 2
    report = " ".join(done.stdout.split())
    assert "$0.50 of a budget of $0.40" in report and "--run-budget 0.4usd" in report, done.stdout
