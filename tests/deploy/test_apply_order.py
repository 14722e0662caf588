"""Runs apply.sh and the playbook's restarts, with the real probe, against stand-ins for the nodes and their supervisor.

Like a real node, a restarted one answers before it is ready, and is ready only with a majority.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from uuid import uuid4

import pytest

from tests.deploy.directories import edit, make_directory, prepare, read_yaml
from tests.deploy.python_downloads import offer_python
from tests.helpers.needs import needs

pytestmark = [pytest.mark.system, pytest.mark.timeout(1800), needs("curl")]

NODES = ["node-1", "node-2", "node-3"]
OTHERS = ["balancer", "helper", "backup"]
ORDER = ["node-1", "balancer", "node-2", "node-3", "helper", "backup"]
DOCKER = """
uninstall=uninstall
check_platform() { :; }; prepare_nodes() { :; }; prepare_helper() { :; }; prepare_backup() { :; }
find_place() { place_id=here place=here; }; docker() { :; }; run_beside_backups() { :; }
record_revision() { :; }; list_services() { :; }; remove_unused_files() { :; }
explain_failure() { :; }; run_alone() { :; }; accept_release() { :; }
identify_run() { systemctl show "$1"; }; identify_start() { identify_run "$1"; }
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
echo "$*" >> "$0.calls"
for unit; do :; done
case $1 in is-active | show | *restart) exec curl --silent --fail "$SUPERVISOR/$1/$unit" ;; esac
"""
SS = """#!/bin/sh
[ "$2" != "sport = :${TAKEN_PORT:-}" ] || echo "LISTEN 0 511 *:$TAKEN_PORT *:* users:((\\"nginx\\",pid=$$,fd=6))"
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

    def __init__(self, platform, folder, cluster_name=None):
        self.states = dict.fromkeys(NODES + OTHERS, "ready")
        self.after_restart = {}
        self.restarts = []
        self.fewest_ready = len(NODES)
        self.servers = [HTTPServer(("127.0.0.1", 0), Handler) for _ in NODES]
        for node, server in zip(NODES, self.servers, strict=True):
            server.node = node
            server.machines = self
            threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        addresses = [f"127.0.0.1:{server.server_port}" for server in self.servers]
        self.directory = make_directory(folder / "cluster", platform, addresses if platform == "systemd" else ())
        self.cluster_id = json.loads((self.directory / "cluster.json").read_text())["cluster_id"]
        if cluster_name:
            edit(self.directory / "inventory.yaml", "name: swoosh", f"name: {cluster_name}")
        (folder / "bin").mkdir()
        for name, text in {
            "systemctl": SYSTEMCTL,
            "systemd-run": "#!/bin/sh\n",
            "journalctl": '#!/bin/sh\necho "the log of $2"\n',
            "ss": SS,
        }.items():
            (folder / "bin" / name).write_text(text)
            (folder / "bin" / name).chmod(0o755)
        self.variables = {"PATH": f"{folder}/bin:{os.environ['PATH']}", "SUPERVISOR": addresses[0], "LC_ALL": "C.UTF-8"}
        generated = prepare(self.directory)
        self.arguments = []
        if platform == "systemd":
            self.confine_playbook(generated, folder)
        else:
            pairs = " ".join(map("=".join, zip(NODES, addresses, strict=True)))
            (generated / "platform.sh").write_text(f"PYTHON={shlex.quote(sys.executable)}\naddresses='{pairs}'{DOCKER}")

    def confine_playbook(self, generated, folder):
        """Let it work below ``folder``, without root, and with nothing left to install."""
        # The playbook's own paths have no spaces, so it does not quote them.
        self.descriptor = os.open(folder, os.O_RDONLY)
        self.root = folder = Path(f"/proc/{os.getpid()}/fd/{self.descriptor}")
        for path in (*generated.rglob("*.yaml"), generated / "neighbours.sh", generated / "uninstall.sh"):
            text = path.read_text().replace("/etc/", f"{folder}/etc/").replace("/opt/", f"{folder}/opt/")
            path.write_text(text.replace("/var/lib/", f"{folder}/var/"))
        variables = read_yaml(generated / "inventory.yaml")["all"]["vars"]
        release = folder / variables["cluster_release"]
        (release / "bin").mkdir(parents=True)
        (release / "bin/python").symlink_to(sys.executable)
        (generated / "release.py").write_text("")
        edit(generated / "find-python.sh", "/home /root ", "")  # the tests' own Python may be there
        (folder / "etc/systemd/system").mkdir(parents=True)
        own = {
            "ansible_become": False,
            "ansible_python_interpreter": sys.executable,
            "swoosh_python": sys.executable,
            "cluster_users": [],
            "cluster_services": [each | {"bundles": [], "programs": {}} for each in variables["cluster_services"]],
            "cluster_wheel": "w",
            "cluster_port": self.servers[0].server_port,
        }
        self.arguments = ["--connection", "local", "--extra-vars", json.dumps(own)]

    def respond(self, node, verb, unit=""):
        if verb == "health":
            return self.report_health(node)
        name = next((name for name in self.states if name in unit), "balancer")
        if verb == "show" and self.states[name] == "exited":
            return "ActiveState=failed"
        if verb == "show":
            return str(uuid4()) if self.states[name] == "crashing" else name
        if verb != "is-active":
            self.restarts.append(name)
            self.states[name] = self.after_restart.get(name, "catching up")
            self.fewest_ready = min(self.fewest_ready, sum(self.states[each] == "ready" for each in NODES))
        return None if self.states[name] == "down" else ""

    def report_health(self, node):
        state = self.states[node]
        report = {"node": node, "cluster_id": self.cluster_id}
        if state in ("down", "exited"):
            return None
        if state == "empty":
            return json.dumps(report | {"empty_disk": {"store": "1"}})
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
STAGING = pytest.param("systemd staging", marks=SYSTEMD.marks)


