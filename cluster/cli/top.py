"""``swoosh top``: the cluster at a glance, in a terminal.

`View` holds what the user chose and turns keys into changes; `frame` draws it; `top` connects both with a terminal and
a cluster. Nothing here changes the cluster.
"""

from __future__ import annotations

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

from cluster.cli.connection import Connection, connected
from cluster.cli.errors import run
from cluster.cli.formatting import short
from cluster.cli.messages import plain
from cluster.cli.project_status import status_in, status_lines
from cluster.cli.queries import projects_of
from cluster.runtime.clock import SystemClock
from swoosh.client import Client, ClientError
from swoosh.proposal import CLUSTER

REFRESH_SECONDS = 1.0
PROJECTS_MAX = 2_000
REFUSALS_SHOWN = 5
SORTS = ("name", "newest")
COLOURS = {"healthy": "bold green", "degraded": "bold yellow"}
KEYS = "↑ ↓ choose   Enter open   Esc back   / filter   s sort   q quit"
_KEY = re.compile(r"\x1b\[[\d;]*.|\x1bO.|.", re.DOTALL)
"""A character, or what a terminal sends for a key such as an arrow."""
UP, DOWN, ENTER, ESCAPE, DELETE = "\x1b[A", "\x1b[B", "\r", "\x1b", "\x7f"

Document = dict[str, Any]


@dataclass(slots=True)
class News:
    """What the cluster last said. ``trouble`` is set while no node answers; the rest is then old."""

    members: Document | None = None
    projects: list[Document] = field(default_factory=list)
    refusals: list[Document] = field(default_factory=list)
    trouble: str | None = None


@dataclass(slots=True)
class View:
    """What the user has chosen to see."""

    search: str = ""
    sort: str = SORTS[0]
    chosen: int = 0
    opened: str | None = None
    typing: bool = False
    over: bool = False

    def rows(self, news: News) -> list[Document]:
        """The projects to list, in order."""
        found = [row for row in news.projects if self.search in row["project"]]
        if self.sort == "newest":
            found.sort(key=lambda row: str(row["hlc_last"]), reverse=True)
        return found

    def press(self, key: str, news: News) -> None:
        """React to a key."""
        rows = self.rows(news)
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
            self.sort = SORTS[(SORTS.index(self.sort) + 1) % len(SORTS)]
        elif key in ("q", "\x03"):
            self.over = True


# --- drawing ----------------------------------------------------------------------------------------------------------


def frame(view: View, news: News, height: int) -> RenderableType:
    """One picture of ``height`` lines or less."""
    parts: list[RenderableType] = [_verdict(news), Text()]
    if news.members is not None:
        parts += [_members(news.members), Text()]
    opened = next((row for row in news.projects if row["project"] == view.opened), None)
    if opened is not None:
        parts.append(_project(opened))
    else:
        members = len(news.members["members"]) if news.members else 0
        parts.append(_projects(view, news, max(3, height - members - REFUSALS_SHOWN - 9)))
    parts += [Text(), _refusals(news.refusals, view.opened), Text(KEYS, style="dim")]
    return Group(*parts)


def _verdict(news: News) -> Text:
    if news.trouble is not None or news.members is None:
        return Text(f"No answer  {news.trouble or 'yet'}", style="bold red", no_wrap=True)
    status = news.members["status"]
    words = Text(status.replace("_", " ").capitalize(), style=COLOURS.get(status, "bold red"), no_wrap=True)
    return words.append(f"  {news.members['summary']}", style="not bold")


def _table(*columns: str) -> Table:
    return Table(*columns, box=None, pad_edge=False, header_style="dim", expand=False)


def _members(members: Document) -> Table:
    table = _table("NODE", "ROLE", "LAG", "STATE", "VERSION")
    for each in members["members"]:
        role = each["role"] if each["reachable"] else "cannot be reached"
        style = "red" if not each["reachable"] or each["agrees"] is False else None
        lag = "-" if each["lag"] is None else str(each["lag"])
        table.add_row(each["id"], role, lag, short(each["cluster_hash"]), each["version"], style=style)
    return table


_STYLES = {"held": "red", "degraded": "yellow"}


def _projects(view: View, news: News, most: int) -> Group:
    rows = view.rows(news)
    chosen = min(view.chosen, max(0, len(rows) - 1))
    first = max(0, chosen - most + 1)
    about = f"{len(rows)} projects by {view.sort}"
    if view.search or view.typing:
        about += f", filter: {view.search}{'▏' if view.typing else ''}"
    table = _table("PROJECT", "PHASES", "STEPS", "LAST STEP", "WAITS FOR")
    for number, row in enumerate(rows[first : first + most], start=first):
        style = (
            "reverse"
            if number == chosen
            else _STYLES.get(row.get("condition") or ("held" if row["quarantined"] else ""))
        )
        parties = ", ".join(dict.fromkeys(each["who"] for each in row.get("waiting_for", ())))
        table.add_row(
            plain(row["project"]), _phases(row), str(row["seq"]), _moment(row["hlc_last"]), parties, style=style
        )
    return Group(Text(about, style="bold"), table)


