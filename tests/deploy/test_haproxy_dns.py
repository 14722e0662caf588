"""The shipped HAProxy keeps its nodes while DNS fails, and follows a node that moves.

Each test runs a function of this file in new namespaces, where it has its own network and its own /etc/resolv.conf.
"""

import os
import shutil
import subprocess
import sys
import threading
import time
from contextlib import closing, suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from chaos.network_faults.name_server import DnsError, NameServer
from tests.helpers.needs import needs

ROOT = Path(__file__).resolve().parents[2]
UNSHARE = ["unshare", "--map-root-user", "--net", "--mount", "--pid", "--kill-child"]
OUTAGE_SECONDS = 45
"""By default, HAProxy drops a server after 30 seconds without DNS."""
ADDRESSES = {"a.test": "127.0.0.11", "b.test": "127.0.0.12", "c.test": "127.0.0.13"}
NODE_VARIABLES = {"haproxy.cfg": "SWOOSH_LB_NODE", "mirror.cfg": "SWOOSH_NODE"}
is_request_held = threading.Event()

pytestmark = [needs("haproxy", "unshare", "ip"), pytest.mark.system, pytest.mark.usefixtures("each_haproxy")]


@pytest.mark.extended
@pytest.mark.parametrize("config", NODE_VARIABLES)
def test_haproxy_keeps_its_nodes_without_dns_and_follows_one_that_moves(config, tmp_path):
    run_isolated(run_outage, config, tmp_path)


@pytest.mark.parametrize("config", NODE_VARIABLES)
def test_short_names_keep_working_after_the_resolver_has_dropped_them(config, tmp_path):
    run_isolated(run_with_short_names, config, tmp_path)


def test_keepalives_end_a_request_at_a_former_address(tmp_path):
    run_isolated(run_move_during_request, "haproxy.cfg", tmp_path)


def run_isolated(function, config, folder):
    if subprocess.run([*UNSHARE, "true"], capture_output=True, check=False).returncode:
        pytest.skip("cannot create namespaces")
    (resolver := folder / "resolv.conf").write_text("nameserver 127.0.0.53\nsearch test\n")
    copy = shutil.copytree(ROOT / "deploy/haproxy", folder / "haproxy") / config
    script = 'ip link set lo up && mount --bind "$0" /etc/resolv.conf && exec "$@"'
    code = f"from tests.deploy.test_haproxy_dns import *; {function.__name__}(Path(sys.argv[1]))"
    program = [sys.executable, "-c", code, copy]
    subprocess.run([*UNSHARE, "sh", "-c", script, resolver, *program], cwd=ROOT, check=True, timeout=200)


class NodeHandler(BaseHTTPRequestHandler):
    """Responds with the address at which it was reached. The first request for /held gets no response."""

    def do_GET(self):
        if self.path == "/held" and not is_request_held.is_set():
            is_request_held.set()
            threading.Event().wait()
        self.send_response_only(200)
        self.send_header("X-Swoosh-Cluster", "ours")
        self.send_header("Address", self.connection.getsockname()[0])
        self.end_headers()


def wait_until_reached(addresses):
    missing = set(addresses)
    deadline = time.monotonic() + 30
    while missing:
        assert time.monotonic() < deadline, f"no request reaches {missing}"
        with suppress(OSError), closing(HTTPConnection("127.0.0.1", 8080, timeout=5)) as connection:
            connection.request("GET", "/projects")
            missing.discard(connection.getresponse().getheader("Address"))
        time.sleep(0.1)


def start(config, names=ADDRESSES):
    """Start the nodes, DNS and HAProxy, which all end with the namespace. Return the answers of DNS."""
    answers: dict[str, str | DnsError | None] = dict(ADDRESSES)
    NameServer("127.0.0.53", answers)
    threading.Thread(target=ThreadingHTTPServer(("", 8101), NodeHandler).serve_forever, daemon=True).start()
    variables = {f"{NODE_VARIABLES[config.name]}_{number}": f"{name}:8101" for number, name in enumerate(names, 1)}
    variables |= {"SWOOSH_COPIES": "127.0.0.1:8080", "WHOOSH_BIND": "127.0.0.1:8079"}
    with config.with_suffix(".log").open("w") as log:
        subprocess.Popen(["haproxy", "-f", config], env=os.environ | variables, stderr=log)
    return answers


def wait_for_log(config, phrase, times):
    deadline = time.monotonic() + 60
    while (log := config.with_suffix(".log").read_text()).count(phrase) < times:
        assert time.monotonic() < deadline, log
        time.sleep(0.1)


def run_outage(config):
    answers = start(config)
    wait_until_reached(ADDRESSES.values())
    answers.update({"a.test": None, "b.test": DnsError.SERVER_FAILURE, "c.test": DnsError.NO_SUCH_NAME})
    time.sleep(OUTAGE_SECONDS)
    wait_until_reached(ADDRESSES.values())
    assert "maintenance" not in config.with_suffix(".log").read_text()
    answers["a.test"] = "127.0.0.21"
    wait_until_reached(["127.0.0.21"])


def run_with_short_names(config):
    config.write_text(config.read_text().replace("24d", "1s"))
    start(config, "abc")
    wait_for_log(config, "DOWN for maintenance", 9 if config.name == "haproxy.cfg" else 3)
    wait_until_reached(["127.0.0.11"])


def run_move_during_request(config):
    """The checks pass at the new address, and the request has no timeout. So only keepalives can end it."""
    config.write_text(config.read_text().replace(" 12s", " 1h"))
    answers = start(config, ["a.test"] * 3)
    wait_until_reached(["127.0.0.11"])
    with closing(HTTPConnection("127.0.0.1", 8080, timeout=40)) as connection:
        connection.request("GET", "/held")
        assert is_request_held.wait(30)
        answers["a.test"] = "127.0.0.21"
        wait_until_reached(["127.0.0.21"])
        subprocess.run(["ip", "route", "add", "blackhole", "127.0.0.11", "table", "local"], check=True)
        assert connection.getresponse().status in (200, 503)
