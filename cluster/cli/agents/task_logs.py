"""Implements ``swoosh task logs``, which prints the transcript of an attempt, and can follow it as it grows."""

from pathlib import Path

import click
import msgspec

from cluster.cli.agents.board import require_user_repository, run_with_cluster_client, task_argument
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.project_options import project_option
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists
from swoosh.client import Board, Client
from swoosh.removed_tasks import describe_removed_task
from swoosh.state import BoardTask, TaskState

POLL_INTERVAL_SECONDS = 0.2


@click.command(epilog="Example: swoosh task logs parser --follow")
@task_argument
@click.option(
    "--attempt", type=click.IntRange(min=1), metavar="N", help="The number of the attempt. Default: the latest."
)
@click.option("--reviewer", metavar="NAME", help="Show this agent's review of the attempt instead.")
@click.option(
    "-f",
    "--follow",
    is_flag=True,
    help="Keep printing until the attempt ends. For an open task, wait for its next attempt.",
)
@click.option(
    "--full", is_flag=True, help="Also show the agent's thinking, the whole prompt, and the whole output of tools."
)
@project_option
@add_connection_options
def logs(
    connection: CommandConnection,
    project: str,
    task: str,
    attempt: int | None,
    reviewer: str | None,
    follow: bool,
    full: bool,
) -> None:
    """Print the transcript of an attempt at a task.

    It shows what the agent was told, did and said, with secrets removed. A transcript stays in the repository where the
    agent ran. The JSON output has one entry on each line.
    """
    from cluster.agents.transcripts import files

    home = require_user_repository("task logs")
    if not files.is_valid_transcript_name(files.build_transcript_name(task, 1, reviewer)):
        exit_with_error(
            "no task or reviewer can have this name; `swoosh task show TASK` lists the attempts and reviews"
        )
    printer = _TranscriptPrinter(home, task, reviewer, full=full, as_json=connection.is_json_output)
    if exists(home.cluster_file) and project != home.read_membership().project:
        exit_with_error(
            f"this repository has no transcripts of the project {project}; run this in that project's repository"
        )
    try:
        is_down = not follow and connection.is_local_cluster_stopped
        if not (
            is_down
            and printer.print_new_entries(attempt or files.find_latest_transcript_attempt(printer.logs_folder, task))
        ):
            run_with_cluster_client(
                connection, lambda client: _print_transcript(client, project, printer, attempt, follow=follow)
            )
    except BrokenPipeError:
        raise  # click ends quietly
    except OSError as error:
        exit_with_error(f"the transcript cannot be read: {error}")
    printer.finish_incomplete_line()


class _TranscriptPrinter:
    """Prints the transcript of an attempt at a task incrementally, by remembering how much of the transcript it has
    already printed.
    """

    def __init__(self, home: RepositoryHome, task: str, reviewer: str | None, *, full: bool, as_json: bool) -> None:
        from cluster.agents.transcripts.text import TranscriptFormatter

        self.home = home
        self.task = task
        self.reviewer = reviewer
        self._as_json = as_json
        self._text = TranscriptFormatter(full=full)
        self._version = ""
        self._position = 0

    @property
    def logs_folder(self) -> Path:
        return self.home.folder / "logs"

    def print_new_entries(self, attempt: int) -> bool:
        """Print the entries of the transcript of attempt number ``attempt`` that have not been printed yet.

        Return whether the transcript exists.
        """
        from cluster.agents.transcripts import files, reader

        with reader.open_transcript(
            files.get_raw_output_path(self.logs_folder, files.build_transcript_name(self.task, attempt, self.reviewer))
        ) as transcript:
            if transcript is None:
                return False
            if transcript.version != self._version:
                if self._position:
                    print_message("The transcript was shortened or begun anew. It is printed from its new beginning.")
                self._version = transcript.version
                self._position = 0
            while lines := transcript.read_part_after(self._position):
                entries = [line.entry for line in lines]
                self._position = lines[-1].end
                if self._as_json:
                    click.echo(msgspec.json.Encoder().encode_lines(entries), nl=False)
                else:
                    click.echo("".join(map(self._text.format_entry, entries)), nl=False)
        return True

    def finish_incomplete_line(self) -> None:
        if self._text.is_line_open:
            click.echo()


async def _print_transcript(
    client: Client, project: str, printer: _TranscriptPrinter, attempt: int | None, *, follow: bool
) -> None:
    from cluster.agents.transcripts.files import find_latest_transcript_attempt
    from cluster.agents.transcripts.missing import explain_missing_transcript, is_attempt_running

    async def read() -> BoardTask:
        found = (await Board(client, project).excerpt(printer.task)).board.tasks.get(printer.task)
        return found or exit_with_error(f"there is no task {printer.task}; `swoosh tasks --all` lists them")

    task = await read()
    last_reason = ""
    if task.removed:  # the board no longer knows its attempts
        is_there = printer.print_new_entries(
            attempt or find_latest_transcript_attempt(printer.logs_folder, printer.task)
        )
        return (
            None
            if is_there
            else exit_with_error(f"{describe_removed_task(printer.task, task)}; no such transcript is left here")
        )
    waits_for_next = follow and task.state == TaskState.OPEN and not printer.reviewer
    number = attempt or max(task.claims + waits_for_next, 1)
    while True:
        # The entries are read after the board, so that no end is missed.
        is_there = number <= task.claims and printer.print_new_entries(number)
        why = "" if is_there else explain_missing_transcript(printer.home, task, number, printer.reviewer)
        if not follow or not (
            _may_attempt_still_begin(task, number, printer.reviewer)
            or is_attempt_running(task, number, printer.reviewer)
        ):
            return exit_with_error(why) if why else None
        if why and why != last_reason:
            print_message(f"{why} Waiting; Ctrl-C ends this.")
        last_reason = why
        await SystemClock().sleep(POLL_INTERVAL_SECONDS)
        task = await read()


def _may_attempt_still_begin(task: BoardTask, number: int, reviewer: str | None) -> bool:
    """Return whether attempt ``number`` at the task has not begun yet, but still may.

    If ``reviewer`` is given, answer that question for the review of the attempt.
    """
    is_before_review = reviewer is not None and (task.state, task.claims) == (TaskState.CLAIMED, number)
    return not task.is_finished and (number > task.claims or is_before_review)
