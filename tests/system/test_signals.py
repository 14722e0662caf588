"""Every program that runs until it is stopped: a node, a worker, the simulators and the proxy.

What log rotation and service managers send does not end it. A closed terminal does, in order.
"""

import os
import pty
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from chaos.live import find_free_base_port
from tests.helpers.system.signals import handles

pytestmark = pytest.mark.fresh_processes

BIN = Path(sys.executable).parent
WITHIN_SECONDS = 60.0
PROGRAMS: Mapping[str, str] = {
    "serve": "swoosh serve",
    "receive": "swoosh worker receive --root assets --listen 127.0.0.1:{port}",
    "shim": "swoosh shim --listen 127.0.0.1:{port}",
    "whoosh": "swoosh simulate whoosh --port 0",
    "kaching": "swoosh simulate kaching --port 0 .",
    "agent": "swoosh simulate agent --whoosh http://127.0.0.1:{port} --listen 127.0.0.1:0",
    "backbeat": "swoosh simulate backbeat --url nats://127.0.0.1:{port}",
}
GREETINGS: Mapping[str, str] = {
    "serve": "serving",
    "receive": "receiving on",
    "shim": "listening on",
    "whoosh": "http://",
    "kaching": "[kaching]",
    "agent": "http://",
}
IMPATIENT = """
import runpy, signal, sys, click, rich.console, structlog
_, greeting, *sys.argv = sys.argv

def answered(say):
    def said(*words, **more):
        result = say(*words, **more)
        if any(greeting in str(word) for word in words):
            signal.raise_signal(signal.SIGTERM)
        return result
    return said

click.echo = answered(click.echo)
rich.console.Console.print = answered(rich.console.Console.print)
structlog.BoundLoggerBase._process_event = answered(structlog.BoundLoggerBase._process_event)
runpy.run_path(sys.argv[0], run_name="__main__")
"""
"""Runs a program, which gets SIGTERM at the very moment of its greeting. From outside, only chance hits that moment."""
START = """
import fcntl, os, signal, sys, termios
signal.signal(signal.SIGHUP, signal.SIG_DFL)  # pytest may ignore it
if os.isatty(0):
    fcntl.ioctl(0, termios.TIOCSCTTY, 0)
os.execv(sys.argv[1], sys.argv[1:])
"""


Started = dict[str, tuple[subprocess.Popen[bytes], int]]


@pytest.fixture(params=[False, True], ids=["without a terminal", "in terminals"])
def terminals(request: pytest.FixtureRequest) -> bool:
    return bool(request.param)


@pytest.fixture
def programs(terminals: bool, tmp_path: Path) -> Iterator[Started]:
    """All of them at once, each in a session of its own, with our end of its terminal. They handle SIGTERM by now."""
    started = {}
    for port, (program, command) in enumerate(PROGRAMS.items(), find_free_base_port(len(PROGRAMS)) + 1):
        name, *arguments = command.format(port=port).split()
        ours, theirs = pty.openpty() if terminals else os.pipe()
        process = subprocess.Popen(
            [sys.executable, "-c", START, str(BIN / name), *arguments],
            cwd=tmp_path,
            env=environment(port),
            stdin=theirs,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
        os.close(theirs)
        started[program] = process, ours
    try:
        until = time.monotonic() + WITHIN_SECONDS
        for program, (process, _) in started.items():
            while not handles(process.pid, signal.SIGTERM):
                assert process.poll() is None and time.monotonic() < until, f"{program} does not run"
                time.sleep(0.05)
        yield started
    finally:
        for process, _ in started.values():
            process.kill()
            process.wait()


def environment(port: int) -> dict[str, str]:
    node = {"SWOOSH_LISTEN_ADDR": f"127.0.0.1:{port}", "SWOOSH_WAL_DIR": "wal", "SWOOSH_SNAPSHOT_DIR": "kept"}
    return os.environ | node


@pytest.mark.extended
def test_only_the_end_of_its_terminal_ends_a_program(programs: Started, terminals: bool) -> None:
    for process, ours in programs.values():
        for number in (signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2):
            process.send_signal(number)
        os.close(ours)
        if not terminals:
            process.send_signal(signal.SIGTERM)  # if one of them had ended it, its exit code would say so
    ends = {program: process.wait(WITHIN_SECONDS) for program, (process, _) in programs.items()}
    assert ends == dict.fromkeys(PROGRAMS, 0)


@pytest.mark.parametrize(
    "program", [pytest.param(each, marks=() if each == "serve" else pytest.mark.extended) for each in GREETINGS]
)
def test_a_program_stops_in_order_as_soon_as_it_says_that_it_serves(program: str, tmp_path: Path) -> None:
    port = find_free_base_port(1) + 1
    name, *arguments = PROGRAMS[program].format(port=port).split()
    command = [sys.executable, "-c", IMPATIENT, GREETINGS[program], str(BIN / name), *arguments]
    ended = subprocess.run(
        command, cwd=tmp_path, env=environment(port), capture_output=True, timeout=WITHIN_SECONDS, check=False
    )
    assert ended.returncode == 0, ended.stderr
    assert b"Traceback" not in ended.stderr
