"""An operator upgrades the last release's cluster and runner as docs/upgrades.md says, in the middle of a brief.

The cluster is also in the middle of a migration from the simulated WHOOSH. WHOOSH's callers and the chaos callers work
meanwhile, and the operator goes back once before the activation.
The nodes, the helper, the runner, HAProxy and Gitea are real. The last release runs with today's packages.
"""

import asyncio
import json
import re
import shlex
import signal
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from itertools import count, pairwise
from threading import Event

import pytest

from chaos.live.outside import Haproxy
from chaos.live.plain_platform import PlainPlatform
from chaos.live.tools import LAST_RELEASE, unpack_version
from cluster.chaos.checker.agreement import check_consistency
from cluster.chaos.checker.recording import HistoryJournal, drop_records_after, fetch_node_records
from cluster.chaos.nodes import ObservedCluster
from cluster.chaos.plan import Plan
from cluster.chaos.programs import LOOPBACK, UnsupportedOnMachine, find_free_port
from cluster.chaos.result import UNRECORDED_TRANSITIONS, list_accepted_attempts, list_unanswered_calls
from cluster.chaos.run import run_callers_in_background
from cluster.chaos.traffic import TrafficGenerator, list_project_names
from cluster.directory.opening import open_platform_directory
from cluster.runtime.version import VERSION
from swoosh.client import Accepted, Client, Key
from swoosh.client.tokens import KeyTokens
from tests.helpers.common.source_tree import ROOT
from tests.helpers.standins.scripted_claude import script
from tests.helpers.system.gitea import needs_gitea, shared_gitea
from tests.helpers.system.machines import machine, until
from tests.system.migrating import Migration, Whoosh

__all__ = ["machine"]
pytestmark = [needs_gitea, pytest.mark.extended, pytest.mark.needs("haproxy"), pytest.mark.timeout(1800)]

KEEP_ENTRIES = 5
TASKS = ("coast", "rivers", "legend")
LEDGER = "ledger"
"""The project of the steady writer."""
PLAN = {
    "criteria": [{"id": "drawn", "text": "There is a map", "quote": "Draw the map."}],
    "tasks": [
        {"id": name, "title": name, "acceptance": ["It exists"], "criteria": ["drawn"], "after": after}
        for name, after in {"coast": [], "rivers": [], "legend": ["coast", "rivers"]}.items()
    ],
}
WORK = f"""
if test -n "$SWOOSH_PLAN_FILE"; then
  echo plan >> "$HOME/runs"
  grep -q 'Use Peters' "$SWOOSH_TASK_FILE" || {{ echo 'QUESTION: Which projection?'; exit; }}
  echo '{json.dumps(PLAN)}' > "$SWOOSH_PLAN_FILE"
elif test -n "$SWOOSH_VERIFICATION_FILE"; then
  echo verification >> "$HOME/runs"
  ran ls
  echo '{{"results": [{{"id": "drawn", "verdict": "met", "evidence": "Ran `ls`."}}]}}' > "$SWOOSH_VERIFICATION_FILE"
else
  echo drawn >> "$SWOOSH_TASK_TITLE.txt"
  echo "$SWOOSH_TASK_TITLE" >> "$HOME/runs"
  while test "$SWOOSH_TASK_TITLE" = rivers && test ! -e "$HOME/may-finish"; do sleep 1; done
fi
echo Done.
"""


@pytest.fixture
def release(tmp_path):
    try:
        return unpack_version(LAST_RELEASE, tmp_path / "release", "deploy")
    except UnsupportedOnMachine as reason:
        pytest.skip(str(reason))


@pytest.fixture
def whoosh(start):
    return Whoosh(start)


@pytest.fixture
def platform(release, whoosh, tmp_path):
    options = ("--windows", "always_open", "--replaces", whoosh.url)
    with closing(PlainPlatform.create(tmp_path, *options, version=release)) as platform:
        yield platform


def install(machine, version):
    """Install a version of SWOOSH on a machine, in the same place as the version before it."""
    place = machine.folder / "installed"
    place.unlink(missing_ok=True)
    place.symlink_to(version)
    command = (sys.executable, "-P", f"{place}/cluster/runtime/launcher.py", str(place), "cluster")
    script(machine.folder / "bin/swoosh", f'exec {shlex.join(command)} "$@"')


def list_events(node, event):
    finished_lines = node.read_log().split("\n")[:-1]
    return [json.loads(line) for line in finished_lines if f'"event": "{event}"' in line]


def find_start_of_log(node):
    return max((each["before"] for each in list_events(node, "log cut")), default=0)


def find_installed_snapshot(node):
    return max((each["index"] for each in list_events(node, "a snapshot is installed")), default=0)


