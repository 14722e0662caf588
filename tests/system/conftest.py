"""Real clusters for the slow suite: `swoosh init`, then one `swoosh serve` process per node, on free loopback ports.

`shared` is one cluster for all tests of a file that only talk to it. `cluster` is a fresh one, to be killed and
restarted at will. Both run three nodes that are ready. When a test fails, the end of every node's log is printed.
"""

import asyncio
import gc
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Protocol, cast, overload

import pytest

from chaos.live import BackgroundProgram, LiveCluster
from cluster.chaos.programs import SWOOSH_COMMAND
from cluster.runtime.children import PACKAGE_ROOT
from swoosh.client import Accepted
from tests.helpers.system.forked_commands import ForkServers

Found = Callable[..., LiveCluster]


class Start(Protocol):
    """Starts a program, or a ``swoosh`` command in a terminal of its own."""

    @overload
    def __call__[P: BackgroundProgram](self, program: P, /) -> P: ...

    @overload
    def __call__(self, *words: object, cwd: Path | None = None, **variables: str) -> BackgroundProgram: ...


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Iterator[None]:
    outcome = yield
    report = outcome.get_result()  # type: ignore[attr-defined]
    if report.failed:
        for name, value in getattr(item, "funcargs", {}).items():
            if isinstance(value, LiveCluster):
                report.sections.append((f"logs of the nodes of {name!r}", value.format_log_tails()))


@pytest.fixture(scope="session")
def fork_servers():
    with ForkServers() as servers:
        yield servers


@pytest.fixture(autouse=True, scope="module")
def fork_commands(request, fork_servers):
    """The extended suite has the time to start every command as users do."""
    is_fresh = request.config.option.markexpr == "extended" or request.node.get_closest_marker("fresh_processes")
    with pytest.MonkeyPatch.context() as patch:
        if sys.platform == "linux" and not is_fresh:
            fork_servers.install(patch)
        yield


@pytest.fixture(autouse=True)
def closed_connections() -> Iterator[None]:
    """Collect garbage last, so that a connection left open fails the test that left it, and not a later one."""
    yield
    gc.collect()


@pytest.fixture
def found(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Found]:
    """Make clusters, with options of `swoosh init`; nothing is started. They end with the test."""
    made: list[LiveCluster] = []

    def make(*options: str, nodes: int = 3, version: Path = PACKAGE_ROOT) -> LiveCluster:
        directory = tmp_path_factory.mktemp("cluster") / "c"
        made.append(LiveCluster.create_on_free_ports(directory, *options, nodes=nodes, version=version))
        return made[-1]

    yield make
    for each in made:
        each.close()


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Start programs, which end with the test, the last one first."""
    started: list[BackgroundProgram] = []

    def begin(*words: Any, cwd: Path | None = None, **variables: str) -> BackgroundProgram:
        if not isinstance(words[0], BackgroundProgram):
            log = tmp_path / f"{words[0]}-{len(started)}.log"
            own = {"XDG_CACHE_HOME": str(tmp_path / "cache")}
            words = (BackgroundProgram(log, *SWOOSH_COMMAND, *words, cwd=cwd, variables=own | variables),)
        started.extend(words)
        started[-1].start()
        return started[-1]

    yield cast("Start", begin)
    for each in reversed(started):
        each.close()


@pytest.fixture
async def cluster(found: Found) -> LiveCluster:
    """Three new, ready nodes for one test; windows are always open."""
    made = found("--windows", "always_open")
    made.start()
    await made.wait_until_ready()
    return made


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LiveCluster]:
    """Three ready nodes for all tests of a file: use projects of your own, and leave every node running."""
    made = LiveCluster.create_on_free_ports(tmp_path_factory.mktemp("shared") / "c", "--windows", "always_open")
    try:
        made.start()
        asyncio.run(made.wait_until_ready())
        yield made
    finally:
        made.close()


async def create(cluster: LiveCluster, *projects: str) -> None:
    """Create projects, all of which must be accepted."""
    async with cluster.open_client("proposer") as client:
        for project in projects:
            outcome = await client.propose("PROJECT_CREATED", inputs={"brief": "b"}, project=project)
            assert isinstance(outcome, Accepted), outcome
