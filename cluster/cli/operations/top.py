"""Implements ``swoosh top``, which shows a live overview of the cluster in a terminal.

`TopViewState` holds the user's choices and handles key presses. `render_frame` draws one screen from that state, and
`top` connects both to a terminal and a cluster. Nothing here changes the cluster.
"""

import asyncio
import os
import re
import sys
import termios
import tty
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from itertools import islice
from typing import Any

import click
from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.table import Table
from rich.text import Text

from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.formatting import shorten_hash
from cluster.cli.common.messages import to_plain_text
from cluster.cli.common.project_status import format_status_lines, parse_project_status
from cluster.cli.common.queries import iter_project_rows
from cluster.common.text import format_count_with_noun
from cluster.runtime.clock import SystemClock
from swoosh.client import Client, ClientError
from swoosh.proposal import CLUSTER

REFRESH_SECONDS = 1.0
MAX_PROJECTS_FETCHED = 2_000
MAX_REFUSALS_SHOWN = 5
SORT_ORDERS = ("name", "newest")
HEALTH_STYLES = {"healthy": "bold green", "degraded": "bold yellow", "needs_attention": "bold yellow"}
KEY_HELP_LINE = "↑ ↓ choose   Enter open   Esc back   / filter   s sort   q quit"
_KEY_PRESS_PATTERN = re.compile(r"\x1b\[[\d;]*.|\x1bO.|.", re.DOTALL)
"""Matches one character, or the escape sequence that a terminal sends for a key such as an arrow."""
UP = "\x1b[A"
DOWN = "\x1b[B"
ENTER = "\r"
ESCAPE = "\x1b"
DELETE = "\x7f"

JsonDocument = dict[str, Any]


@dataclass(slots=True)
class ClusterOverview:
    """Holds the latest members, projects and refusals that `swoosh top` has fetched from the cluster.

    ``trouble`` holds an error message while no node responds, and the other fields are then stale.
    """

    members: JsonDocument | None = None
    projects: list[JsonDocument] = field(default_factory=list)
    refusals: list[JsonDocument] = field(default_factory=list)
    trouble: str | None = None


@dataclass(slots=True)
class TopViewState:
    """Holds the user's filter, sort order and selection."""

    search: str = ""
    sort: str = SORT_ORDERS[0]
    chosen: int = 0
    opened: str | None = None
    typing: bool = False
    over: bool = False

    def list_visible_projects(self, news: ClusterOverview) -> list[JsonDocument]:
        """List the projects that match the filter, in the chosen order."""
        found = [row for row in news.projects if self.search in row["project"]]
        if self.sort == "newest":
            found.sort(key=lambda row: str(row["hlc_last"]), reverse=True)
        return found

    def handle_key_press(self, key: str, news: ClusterOverview) -> None:
        """Update the view for a key press."""
        rows = self.list_visible_projects(news)
        if self.typing and (key == DELETE or key.isprintable()):
            self.search = self.search[:-1] if key == DELETE else self.search + key
            self.chosen = 0
        elif key == UP:
            self.chosen = max(0, self.chosen - 1)
        elif key == DOWN:
            self.chosen = min(max(0, len(rows) - 1), self.chosen + 1)
        elif key == ENTER and self.typing:
            self.typing = False
        elif key == ENTER and rows:
            self.opened = rows[min(self.chosen, len(rows) - 1)]["project"]
        elif key == ESCAPE:
            self.opened, self.typing, self.search = None, False, self.search if self.opened else ""
        elif key == "/":
            self.typing = True
        elif key == "s":
            self.sort = SORT_ORDERS[(SORT_ORDERS.index(self.sort) + 1) % len(SORT_ORDERS)]
        elif key in ("q", "\x03"):
            self.over = True


# --- drawing ----------------------------------------------------------------------------------------------------------


