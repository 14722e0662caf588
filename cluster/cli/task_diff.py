"""``swoosh task diff``: what the work on a task changes."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, NamedTuple

import click

from cluster.agents.home import Home
from cluster.agents.interfaces import RepositoryError
from cluster.agents.policy.text import SHORT
from cluster.cli.board import ask, home_here, task_argument
from cluster.cli.connection import Connection, connected
from cluster.cli.errors import run
from cluster.cli.forge_options import use_known_forge
from cluster.cli.messages import fail, say
from cluster.cli.output import print_json
from cluster.cli.project_options import project_option
from swoosh.client import Board

if TYPE_CHECKING:
    from cluster.agents.changes.comparison import Comparison, TaskWork
    from cluster.agents.changes.files import ChangedFile


class Change(NamedTuple):
    """A comparison, with its files and its exact patch."""

    comparison: Comparison
    files: list[ChangedFile]
    patch: str

    @property
    def notices(self) -> list[str]:
        """What the reader must know about it."""
        from cluster.agents.changes.comparison import Work

        comparison, notices = self.comparison, []
        if comparison.work == Work.SAVED:
            notices.append(f"This is unfinished work that an attempt has saved, commit {comparison.commit[:SHORT]}.")
        if comparison.since:
            notices.append(f"These are the changes since the review of commit {comparison.since[:SHORT]}.")
        return [*notices, *comparison.notices, *["No file has changed."] * (not self.files)]


async def read_change(work: TaskWork, since: str | None = None, *, as_text: bool = False) -> Change:
    """The latest work on a task.

    Raises:
        RepositoryError: there is none, or it cannot be read.
    """
    return await change_of(work.home, await work.compare(since=since), as_text=as_text)


async def change_of(home: Home, comparison: Comparison, *, as_text: bool = False) -> Change:
    """The files and the patch of a comparison. Raises ``RepositoryError`` if they cannot be read."""
    from cluster.agents.changes.files import changed_files
    from cluster.agents.changes.isolated import isolated
    from cluster.agents.changes.patch import patch

    with isolated(home, comparison.commit) as git:
        return Change(comparison, await changed_files(git, comparison), await patch(git, comparison, as_text=as_text))


@click.command(epilog="Example: swoosh task diff parser --since-review")
@task_argument
@click.option(
    "--since-review",
    is_flag=True,
    help="Show only the changes since your last review or, if you made none, since anybody's.",
)
@click.option("--stat", is_flag=True, help="Only list the files.")
@click.option("--text", "as_text", is_flag=True, help="Show the lines of binary files too.")
@click.option("--raw", is_flag=True, help="In a pipe, leave invisible characters as they are, for `git apply`.")
@project_option
@connected
def diff(
    connection: Connection, project: str, task: str, since_review: bool, stat: bool, as_text: bool, raw: bool
) -> None:
    """Show what the work on a task changes.

    For submitted work, this is the diff against the commit of the target branch that it builds on. For a merged task,
    it is what the merge changed. Otherwise it is the unfinished work that an attempt has saved. On a terminal you get
    git's pager and colours, and in a pipe a plain patch. Escape sequences and other invisible characters are spelled
    out. The JSON output lists the files.
    """
    from cluster.agents.changes.comparison import TaskWork, earlier_reviews

    home = home_here()
    if home is None:
        fail("`swoosh task diff` needs the project's git repository; run it there")
    run(use_known_forge(home))
    board = ask(connection, lambda client: Board(client, project).excerpt(task)).board
    found = board.tasks.get(task)
    if found is None:
        fail(f"there is no task {task}; `swoosh tasks --all` lists them")
    reviews = earlier_reviews(found, found.commit, _user(home)) if since_review else []
    if since_review and not reviews:
        say(f"No earlier submission of {task} was reviewed, so all changes are shown.")
    try:
        work = TaskWork(home, board.rules, task, found)
        change = run(read_change(work, reviews[0].commit if reviews else None, as_text=as_text))
    except (RepositoryError, OSError) as error:
        fail(str(error))
    print_change(change, as_json=connection.as_json, stat=stat, raw=raw)


def print_change(change: Change, *, as_json: bool, stat: bool = False, raw: bool = False) -> None:
    """Print a change as the options of `swoosh task diff` say."""
    for notice in change.notices:
        say(notice)
    if as_json:
        _print_files(change)
    else:
        _print(change, stat=stat, raw=raw)


def _user(home: Home) -> str | None:
    """The principal of the repository's key, if it has one."""
    try:
        return home.key().principal
    except (OSError, ValueError):
        return None


def _print(change: Change, *, stat: bool, raw: bool) -> None:
    from cluster.agents.changes.patch import for_pipe, for_terminal, summary
    from cluster.cli.pager import show_paged, wants_colour

    if stat:
        text = summary(change.files, colour=wants_colour())
    elif sys.stdout.isatty():
        text = for_terminal(change.patch, colour=wants_colour())
    else:
        text = change.patch if raw else for_pipe(change.patch)
        if text != change.patch:
            say("Invisible characters are spelled out, so this patch may not apply; --raw prints it exactly.")
    if text:
        show_paged(text)


def _print_files(change: Change) -> None:
    from cluster.agents.changes.listing import listed

    comparison = change.comparison
    versions = {"commit": comparison.commit, "base": comparison.base, "since": comparison.since}
    print_json({"work": comparison.work, **versions, "files": [listed(each) for each in change.files]})
