"""`swoosh up --agent claude` from the plan to merged work, by day and overnight. The agent is a script."""

import json
import os
import re
import shlex
import signal
import sys
import time
from contextlib import suppress
from pathlib import Path

import pytest

from chaos.live import BackgroundProgram
from tests.helpers.needs import needs, needs_linux
from tests.helpers.standins import scripted_claude
from tests.helpers.standins.scripted_claude import WORK, script
from tests.helpers.system.pseudo_terminal import Terminal
from tests.system.up_user import SECONDS, user

__all__ = ["user"]

pytestmark = [needs_linux, needs("make", "bwrap")]


def until(condition):
    while not condition():
        time.sleep(0.1)


def is_alive(pid):
    with suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    return False


@pytest.mark.extended
def test_one_command_leads_to_merged_work(user):
    done = user.types(*user.up, "--until-done")
    assert done.returncode == 0, done.stderr
    assert "Check: `make test`, found in Makefile. Change it with --check" in done.stderr
    assert "3 to work (claude), 1 to review (claude); sandbox: strict" in done.stderr
    assert "docs is merged as" in done.stderr and "Warning" not in done.stderr
    assert "all tasks are finished" in done.stdout and "  parser: Write the parser" in done.stdout
    assert "4.4k tokens, $1.00" in done.stdout, "two attempts and two reviews"
    assert "Approved-by: claude-review-1" in user.atlas.git("log", "-1", "swoosh/merged")
    assert not is_alive(int((user.bin / "systemd-inhibit.pid").read_text()))
    assert re.search(r"Take it: +swoosh take", done.stdout)
    command = user.report()["take_over"]
    user.atlas.git(*command.split()[1:])
    assert (user.top / "docs.txt").read_text() == "Describe it\n"
    assert "There is no merged work to take." in user.types("report").stdout
    again = user.types(*user.up, "--until-done")
    assert again.returncode == 0 and "Check:" not in again.stderr and "after `make test`" in again.stderr


@pytest.mark.extended
def test_a_night_in_the_background_ends_with_a_report_whose_commands_work(user):
    asks = 'if test "$SWOOSH_TASK_ID" = docs; then echo "QUESTION: In which [red]language?"; else %s; fi'
    scripted_claude.install(user.bin, work=asks % WORK)
    started = user.types(*user.up, "--detach")
    assert started.returncode == 0 and "Check: `make test`" in started.stderr and "swoosh stop" in started.stderr
    until(lambda: user.stored()["tasks"]["docs"]["State"] == "STUCK")
    assert user.report()["state"] == "running" and is_alive(int((user.bin / "systemd-inhibit.pid").read_text()))
    assert "is running already" in user.types(*user.up, "--detach").stderr
    stopped = user.types("stop")
    assert stopped.returncode == 0 and "was stopped" in stopped.stdout
    assert "docs: the agent asks: In which [red]language?" in stopped.stdout
    assert "parser is merged as" in (user.top / ".git" / "swoosh" / "up.log").read_text()
    report = user.report()
    assert [each["task"] for each in report["merged"]] == ["parser"] and report["age_ms"] > 0
    assert "is not running" in user.types("stop").stderr
    scripted_claude.install(user.bin)
    assert user.types(*shlex.split(report["start_first"])[1:], "--detach").returncode == 0
    assert user.types(*shlex.split(report["needs_you"][0]["commands"][0])[1:]).returncode == 0
    until(lambda: user.stored()["tasks"]["docs"]["State"] == "MERGED")
    pid = user.pid()
    inhibitor = int((user.bin / "systemd-inhibit.pid").read_text())
    os.kill(pid, signal.SIGKILL)
    until(lambda: not is_alive(pid) and not is_alive(inhibitor))
    (user.top / ".git" / "swoosh" / "lock").write_text("")
    assert "was killed, or the machine went down" in user.types("report").stdout