def render_frame(view: TopViewState, news: ClusterOverview, height: int) -> RenderableType:
    """Render one screen of `swoosh top` from the user's ``view`` settings and the cluster overview ``news``, in at
    most ``height`` lines.
    """
    parts: list[RenderableType] = [_render_health_line(news), Text()]
    if news.members is not None:
        parts += [_render_member_table(news.members), Text()]
    opened = next((row for row in news.projects if row["project"] == view.opened), None)
    if opened is not None:
        parts.append(_render_project_details(opened))
    else:
        members = len(news.members["members"]) if news.members else 0
        parts.append(_render_project_list(view, news, max(3, height - members - MAX_REFUSALS_SHOWN - 9)))
    parts += [Text(), _render_refusal_table(news.refusals, view.opened), Text(KEY_HELP_LINE, style="dim")]
    return Group(*parts)


def _render_health_line(news: ClusterOverview) -> Text:
    if news.trouble is not None or news.members is None:
        return Text(f"No response  {news.trouble or 'yet'}", style="bold red", no_wrap=True)
    status = news.members.get("verdict") or news.members["status"]
    words = Text(status.replace("_", " ").capitalize(), style=HEALTH_STYLES.get(status, "bold red"), no_wrap=True)
    return words.append(f"  {news.members['summary']}", style="not bold")


def _create_table(*columns: str) -> Table:
    return Table(*columns, box=None, pad_edge=False, header_style="dim", expand=False)


def _render_member_table(members: JsonDocument) -> Table:
    table = _create_table("NODE", "ROLE", "LAG", "STATE", "VERSION")
    for each in members["members"]:
        role = each["role"] if each["reachable"] else "cannot be reached"
        style = "red" if not each["reachable"] or each["agrees"] is False else None
        lag = "-" if each["lag"] is None else str(each["lag"])
        table.add_row(each["id"], role, lag, shorten_hash(each["cluster_hash"]), each["version"], style=style)
    return table


_CONDITION_STYLES = {"held": "red", "degraded": "yellow"}


def _render_project_list(view: TopViewState, news: ClusterOverview, most: int) -> Group:
    rows = view.list_visible_projects(news)
    chosen = min(view.chosen, max(0, len(rows) - 1))
    first = max(0, chosen - most + 1)
    about = f"{format_count_with_noun(len(rows), 'project')} by {view.sort}"
    if view.search or view.typing:
        about += f", filter: {view.search}{'▏' if view.typing else ''}"
    table = _create_table("PROJECT", "PHASES", "STEPS", "LAST STEP", "WAITS FOR")
    for number, row in enumerate(rows[first : first + most], start=first):
        condition = row.get("condition") or ("held" if row["quarantined"] else "")
        style = "reverse" if number == chosen else _CONDITION_STYLES.get(condition)
        parties = ", ".join(dict.fromkeys(each["who"] for each in row.get("waiting_for", ())))
        table.add_row(
            to_plain_text(row["project"]),
            _format_main_phases(row),
            str(row["seq"]),
            _format_hlc_time(row["hlc_last"]),
            parties,
            style=style,
        )
    return Group(Text(about, style="bold"), table)


def _format_main_phases(row: JsonDocument) -> str:
    """Format a project's most important phases for its row in the project list.

    The project's detail view shows all phases.
    """
    shown = ("Lifecycle", "Ingestion", "Council", "Environment", "Execution")
    condition = [f"({row['condition']})"] if row.get("condition") in _CONDITION_STYLES else []
    return " ".join([*(row["phases"][name] for name in shown if name in row["phases"]), *condition])


def _format_hlc_time(hlc: str) -> str:
    return hlc.partition("#")[0][:19].replace("T", " ")


def _render_project_details(row: JsonDocument) -> Group:
    table = _create_table("REGION", "PHASE")
    for region, phase in row["phases"].items():
        table.add_row(region, phase)
    about = f"{row['project']}  {row['seq']} steps, the last at {_format_hlc_time(row['hlc_last'])}"
    waits = (
        map(to_plain_text, format_status_lines(row["project"], status)) if (status := parse_project_status(row)) else ()
    )
    return Group(Text(about, style="bold"), *waits, table)


