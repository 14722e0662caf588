"""Implements ``swoosh task diff``, which shows the changes made by the work on a task."""

import sys
from typing import TYPE_CHECKING, NamedTuple

import click

from cluster.cli.agents.board import find_current_repository, run_with_cluster_client, task_argument
from cluster.cli.agents.forge_options import set_up_saved_forge_token
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.output import print_json
from cluster.cli.common.project_options import project_option
from cluster.common.text import SHORT_COMMIT_DIGITS
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome
from swoosh.client import Board

if TYPE_CHECKING:
    from cluster.agents.changes.comparison import TaskCommitReader, WorkComparison
    from cluster.agents.changes.files import ChangedFile


class TaskDiff(NamedTuple):
    """Holds the diff of the work on a task: the compared commits, the changed files, and the exact patch."""

    comparison: WorkComparison
    files: list[ChangedFile]
    patch: str

    @property
    def reader_notices(self) -> list[str]:
        """Return the notes that a reader needs to interpret the diff."""
        from cluster.agents.changes.comparison import ShownWorkKind

        comparison = self.comparison
        notices = []
        if comparison.work == ShownWorkKind.SAVED:
            notices.append(
                f"This is unfinished work that an attempt has saved, commit {comparison.commit[:SHORT_COMMIT_DIGITS]}."
            )
        if comparison.since:
            notices.append(
                f"These are the changes since the review of commit {comparison.since[:SHORT_COMMIT_DIGITS]}."
            )
        no_changes = ["No file has changed."] if not self.files else []
        return [*notices, *comparison.notices, *no_changes]


async def read_task_diff(work: TaskCommitReader, since: str | None = None, *, as_text: bool = False) -> TaskDiff:
    """Read the diff of the latest work on a task. With ``since``, read only the changes since that reviewed commit.

    Raises:
        RepositoryError: The task has no work, or the work cannot be read.
    """
    return await read_comparison_diff(work.home, await work.build_comparison(since=since), as_text=as_text)


async def read_comparison_diff(home: RepositoryHome, comparison: WorkComparison, *, as_text: bool = False) -> TaskDiff:
    """Read the changed files and the patch between the two commits that ``comparison`` names.

    Raise ``RepositoryError`` if they cannot be read.
    """
    from cluster.agents.changes.files import read_changed_files
    from cluster.agents.changes.isolated import open_isolated_repository
    from cluster.agents.changes.patch import read_raw_patch

    with open_isolated_repository(home, comparison.commit) as git:
        return TaskDiff(
            comparison,
            await read_changed_files(git, comparison),
            await read_raw_patch(git, comparison, as_text=as_text),
        )


@click.command(epilog="Example: swoosh task diff parser --since-review")
@task_argument
@click.option(
    "--since-review",
    is_flag=True,
    help="Show only the changes since your last review or, if you made none, since the last review by anybody.",
)
@click.option("--stat", is_flag=True, help="Only list the files.")
@click.option("--text", "as_text", is_flag=True, help="Show the lines of binary files too.")
@click.option("--raw", is_flag=True, help="In a pipe, leave invisible characters as they are, for `git apply`.")
@project_option
@add_connection_options
def diff(
    connection: CommandConnection, project: str, task: str, since_review: bool, stat: bool, as_text: bool, raw: bool
) -> None:
    """Show what the work on a task changes.

    For submitted work, this is the diff against the commit of the target branch that it builds on. For a merged task,
    it is what the merge changed. Otherwise it is the unfinished work that an attempt has saved. On a terminal you get
    git's pager and colours, and in a pipe a plain patch. Escape sequences and other invisible characters are spelled
    out. The JSON output lists the files.
    """
    from cluster.agents.changes.comparison import TaskCommitReader, list_verdicts_on_earlier_submissions

    home = find_current_repository()
    if home is None:
        exit_with_error("`swoosh task diff` needs the project's git repository; run it there")
    run_async_command(set_up_saved_forge_token(home))
    board = run_with_cluster_client(connection, lambda client: Board(client, project).excerpt(task)).board
    found = board.tasks.get(task)
    if found is None:
        exit_with_error(f"there is no task {task}; `swoosh tasks --all` lists them")
    reviews = (
        list_verdicts_on_earlier_submissions(found, found.commit, _read_user_public_key(home)) if since_review else []
    )
    if since_review and not reviews:
        print_message(f"No earlier submission of {task} was reviewed, so all changes are shown.")
    try:
        work = TaskCommitReader(home, board.rules, task, found)
        change = run_async_command(read_task_diff(work, reviews[0].commit if reviews else None, as_text=as_text))
    except (RepositoryError, OSError) as error:
        exit_with_error(str(error))
    print_task_diff(change, as_json=connection.is_json_output, stat=stat, raw=raw)


def print_task_diff(change: TaskDiff, *, as_json: bool, stat: bool = False, raw: bool = False) -> None:
    """Print a diff according to the options of `swoosh task diff`."""
    for notice in change.reader_notices:
        print_message(notice)
    if as_json:
        _print_files_as_json(change)
    else:
        _print_patch_or_stat(change, stat=stat, raw=raw)


def _read_user_public_key(home: RepositoryHome) -> str | None:
    """Return the public key (principal) of the signing key in the repository ``home``, or None if the repository
    has no key.
    """
    try:
        return home.load_signing_key().principal
    except OSError, ValueError:
        return None


def _print_patch_or_stat(change: TaskDiff, *, stat: bool, raw: bool) -> None:
    from cluster.agents.changes.patch import format_diffstat, format_patch_for_pipe, format_patch_for_terminal
    from cluster.cli.agents.pager import print_paged, should_colour_diff

    if stat:
        text = format_diffstat(change.files, colour=should_colour_diff())
    elif sys.stdout.isatty():
        text = format_patch_for_terminal(change.patch, colour=should_colour_diff())
    else:
        text = change.patch if raw else format_patch_for_pipe(change.patch)
        if text != change.patch:
            print_message("Invisible characters are spelled out, so this patch may not apply; --raw prints it exactly.")
    if text:
        print_paged(text)


def _print_files_as_json(change: TaskDiff) -> None:
    from cluster.agents.changes.listing import build_file_json

    comparison = change.comparison
    versions = {"commit": comparison.commit, "base": comparison.base, "since": comparison.since}
    print_json({"work": comparison.work, **versions, "files": [build_file_json(each) for each in change.files]})
