"""``swoosh task logs``: prints the transcript of an attempt, also while it grows."""

from __future__ import annotations

from pathlib import Path

import click
import msgspec

from cluster.agents.home import Home
from cluster.cli.board import ask, task_argument, users_home
from cluster.cli.connection import Connection, connected
from cluster.cli.messages import fail, say
from cluster.cli.project_options import project_option
from cluster.runtime.clock import SystemClock
from swoosh.client import Board, Client
from swoosh.removed_tasks import removal_text
from swoosh.state import BoardTask, TaskState

LOOK_SECONDS = 0.2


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
@connected
def logs(
    connection: Connection,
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

    home = users_home("task logs")
    if not files.is_valid(files.name_of(task, 1, reviewer)):
        fail("no task or reviewer can have this name; `swoosh task show TASK` lists the attempts and reviews")
    printer = _Printer(home, task, reviewer, full=full, as_json=connection.as_json)
    if home.cluster_file.exists() and project != home.membership().project:
        fail(f"this repository has no transcripts of the project {project}; run this in that project's repository")
    try:
        is_down = not follow and connection.is_stopped
        if not (is_down and printer.print_new(attempt or files.latest_attempt(printer.logs, task))):
            ask(connection, lambda client: _print(client, project, printer, attempt, follow=follow))
    except BrokenPipeError:
        raise  # click ends quietly
    except OSError as error:
        fail(f"the transcript cannot be read: {error}")
    printer.finish()


class _Printer:
    """Prints what is new in a transcript since it last did."""

    def __init__(self, home: Home, task: str, reviewer: str | None, *, full: bool, as_json: bool) -> None:
        from cluster.agents.transcripts.text import TranscriptText

        self.home, self.task, self.reviewer, self._as_json = home, task, reviewer, as_json
        self._text, self._version, self._position = TranscriptText(full=full), "", 0

    @property
    def logs(self) -> Path:
        return self.home.folder / "logs"

    def print_new(self, attempt: int) -> bool:
        """Returns whether there is a transcript."""
        from cluster.agents.transcripts import files, reader

        with reader.opened(files.path_of(self.logs, files.name_of(self.task, attempt, self.reviewer))) as transcript:
            if transcript is None:
                return False
            if transcript.version != self._version:
                if self._position:
                    say("The transcript was shortened or begun anew. It is printed from its new beginning.")
                self._version, self._position = transcript.version, 0
            while lines := transcript.after(self._position):
                entries, self._position = [line.entry for line in lines], lines[-1].end
                if self._as_json:
                    click.echo(msgspec.json.Encoder().encode_lines(entries), nl=False)
                else:
                    click.echo("".join(map(self._text.of, entries)), nl=False)
        return True

    def finish(self) -> None:
        if self._text.is_line_open:
            click.echo()


async def _print(client: Client, project: str, printer: _Printer, attempt: int | None, *, follow: bool) -> None:
    from cluster.agents.transcripts.files import latest_attempt
    from cluster.agents.transcripts.missing import is_running, why_missing

    async def read() -> BoardTask:
        found = (await Board(client, project).excerpt(printer.task)).board.tasks.get(printer.task)
        return found or fail(f"there is no task {printer.task}; `swoosh tasks --all` lists them")

    task, said = await read(), ""
    if task.removed:  # the board no longer knows its attempts
        is_there = printer.print_new(attempt or latest_attempt(printer.logs, printer.task))
        return None if is_there else fail(f"{removal_text(printer.task, task)}; no such transcript is left here")
    waits_for_next = follow and task.state == TaskState.OPEN and not printer.reviewer
    number = attempt or max(task.claims + waits_for_next, 1)
    while True:
        is_there = number <= task.claims and printer.print_new(number)  # after the board, so that no end is missed
        why = "" if is_there else why_missing(printer.home, task, number, printer.reviewer)
        if not follow or not (
            _is_to_come(task, number, printer.reviewer) or is_running(task, number, printer.reviewer)
        ):
            return fail(why) if why else None
        if why and why != said:
            say(f"{why} Waiting; Ctrl-C ends this.")
        said = why
        await SystemClock().sleep(LOOK_SECONDS)
        task = await read()


def _is_to_come(task: BoardTask, number: int, reviewer: str | None) -> bool:
    """Whether an attempt or its review may still begin."""
    is_before_review = reviewer is not None and (task.state, task.claims) == (TaskState.CLAIMED, number)
    return not task.is_finished and (number > task.claims or is_before_review)