def _render_refusal_table(refusals: list[JsonDocument], project: str | None) -> Table:
    table = _create_table("REFUSED LATELY", "PROJECT", "WHY")
    for each in islice((each for each in refusals if project in (None, each["project"])), MAX_REFUSALS_SHOWN):
        why = to_plain_text(f"{each['failing_guard'] or each['code']}: {'; '.join(each['reasons'])}")
        why.no_wrap = True
        why.overflow = "ellipsis"
        table.add_row(to_plain_text(each["transition"]), to_plain_text(each["project"]), why)
    return table


# --- terminal and cluster ---------------------------------------------------------------------------------------------


async def refresh_overview(client: Client, news: ClusterOverview) -> None:
    """Update the overview ``news`` with the cluster's current members and refusals.

    Fetch the projects again only if the cluster's log index has changed.
    """
    try:
        before = news.members
        members = await client.get("/members")
        if before is None or before["index"] != members["index"]:
            news.projects = [row async for row in _iter_projects_up_to_limit(client)]
        news.refusals = (await client.get("/rejections", limit="100", everywhere="true"))["rejections"]
        news.members = members
        news.trouble = None
    except ClientError as error:
        news.trouble = str(error)


async def _iter_projects_up_to_limit(client: Client) -> AsyncIterator[JsonDocument]:
    count = 0
    async for row in iter_project_rows(client):
        if row["project"] != CLUSTER:
            yield row
        count += 1
        if count >= MAX_PROJECTS_FETCHED:
            return


@asynccontextmanager
async def capture_key_presses() -> AsyncIterator[asyncio.Queue[str]]:
    """Provide a queue of the keys pressed in this terminal, each as the text that the terminal sends."""
    keys: asyncio.Queue[str] = asyncio.Queue()
    terminal = sys.stdin.fileno()
    loop = asyncio.get_running_loop()
    before = termios.tcgetattr(terminal)
    tty.setcbreak(terminal)
    loop.add_reader(terminal, lambda: _enqueue_key_presses(os.read(terminal, 1024).decode(errors="ignore"), keys))
    try:
        yield keys
    finally:
        loop.remove_reader(terminal)
        termios.tcsetattr(terminal, termios.TCSADRAIN, before)


def _enqueue_key_presses(typed: str, keys: asyncio.Queue[str]) -> None:
    for key in split_key_presses(typed):
        keys.put_nowait(key)


def split_key_presses(typed: str) -> Iterator[str]:
    """Split a chunk of terminal input into single keys."""
    for key in _KEY_PRESS_PATTERN.findall(typed):
        yield key.replace("\x1bO", "\x1b[").replace("\n", ENTER)


async def _run_live_view(connection: CommandConnection) -> None:
    view = TopViewState()
    news = ClusterOverview()
    console = Console(highlight=False)
    clock = SystemClock()
    async with connection.create_client() as client, capture_key_presses() as keys:
        with Live(console=console, screen=True, auto_refresh=False) as live:

            async def refresh() -> None:
                while True:
                    await refresh_overview(client, news)
                    live.update(render_frame(view, news, console.height), refresh=True)
                    await clock.sleep(REFRESH_SECONDS)

            refreshing = asyncio.create_task(refresh())
            try:
                while not view.over:
                    view.handle_key_press(await keys.get(), news)
                    live.update(render_frame(view, news, console.height), refresh=True)
            finally:
                refreshing.cancel()


async def _print_overview_once(connection: CommandConnection) -> None:
    view = TopViewState()
    news = ClusterOverview()
    async with connection.create_client() as client:
        await refresh_overview(client, news)
    Console(highlight=False, width=160).print(render_frame(view, news, 60))


@click.command(epilog="Example: swoosh top --endpoint http://127.0.0.1:8101")
@add_connection_options
def top(connection: CommandConnection) -> None:
    """Show nodes, projects and refusals in a live view.

    Enter opens a row, / filters, s sorts and q quits. If the output is not a terminal, the view is printed once.
    """
    run_async_command(
        _run_live_view(connection) if sys.stdin.isatty() and sys.stdout.isatty() else _print_overview_once(connection)
    )
