"""``swoosh tasks`` and ``swoosh task``: what there is to do, and what a person decides about it."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import urlsplit

import click
import msgspec

from cluster.agents.git.command import GitError
from cluster.agents.home import Home, home_of
from cluster.agents.plans.checklist import Entry, in_steps, left_out, new_tasks, open_items
from cluster.agents.policy import status
from cluster.agents.policy.refusals import why_not
from cluster.agents.policy.text import one_line
from cluster.agents.runner import prompts
from cluster.cli.shared import (
    FILE,
    Connection,
    connected,
    fail,
    key_option,
    plain,
    print_json,
    print_table,
    project_option,
    read_text,
    say,
)
from cluster.network.ports import is_taken
from cluster.runtime.clock import SystemClock
from swoosh.client import Accepted, Board, Client, Key, Outcome
from swoosh.client.tasks import Seen
from swoosh.hashing import names_result
from swoosh.hlc import duration_text
from swoosh.state import AttemptRole, BoardTask, TaskState

ORDER = (
    TaskState.STUCK,
    TaskState.DONE,
    TaskState.CLAIMED,
    TaskState.ACCEPTED,
    TaskState.OPEN,
    TaskState.MERGED,
    TaskState.DROPPED,
)
"""What needs somebody comes first."""
LOOPBACK = ("127.0.0.1", "::1", "localhost")

T = TypeVar("T")

_key = key_option("Your key")
_id = click.argument("task")


def _read(connection: Connection, project: str) -> Seen:
    return _ask(connection, lambda client: Board(client, project).read())


def _ask(connection: Connection, work: Callable[[Client], Coroutine[Any, Any, T]], key: Key | None = None) -> T:
    """Do a command's work. If the cluster would be on this machine and is not, say so instead of waiting for it."""
    if all(map(_is_free, connection.endpoints)) and not _is_up():
        fail(f"no cluster runs at {', '.join(connection.endpoints)}; start it with `swoosh up` in your repository")
    return connection.ask(work, key)


def _is_free(endpoint: str) -> bool:
    """Whether an endpoint is on this machine, and nothing listens there."""
    place = urlsplit(endpoint)
    return place.hostname in LOOPBACK and not is_taken((place.hostname, place.port or 80))


def _is_up() -> bool:
    """Whether `swoosh up` runs for the repository here. It may be just starting."""
    home = _home()
    return home is not None and home.is_up


def _home() -> Home | None:
    """The repository around the present folder, if there is one."""
    try:
        return asyncio.run(home_of(Path.cwd()))
    except (GitError, OSError):
        return None


@click.command(epilog="Example: swoosh tasks --all")
@project_option
@click.option("--all", "everything", is_flag=True, help="Also what is merged or dropped.")
@connected
def tasks(connection: Connection, project: str, everything: bool) -> None:
    """List the tasks: where each stands, who has it, what it waits for."""
    seen = _read(connection, project)
    if connection.as_json:
        print_json({"rules": msgspec.to_builtins(seen.rules), "tasks": msgspec.to_builtins(seen.tasks)})
        return
    now_ms = SystemClock().wall_us() // 1000
    shown = [name for state in ORDER for name in seen.in_state(state) if everything or not seen.tasks[name].is_finished]
    rows = []
    for name in shown:
        task = seen.tasks[name]
        rows.append((name, task.state, one_line(task.agent), _since(task, now_ms), status.summary(name, seen)))
    print_table(("TASK", "STATE", "AGENT", "SINCE", "WHAT"), rows)
    finished = len(seen.tasks) - len(shown)
    if finished:
        say(f"{finished} more are finished; --all shows them")


def _since(task: BoardTask, now_ms: int) -> str:
    return duration_text(max(1_000, now_ms - task.since_ms))


@click.group()
def task() -> None:
    """Add a task, answer its question, or say what you think of it."""


@task.command(epilog="Example: swoosh task show parser")
@_id
@project_option
@connected
def show(connection: Connection, project: str, task: str) -> None:
    """Show a task, its attempts, why it waits, and what you can do."""
    seen = _read(connection, project)
    found = seen.tasks.get(task)
    if found is None:
        fail(f"there is no task {task}; `swoosh tasks --all` lists them")
    if connection.as_json:
        print_json(msgspec.to_builtins(found))
        return
    by = f" by {one_line(found.agent)}" if found.agent else ""
    state = f"{found.state}{by} for {_since(found, SystemClock().wall_us() // 1000)}"
    click.echo(plain("\n".join([prompts.about(found), *_attempts(task, found), state, *status.details(task, seen)])))


def _attempts(name: str, task: BoardTask) -> list[str]:
    """Each attempt that the board remembers, and the one that is running, with their transcripts."""
    is_running = task.state == TaskState.CLAIMED
    home = _home() if task.attempts or is_running else None
    lines = []
    for attempt in task.attempts or ():
        lines.append(status.attempt_line(attempt))
        reviewer = f".{one_line(attempt.agent)}" if attempt.role == AttemptRole.REVIEW else ""
        file_name = f"{name}.{attempt.number}{reviewer}.log"
        if path := _transcript(home, file_name):
            lines.append(f"  transcript: {path}")
        elif attempt.transcript:
            lines.append(f"  transcript: .git/swoosh/logs/{file_name} in the repository where the agent ran")
    if is_running and (path := _transcript(home, f"{name}.{task.claims}.log")):
        lines += [f"Attempt {task.claims} by {one_line(task.agent)}: running", f"  transcript: {path}"]
    return [*lines, ""] if lines else []


