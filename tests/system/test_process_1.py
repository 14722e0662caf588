"""A node as process 1 of a container: SIGTERM ends it at any moment, also before Python runs."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

import pytest

from chaos.live import LiveCluster, find_free_port
from tests.helpers.needs import needs_linux
from tests.system.conftest import Found

pytestmark = needs_linux

ROOT = Path(__file__).parents[2]
CONTAINER = ("unshare", "--user", "--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc")
TERM_BIT = 1 << (signal.SIGTERM - 1)
WITHIN_SECONDS = 60.0


def allowed() -> bool:
    """Whether this machine lets us make a container's process namespace."""
    has_tool = shutil.which("unshare") is not None
    return has_tool and subprocess.run([*CONTAINER, "true"], capture_output=True, check=False).returncode == 0


PATH = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}


def of_the_image(instruction: str) -> list[str]:
    text = (ROOT / "deploy/container/Containerfile").read_text()
    [words] = re.findall(rf"^{instruction} (.+)$", text, re.MULTILINE)
    return list(json.loads(words))


def start(cluster: LiveCluster) -> subprocess.Popen[bytes]:
    """Start the node with the image's own entry point, as process 1."""
    config = cluster.get_node_directory("node-1") / "swoosh.toml"
    command = [*CONTAINER, *of_the_image("ENTRYPOINT"), "serve", "--config", str(config)]
    with cluster.get_log_path("node-1").open("ab") as log:
        return subprocess.Popen(command, env=os.environ | PATH, stdout=log, stderr=log)


def process_1(parent: int) -> int:
    """The process that is number 1 in the container, as soon as it holds SIGTERM back or handles it."""
    until = time.monotonic() + WITHIN_SECONDS
    while time.monotonic() < until:
        for child in Path(f"/proc/{parent}/task/{parent}/children").read_text().split():
            facts = dict(line.split(":\t") for line in Path(f"/proc/{child}/status").read_text().splitlines())
            takes_it = (int(facts["SigBlk"], 16) | int(facts["SigCgt"], 16)) & TERM_BIT
            if takes_it and facts["Name"] != "unshare":  # it blocks signals itself, until it starts the command
                return int(child)
    raise AssertionError("process 1 never took SIGTERM")


@pytest.mark.extended
@pytest.mark.skipif(not allowed(), reason="needs namespaces of its own")
async def test_sigterm_ends_process_1_before_python_runs_and_while_it_serves(found: Found) -> None:
    cluster = found(nodes=1)
    with start(cluster) as process:
        os.kill(process_1(process.pid), signal.SIGTERM)
        assert process.wait(WITHIN_SECONDS) == 128 + signal.SIGTERM

    with start(cluster) as process:
        await cluster.wait_for(
            "the node to serve", lambda: '"event": "serving"' in cluster.get_log_path("node-1").read_text()
        )
        os.kill(process_1(process.pid), signal.SIGTERM)
        assert process.wait(WITHIN_SECONDS) == 0


@pytest.mark.extended
def test_the_image_needs_no_more_than_the_variables_of_the_guide(tmp_path: Path) -> None:
    """The Compose service of v1.0.0 gives nothing else, and no command."""
    port = find_free_port()
    guide = {"LISTEN_ADDR": f":{port}", "WAL_DIR": "/app/data/wal", "SNAPSHOT_DIR": "/app/data/snapshots"}
    told = {f"SWOOSH_{name}": value.replace("/app", str(tmp_path)) for name, value in guide.items()}
    command = [word.replace("/app", str(tmp_path)) for word in (*of_the_image("ENTRYPOINT"), *of_the_image("CMD"))]
    with subprocess.Popen(command, env=os.environ | PATH | told, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        assert any('"serving"' in line for line in process.stderr), "it ended"
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/health/live", timeout=WITHIN_SECONDS) as answer:
            assert answer.status == 200
        process.terminate()
        process.communicate(timeout=WITHIN_SECONDS)
    assert process.returncode == 0
