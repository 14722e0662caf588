"""``make bench NAME=browser``: how soon the page of `swoosh up` shows a change, and the start of something large.

A large and a tiny project each have a real `swoosh up`, and Chromium visits them in turns. A time ends when the browser
has drawn the frame that shows the text. The run fails if the median of a large case misses its goal.
operator_views.py has the rows for a node's own page.
"""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median

import msgspec
from playwright.async_api import Browser, async_playwright

from chaos.bench import operator_views
from chaos.bench.agents_project import PATIENCE_SECONDS, Project, task
from chaos.bench.drawing import Row, measure_first_screen, open_tab, wait_until_drawn
from chaos.live.browser import CHROMIUM, HEADLESS_SHELL, launch
from chaos.live.tools import git, require
from chaos.output import append
from cluster.agents.git.branches import format_task_branch_name
from cluster.agents.page.address import build_page_url, load_or_create_token, read_stored_port
from cluster.agents.transcripts import files
from cluster.chaos.faults import ProgressPrinter
from cluster.chaos.result import RunVerdict
from cluster.git.command import AGENT_EMAIL_SUFFIX
from cluster.local_cluster.home import RepositoryHome, find_repository_home
from swoosh.client import Accepted, Board, Outcome

CHANGE_GOAL = 0.5
LOAD_GOAL = 2.0
CHANGES_PER_ROUND = 2
PAUSE_SECONDS = 0.43
"""Between two changes. It is no divisor of the page's own intervals, so changes meet them at different moments."""
AUTHOR = "author"
CLAIMED = "claimed"
TALKING = "talking"
_TALK = f'while echo "printed at $(date +%s%3N)."; do sleep {PAUSE_SECONDS}; done'
_TIMES_SHOWN = r"document.querySelector('[role=log]').textContent.match(/(?<=printed at )\d+/g)"


@dataclass(frozen=True)
class Size:
    """How much a project has. Each diff has ``lines`` lines, in one file or in ``files`` files."""

    tasks: int
    lines: int
    files: int
    transcript_bytes: int


LARGE = Size(tasks=10_000, lines=5_000, files=250, transcript_bytes=50_000_000)
TINY = Size(tasks=20, lines=10, files=2, transcript_bytes=5_000)


