"""Runs apply.sh and the playbook's restarts, with the real probe, against stand-ins for the nodes and their supervisor.

Like a real node, a restarted one answers before it is ready, and is ready only with a majority.
"""

import json
import os
import shlex
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from uuid import uuid4

import pytest

from tests.deploy.directories import make_directory, prepare, read_yaml
from tests.helpers.needs import needs

pytestmark = [pytest.mark.system, pytest.mark.timeout(600), needs("curl")]

NODES = ["node-1", "node-2", "node-3"]
OTHERS = ["balancer", "helper", "backup"]
DOCKER = """
uninstall=uninstall
check_platform() { :; }; prepare_nodes() { :; }; prepare_helper() { :; }; prepare_backup() { :; }
find_place() { place_id=here place=here; }; docker() { :; }; run_beside_backups() { :; }
record_revision() { :; }; list_services() { :; }; remove_unused_files() { :; }
explain_failure() { :; }
identify_run() { systemctl show "$1"; }
run_python() {
    for word; do shift; [ "$word" != swoosh:8080 ] || word=$SUPERVISOR; set -- "$@" "$word"; done
    "$PYTHON" "$@"
}
list_containers() {
    ! systemctl is-active "$1" || cat "$1.container" 2> /dev/null || echo "${FIRST_STATE:-running}"
}
deploy() { systemctl restart "$1"; echo "running $(look_up "$1" "$digests")" > "$1.container"; }
"""
SYSTEMCTL = """#!/bin/sh
for unit; do :; done
case $1 in is-active | show | *restart) exec curl --silent --fail "$SUPERVISOR/$1/$unit" ;; esac
"""


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        machines, named = self.server.machines, self.headers["X-Swoosh-To-Node"]  # each node is also the balancer
        body = machines.respond(named or self.server.node, *self.path.split("/")[1:])
        if named and machines.states["balancer"] == "cut off":
            body = None
        self.send_response(503 if body is None else 200)
        self.end_headers()
        self.wfile.write((body or "").encode())

    def log_message(self, *_):
        pass


class Machines:
    """All services run with outdated settings at first."""

    def __init__(self, platform, folder):
        self.states, self.after_restart = dict.fromkeys(NODES + OTHERS, "ready"), {}
        self.restarts, self.fewest_ready = [], len(NODES)
        self.servers = [HTTPServer(("127.0.0.1", 0), Handler) for _ in NODES]
        for node, server in zip(NODES, self.servers, strict=True):
            server.node, server.machines = node, self
            threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        addresses = [f"127.0.0.1:{server.server_port}" for server in self.servers]
        self.directory = make_directory(folder / "cluster", platform, addresses if platform == "systemd" else ())
        self.cluster_id = json.loads((self.directory / "cluster.json").read_text())["cluster_id"]
        (folder / "bin").mkdir()
        for name, text in {"systemctl": SYSTEMCTL, "systemd-run": "#!/bin/sh\n"}.items():
            (folder / "bin" / name).write_text(text)
            (folder / "bin" / name).chmod(0o755)
        self.variables = {"PATH": f"{folder}/bin:{os.environ['PATH']}", "SUPERVISOR": addresses[0], "LC_ALL": "C.UTF-8"}
        generated, self.arguments = prepare(self.directory), []
        if platform == "systemd":
            self.confine_playbook(generated, folder)
        else:
            pairs = " ".join(map("=".join, zip(NODES, addresses, strict=True)))
            (generated / "platform.sh").write_text(f"PYTHON={shlex.quote(sys.executable)}\naddresses='{pairs}'{DOCKER}")

    def confine_playbook(self, generated, folder):
        """Let it work below ``folder``, without root, and with nothing left to install."""
        # The playbook's own paths have no spaces, so it does not quote them.
        self.descriptor = os.open(folder, os.O_RDONLY)
        folder = Path(f"/proc/{os.getpid()}/fd/{self.descriptor}")
        for path in generated.rglob("*.yaml"):
            text = path.read_text().replace("/etc/", f"{folder}/etc/").replace("/opt/swoosh/", f"{folder}/opt/")
            path.write_text(text.replace("/var/lib/", f"{folder}/var/"))
        variables = read_yaml(generated / "inventory.yaml")["all"]["vars"]
        release = folder / variables["cluster_release"]
        (release / "bin").mkdir(parents=True)
        (release / "bin/python").symlink_to(sys.executable)
        (release / "installed").touch()
        (folder / "etc/systemd/system").mkdir(parents=True)
        own = {
            "ansible_become": False,
            "ansible_python_interpreter": sys.executable,
            "packages": [],
            "cluster_services": [each | {"bundles": [], "unit_files": []} for each in variables["cluster_services"]],
            "cluster_wheel": "w",
            "cluster_port": self.servers[0].server_port,
        }
        self.arguments = ["--connection", "local", "--extra-vars", json.dumps(own)]

    def respond(self, node, verb, unit=""):
        if verb == "health":
            return self.report_health(node)
        name = next((name for name in self.states if name in unit), "balancer")
        if verb == "show":
            return str(uuid4()) if self.states[name] == "crashing" else name
        if verb != "is-active":
            self.restarts.append(name)
            self.states[name] = self.after_restart.get(name, "catching up")
            self.fewest_ready = min(self.fewest_ready, sum(self.states[each] == "ready" for each in NODES))
        return None if self.states[name] == "down" else ""

    def report_health(self, node):
        state, report = self.states[node], {"node": node, "cluster_id": self.cluster_id}
        if state in ("down", "empty"):
            return None if state == "down" else json.dumps(report | {"empty_disk": {"store": "1"}})
        if sum(self.states[each] in ("ready", "catching up") for each in NODES) < 2:
            state = "no majority"
        elif state == "catching up":
            self.states[node] = "ready"
        peers = [{"id": each} for each in NODES if each != node]
        return json.dumps(report | {"missing": [] if state == "ready" else [state], "consensus": {"peers": peers}})

    def apply(self, seconds=50, **variables):
        """Return whether it has succeeded, and what it has restarted."""
        self.restarts = []
        done = subprocess.run(
            ["sh", "generated/apply.sh", *self.arguments],
            cwd=self.directory,
            env=os.environ | self.variables | variables | {"WAIT_SECONDS": str(seconds)},
            input="",
            capture_output=True,
            text=True,
            check=False,
        )
        self.output = done.stdout + done.stderr
        print(self.output)
        return done.returncode == 0, self.restarts


