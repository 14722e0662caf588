"""Finds, opens and restores the samples of what releases have stored."""

import re
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from click.testing import CliRunner

from cluster.cli import main
from cluster.runtime import exits
from cluster.storage.kv import RocksKeyValue

SAMPLES = sorted(Path(__file__).parent.glob("sample-*.json"))


@contextmanager
def opened(home: Path) -> Iterator[RocksKeyValue]:
    """The store of a node; what would end a node fails the test."""
    with exits.raise_instead_of_exiting(), closing(RocksKeyValue.open(home / "store")) as kv:
        yield kv


def restore(target: Path, option: str, source: Path) -> Path:
    """Make a cluster of one node with an earlier state, and verify its store. Returns the node's directory."""
    for command in (["init", target, "--nodes", 1, option, source], ["verify", target / "node-1"]):
        done = CliRunner().invoke(main, list(map(str, command)))
        assert done.exit_code == 0, f"{done.output}{done.exception!r}"
    return target / "node-1"


def move(home: Path, base_port: int) -> None:
    """Every address of a cluster, as far above another base port as before."""
    paths = [home / "cluster.json", *home.glob("*/swoosh.toml")]
    lowest = min(int(port) for port in re.findall(r"127\.0\.0\.1:(\d+)", paths[0].read_text()))
    for path in paths:
        text = path.read_text()
        moved = re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda port: str(int(port[0]) - lowest + base_port + 1), text)
        path.write_text(moved)