@pytest.fixture(params=["swarm", pytest.param("systemd", marks=[*SYSTEMD.marks, pytest.mark.extended])])
def machines(request, tmp_path):
    platform, *cluster_name = request.param.split()
    made = Machines(platform, tmp_path, *cluster_name)
    yield made
    if platform == "systemd":
        os.close(made.descriptor)
    for server in made.servers:
        server.shutdown()
        server.server_close()


def test_each_node_restarts_after_the_last_is_ready_and_only_once(machines):
    assert machines.apply(FIRST_STATE="starting-running") == (True, ORDER), "even before Docker's first health check"
    assert machines.fewest_ready == 2
    assert machines.apply() == (True, [])


def test_a_node_that_does_not_come_back_stops_every_apply_until_it_is_repaired(machines):
    machines.after_restart["node-1"] = "cut off"
    assert machines.apply(seconds=0) == (False, ["node-1"])
    assert machines.apply(seconds=0) == (False, [])
    assert "node-1 is not ready: cut off" in machines.output
    machines.states["node-1"] = "down"
    machines.after_restart = {}
    assert machines.apply() == (True, ["node-1", "node-2", "balancer", "node-3", "helper", "backup"])
    assert machines.fewest_ready == 2


@pytest.mark.parametrize("machines", [SYSTEMD], indirect=True)
def test_a_node_that_has_exited_is_not_waited_for_and_its_log_is_shown(machines):
    machines.after_restart["node-1"] = "exited"
    assert machines.apply(seconds=0) == (False, ["node-1"])
    assert "the log of swoosh@node-1.service" in machines.output and "Wait longer" not in machines.output


@pytest.mark.parametrize("machines", [SYSTEMD], indirect=True)
def test_a_machine_without_the_right_python_stops_apply_before_any_restart(machines):
    machines.arguments += ["--extra-vars", "swoosh_python=python0.1"]
    assert machines.apply(seconds=0) == (False, [])
    assert "python0.1 is missing, or is not Python 3.14. Correct swoosh_python" in machines.output