SYSTEMD = pytest.param("systemd", marks=needs("ansible-playbook"))


@pytest.fixture(params=["swarm", pytest.param("systemd", marks=[*SYSTEMD.marks, pytest.mark.extended])])
def machines(request, tmp_path):
    made = Machines(request.param, tmp_path)
    yield made
    if request.param == "systemd":
        os.close(made.descriptor)
    for server in made.servers:
        server.shutdown()
        server.server_close()


@pytest.mark.parametrize("machines", ["swarm", SYSTEMD], indirect=True)
def test_each_node_restarts_after_the_last_is_ready_and_only_once(machines):
    order = ["node-1", "balancer", "node-2", "node-3", "helper", "backup"]
    assert machines.apply(FIRST_STATE="starting-running") == (True, order), "even before Docker's first health check"
    assert machines.fewest_ready == 2
    assert machines.apply() == (True, [])


def test_a_node_that_does_not_come_back_stops_every_apply_until_it_is_repaired(machines):
    machines.after_restart["node-1"] = "cut off"
    assert machines.apply(seconds=0) == (False, ["node-1"])
    assert machines.apply(seconds=0) == (False, [])
    assert "node-1 is not ready: cut off" in machines.output
    machines.states["node-1"], machines.after_restart = "down", {}
    assert machines.apply() == (True, ["node-1", "node-2", "balancer", "node-3", "helper", "backup"])
    assert machines.fewest_ready == 2


def test_a_cluster_that_is_down_or_waits_is_updated_without_becoming_ready(machines):
    machines.states |= {"node-1": "down", "node-2": "empty"}
    machines.after_restart = dict.fromkeys(NODES, "empty")
    assert machines.apply() == (True, NODES + OTHERS)


def test_a_helper_that_keeps_crashing_fails_every_apply_but_holds_nothing_up(machines):
    machines.states, machines.after_restart = dict.fromkeys(machines.states, "down"), {"helper": "crashing"}
    assert machines.apply(seconds=0) == (False, NODES + OTHERS)
    assert machines.apply(seconds=0) == (False, [])
    machines.states["helper"] = "ready"
    assert machines.apply(seconds=0) == (True, [])


def test_it_fails_unless_the_nodes_answer_through_the_load_balancer(machines):
    machines.states, machines.after_restart = dict.fromkeys(machines.states, "down"), {"balancer": "cut off"}
    assert not machines.apply(seconds=0)[0]
    assert "does not reach node-1, node-2, node-3" in machines.output


def test_another_cluster_is_left_running(machines):
    own, machines.cluster_id = machines.cluster_id, "swoosh-other"
    assert machines.apply() == (False, [])
    assert all(text in machines.output for text in ("Another cluster still runs here", own, "swoosh-other"))


@pytest.mark.parametrize("machines", [SYSTEMD], indirect=True)
def test_another_cluster_is_uninstalled_only_by_its_id(machines, tmp_path):
    (unit := tmp_path / "etc/swoosh/applied/swoosh@node-1.service").parent.mkdir(parents=True)
    unit.touch()
    (tmp_path / "etc/swoosh/revision").write_text("swoosh-other r1\n")
    machines.arguments += ["--tags", "uninstall"]
    assert not machines.apply()[0] and unit.exists() and "-e old_cluster=swoosh-other" in machines.output
    machines.arguments += ["-e", "old_cluster=swoosh-other"]
    assert machines.apply()[0] and not unit.exists()