def _phases(row: Document) -> str:
    """The phases that matter most; all of them are shown when the project is opened."""
    shown = ("Lifecycle", "Ingestion", "Council", "Environment", "Execution")
    condition = [f"({row['condition']})"] if row.get("condition") in _STYLES else []
    return " ".join([*(row["phases"][name] for name in shown if name in row["phases"]), *condition])


def _moment(hlc: str) -> str:
    return hlc.partition("#")[0][:19].replace("T", " ")


def _project(row: Document) -> Group:
    table = _table("REGION", "PHASE")
    for region, phase in row["phases"].items():
        table.add_row(region, phase)
    about = f"{row['project']}  {row['seq']} steps, the last at {_moment(row['hlc_last'])}"
    waits = map(plain, status_lines(row["project"], status)) if (status := status_in(row)) else ()
    return Group(Text(about, style="bold"), *waits, table)


def _refusals(refusals: list[Document], project: str | None) -> Table:
    table = _table("REFUSED LATELY", "PROJECT", "WHY")
    for each in islice((each for each in refusals if project in (None, each["project"])), REFUSALS_SHOWN):
        why = plain(f"{each['failing_guard'] or each['code']}: {'; '.join(each['reasons'])}")
        why.no_wrap, why.overflow = True, "ellipsis"
        table.add_row(plain(each["transition"]), plain(each["project"]), why)
    return table


# --- terminal and cluster ---------------------------------------------------------------------------------------------


async def ask(client: Client, news: News) -> None:
    """Bring the news up to date. Projects are read again only after something was applied."""
    try:
        before, members = news.members, await client.get("/members")
        if before is None or before["index"] != members["index"]:
            news.projects = [row async for row in _first_projects(client)]
        news.refusals = (await client.get("/rejections", limit="100", everywhere="true"))["rejections"]
        news.members, news.trouble = members, None
    except ClientError as error:
        news.trouble = str(error)


async def _first_projects(client: Client) -> AsyncIterator[Document]:
    count = 0
    async for row in projects_of(client):
        if row["project"] != CLUSTER:
            yield row
        count += 1
        if count >= PROJECTS_MAX:
            return


@asynccontextmanager
async def pressed_keys() -> AsyncIterator[asyncio.Queue[str]]:
    """The keys that are pressed in this terminal, each as the text that the terminal sends."""
    keys: asyncio.Queue[str] = asyncio.Queue()
    terminal, loop = sys.stdin.fileno(), asyncio.get_running_loop()
    before = termios.tcgetattr(terminal)
    tty.setcbreak(terminal)
    loop.add_reader(terminal, lambda: _put_keys(os.read(terminal, 1024).decode(errors="ignore"), keys))
    try:
        yield keys
    finally:
        loop.remove_reader(terminal)
        termios.tcsetattr(terminal, termios.TCSADRAIN, before)


def _put_keys(typed: str, keys: asyncio.Queue[str]) -> None:
    for key in keys_in(typed):
        keys.put_nowait(key)


def keys_in(typed: str) -> Iterator[str]:
    """The single keys in what a terminal sent at once."""
    for key in _KEY.findall(typed):
        yield key.replace("\x1bO", "\x1b[").replace("\n", ENTER)


async def _watch(connection: Connection) -> None:
    view, news, console, clock = View(), News(), Console(highlight=False), SystemClock()
    async with connection.client() as client, pressed_keys() as keys:
        with Live(console=console, screen=True, auto_refresh=False) as live:

            async def refresh() -> None:
                while True:
                    await ask(client, news)
                    live.update(frame(view, news, console.height), refresh=True)
                    await clock.sleep(REFRESH_SECONDS)

            refreshing = asyncio.create_task(refresh())
            try:
                while not view.over:
                    view.press(await keys.get(), news)
                    live.update(frame(view, news, console.height), refresh=True)
            finally:
                refreshing.cancel()


async def _once(connection: Connection) -> None:
    view, news = View(), News()
    async with connection.client() as client:
        await ask(client, news)
    Console(highlight=False, width=160).print(frame(view, news, 60))


@click.command(epilog="Example: swoosh top --endpoint http://127.0.0.1:8101")
@connected
def top(connection: Connection) -> None:
    """Show nodes, projects and refusals in a live view.

    Enter opens a row, / filters, s sorts and q quits. If the output is not a terminal, it is printed once.
    """
    run(_watch(connection) if sys.stdin.isatty() and sys.stdout.isatty() else _once(connection))