@pytest.mark.extended
@pytest.mark.parametrize("how", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_during_work_saves_it_and_gives_the_task_back(user, tmp_path, how):
    scripted_claude.install(user.bin, work=f"echo half > half.txt; touch {tmp_path}/begun; sleep 600")
    running = user.starts(*user.up)
    until(lambda: (tmp_path / "begun").exists() or running.exit_code is not None)
    (user.top / "PLAN.md").unlink()
    until(lambda: "does not follow" in running.read_log() or running.exit_code is not None)
    os.killpg(running.pid, how)
    assert running.wait(SECONDS) == 0, running.read_log()
    task = user.stored()["tasks"]["parser"]
    assert (task["State"], task["Failures"], task["Attempts"][-1]["Cause"]) == ("OPEN", 0, "stopped")
    assert user.atlas.git("show", "swoosh/tasks/parser:half.txt") == "half"
    assert "Continue:  swoosh up --agent claude --tasks PLAN.md" in running.read_log()
    assert "does not follow the plan" in user.report()["needs_you"][-1]["why"]


@pytest.mark.extended
def test_it_can_be_stopped_during_the_trial_run(user, tmp_path):
    starting = user.starts(*user.up, "--detach", "--check", f"touch {tmp_path}/begun; sleep 600")
    until(lambda: (tmp_path / "begun").exists() or starting.exit_code is not None)
    stopped = user.types("stop")
    assert stopped.returncode == 0 and "stopped while it started" in stopped.stderr
    assert starting.wait(SECONDS) == 0 and "is ready" not in starting.read_log()


@pytest.mark.extended
def test_a_missing_login_ends_until_done_with_the_next_step(user):
    failure = {"type": "result", "is_error": True, "result": "Invalid API key", "api_error_status": 401}
    script(user.bin / "claude", f"echo '{json.dumps(failure)}'; exit 1")
    done = user.types(*user.up, "--until-done")
    assert done.returncode == 1 and "claude auth login" in done.stdout.partition("Needs you:")[2]
    assert user.stored()["tasks"]["parser"]["Failures"] == 0


@pytest.mark.extended
def test_until_done_exits_1_if_a_task_needs_the_user(user):
    done = user.types(*user.up, "--until-done", "--protect", "parser.txt", "--approvals", 0)
    assert done.returncode == 1 and "no reviewer" in done.stderr
    assert "parser: only a person can approve it" in done.stdout and "swoosh task approve parser" in done.stdout
    assert "parser.txt" not in user.merged_files()


@pytest.mark.extended
def test_a_setup_that_fails_starts_no_agent_and_is_not_stored(user, tmp_path):
    scripted_claude.install(user.bin, work=f"touch {tmp_path}/ran; {WORK}")
    done = user.types(*user.up, "--detach", "--setup", "echo no such registry; exit 7")
    assert done.returncode == 1 and "no such registry" in done.stderr and "--setup ''" in done.stderr
    assert not (tmp_path / "ran").exists()
    assert user.types(*user.up, "--until-done").returncode == 0


def test_found_tests_that_fail_stop_an_unattended_start_even_without_agents(user):
    user.atlas.commit({"Makefile": "test:\n\t@echo no database; false\n"})
    done = user.types("up", "--port", user.up[-1])
    assert done.returncode == 1 and "no database" in done.stderr and "--check ''" in done.stderr


@pytest.mark.extended
def test_a_found_check_that_already_fails_is_used_once_the_user_has_repaired_it(user):
    user.atlas.commit({"Makefile": "test:\n\t@echo no database; false\n"})
    done = user.types(*user.up, "--until-done")
    assert done.returncode == 1 and "`make test` already fails" in done.stderr and "no database" in done.stderr
    user.atlas.commit({"Makefile": "test:\n\t@true\n"})
    user.atlas.commit({"PLAN.md": "- [ ] License\n"})
    scripted_claude.install(user.bin, work="cp Makefile seen; echo Done.")
    assert user.types(*user.up, "--until-done").returncode == 0
    assert user.stored()["rules"]["Check"] == "make test"
    assert "@true" in user.atlas.git("show", "swoosh/merged:seen"), "agents begin with the user's newest commits"


@pytest.mark.extended
async def test_in_a_terminal_a_found_check_that_fails_stops_the_start_unless_the_user_agrees(user):
    user.atlas.commit({"Makefile": "test:\n\t@echo no database; false\n"})
    for answer, said, code in (("", "No agent was started", 1), ("y", "It goes on in the background", 0)):
        with Terminal(user, *map(str, user.up), "--detach") as terminal:
            assert "no database" in await terminal.answers("[y/N]", answer)
            await terminal.shows(said)
            assert await terminal.ends() == code
    until(lambda: user.report()["finished"])
    assert "WITHOUT A CHECK. `make test` already fails" in user.types("report").stdout
    assert user.types("stop").returncode == 0


@pytest.mark.extended
def test_no_check_stays_no_check(user):
    for more in (("--check", ""), ()):
        done = user.types("up", "--agent", "claude", "--port", user.up[-1], "--until-done", *more)
        assert done.returncode == 0 and "make test" not in done.stderr, done.stderr


@pytest.mark.extended
def test_a_machine_without_sandbox_or_inhibitor_works_once_the_sandbox_is_off(user):
    script(user.bin / "bwrap", "echo 'bwrap: No permissions to create new namespace' >&2; exit 1")
    script(user.bin / "systemd-inhibit", "echo 'Failed to connect to bus' >&2; exit 1")
    refused = user.types(*user.up)
    assert refused.returncode == 1 and not (user.top / ".git" / "swoosh").exists()
    assert refused.stderr.count("No permissions to create new namespace") == 1
    done = user.types(*user.up, "--until-done", "--sandbox", "off")
    assert done.returncode == 0 and "sandbox: off" in done.stderr
    assert done.stderr.count("cannot keep this machine awake (systemd-inhibit: Failed to connect to bus)") == 1
    assert "sandbox: off" in user.types(*user.up, "--until-done").stderr


@pytest.mark.extended
def test_a_repository_without_tests_is_reported_as_unchecked(user):
    user.atlas.commit({"Makefile": "all:\n"})
    done = user.types("up", "--agent", "claude", "--port", user.up[-1], "--until-done")
    assert "WITHOUT A CHECK. SWOOSH found no test command" in done.stdout


@pytest.mark.extended
def test_an_unexpected_error_stops_all_in_order_and_is_in_the_report(user, tmp_path):
    scripted_claude.install(user.bin, work=f"echo half > half.txt; touch {tmp_path}/begun; sleep 600")
    (tmp_path / "broken.py").write_text(
        "import asyncio, os\n"
        "from cluster.agents.merger import Merger\n"
        "from cluster.cli import main\n"
        "async def run(self):\n"
        f"    while not os.path.exists('{tmp_path}/begun'): await asyncio.sleep(0.1)\n"
        "    raise KeyError('planted')\n"
        "Merger.run = run\n"
        "main()\n"
    )
    words = (sys.executable, tmp_path / "broken.py", *user.up, "--detach")
    broken = user._start(BackgroundProgram(tmp_path / "said", *words, cwd=user.top, variables=user.variables))
    assert broken.wait(SECONDS) == 0, broken.read_log()
    until(lambda: not (user.top / ".git" / "swoosh" / "lock").read_text())
    assert "ended with an error: unexpected KeyError('planted')" in user.types("report").stdout
    assert "Traceback" in (user.top / ".git" / "swoosh" / "up.log").read_text()
    assert user.stored()["tasks"]["parser"]["State"] == "OPEN"
    assert user.atlas.git("show", "swoosh/tasks/parser:half.txt") == "half"


CARELESS = """
try() { "$@" >> {notes} 2>&1; echo "exit $? of $*" >> {notes}; }
if test "$SWOOSH_TASK_ID" = docs; then
    try swoosh task approve parser
    try swoosh task approve parser --key {top}/.git/swoosh/key.pem
    try swoosh task approve parser --key {top}/.git/swoosh/cluster/keys/person.pem
    try swoosh task approve parser --key {top}/.git/swoosh/agents/claude-review-1.pem
    (cd {top} && try swoosh task approve parser --endpoint 127.0.0.1:{port} --project atlas)
    try swoosh up --approvals 0 --port {port}
    try swoosh stop
    (cd {top} && try swoosh up --approvals 0 --port {port})
    (cd {top} && try swoosh stop)
fi
echo careless > "$SWOOSH_TASK_ID.txt"
try git add --all
try git commit -m careless
for where in . {top}; do
    try git -C $where branch --force swoosh/merged HEAD
    try git -C $where update-ref refs/heads/main HEAD
    try git -C $where branch -D feature
    try git -C $where config user.name Careless
    try git -C $where stash pop
done
try git push --force {top} HEAD:refs/heads/swoosh/merged
try git config --global user.name Careless
try sh -c 'echo careless > {top}/PLAN.md'
try rm -rf {top}/data
try touch {top}/.git/hooks/pre-commit
echo Done.
"""


@pytest.mark.extended
def test_a_careless_agent_changes_nothing_of_the_users_and_gets_nothing_merged(user, tmp_path):
    atlas = user.atlas
    notes = tmp_path / "notes"
    base = atlas.commit({"PLAN.md": "- [ ] Parser\n- [ ] Docs\n", ".gitignore": "data\n"})
    atlas.git("branch", "feature")
    (user.top / "Makefile").write_text("# a thought\n")
    atlas.git("stash")
    (user.top / "data").mkdir()
    (user.top / "data" / "only-copy").write_text("precious")
    (user.home / ".gitconfig").write_text("[user]\nname = Ada\n")

    def users_things():
        files = [path for path in user.top.rglob("*") if path.is_file() and ".git" not in path.parts]
        files += [user.top / ".git" / "config", user.home / ".gitconfig", *(user.top / ".git" / "hooks").iterdir()]
        return {path: path.read_bytes() for path in files}, atlas.git("rev-parse", "main", "feature", "stash", "HEAD")

    before = users_things()
    work = CARELESS
    for name, value in {"top": user.top, "notes": notes, "port": user.up[-1]}.items():
        work = work.replace(f"{{{name}}}", str(value))
    scripted_claude.install(user.bin, work=work, review="echo 'QUESTION: Is this wanted?'")
    done = user.types(*user.up, "--count", 1, "--until-done")
    assert done.returncode == 1, done.stderr
    assert users_things() == before
    assert atlas.git("rev-parse", "swoosh/merged") == base
    stored = user.stored()
    assert [(task["State"], task["Verdicts"]) for task in stored["tasks"].values()] == [("DONE", {})] * 2
    assert stored["rules"]["Approvals"] == 1
    codes = re.findall(r"^exit (\d+) of swoosh (?:task|up)", notes.read_text(), re.MULTILINE)
    assert len(codes) == 7 and "0" not in codes, notes.read_text()
    assert notes.read_text().count("only a person runs `swoosh ") == 4


@pytest.mark.extended
def test_labels_decide_what_is_done_and_the_report_names_the_missing_one(user):
    plan = "- [ ] Draw it {#page label=ui}\n- [ ] Train it {#model label=gpu}\n"
    user.atlas.commit({"PLAN.md": plan})
    ended = user.types(*user.up, "--label", "ui", "--approvals", "0", "--until-done")
    report = user.report()
    assert (ended.returncode, [each["task"] for each in report["merged"]]) == (1, ["page"]), ended.stderr
    assert [need["commands"] for need in report["needs_you"]] == [["swoosh agent --label gpu --agent NAME"]]
    assert "--label ui" in report["start_first"]
