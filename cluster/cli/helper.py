"""``swoosh helper``: does what the projects of a cluster need beside its nodes and agents.

It merges accepted work, and leads projects with a council from their repository to their submissions.

`swoosh up` does the same for its own repository. Several helpers may run at once, on the same or different machines.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import unquote, urlsplit

import click

from cluster.agents.forges.pull_requests import KINDS, forge_of
from cluster.agents.git.command import git
from cluster.agents.home import Home, clone_of, home_of
from cluster.agents.merging.merger import CHECK_SECONDS, Merger
from cluster.agents.merging.pull_requests import Requester
from cluster.cli.shared import FILE, Connection, connected, key_option, projects_of, read_text, run, say
from cluster.runtime.clock import SystemClock
from cluster.runtime.process import stop_signal
from cluster.runtime.together import end_all, until_one_ends
from cluster.worker.council import Council
from cluster.network.repositories import repository_of
from swoosh.client import Accepted, Board, Client, Key, Outcome, Unavailable
from swoosh.client.client import AT_ONCE

AGAIN_SECONDS = 60.0
"""When a repository that could not be reached is tried again."""
PAUSE_SECONDS = 1.0
"""The same for the cluster, which was asked for a while already."""
REMIND_SECONDS = 3_600.0
"""When trouble that goes on is told again."""


@click.command(epilog="Example: swoosh helper --endpoint http://swoosh.example:8080 --key helper.pem")
@click.option("--project", "projects", multiple=True, help="Serve only this project; repeatable. Default: all.")
@click.option(
    "--check-timeout",
    type=click.FloatRange(min=1),
    default=CHECK_SECONDS,
    show_default=True,
    help="Seconds that the check of a project may take.",
)
@click.option("--pull-requests", "kind", type=click.Choice(KINDS), help="Open pull requests instead of merging.")
@click.option(
    "--forge-token-file", "pass_file", type=FILE, help="With --pull-requests: a file with a token that may open them."
)
@click.option(
    "--forge-api", "api", metavar="URL", default="", help="With --pull-requests. Default: the usual one of the host."
)
@key_option("A key with the role proposer:execution; for councils, proposer:*")
@connected
def helper(
    connection: Connection,
    projects: tuple[str, ...],
    check_timeout: float,
    kind: str | None,
    pass_file: Path | None,
    api: str,
    key: Key,
) -> None:
    """Merge accepted work for all projects of a cluster, and serve their councils.

    This machine must reach their repositories. It runs each project's check, and so the code of its agents, with your
    rights: docs/merging.md.
    """
    if (kind is None) != (pass_file is None):
        raise click.UsageError("--pull-requests and --forge-token-file belong together")
    orders = _Orders(check_timeout, kind or "", read_text(pass_file).strip() if pass_file else "", api)

    async def go() -> None:
        async with connection.client(key) as client:
            await until_one_ends(stop_signal(), _help(client, projects, orders))

    run(go())


class _Orders(NamedTuple):
    """How long a check may take. If there is a ``kind`` of forge, pull requests are opened there, with this token."""

    check_seconds: float
    kind: str
    token: str
    api: str


class _Told(Board):
    """A board that hears of its changes from the one stream for all projects, and says what this helper does."""

    def __init__(self, client: Client, project: str) -> None:
        super().__init__(client, project)
        self.changed = asyncio.Event()
        self.but: tuple[str, ...] = ()

    async def changes(self, *but: str) -> AsyncIterator[None]:
        self.but = but
        while True:
            await self.changed.wait()
            self.changed.clear()
            yield

    async def merged(self, task: str, commit: str, merged: str, **how: Any) -> Outcome:
        return self._told(await super().merged(task, commit, merged, **how), f"{task} is merged as {merged}")

    async def reopen(self, task: str, reason: str, **how: Any) -> Outcome:
        outcome = await super().reopen(task, reason, **how)
        return self._told(outcome, f"{task} is open again: {reason}")

    def _told(self, outcome: Outcome, text: str) -> Outcome:
        if isinstance(outcome, Accepted):
            say(f"{self.project}: {text}")
        return outcome


async def _help(client: Client, only: tuple[str, ...], orders: _Orders) -> None:
    """Serve the board of each project from its first task on, and its council from the first election on."""
    boards: dict[str, dict[str, _Told]] = {}
    serving: list[asyncio.Future[None]] = []
    try:
        async for event in client.watch("*", after=AT_ONCE):
            if event.id:
                found = {event.project: [part for part in _PARTS if event.transition.startswith(part)]}
            else:
                found = await _all_begun(client)
            for name, parts in found.items():
                mine = boards.setdefault(name, {})
                for part in parts:
                    if part not in mine and (not only or name in only):
                        mine[part] = _Told(client, name)
                        serving.append(asyncio.ensure_future(_serve(client, mine[part], _PARTS[part], orders)))
                for board in mine.values():
                    if event.transition not in board.but:
                        board.changed.set()
    finally:
        await end_all(serving)


async def _all_begun(client: Client) -> dict[str, list[str]]:
    """The parts of all projects that have begun, as soon as the cluster says so."""
    while True:
        try:
            return {row["project"]: _begun(row["phases"]) async for row in projects_of(client)}
        except Unavailable as error:
            say(str(error))
            await SystemClock().sleep(max(PAUSE_SECONDS, error.retry_after))


def _begun(phases: Mapping[str, str]) -> list[str]:
    """The parts of a project that have begun, as in ``_PARTS``."""
    return ["TASK"] * ("Tasks" in phases) + ["COUNCIL"] * (phases.get("Council", "PLAN_ROLES") != "PLAN_ROLES")


async def _serve(client: Client, board: Board, serve: _Service, orders: _Orders) -> None:
    clock, said, again = SystemClock(), "", 0.0

    def tell(text: str) -> None:
        say(f"{board.project}: {text}")

    while True:
        try:
            await serve(client, board, await _home(client, board.project), orders, tell)
        except Exception as error:  # whatever it is, the project is served again
            trouble = str(error) or repr(error)
            if trouble != said or clock.monotonic() >= again:
                said, again = trouble, clock.monotonic() + REMIND_SECONDS
                tell(trouble)
            await clock.sleep(AGAIN_SECONDS)


async def _merge(_: Client, board: Board, home: Home, orders: _Orders, tell: Callable[[str], None]) -> None:
    """Merge accepted work, or open pull requests for it."""
    tell(f"merges in {home.top}")
    if orders.kind:
        address = await git(home.git_folder, "remote", "get-url", home.remote or "origin")
        forge = forge_of(orders.kind, address, orders.token, api=orders.api)
        merger: Merger = Requester(board, home, SystemClock(), tell, forge, check_seconds=orders.check_seconds)
    else:
        merger = Merger(board, home, SystemClock(), tell, check_seconds=orders.check_seconds)
    await merger.run()


async def _lead(client: Client, board: Board, home: Home, _: _Orders, tell: Callable[[str], None]) -> None:
    """Bring the project from its repository to its submissions."""
    await Council(client, board, home.folder / "content", SystemClock(), tell).run()


_Service = Callable[[Client, Board, Home, _Orders, Callable[[str], None]], Awaitable[None]]
_PARTS: dict[str, _Service] = {"TASK": _merge, "COUNCIL": _lead}
"""What is done for a project, by how the steps begin that make it necessary."""


async def _home(client: Client, project: str) -> Home:
    """The repository that a project names, or a clone of it.

    Raises:
        GitError: it cannot be reached.
        ValueError: the project names none that can be used.
    """
    state = await client.state(project, projection=["Meta"])
    address = repository_of(state.projection["Meta"]["Repository"] if state else "")
    parts = urlsplit(address)
    return await home_of(Path(unquote(parts.path))) if parts.scheme == "file" else await clone_of(address)
