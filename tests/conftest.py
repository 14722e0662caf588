"""Sets up what all tests share. helpers/suites.py sorts them into suites.

Fixtures for single packages belong next to the tests that use them, not here.
"""

import asyncio
import errno
import gc
import logging
import os
import re
import signal
import socket
import sys
import tempfile
from collections.abc import Generator, Iterator
from pathlib import Path
from stat import S_IXOTH
from urllib.parse import urlsplit

import pytest
import structlog
from hypothesis import given, settings, strategies

from chaos.scratch_user import become_scratch_user
from cluster.cli.common.known_clusters import DEFAULT_ENDPOINT
from cluster.git.command import GitError
from cluster.git.version import require_supported_git
from cluster.shhh.policy import BUILT_IN
from cluster.shhh.process_scanner import PROCESS_SCANNER

# No deadline: how long an example takes is a matter of the machine. The same examples at every run, so that a change
# is judged by what it changed; `pytest --hypothesis-profile explore` looks for new ones, and a failure prints the blob
# that repeats it, to be kept as an example of the test.
settings.register_profile("house", deadline=None, derandomize=True)
settings.register_profile("explore", deadline=None, print_blob=True, max_examples=2_000)
settings.load_profile("house")

# A shell starts background jobs with Ctrl-C ignored. The programs that tests stop with it would inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)

# Python's container images forbid writing bytecode. Each program that a test starts would then compile SWOOSH again.
sys.dont_write_bytecode = False

# Tests write their paths into shell scripts and servers' settings, and root's tests act as other users too. So their
# files go to /tmp if TMPDIR would need quoting, or is closed to those users.
_temporary = Path(tempfile.gettempdir()).resolve()
_is_closed = os.geteuid() == 0 and not all(each.stat().st_mode & S_IXOTH for each in (_temporary, *_temporary.parents))
if _is_closed or not re.fullmatch(r"[\w./-]+", str(_temporary), re.ASCII):
    os.environ["TMPDIR"] = tempfile.tempdir = "/tmp"
os.umask(0o022)

become_scratch_user()

pytest_plugins = ["tests.helpers.suites", "tests.helpers.haproxy"]


def pytest_sessionstart() -> None:
    try:
        asyncio.run(require_supported_git())
    except GitError as error:
        raise pytest.UsageError(str(error)) from None


@pytest.fixture(autouse=True, scope="session")
def hide_the_users_clusters() -> Iterator[None]:
    """A command without an endpoint would use the cluster of this clone's own `swoosh up`, or the default port."""
    connect = socket.socket.connect
    default = urlsplit(DEFAULT_ENDPOINT)

    def connect_elsewhere(self, address):
        if address[:2] == (default.hostname, default.port):
            raise ConnectionRefusedError(errno.ECONNREFUSED, "tests do not call the default endpoint")
        connect(self, address)

    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(Path.home())
        patch.setattr(socket.socket, "connect", connect_elsewhere)
        yield


@pytest.fixture(autouse=True)
def log_as_before() -> Iterator[None]:
    """A test that runs `swoosh serve` in this process changes where the log goes. The next test must not notice."""
    root = logging.getLogger()
    handlers = root.handlers[:]
    yield
    if structlog.is_configured():
        structlog.reset_defaults()
        root.handlers = handlers


@pytest.fixture(autouse=True)
def scan_as_before() -> Iterator[None]:
    """A process scans with the policy of the cluster that it has last read. The next test has another cluster."""
    scanner = PROCESS_SCANNER.scanner
    yield
    PROCESS_SCANNER.scanner = scanner
    if scanner.policy != BUILT_IN:
        scanner.use(BUILT_IN)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Modules and test items live to the end, so the garbage collector need not look at them again and again."""
    # In its first run, Hypothesis asks the collector who refers to its generator. Frozen objects would not count.
    given(strategies.none())(lambda _: None)()
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(50_000, 20, 50)  # as in a node
        gc.enable()
