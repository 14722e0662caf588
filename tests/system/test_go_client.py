"""The Go client: its style, its own tests against three nodes with restricted reads, and the manual's program."""

import asyncio
import os
import subprocess

import pytest

from chaos.scratch_user import TEST_TOOLS
from tests.docs.sections import read_section_blocks
from tests.helpers.common.source_tree import ROOT
from tests.helpers.needs import needs

PACKAGE = ROOT / "swoosh" / "client" / "go"
OFFLINE = {"GOPROXY": "off", "GOTOOLCHAIN": "local", "CGO_ENABLED": "0"}
FAST_BUILD = {"GOFLAGS": "'-gcflags=all=-N -l -dwarf=false'", "GOGC": "400", "GOCACHE": str(TEST_TOOLS / "go-build")}

pytestmark = [needs("go"), pytest.mark.timeout(900)]  # the first run compiles Go's standard library


def run(*command, cwd=PACKAGE, **variables):
    environment = os.environ | OFFLINE | FAST_BUILD | variables
    done = subprocess.run(command, cwd=cwd, env=environment, capture_output=True, text=True, check=False, timeout=800)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.extended
def test_it_passes_gofmt_and_go_vet():
    assert run("gofmt", "-d", ".") == ""
    run("go", "vet", "-tags=cluster", ".")


async def test_it_works_with_real_nodes(found, tmp_path):
    cluster = found("--windows", "always_open")
    cluster.start(environment={"SWOOSH_HTTP_READERS": "keys"})
    await cluster.wait_until_ready()
    [program], [shown], [setup] = (read_section_blocks("clients.md", "Go", kind) for kind in ("go", "text", "sh"))
    for number, endpoint in enumerate(cluster.endpoints, 1):
        program = program.replace(f'"http://127.0.0.1:810{number}"', f'"{endpoint}"')
    (tmp_path / "main.go").write_text(program)
    (tmp_path / "my-cluster").symlink_to(cluster.directory)
    script = f"go mod init example\n{setup}\ngo run ."
    assert await asyncio.to_thread(run, "sh", "-ec", script, cwd=tmp_path, SWOOSH_SOURCE=str(ROOT)) == shown

    variables = {
        "SWOOSH_TEST_ENDPOINTS": " ".join(cluster.endpoints),
        "SWOOSH_TEST_PIDS": " ".join(map(str, cluster.pids)),
        "SWOOSH_TEST_KEY": str(cluster.keys / "operator.pem"),
    }
    await asyncio.to_thread(run, "go", "test", "-tags=cluster", "-count=1", ".", **variables)
    assert sum(cluster.get_node_exit_code(node) is not None for node in cluster.nodes) == 1, "the leader was killed"