@pytest.mark.parametrize("machines", [SYSTEMD], indirect=True)
def test_a_machine_without_python_gets_one_once_and_uninstall_removes_it(machines, tmp_path):
    (tmp_path / "bin/python3.14").symlink_to(shutil.which("false"))
    machines.arguments += ["--extra-vars", "swoosh_python="]
    machines.variables |= offer_python(tmp_path / "offered")
    archive = (tmp_path / "offered/python.tar.gz").rename(tmp_path / "hidden")
    assert machines.apply() == (False, [])
    assert "because python3.14 is missing" in machines.output and "set UV_PYTHON_INSTALL_MIRROR" in machines.output

    archive.rename(tmp_path / "offered/python.tar.gz")
    pythons = tmp_path / "opt/swoosh/pythons"
    (pythons / "3.14-half").mkdir(parents=True)
    [in_release] = tmp_path.glob("opt/swoosh/releases/*/bin/python")
    in_release.unlink()
    in_release.symlink_to(pythons / "current/bin/python3.14")
    assert machines.apply() == (True, ORDER)
    brought = {pythons / "current", (pythons / "current").resolve()}
    assert set(pythons.iterdir()) == brought

    (tmp_path / "offered/python.tar.gz").unlink()
    assert machines.apply(seconds=0) == (True, [])
    assert set(pythons.iterdir()) == brought
    machines.arguments += ["--tags", "uninstall"]
    assert machines.apply()[0] and not (tmp_path / "opt/swoosh").exists()


@pytest.mark.parametrize("machines", ["swarm"], indirect=True)
def test_a_container_that_keeps_exiting_is_not_waited_for(machines):
    machines.states["node-1"], machines.after_restart["node-1"] = "down", "crashing"
    edit(machines.directory / "generated/platform.sh", 'echo "running $(look_up', 'echo "starting $(look_up')
    assert machines.apply(seconds=10**6) == (False, ["node-1"])
    assert "node-1 has not come up" in machines.output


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


@pytest.mark.parametrize("machines", ["swarm"], indirect=True)
def test_nothing_waits_for_a_dead_node_that_is_leaving_and_no_other_is_blamed_on_the_load_balancer(machines):
    assert machines.apply()[0]
    machines.states["node-3"] = "down"
    edit(machines.directory / "generated/platform.sh", "deploy() { ", "deploy() { return; ")
    edit(machines.directory / "generated/cluster.sh", "leaving=''", "leaving=node-3")
    assert machines.apply(seconds=0) == (True, [])
    probe = [sys.executable, machines.directory / "generated/probe.py", "reaches-all", machines.variables["SUPERVISOR"]]
    address = f"node-3=127.0.0.1:{machines.servers[2].server_port}"
    done = subprocess.run([*probe, "0", machines.cluster_id, address], capture_output=True, text=True, check=False)
    assert done.stdout.startswith("node-3 cannot be reached, even without the load balancer")


def test_another_cluster_is_left_running(machines):
    own = machines.cluster_id
    machines.cluster_id = "swoosh-other"
    assert machines.apply() == (False, [])
    assert all(text in machines.output for text in ("Another cluster still runs here", own, "swoosh-other"))
    if (machines.directory / "inventory.yaml").exists():
        assert "apply --tags uninstall -e old_cluster=swoosh-other" in machines.output


@pytest.mark.parametrize("machines", [SYSTEMD], indirect=True)
def test_another_cluster_is_uninstalled_only_by_its_id(machines, tmp_path):
    (unit := tmp_path / "etc/swoosh/applied/swoosh@node-1.service").parent.mkdir(parents=True)
    unit.touch()
    (tmp_path / "etc/swoosh/revision").write_text("swoosh-other r1\n")
    machines.arguments += ["--tags", "uninstall"]
    assert not machines.apply()[0] and unit.exists() and "-e old_cluster=swoosh-other" in machines.output
    machines.arguments += ["-e", "old_cluster=swoosh-other"]
    assert machines.apply()[0] and not unit.exists()


