"""``make bench NAME=browser``: how soon a node's page shows each view for operators, in a large and a small cluster.

Each cluster has one real node, and a project whose council was accepted before all its other steps. The run fails if
the median of a view in the large cluster is more than a second above that in the small one.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

import aiohttp
from playwright.async_api import Browser

from chaos.bench import large_cluster
from chaos.bench.drawing import Row, measure_first_screen
from chaos.live import scripted
from cluster.chaos.faults import ProgressPrinter
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import ExpectationFailed
from swoosh.client import Accepted, Client, Draft

ALLOWANCE_SECONDS = 1.0
_STEPS_PER_BATCH = 50
_PAUSES = ("CONTROL_PAUSED", "CONTROL_RESUMED")
_HISTORY = f"/{scripted.PROJECT}/history"


class Size(NamedTuple):
    """Holds the number of projects, of which a tenth is forming a council, and the steps of the longest one."""

    projects: int
    steps: int


LARGE = Size(projects=10_000, steps=100_000)
SMALL = Size(projects=20, steps=200)


class View(NamedTuple):
    """Names an address, and what must be on the screen. ``route`` may have the fields of a `Site`'s ``places``."""

    title: str
    route: str
    selector: str
    pattern: str


_COUNT = View("the count of projects that need a person", "/cluster", "#attention", "needs? a person")
_VIEWS = (
    _COUNT,
    View("the list of projects", "/cluster", "#projects li", "council-0"),
    View("the paused projects", "/cluster?attention=paused", "#projects li", scripted.PROJECT),
    View("a search for a project", "/cluster?q=project-17", "#projects li", "project-17"),
    View("a statechart", f"/{scripted.PROJECT}/statechart", "#history li", "CONTROL_PAUSED"),
    View("the newest steps", _HISTORY, ".history li", "CONTROL_PAUSED"),
    View("the oldest steps", f"{_HISTORY}?from=1", ".history li", "PROJECT_CREATED"),
    View("the steps of a period", _HISTORY + "?until={middle_ms}", ".history li", "CONTROL_PAUSED"),
    View("a search for an early step", f"{_HISTORY}?transition=COUNCIL_QUORUM_CERT", ".history li", "QUORUM_CERT"),
    View("a Decision Record", _HISTORY + "?step={middle}", "#record", "authorised holds"),
    View("what a step has changed", _HISTORY + "?step={middle}", "#step-changes", r"Pause\.Phase"),
    View("a comparison", _HISTORY + "?compare={earlier}&step={middle}", "#step-changes", "fields changed"),
    View("an earlier state", f"/{scripted.PROJECT}/statechart?step={{middle}}", "#past output", "After step"),
)


class Site(NamedTuple):
    """Holds a running cluster, and numbers and times of steps in its long project."""

    cluster: LiveCluster
    places: dict[str, int]

    async def measure(self, browser: Browser, view: View) -> float:
        url = f"{self.cluster.endpoints[0]}/#{view.route.format(**self.places)}"
        return await measure_first_screen(browser, url, view.selector, view.pattern)

    async def measure_count_after_start(self, browser: Browser) -> float:
        """Open the page as soon as a load balancer would send it to the restarted node."""
        (node,) = self.cluster.nodes
        await asyncio.to_thread(self.cluster.stop, node)
        await _start(self.cluster)
        return await self.measure(browser, _COUNT)


async def measure_views(browser: Browser, rounds: int, directory: Path, teller: ProgressPrinter) -> list[Row]:
    """Measure each view. Filled clusters in ``directory`` are used again."""
    teller.print_progress("filling the clusters")
    async with _serve(directory / "many", LARGE) as large, _serve(directory / "few", SMALL) as small:
        rows = []
        for view in _VIEWS:
            pairs = [(await large.measure(browser, view), await small.measure(browser, view)) for _ in range(rounds)]
            rows.append(row := _build_row(view.title, pairs))
            teller.print_progress(f"{view.title}: {median(row.large):.2f} s, and {median(row.tiny):.2f} s if small")
        pairs = [
            (await large.measure_count_after_start(browser), await small.measure_count_after_start(browser))
            for _ in range(rounds)
        ]
        return [*rows, _build_row("the first count after a start", pairs)]


def _build_row(title: str, pairs: list[tuple[float, float]]) -> Row:
    large, small = map(list, zip(*pairs, strict=True))
    return Row(title, round(median(small) + ALLOWANCE_SECONDS, 2), large, small)


@asynccontextmanager
async def _serve(directory: Path, size: Size) -> AsyncIterator[Site]:
    is_new = not directory.exists()
    with closing(large_cluster.create_cluster(directory, nodes=1) if is_new else LiveCluster(directory)) as cluster:
        await _start(cluster)
        async with cluster.open_client("operator") as client:
            if is_new:
                await _fill(cluster, client, size)
            middle = size.steps // 2
            query = {"project": scripted.PROJECT, "from": str(middle), "limit": "1"}
            (record,) = (await client.get("/wal", **query))["records"]
        yield Site(cluster, {"middle": middle, "earlier": middle - 50, "middle_ms": record["timestamp"] // 1000})


async def _start(cluster: LiveCluster) -> None:
    cluster.start(environment=large_cluster.ENVIRONMENT)
    async with aiohttp.ClientSession(cluster.endpoints[0]) as http:
        await cluster.wait_for("the readiness probe", partial(large_cluster.is_ready, http))


async def _fill(cluster: LiveCluster, client: Client, size: Size) -> None:
    await large_cluster.add_projects(client, size.projects, size.projects // 10)
    project = scripted.ScriptedProject(cluster)
    await project.connect_to_followers()
    for stage in (scripted.boot, scripted.ingest, scripted.seat):
        await stage(project)
    await project.close()
    drafts = [Draft(name, {"reason": "a drill"}, scripted.PROJECT) for name in _PAUSES] * (_STEPS_PER_BATCH // 2)
    for batch in (*[drafts] * (size.steps // _STEPS_PER_BATCH), drafts[:1]):
        if not isinstance(outcome := (await client.batch(batch))[-1], Accepted):
            raise ExpectationFailed(f"the project could not be filled: {outcome}")