class Writer:
    """Proposes one step after the other, and records each outcome and its time."""

    def __init__(self, url, key):
        self._url = url
        self._key = key
        self._stopped = Event()
        self._times = []
        self.outcomes = []

    @contextmanager
    def writing(self):
        with ThreadPoolExecutor() as threads:
            done = threads.submit(asyncio.run, self._write())
            try:
                yield
            finally:
                self._stopped.set()
            done.result()

    async def _write(self):
        async with Client(self._url, key=self._key) as client:
            for number in count():
                if self._stopped.is_set():
                    return
                inputs = {"check": f"echo {number}"}
                outcome = await client.propose("TASKS_CONFIGURED", project=LEDGER, inputs=inputs, on_stale="resubmit")
                self.outcomes.append(outcome)
                self._times.append(time.monotonic())
                await asyncio.sleep(0.1)

    def wait_for_steps(self, steps):
        goal = len(self.outcomes) + steps
        until(f"{steps} more steps", lambda: len(self.outcomes) >= goal)

    def measure_longest_pause(self):
        return max(later - earlier for earlier, later in pairwise(self._times))

    def list_acknowledged(self):
        assert [each for each in self.outcomes if not isinstance(each, Accepted)] == []
        return [(each.idem_key, each.index, each.state_post_hash) for each in self.outcomes]

    async def list_stored(self, url):
        async with Client(url, key=self._key) as client:
            records = [each async for each in client.wal(LEDGER) if each["transition_name"] == "TASKS_CONFIGURED"]
        return [(each["idem_key"], each["index"], each["state_post_hash"]) for each in records]

    def wait_until_stored(self, url):
        """Wait until a node has each step that is acknowledged by now, once and in order."""
        acknowledged = self.list_acknowledged()
        until(f"all steps at {url}", lambda: asyncio.run(self.list_stored(url))[: len(acknowledged)] == acknowledged)


class ChaosCallers:
    """Runs the callers of `swoosh chaos` through the load balancer, and checks their history against each node."""

    PLAN = Plan(why="Nobody notices an upgrade.", steps=(), callers=2, pause=0.3, answered=True)

    def __init__(self, operator, cluster_id, key, history):
        self._url = operator.url
        self._key = key
        nodes = {f"node-{number}": url for number, url in enumerate(operator.node_urls, 1)}
        self._cluster = ObservedCluster(cluster_id, nodes, KeyTokens(lambda: key))
        self._journal = HistoryJournal(history)
        self._stopped = Event()

    @contextmanager
    def calling(self):
        with ThreadPoolExecutor() as threads:
            done = threads.submit(asyncio.run, self._call())
            try:
                yield
            finally:
                self._stopped.set()
            done.result()

    async def _call(self):
        traffic = TrafficGenerator(self._cluster, self._key, self._journal, self.PLAN, prefix="chaos-", via=self._url)
        async with run_callers_in_background(self._journal, traffic.run):
            await asyncio.to_thread(self._stopped.wait)

    async def assert_nothing_is_lost(self):
        index = (await self._cluster.wait_for_equal_states()).find_largest_agreeing_group().at_index
        projects = list_project_names(self.PLAN, "chaos-")
        dumps = {
            node: drop_records_after(await fetch_node_records(url, index, projects, self._cluster.token), index)
            for node, url in self._cluster.nodes.items()
        }
        history = self._journal.events
        found = check_consistency(history, dumps, converged=True, unrecorded=frozenset(UNRECORDED_TRANSITIONS))
        assert (found.violations, list_unanswered_calls(history)) == ([], [])
        assert list_accepted_attempts(history)
        print(f"{len(list_accepted_attempts(history))} steps of the chaos callers")