def install_stopped_cluster(root, port):
    """Put the files of a cluster with the default name below ``root``, as the playbook does. Return its id."""
    directory = make_directory(root.resolve() / "production", "systemd", ["a.example"])
    edit(directory / "inventory.yaml", "port: 8800", f"port: {port}")
    generated = prepare(directory)
    variables = read_yaml(generated / "inventory.yaml")["all"]["vars"]
    files = {"/etc/swoosh/revision": f"{variables['cluster_id']} r1\n", "/opt/swoosh/releases/old/installed": ""}
    for service in variables["cluster_services"]:
        drop_in = (generated / f"drop-ins/{service['name']}.conf").read_text().replace("/etc/", f"{root}/etc/")
        files[f"/etc/systemd/system/{service['name']}.service.d/cluster.conf"] = drop_in
        files[f"/etc/swoosh/applied/{service['unit']}"] = service["digest"]
        if service["kind"] == "balancer":
            files[f"{service['bundles'][0]['path']}/haproxy.cfg"] = (generated / "balancer/haproxy.cfg").read_text()
    for name, text in files.items():
        (path := root / name[1:]).parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    shutil.rmtree(directory)
    return variables["cluster_id"]


def read_installed_files(root):
    paths = (path for top in ("etc", "opt") for path in (root / top).rglob("*"))
    return {path: path.read_text() for path in paths if path.is_file() and not path.is_symlink()}


@pytest.mark.parametrize("machines", [STAGING], indirect=True)
@pytest.mark.extended
def test_a_second_cluster_needs_free_ports_restarts_in_order_and_leaves_the_first_alone(machines, tmp_path):
    production = install_stopped_cluster(machines.root, port=8800)
    before = read_installed_files(tmp_path)
    assert machines.apply() == (False, []) and f"8800 belongs to the cluster {production}" in machines.output
    assert read_installed_files(tmp_path) == before

    install_stopped_cluster(machines.root, port=8801)
    before = read_installed_files(tmp_path)
    assert machines.apply() == (True, ORDER) and machines.fewest_ready == 2
    assert machines.apply(seconds=0) == (True, [])
    edit(tmp_path / "etc/systemd/system/swoosh_staging@node-2.service.d/cluster.conf", " serve ", " altered ")
    assert machines.apply() == (True, ["node-2"])
    assert len(list(tmp_path.glob("etc/systemd/system/swoosh_staging*/cluster.conf"))) == 6
    machines.arguments += ["--tags", "uninstall"]
    assert machines.apply()[0] and not list(tmp_path.glob("etc/systemd/system/swoosh_staging*/cluster.conf"))
    assert (
        not list(tmp_path.glob("etc/systemd/system/swoosh_staging*")) and not (tmp_path / "opt/swoosh_staging").exists()
    )
    assert read_installed_files(tmp_path).items() >= before.items()
    assert "swoosh" not in (tmp_path / "bin/systemctl.calls").read_text().replace("swoosh_staging", "")


@pytest.mark.parametrize("machines", [STAGING], indirect=True)
def test_each_collision_on_a_machine_comes_with_its_advice(machines):
    def check(*words):
        command = ["sh", machines.directory / "generated/neighbours.sh", *map(str, words)]
        return subprocess.check_output(command, env=machines.variables | {"TAKEN_PORT": "443"}, text=True)

    production = install_stopped_cluster(machines.root, port=8800)
    assert check("swoosh", production, 8800, 8080, 8180, 8800) == ""
    assert check("swoosh_staging", "new", 8801, 8081, 8181, 8801) == ""
    assert check("swoosh_staging", "new", 8801, 8080, 8180, 8801).count("--at HOST:PORT") == 2
    assert "another program (nginx). Choose another `port`" in check("swoosh_staging", "new", 443, 443)
    assert "both need the port 8081" in check("swoosh_staging", "new", 8081, 8081, 8181, 8081)
    assert check("swoosh_renamed", production, 8801, 8801).endswith("again: name: swoosh\n")
