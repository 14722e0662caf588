"""The shipped HAProxy keeps its nodes while DNS fails, and follows a node that moves.

The test runs this file as a program in new namespaces, where it has its own network and its own /etc/resolv.conf.
"""

import os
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


@pytest.mark.extended
@needs("haproxy", "unshare", "ip")
def test_haproxy_keeps_its_nodes_without_dns_and_follows_one_that_moves(tmp_path):
    if subprocess.run([*UNSHARE, "true"], capture_output=True, check=False).returncode:
        pytest.skip("cannot create namespaces")
    (resolver := tmp_path / "resolv.conf").write_text("nameserver 127.0.0.53\n")
    script = 'ip link set lo up && mount --bind "$0" /etc/resolv.conf && exec "$@"'
    program = [sys.executable, "-c", "from tests.deploy.test_haproxy_dns import run_outage; run_outage()"]
    subprocess.run([*UNSHARE, "sh", "-c", script, resolver, *program], cwd=ROOT, check=True, timeout=200)


class NodeHandler(BaseHTTPRequestHandler):
    """Responds with the address at which it was reached."""

    def do_GET(self):
        self.send_response_only(200)
        self.send_header("Address", self.connection.getsockname()[0])
        self.end_headers()


def wait_until_reached(addresses):
    missing, deadline = set(addresses), time.monotonic() + 30
    while missing:
        assert time.monotonic() < deadline, f"no request reaches {missing}"
        with suppress(OSError), closing(HTTPConnection("127.0.0.1", 8080, timeout=5)) as connection:
            connection.request("GET", "/projects")
            missing.discard(connection.getresponse().getheader("Address"))
        time.sleep(0.1)


def run_outage():
    addresses = {"a.test": "127.0.0.11", "b.test": "127.0.0.12", "c.test": "127.0.0.13"}
    answers: dict[str, str | DnsError | None] = dict(addresses)
    NameServer("127.0.0.53", answers)
    threading.Thread(target=ThreadingHTTPServer(("", 8101), NodeHandler).serve_forever, daemon=True).start()
    nodes = {f"SWOOSH_LB_NODE_{number}": f"{name}:8101" for number, name in enumerate(addresses, 1)}
    subprocess.Popen(["haproxy", "-f", "deploy/haproxy/haproxy.cfg"], env=os.environ | nodes)  # ends with the namespace
    wait_until_reached(addresses.values())
    answers.update({"a.test": None, "b.test": DnsError.SERVER_FAILURE, "c.test": DnsError.NO_SUCH_NAME})
    time.sleep(OUTAGE_SECONDS)
    wait_until_reached(addresses.values())
    answers["a.test"] = "127.0.0.21"
    wait_until_reached(["127.0.0.21"])
