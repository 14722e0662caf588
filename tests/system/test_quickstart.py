"""Runs "Your first cluster" of docs/start.md exactly as written: every ```sh block, in order.

The first has a terminal of its own, which gets Ctrl-C before the last.

A ```text block right behind one is what it showed. Each of its lines must come back, in whatever order. What varies
from run to run is not compared: most numbers, hashes, which node it was; `…` is anything.
"""

import re
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import pytest

from chaos.live import BackgroundProgram, find_free_base_port
from tests.docs.sections import read_section
from tests.helpers.needs import needs
from tests.helpers.system.dev import READY
from tests.helpers.system.loopback import own_loopback, swoosh_in

SECTION = read_section("start.md", "Your first cluster")
BLOCK = re.compile(r"```(sh|text)\n(.*?)```", re.DOTALL)
VARIES = re.compile(r"(fault tolerance: \d|\d of \d|exit \d)|\s*…\s*|node-\d|\b[0-9a-f]{12,}\b|\d+|\s+")
"""The group in parentheses must match exactly."""
DEADLINE = 300.0


class Step(NamedTuple):
    """The commands, and the lines of output that the page shows after them."""

    typed: str
    shown: list[str]


def steps(page: str) -> list[Step]:
    found: list[Step] = []
    for kind, text in BLOCK.findall(page):
        if kind == "sh":
            found.append(Step(text, []))
        else:
            found[-1].shown.extend(text.splitlines())
    return found


def pattern(line: str) -> re.Pattern[str]:
    """A pattern for the real output that this line of the page stands for."""
    parts = []
    at = 0
    for match in VARIES.finditer(line.strip()):
        parts += [re.escape(line.strip()[at : match.start()]), re.escape(match[0]) if match[1] else _any_of(match[0])]
        at = match.end()
    return re.compile("".join([*parts, re.escape(line.strip()[at:])]))


def _any_of(text: str) -> str:
    if "…" in text:
        return ".*"
    if text.isspace():
        return r"\s+"
    if text.startswith("node-"):
        return r"node-\d"
    return r"\d+" if text.isdigit() and len(text) < 12 else "[0-9a-f]+"


def test_the_page_shows_the_real_output_of_its_commands() -> None:
    found = steps(SECTION)
    assert len(found) >= 4 and sum(bool(step.shown) for step in found) == len(found), "each command has its output"


@pytest.mark.extended
@needs("curl")
@pytest.mark.timeout(DEADLINE + 60)
def test_the_commands_of_the_page_work(tmp_path: Path) -> None:
    page = SECTION
    variables = swoosh_in(tmp_path / "bin") | {"XDG_CONFIG_HOME": str(tmp_path / "config")}
    with own_loopback("quickstart") as network:
        if network is None:
            base = find_free_base_port(3)
            page = page.replace("--data my-cluster\n", f"--data my-cluster --port {base + 1}\n", 1)
            variables["SWOOSH_ENDPOINTS"] = " ".join(f"127.0.0.1:{base + number}" for number in (1, 2, 3))
            page = page.replace("127.0.0.1:810", f"127.0.0.1:{base // 10}")
        found = steps(page)
        said = typed([step.typed for step in found], tmp_path, network or [], variables)
    for step, output in zip(found, said, strict=True):
        lines = [line.strip() for line in output.splitlines()]
        missing = [line for line in step.shown if not any(pattern(line).fullmatch(real) for real in lines)]
        assert not missing, f"{step.typed}\nshows no line like {missing}, but:\n{output}"


def typed(blocks: list[str], directory: Path, network: list[str], variables: dict[str, str]) -> list[str]:
    """The output of each block."""
    home = directory / "empty"
    home.mkdir()
    shells = [
        BackgroundProgram(directory / f"{number}.log", *network, "sh", "-euc", block, cwd=home, variables=variables)
        for number, block in enumerate([f"exec {blocks[0]}", *blocks[1:]])
    ]
    dev, *others = shells
    with ExitStack() as stack:
        for shell in shells:
            stack.callback(shell.close)
        dev.start()
        dev.wait_for_log_pattern(READY, DEADLINE)
        for shell in others:
            if shell is others[-1]:
                assert dev.interrupt() == 0, dev.read_log()
            shell.start()
            assert shell.wait(DEADLINE) == 0, shell.read_log() + dev.read_log()
    return [shell.read_log() for shell in shells]