class Operator:
    """Runs the cluster. Without systemd, it starts and restarts the services as `apply` would."""

    def __init__(self, platform, whoosh, workstation, start):
        self._platform = platform
        self._workstation = workstation
        self._start = start
        self._port = find_free_port()
        self._folder = platform.path.parent
        workstation.top = self._folder
        directory = open_platform_directory(platform.path)
        settings = directory.settings_path
        settings.write_text(re.sub(r"\bport: \d+", f"port: {self._port}", settings.read_text()))
        config = platform.path / "config/swoosh.toml"
        config.write_text(f"{config.read_text()}\n[log]\nkeep_entries = {KEEP_ENTRIES}\n")
        self._addresses = [f"{LOOPBACK}:{node.http[1]}" for node in directory.nodes]
        self.node_urls = [f"http://{address}" for address in self._addresses]
        self.url = f"http://{LOOPBACK}:{self._port}"
        self.migration = Migration(whoosh, workstation, self.url)

    def run(self, command):
        return self._workstation.sh(f"swoosh {command} --cluster my-cluster")

    def list_versions(self):
        return re.findall(r"^node-\d +(\S+)", self.run("upgrade check"), re.MULTILINE)

    def deploy(self, release):
        install(self._workstation, release)
        self.migration.set_up_tokens(self._platform)
        self._platform.apply()
        self._workstation.sh("swoosh prepare my-cluster")  # the platform has generated these files with today's code
        self._balancer = self._start_balancer(release)
        self._workstation.sh("swoosh bootstrap my-cluster")
        self._platform.wait_until_ready()
        self._helper = self._start_helper()

    def prepare_upgrade(self, backup):
        self.run(f"snapshot save {backup}")
        install(self._workstation, ROOT)
        self._workstation.sh(f"swoosh verify {backup} && echo y | swoosh prepare my-cluster")
        self._platform.version = ROOT

    def upgrade_all_nodes_and_go_back(self, release):
        assert len(self._platform.apply()) == 3
        assert self.list_versions() == [VERSION] * 3
        self._workstation.sh("swoosh prepare my-cluster --allow-downgrade")
        install(self._workstation, release)
        self._workstation.sh("swoosh prepare my-cluster")
        self._platform.version = release
        assert len(self._platform.apply()) == 3
        assert "Next: nothing" in self.run("upgrade check")

    def upgrade_two_nodes(self):
        self._platform.apply("node-1")
        self._start_balancer(ROOT)
        self._balancer.send_signal(signal.SIGUSR1)  # as in a reload, the old process finishes its requests
        self._platform.wait_until_ready()
        self._platform.apply("node-2")
        until("the end of the old HAProxy", lambda: self._balancer.exit_code is not None)
        self.migration.note_end_of_old_balancer()

    def let_old_node_install_snapshot(self, release, writer):
        """Keep the third node down until both upgraded nodes have deleted log entries that it lacks."""
        platform = self._platform
        platform.kill("node-3")
        writer.wait_for_steps(2)
        missed = writer.outcomes[-1].index
        writer.wait_for_steps(4 * KEEP_ENTRIES)
        for url in self.node_urls[:2]:
            self._workstation.sh(f"swoosh snapshot save --endpoint {url} --key my-cluster/keys/admin.pem")
        until("shorter logs", lambda: all(find_start_of_log(node) > missed for node in platform.programs.values()))
        platform.version = release
        platform.apply("node-3")
        platform.version = ROOT
        platform.wait_for(lambda: find_installed_snapshot(platform.programs["node-3"]) > missed)
        platform.wait_until_ready()

    def upgrade_last_node_and_helper(self):
        assert self._platform.apply() == ["node-3"]
        self.migration.note_end_of_old_nodes()
        self._helper.stop()
        self._start_helper()

    def _start_balancer(self, version):
        config = version / "deploy/haproxy/haproxy.cfg"
        variables = Haproxy.build_variables(self._addresses, self._port)
        return self._start(Haproxy(self._folder, config, variables, self._port))

    def _start_helper(self):
        key = "my-cluster/helper/helper.pem"
        return self._workstation.starts(f"swoosh helper --cluster my-cluster --key {key} --sandbox off")


class Brief:
    """An issue that `ada` opens, and the runner that works on it with the token of `grace`."""

    def __init__(self, operator, runner, release):
        gitea = shared_gitea()
        self.atlas = gitea.new_repository(private=True)
        self.atlas.commit("ada", "main", "Makefile", "test:\n\ttest -s README.md\n")
        self.project = self.atlas.path.partition("/")[2]
        self._runner = runner
        runner.top = runner.folder / self.project
        runner.variables["SYSTEMD_OFFLINE"] = "1"
        (runner.folder / "token").write_text(gitea.new_token("grace"))
        install(runner, release)
        joining = operator.run(f"invite runner-1 --repository {self.atlas.url}")
        service = runner.sh(f"{joining} --sandbox off", runner.folder)
        self._program = runner.starts(service)
        self.issue = self.atlas.open_issue("ada", "An atlas", "Draw the map.", ["swoosh-brief"])

    def upgrade_runner(self):
        install(self._runner, ROOT)
        assert self._program.signal_and_wait() == 0
        service = self._runner.sh("swoosh up --service")
        self._runner.starts(service)

    def list_runs(self):
        return (self._runner.home / "runs").read_text().split()

    def list_branches(self):
        return sorted(each["name"] for each in self.atlas.call("ada", "GET", "/branches"))

    def list_comment_kinds(self, number):
        comments = [text for author, text in self.atlas.comments(number) if author == "grace"]
        return [re.match(r"<!-- swoosh:([\w-]+)", text)[1] for text in comments]

    def wait_for_runs(self, task, runs):
        until(f"run {runs} of {task}", lambda: self.list_runs().count(task) >= runs, self._runner)

    def wait_for_comment(self, number, kind, times=1):
        until(f"the comment '{kind}'", lambda: self.list_comment_kinds(number).count(kind) >= times, self._runner)

    def wait_for_pull(self, index):
        return until(f"pull request {index}", lambda: self.atlas.pulls()[index:], self._runner)[0]["number"]

    def let_rivers_finish(self):
        (self._runner.home / "may-finish").touch()


