"""``swoosh tasks`` and ``swoosh task``: what there is to do, and a person's word on it."""

from __future__ import annotations

import asyncio
import shlex
from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import urlsplit

import click
import msgspec

from cluster.agents.git.command import GitError
from cluster.agents.home import home_of
from cluster.agents.plans.checklist import Entry, in_steps, left_out, new_tasks, open_items
from cluster.agents.policy.status import MANY, SHORT, short_line
from cluster.agents.runner import prompts as orders
from cluster.cli.init import is_taken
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
    why_not,
)
from cluster.runtime.clock import SystemClock
from swoosh.client import Accepted, Board, Client, Key, Outcome
from swoosh.client.tasks import Seen
from swoosh.hashing import names_result
from swoosh.hlc import duration_text
from swoosh.state import BoardTask

ORDER = ("STUCK", "DONE", "CLAIMED", "ACCEPTED", "OPEN", "MERGED", "DROPPED")
"""What needs somebody comes first."""
NEXT = {
    "DONE": "swoosh task approve {0}{1}, or swoosh task reject {0}{1} 'what is wrong'",
    "CLAIMED": "swoosh task release {0} takes it from the agent",
    "STUCK": "swoosh task retry {0}, or swoosh task drop {0}",
}
"""What a person can do about a task."""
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
    try:
        return asyncio.run(home_of(Path.cwd())).is_up
    except (GitError, OSError):
        return False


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
        rows.append((name, task.state, task.agent, _since(task, now_ms), _about(seen, task)))
    print_table(("TASK", "STATE", "AGENT", "SINCE", "WHAT"), rows)
    finished = len(seen.tasks) - len(shown)
    if finished:
        say(f"{finished} more are finished; --all shows them")


def _since(task: BoardTask, now_ms: int) -> str:
    return duration_text(max(1_000, now_ms - task.since_ms))


def _about(seen: Seen, task: BoardTask) -> str:
    """The title, and what one should know about the state."""
    waits = task.waits_for(seen.tasks)
    match task.state:
        case "OPEN" if waits:
            return f"{task.title} (after {', '.join(waits)})"
        case "OPEN" | "STUCK" if task.reasons:
            return f"{task.title} ({short_line(task.reasons[-1])})"
        case "CLAIMED" | "DROPPED" if task.note:
            return f"{task.title} ({short_line(task.note)})"
        case "ACCEPTED" if task.delay:
            return f"{task.title} ({short_line(task.delay)})"
        case "DONE":
            return f"{task.title} (look: {_look(seen, task)})" if task.commit else task.title
        case _:
            return task.title


def _look(seen: Seen, task: BoardTask) -> str:
    """The command that shows what was changed for a task."""
    if task.state == "MERGED":
        return f"git show --first-parent {task.merged[:SHORT]}"
    return f"git diff {shlex.quote(seen.rules.target)}...{task.commit[:SHORT]}"


@click.group()
def task() -> None:
    """Add a task, or say what you think of one."""


@task.command(epilog="Example: swoosh task show parser")
@_id
@project_option
@connected
def show(connection: Connection, project: str, task: str) -> None:
    """Show a task, what was tried, and what you can do."""
    seen = _read(connection, project)
    found = seen.tasks.get(task)
    if found is None:
        fail(f"there is no task {task}; `swoosh tasks --all` lists them")
    if connection.as_json:
        print_json(msgspec.to_builtins(found))
        return
    by = f" by {found.agent}" if found.agent else ""
    lines = [f"{found.state}{by} for {_since(found, SystemClock().wall_us() // 1000)}"]
    if found.note or found.delay:
        lines.append(found.delay or found.note)
    lines += [f"{verdict.verdict}: {verdict.reason}".removesuffix(": ") for verdict in found.verdicts.values()]
    if found.commit:
        lines.append(f"Look at the work: {_look(seen, found)}")
    if found.state in NEXT:
        seen_work = f" --commit {found.commit[:SHORT]}" if found.commit else ""
        lines.append(f"You can: {NEXT[found.state].format(task, seen_work)}")
    click.echo(plain("\n".join([orders.about(found), *lines])))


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
    say(f"Added {', '.join(added)}." if len(added) <= MANY else f"Added {len(added)} tasks.")


def _word(
    name: str,
    help_: str,
    step: Callable[..., Coroutine[Any, Any, Outcome]],
    default: str | None = None,
    more: Callable[[Callable[..., None]], Callable[..., None]] = lambda command: command,
) -> None:
    """Define a command that signs one step about a task. The user must give a reason if there is no default. ``more``:
    an option for the step."""
    needed = default is None

    @task.command(name, help=help_, epilog=f"Example: swoosh task {name} parser" + " 'It lacks a test'" * needed)
    @_id
    @(click.argument("reason") if needed else click.argument("reason", default=default))
    @more
    @project_option
    @_key
    @connected
    def command(connection: Connection, project: str, key: Key, task: str, reason: str, **about: str) -> None:
        _accepted(_ask(connection, lambda client: step(Board(client, project), task, reason, **about), key))


async def _judge(verdict: str, board: Board, task: str, reason: str, commit: str) -> Outcome:
    held = (await board.read()).tasks.get(task)
    work = (held.commit or held.evidence) if held else ""
    outcome = await board.judge(task, work if not commit or names_result(commit, work) else commit, verdict, reason)
    if isinstance(outcome, Accepted):
        say(f"{verdict}: {task}, {work}")
    return outcome


_seen = click.option("--commit", default="", help="Only if this is the work: what you have looked at.")
_word("approve", "Accept the work, so that it is merged.", partial(_judge, "approve"), default="", more=_seen)
_word("reject", "Open it again, and say what is wrong.", partial(_judge, "reject"), more=_seen)
_word("retry", "Open a stuck or finished task again.", lambda b, t, r: b.reopen(t, r), default="try it again")
_word(
    "release", "Take it from the agent that has it.", lambda b, t, r: b.give_back(t, r), default="a person took it back"
)
_word(
    "drop",
    "Take it off the board. Nothing waits for it any more.",
    lambda b, t, r: b.drop(t, r),
    default="not needed any more",
)


def _accepted(outcome: Outcome) -> None:
    """End the command if the step was refused."""
    if not isinstance(outcome, Accepted):
        fail(why_not(outcome))
