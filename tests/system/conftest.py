"""Real clusters for the slow suite: `swoosh init`, then one `swoosh serve` process per node, on free loopback ports.

`shared` is one cluster for the whole run, for tests that only talk to it. `cluster` is a fresh one, to be killed and
restarted at will. Both run three nodes that are ready. When a test fails, the end of every node's log is printed.
"""

from __future__ import annotations

import asyncio
import gc
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Protocol, TypeVar, cast, overload

import pytest

from chaos.live import LiveCluster, Program
from cluster.chaos.programs import SWOOSH
from cluster.runtime.children import PACKAGES
from swoosh.client import Accepted

Found = Callable[..., LiveCluster]


P = TypeVar("P", bound=Program)


class Start(Protocol):
    """Starts a program, or a ``swoosh`` command in a terminal of its own."""

    @overload
    def __call__(self, program: P, /) -> P: ...

    @overload
    def __call__(self, *words: object, cwd: Path | None = None, **variables: str) -> Program: ...


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Iterator[None]:
    outcome = yield
    report = outcome.get_result()  # type: ignore[attr-defined]
    if report.failed:
        for name, value in getattr(item, "funcargs", {}).items():
            if isinstance(value, LiveCluster):
                report.sections.append((f"logs of the nodes of {name!r}", value.logs()))


@pytest.fixture(autouse=True)
def closed_connections() -> Iterator[None]:
    """Collect garbage last, so that a connection left open fails the test that left it, and not a later one."""
    yield
    gc.collect()


@pytest.fixture
def found(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Found]:
    """Make clusters, with options of `swoosh init`; nothing is started. They end with the test."""
    made: list[LiveCluster] = []

    def make(*options: str, nodes: int = 3, version: Path = PACKAGES) -> LiveCluster:
        directory = tmp_path_factory.mktemp("cluster") / "c"
        made.append(LiveCluster.create(directory, *options, nodes=nodes, version=version))
        return made[-1]

    yield make
    for each in made:
        each.close()


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Start programs, which end with the test, the last one first."""
    started: list[Program] = []

    def begin(*words: Any, cwd: Path | None = None, **variables: str) -> Program:
        if not isinstance(words[0], Program):
            log, own = tmp_path / f"{words[0]}-{len(started)}.log", {"XDG_CACHE_HOME": str(tmp_path / "cache")}
            words = (Program(log, *SWOOSH, *words, cwd=cwd, variables=own | variables),)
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
    await made.ready()
    return made


@pytest.fixture(scope="session")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LiveCluster]:
    """Three ready nodes that all tests share: use projects of your own, and leave every node running."""
    made = LiveCluster.create(tmp_path_factory.mktemp("shared") / "c", "--windows", "always_open")
    try:
        made.start()
        asyncio.run(made.ready())
        yield made
    finally:
        made.close()


async def create(cluster: LiveCluster, *projects: str) -> None:
    """Create projects, all of which must be accepted."""
    async with cluster.client("proposer") as client:
        for project in projects:
            outcome = await client.propose("PROJECT_CREATED", inputs={"brief": "b"}, project=project)
            assert isinstance(outcome, Accepted), outcome