def test_no_step_is_lost_and_nothing_is_doubled(platform, whoosh, release, machine, start, tmp_path):
    operator = Operator(platform, whoosh, machine("workstation"), start)
    operator.deploy(release)
    migration = operator.migration
    migration.begin()
    old, _, _ = operator.list_versions()
    operator.run(f"""propose PROJECT_CREATED --project {LEDGER} --inputs '{{"brief": "b"}}'""")
    key = Key.load(platform.path / "keys/admin.pem")
    writer = Writer(operator.url, key)
    callers = ChaosCallers(operator, open_platform_directory(platform.path).cluster_id, key, tmp_path / "history.jsonl")

    brief = Brief(operator, machine("runner-1", work=WORK), release)
    atlas = brief.atlas
    brief.wait_for_comment(brief.issue, "question")
    atlas.comment("ada", brief.issue, "Use Peters")
    brief.wait_for_comment(brief.issue, "plan")
    atlas.comment("ada", brief.issue, "/swoosh accept")
    coast = brief.wait_for_pull(0)
    brief.wait_for_runs("rivers", 1)
    operator.prepare_upgrade("first.tar.gz")

    with writer.writing(), callers.calling(), migration.callers.calling():
        operator.upgrade_all_nodes_and_go_back(release)
        assert operator.list_versions() == [old] * 3
        operator.prepare_upgrade("second.tar.gz")
        operator.upgrade_two_nodes()
        atlas.review("ada", coast, "request_changes", "Add the islands")
        brief.wait_for_comment(coast, "reply")
        operator.let_old_node_install_snapshot(release, writer)
        assert operator.list_versions() == [VERSION, VERSION, old]
        writer.wait_until_stored(operator.node_urls[2])
        operator.upgrade_last_node_and_helper()
        brief.upgrade_runner()
        brief.wait_for_runs("rivers", 2)
        operator.run("upgrade activate")
        assert "Next: nothing" in operator.run("upgrade check")

        brief.let_rivers_finish()
        atlas.review("ada", coast, "request_changes", "Add the reefs")
        brief.wait_for_comment(coast, "reply", times=2)
        for index in range(len(TASKS)):
            atlas.merge("ada", brief.wait_for_pull(index))
        brief.wait_for_comment(brief.issue, "verdict")

    migration.finish()
    migration.assert_whoosh_got_each_write_once()
    migration.assert_cluster_has_each_write_once()

    print(f"{len(writer.outcomes)} steps; the longest pause took {writer.measure_longest_pause():.2f} s")
    for url in operator.node_urls:
        writer.wait_until_stored(url)
        assert asyncio.run(writer.list_stored(url)) == writer.list_acknowledged()
    asyncio.run(callers.assert_nothing_is_lost())

    pulls = atlas.pulls()
    assert [pull["title"] for pull in pulls] == list(TASKS)
    assert [pull["body"].count("<!-- swoosh:task ") for pull in pulls] == [1, 1, 1]
    assert brief.list_comment_kinds(brief.issue) == ["status", "question", "answer", "plan", "verdict"]
    assert [brief.list_comment_kinds(pull["number"]) for pull in pulls] == [["noticed", "reply"] * 2, [], []]
    until("no branch of a task", lambda: brief.list_branches() == ["main", "swoosh/merged"])
    tasks = json.loads(operator.run(f"tasks --project {brief.project} -o json"))["tasks"]
    states = sorted((name.partition("-")[0], task["State"]) for name, task in tasks.items())
    assert states == sorted([("brief", "ACCEPTED"), ("verify", "ACCEPTED"), *((name, "MERGED") for name in TASKS)])
    # Only the rivers have had an extra run, and it went on from the work that the old runner had saved.
    assert Counter(brief.list_runs()) == {"plan": 2, "coast": 3, "rivers": 2, "legend": 1, "verification": 1}
    assert atlas.call("ada", "GET", "/contents/rivers.txt")["size"] == 2 * len("drawn\n")
