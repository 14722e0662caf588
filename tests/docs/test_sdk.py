"""The programs for authors of clients run as they stand, one after the other, and print what their pages show."""

import asyncio
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from chaos.live import LiveCluster
from tests.docs.pages import DOCS, read_programs
from tests.docs.sections import read_section_blocks

PAGES = [DOCS / "clients.md", DOCS / "reference" / "signatures.md", Path(__file__).with_name("sdk_programs.md")]


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Where the programs start: `my-cluster` is a running cluster of one node."""
    home = tmp_path_factory.mktemp("sdk")
    cluster = LiveCluster.create_on_free_ports(home / "my-cluster", nodes=1)
    cluster.set_readers("owner")  # as in `swoosh dev`
    try:
        cluster.start()
        asyncio.run(cluster.wait_until_ready())
        yield home
    finally:
        cluster.close()


@pytest.mark.system
def test_the_programs_print_what_the_page_shows(directory: Path) -> None:
    [endpoint] = re.findall(r'"http": ?"([^"]+)"', (directory / "my-cluster" / "cluster.json").read_text())
    for program, shown in (each for page in PAGES for each in read_programs(page)):
        here = re.sub(r"^NODES = .*$", f"NODES = [{endpoint!r}]", program, flags=re.MULTILINE)
        command = [sys.executable, "-c", here]
        done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False, timeout=60)
        assert (done.returncode, done.stdout) == (0, shown), f"{program}\n{done.stderr}"

    [register_key] = read_section_blocks("clients.md", "Connect to a real cluster")
    variables = {"SWOOSH_ENDPOINTS": endpoint, "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
    command = ["sh", "-ec", f"{register_key}swoosh identity list > identities"]
    subprocess.run(command, cwd=directory, env=os.environ | variables, check=True, timeout=60)
    assert "surveyor" in (directory / "identities").read_text()
