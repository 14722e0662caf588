"""`swoosh dev` with its real nodes and helper. test_readme.py also runs it, after a real installation."""

import json
import os
import re
import shutil
import signal
import socket
import subprocess

import aiohttp
import psutil
import pytest

from chaos.live import BackgroundProgram, find_free_base_port
from tests.helpers.agents.scripts import until
from tests.helpers.common.gits import Repository
from tests.helpers.needs import needs
from tests.helpers.system.dev import READY, assert_pasted_lines_worked, lines_to_paste
from tests.helpers.system.loopback import swoosh_in

pytestmark = [needs("curl"), pytest.mark.timeout(600)]


class User:
    """Somebody with an empty home folder, whose shell still has the variables of a real node."""

    def __init__(self, folder, start):
        self.home = folder / "home"
        self.port = find_free_base_port(3) + 1
        self._start = start
        self.home.mkdir()
        self.url = f"http://127.0.0.1:{self.port}"
        self.variables = swoosh_in(folder / "bin") | {
            **{f"XDG_{name}_HOME": str(self.home / name.lower()) for name in ("CONFIG", "STATE", "CACHE")},
            "SWOOSH_ENDPOINTS": "http://127.0.0.1:1",
            "SWOOSH_WAL_DIR": str(self.home / "real-store"),
        }
        self._logs = (folder / f"terminal-{number}.log" for number in range(100))

    def start(self, *words):
        return self._start(
            BackgroundProgram(next(self._logs), "swoosh", *words, cwd=self.home, variables=self.variables)
        )

    def dev(self, *words):
        program = self.start("dev", "--port", self.port, *words)
        program.wait_for_log_pattern(READY, 150)
        return program

    def type(self, script):
        done = subprocess.run(
            ["sh", "-ec", script], cwd=self.home, env=self.variables, text=True, capture_output=True, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def ask_for_council(self, repository, *roles):
        roles = [{"role_name": role} for role in roles]
        self.post("opportunities/council", council_id="atlas", repository=str(repository), core_roles=roles)

    def post(self, route, **body):
        """Repeat a request until it is taken: the node may be down, or the window closed."""
        curl = "curl -fsS --retry 100 --retry-delay 1 --retry-all-errors -H 'Content-Type: application/json'"
        return self.type(f"{curl} {self.url}/api/v1/{route} -d '{json.dumps(body)}'")

    def files(self):
        return [path for path in self.home.rglob("*") if path.is_file()]


@pytest.fixture
def user(tmp_path, start):
    return User(tmp_path, start)


def descendants(program):
    return psutil.Process(program.pid).children(recursive=True)


def has_ended(process):
    try:
        return process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


async def assert_other_origins_are_refused(url):
    """Send what a browser sends for a page of another origin, and for one whose name was pointed at this machine."""
    page = {"Origin": "https://page.example"}
    register = f"{url}/api/v1/agents/register"
    async with aiohttp.ClientSession(skip_auto_headers=["Content-Type"]) as http:

        async def status(method, address, **headers):
            async with http.request(method, address, headers=page | headers, data=b'{"agent_id": "page"}') as answer:
                assert "Access-Control-Allow-Origin" not in answer.headers
                return answer.status

        assert await status("POST", register) == 415
        assert await status("POST", register, **{"Content-Type": "text/plain"}) == 415
        assert await status("OPTIONS", register, **{"Access-Control-Request-Method": "POST"}) == 403
        assert await status("GET", f"{url}/api/v1/projects") == 200, "a browser hides this answer from the page"
        assert await status("GET", f"{url}/api/v1/projects", Host="page.example") == 403
        with pytest.raises(aiohttp.WSServerHandshakeError, match="403"):
            await http.ws_connect(f"{url}/api/v1/teams/hello/activity", headers=page)


async def test_its_lines_work_and_nothing_is_left_however_it_ends(user):
    dev = user.dev()
    user.post("projects", name="hello")  # its roles are those of the role file
    await assert_other_origins_are_refused(user.url)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(120)
        user.ask_for_council(f"git://127.0.0.1:{silent.getsockname()[1]}/atlas", "developer")
        with silent.accept()[0]:  # the helper's git now waits for an answer
            processes = descendants(dev)
            assert "git" in [each.name() for each in processes]
            dev.signal_and_wait(signal.SIGKILL)
            await until(lambda: all(map(has_ended, processes)))

    dev = user.dev()
    assert_pasted_lines_worked(user.type(lines_to_paste(dev.read_log())))  # which create the project hello anew
    processes = descendants(dev)
    assert dev.interrupt() == 0 and all(map(has_ended, processes))
    assert not user.files() and "Traceback" not in dev.read_log()


@pytest.mark.extended
async def test_kills_never_end_it_and_a_named_folder_keeps_its_data(user):
    dev = user.dev("--data", "kept")
    for _ in range(7):  # so that some node is killed three times
        assert_pasted_lines_worked(user.type(lines_to_paste(dev.read_log())))
    pid = user.home / "kept" / "helper.pid"
    os.kill(first := int(pid.read_text()), signal.SIGKILL)
    await until(lambda: pid.exists() and pid.read_text() not in ("", f"{first}\n"))
    user.type("until swoosh health --cluster @dev; do sleep 1; done")
    assert len(re.findall(r"node-\d was killed", dev.read_log())) == 7 and dev.interrupt() == 0

    user.port = find_free_base_port(3) + 1
    assert "yes (before)" in user.type(lines_to_paste(user.dev("--data", "kept").read_log()))


@pytest.mark.extended
@pytest.mark.parametrize("agents", ["curl", "simulated"])
def test_a_council_goes_through_a_cycle_without_a_review(user, agents):
    repository = Repository(user.home / "atlas")
    repository.commit({"BRIEF.md": "- [ ] Write the parser {#parser}\n"})
    dev = user.dev()
    if agents == "simulated":
        user.start("simulate", "agent", "--listen", "127.0.0.1:0")
    user.ask_for_council(repository.path, "developer")
    if agents == "curl":
        user.post("agents/register", agent_id="ada")
        user.post("councils/atlas/claims", agent_id="ada", role_name="developer")
        user.post("tasks/atlas.parser/claim", agent_id="ada")
        user.post("tasks/atlas.parser/complete", agent_id="ada", result="Done.")
    dev.wait_for_log_pattern("atlas: EXECUTION_SUBMITTED accepted", 400)


@pytest.mark.extended
def test_the_sample_turns_its_brief_into_merged_work_and_leaves_nothing(user):
    dev = user.start("dev", "--sample", "--port", user.port)
    dev.wait_for_log_pattern("Cycle 1 begins", 200)
    user.type("swoosh dev --kill-leader")
    dev.wait_for_log_pattern("(?s)The sample is finished: 6 tasks merged.*swoosh log\n", 400)
    said = dev.read_log()
    assert "Watch it:" in said and "validate-urls is open again" in said and "Traceback" not in said
    assert "6 merges verified" in user.type("unset SWOOSH_ENDPOINTS\n" + said.partition("another terminal:\n\n")[2])
    processes = descendants(dev)
    assert dev.interrupt() == 0 and all(map(has_ended, processes)) and not user.files()


@pytest.mark.extended  # CI runs `make demo` itself
def test_the_demo_loses_its_leader_and_ends_with_the_verdict(user, tmp_path):
    (tmp_path / "bin" / "python3").symlink_to(shutil.which("false"))  # the sample must use the Python of SWOOSH
    demo = user.start("dev", "--demo", "--port", user.port)
    demo.wait_for_log_pattern("Cycle . begins", 200)
    processes = descendants(demo)
    second = user.start("dev", "--demo")
    assert second.wait() == 1 and "is running already" in second.read_log()
    assert demo.wait(400) == 0, demo.read_log()
    said = demo.read_log()
    assert said.count("was killed, and starts again") == 1
    assert re.search(r"node-1 +\w+ +(index \d+ +sha256-\w+)\n +node-2 +\w+ +\1\n +node-3 +\w+ +\1\n", said)
    assert said.endswith("The brief is met, with 6 tasks merged.\n")
    assert not re.search(rf"{re.escape(str(user.home))}|http://127|swoosh \w", said), "all of these are gone by now"
    assert all(map(has_ended, processes)) and not user.files()


@pytest.mark.extended
@pytest.mark.parametrize("cause", ["Ctrl-C", "agents"])
def test_a_demo_that_cannot_finish_says_why_and_leaves_nothing(cause, user):
    demo = user.start("dev", "--demo", "--port", user.port)
    demo.wait_for_log_pattern("A council now" if cause == "Ctrl-C" else "Cycle . begins", 200)
    processes = descendants(demo)
    if cause == "Ctrl-C":
        assert demo.interrupt() == 130 and "interrupted before its verdict" in demo.read_log()
    else:
        os.kill(int(next(user.home.rglob("sample.pid")).read_text()), signal.SIGTERM)
        assert demo.wait() == 1  # it may first notice that a member has left its seat
        assert re.search(r"cannot finish, because its (agents have ended|\w+ cannot work now)", demo.read_log())
    assert all(map(has_ended, processes)) and not user.files()