def _transcript(home: Home | None, file_name: str) -> Path | None:
    """Where a transcript is, if this repository has it."""
    path = home.folder / "logs" / file_name if home else None
    return path if path and os.path.isfile(path) else None


@task.command(epilog='Example: swoosh task add "Write the parser" --after grammar')
@click.argument("title", required=False)
@click.option("--text", default="", help="More about it.")
@click.option("--after", multiple=True, metavar="TASK", help="What must be merged first. May be repeated.")
@click.option("--id", "name", help="Its short name. Default: made from the title.")
@click.option("--from", "path", type=FILE, help="Add the open items of this Markdown file instead.")
@project_option
@_key
@connected
def add(
    connection: Connection,
    project: str,
    key: Key,
    title: str | None,
    text: str,
    after: tuple[str, ...],
    name: str | None,
    path: Path | None,
) -> None:
    """Add a task, or those of a checklist. Agents may take them at once."""
    if (title is None) == (path is None):
        raise click.UsageError("say what should be done, or name a file with --from")
    try:
        entries = list(open_items(read_text(path))) if path else [Entry(name or title or "", title or "", text, after)]
        new_tasks(entries, ())  # two of one name are refused
    except ValueError as error:
        fail(str(error))

    async def put(client: Client) -> list[str]:
        board = Board(client, project)
        known = (await board.read()).tasks if path else {}
        new = new_tasks(entries, known)
        for sentence in left_out(entries, known):
            say(sentence)
        for step in in_steps(new, known):
            _accepted(await board.add(step))
        return [each["id"] for each in new]

    added = _ask(connection, put, key)
    if not added:
        fail(f"{path} has no open item, `- [ ] Do this`, that the board lacks")
    say(f"Added {', '.join(added)}." if len(added) <= status.MANY else f"Added {len(added)} tasks.")


@task.command(epilog="Example: swoosh task answer parser 'Accept both spellings'")
@_id
@click.argument("text")
@project_option
@_key
@connected
def answer(connection: Connection, project: str, key: Key, task: str, text: str) -> None:
    """Answer an agent's question. The task is open again, and the next attempt gets the answer."""
    if not text.strip():
        raise click.UsageError(f"the answer is empty; `swoosh task retry {task}` opens the task without one")
    _accepted(_ask(connection, lambda client: Board(client, project).answer(task, text), key))
    say(f"{task} is open again; the next attempt gets your answer.")


def _verdict_command(verdict: str, help_: str, default: str | None) -> None:
    """Define `swoosh task approve` or `swoosh task reject`."""

    @_command(verdict, help_, default)
    @click.option("--commit", default="", help="Only if this is the work: what you have looked at.")
    @project_option
    @_key
    @connected
    def command(connection: Connection, project: str, key: Key, task: str, reason: str, commit: str) -> None:
        _refuse_inside_attempt(task, key)

        async def judge(client: Client) -> str:
            board = Board(client, project)
            held = (await board.read()).tasks.get(task)
            work = (held.commit or held.evidence) if held else ""
            judged = work if not commit or names_result(commit, work) else commit
            _accepted(await board.judge(task, judged, verdict, reason))
            return work

        say(f"{verdict}: {task}, {one_line(_ask(connection, judge, key))}")


def _refuse_inside_attempt(task: str, key: Key) -> None:
    """End the command if an agent judges from inside its workspace, unless it was started to review this task."""
    own_task, role = os.environ.get("SWOOSH_TASK_ID"), os.environ.get("SWOOSH_ROLE")
    if not own_task or not role or (role == AttemptRole.REVIEW and own_task == task):
        return
    home = _home()
    if home is None or home.identity is None or home.key().principal != key.principal:
        return
    if role == AttemptRole.REVIEW:
        fail(f"you were started to review task {own_task}, and cannot judge {task}; give your verdict on {own_task}")
    fail(
        f"an agent that works on task {own_task} cannot approve or reject anything; "
        "leave your work in this folder and finish, and somebody else will review it"
    )


def _step_command(
    name: str, help_: str, step: Callable[[Board, str, str], Coroutine[Any, Any, Outcome]], default: str
) -> None:
    """Define a command that signs one step about a task, with a reason."""

    @_command(name, help_, default)
    @project_option
    @_key
    @connected
    def command(connection: Connection, project: str, key: Key, task: str, reason: str) -> None:
        _accepted(_ask(connection, lambda client: step(Board(client, project), task, reason), key))


def _command(name: str, help_: str, default: str | None) -> Callable[[Callable[..., None]], click.Command]:
    """Makes a function `swoosh task NAME TASK REASON`. Without a ``default``, the user must give the reason."""
    example = f"Example: swoosh task {name} parser" + " 'It lacks a test'" * (default is None)
    reason = click.argument("reason") if default is None else click.argument("reason", default=default)
    return lambda function: task.command(name, help=help_, epilog=example)(_id(reason(function)))


_verdict_command("approve", "Accept the work, so that it is merged.", default="")
_verdict_command("reject", "Open it again, and say what is wrong.", default=None)
_step_command("retry", "Open a stuck or finished task again.", Board.reopen, "try it again")
_step_command("release", "Take it from the agent that has it.", Board.give_back, "a person took it back")
_step_command("drop", "Take it off the board. Nothing waits for it any more.", Board.drop, "not needed any more")


def _accepted(outcome: Outcome) -> None:
    """End the command if the step was refused."""
    if not isinstance(outcome, Accepted):
        fail(why_not(outcome))
