"""The programs of docs/sdk.md run as they stand, one after the other, and print what the page shows."""

import asyncio
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from chaos.live import LiveCluster
from tests.docs.pages import blocks
from tests.helpers.source_tree import ROOT

PROGRAMS = list(zip(blocks("sdk.md", "python"), blocks("sdk.md", "text"), strict=True))


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Where the programs start: `my-cluster` is a running cluster of one node."""
    home = tmp_path_factory.mktemp("sdk")
    cluster = LiveCluster.create_on_free_ports(home / "my-cluster", nodes=1)
    (home / "statechart.yaml").symlink_to(ROOT / "statechart.yaml")
    try:
        cluster.start()
        asyncio.run(cluster.wait_until_ready())
        yield home
    finally:
        cluster.close()


@pytest.mark.system
def test_the_programs_print_what_the_page_shows(directory: Path) -> None:
    [endpoint] = re.findall(r'"http": ?"([^"]+)"', (directory / "my-cluster" / "cluster.json").read_text())
    for program, shown in PROGRAMS:
        here = re.sub(r"^NODES = .*$", f"NODES = [{endpoint!r}]", program, flags=re.MULTILINE)
        command = [sys.executable, "-c", here]
        done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False, timeout=60)
        assert (done.returncode, done.stdout) == (0, shown), f"{program}\n{done.stderr}"