class PageBenchmark:
    """A project with its `swoosh up`, and a browser to look at its page. ``board`` signs as an agent."""

    def __init__(self, project: Project, home: RepositoryHome, board: Board, browser: Browser) -> None:
        self._project = project
        self._home = home
        self._board = board
        self._browser = browser

    async def fill(self, size: Size, rounds: int) -> None:
        """Add the tasks, the transcript, and new diffs for each round, so that the server has none of them cached."""
        others = len((CLAIMED, TALKING)) + 2 * rounds
        waiting = (task(f"task-{number}", CLAIMED) for number in range(size.tasks - others))
        await self._project.add([task(CLAIMED), *waiting])
        self._require_accepted(await self._board.claim(CLAIMED, agent=AUTHOR, seconds=PATIENCE_SECONDS))
        _write_transcript(
            files.get_raw_output_path(self._home.folder / "logs", files.build_transcript_name(CLAIMED, 1)),
            size.transcript_bytes,
        )
        for number in range(rounds):
            for name, count in ((f"one-{number}", 1), (f"many-{number}", size.files)):
                await self._submit_task(
                    name, {f"src/part_{n:03}.py": _generate_code(name, size.lines // count) for n in range(count)}
                )

    async def _submit_task(self, name: str, contents: Mapping[str, str]) -> None:
        branch = format_task_branch_name(name)
        committer = f"{AUTHOR} <{AUTHOR}{AGENT_EMAIL_SUFFIX}>"
        head = f"commit refs/heads/{branch}\ncommitter {committer} now\ndata 0\nfrom refs/heads/main\n"
        added = "".join(f"M 644 inline {path}\ndata <<END\n{text}END\n" for path, text in contents.items())
        git(self._project.top, "fast-import", "--quiet", "--date-format=now", send=(head + added).encode())
        commit = git(self._project.top, "rev-parse", branch).decode().strip()
        await self._project.add([task(name)])
        self._require_accepted(await self._board.claim(name, agent=AUTHOR, seconds=PATIENCE_SECONDS))
        self._require_accepted(await self._board.done(name, commit=commit, branch=branch))

    def _require_accepted(self, outcome: Outcome) -> None:
        if not isinstance(outcome, Accepted):
            raise self._project.trouble(f"the board has not taken a step: {outcome}")

    def _build_url(self, route: str) -> str:
        port = read_stored_port(self._home) or 0
        return build_page_url(port, load_or_create_token(self._home), f"/{self._board.project}{route}")

    async def first_screen(self, route: str, selector: str, pattern: str) -> float:
        """Seconds from the start of a navigation until an element shows a text."""
        return await measure_first_screen(self._browser, self._build_url(route), selector, pattern)

    async def steps(self, count: int) -> list[float]:
        """Return, for each of some steps, the seconds from sending it until the board shows it."""
        seconds = []
        async with open_tab(self._browser, self._build_url("")) as page:
            await wait_until_drawn(page, ".board-card", CLAIMED)
            for number in range(count):
                await asyncio.sleep(PAUSE_SECONDS)
                shown = asyncio.create_task(wait_until_drawn(page, ".board-card", note := f"Step {number} is taken"))
                sent_at = time.time()
                self._require_accepted(await self._board.renew(CLAIMED, seconds=PATIENCE_SECONDS, note=note))
                seconds.append((await shown).at - sent_at)
        return seconds

    async def printed_lines(self, count: int) -> list[float]:
        """Start an agent that prints the time again and again. For each line, the seconds until the page shows it."""
        await self._project.add([task(TALKING)])
        agent = self._project.agents(1, _TALK)
        async with open_tab(self._browser, self._build_url(f"/tasks/{TALKING}/attempts")) as page:
            await wait_until_drawn(page, "[role=log]", "printed at")
            seconds = []
            for _ in range(count):
                seen = "|".join(f"printed at {each}" for each in await page.evaluate(_TIMES_SHOWN))
                drawn = await wait_until_drawn(page, "[role=log]", rf"(?!{seen})printed at \d+")
                seconds.append(drawn.at - int(drawn.text.split()[-1]) / 1000)
        agent.stop()
        return seconds


def _generate_code(name: str, lines: int) -> str:
    return "".join(f'value_{number} = compute("{name}", {number}, limit=None)  # a remark\n' for number in range(lines))


def _write_transcript(output: Path, size: int) -> None:
    entries = (
        {"kind": "message", "text": "The test fails, so I change `parse` and run it **again**."},
        {"kind": "result", "text": "tests/test_parser.py::test_empty_line PASSED\n" * 20},
    )
    pair = b"".join(msgspec.json.encode(entry) + b"\n" for entry in entries)
    output.parent.mkdir(exist_ok=True)
    output.touch()
    files.get_entries_file_path(output).write_bytes(
        pair * (size // len(pair) + 1) + b'{"kind":"message","text":"The end."}\n'
    )


@asynccontextmanager
async def _serve_page(folder: Path, size: Size, rounds: int, browser: Browser) -> AsyncIterator[PageBenchmark]:
    with Project(folder) as project:
        project.up("", 1)
        async with project.board(AUTHOR) as board:
            site = PageBenchmark(project, await find_repository_home(project.top), board, browser)
            await site.fill(size, rounds)
            yield site


_FIRST_SCREENS = (
    (f"a board of {LARGE.tasks:,} tasks", "", ".board-card", "Write"),
    (f"a diff of {LARGE.lines:,} lines in one file", "/tasks/one-{}/changes", ".diff-line", "compute"),
    (f"a diff of {LARGE.lines:,} lines in {LARGE.files} files", "/tasks/many-{}/changes", ".diff-line", "compute"),
    (f"a transcript of {LARGE.transcript_bytes // 10**6} MB", f"/tasks/{CLAIMED}/attempts", "[role=log]", "The end"),
)


async def _measure_rows(large: PageBenchmark, tiny: PageBenchmark, rounds: int, teller: ProgressPrinter) -> list[Row]:
    rows = []
    for what, route, selector, pattern in _FIRST_SCREENS:
        teller.print_progress(what)
        row = Row(f"first screen of {what}", LOAD_GOAL, [], [])
        for number in range(rounds):
            for site, seconds in ((tiny, row.tiny), (large, row.large)):
                seconds.append(await site.first_screen(route.format(number), selector, pattern))
        rows.append(row)
    for what, measure in (
        ("a step", PageBenchmark.steps),
        ("a line that an agent prints", PageBenchmark.printed_lines),
    ):
        teller.print_progress(what)
        count = rounds * CHANGES_PER_ROUND
        rows.append(
            Row(f"from {what} to the screen", CHANGE_GOAL, await measure(large, count), await measure(tiny, count))
        )
    return rows


async def _measure_board(browser: Browser, rounds: int, directory: Path, teller: ProgressPrinter) -> list[Row]:
    teller.print_progress("filling the projects")
    async with (
        _serve_page(directory / "large", LARGE, rounds, browser) as large,
        _serve_page(directory / "tiny", TINY, rounds, browser) as tiny,
    ):
        return await _measure_rows(large, tiny, rounds, teller)


async def run_benchmark(only: str | None, rounds: int, directory: Path, clusters: Path) -> RunVerdict:
    """Measure, and print the table. The filled clusters for the operators' views are kept in ``clusters``."""
    require("chromium")
    teller = ProgressPrinter()
    began = time.monotonic()
    rows = []
    async with async_playwright() as playwright:
        if only != "operators":
            async with await launch(playwright) as browser:
                rows += await _measure_board(browser, rounds, directory, teller)
        if only != "board":
            async with await launch(playwright, HEADLESS_SHELL or CHROMIUM) as browser:
                rows += await operator_views.measure_views(browser, rounds, clusters, teller)
    seconds = round(time.monotonic() - began)
    append("browser", {"rows": rows, "seconds": seconds})
    print("", *report(rows), "", f"This took {seconds} s on {os.cpu_count()} cores.", sep="\n")
    return RunVerdict.HELD if all(row.holds for row in rows) else RunVerdict.VIOLATED


def report(rows: Sequence[Row]) -> list[str]:
    """Return the lines of a Markdown table."""
    lines = ["| seconds | median | slowest | tiny case | goal | reached |", "|---|--:|--:|--:|--:|---|"]
    for row in rows:
        figures = (f"{each:.2f}" for each in (median(row.large), max(row.large), median(row.tiny)))
        lines.append(f"| {' | '.join((row.title, *figures, f'{row.goal:g}', 'yes' if row.holds else 'NO'))} |")
    return lines
