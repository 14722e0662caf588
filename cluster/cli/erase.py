"""``swoosh close-project`` ends a project for good. ``swoosh erase`` removes a closed one from all nodes.

The erasure is one step in the log. Each node then cleans up by itself (cluster/node/cleanup.py), so the command only
watches, and may be interrupted and run again.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Any

import click
import msgspec

from cluster.cli.completion import complete_project
from cluster.cli.connection import Connection, connected
from cluster.cli.erased import erasure_in, sentence_about
from cluster.cli.errors import UNKNOWN_EXIT
from cluster.cli.messages import fail, say
from cluster.cli.options import yes_option
from cluster.cli.output import print_json
from cluster.cli.project_options import key_option
from cluster.cli.propose import report
from cluster.cli.queries import state_of
from cluster.cli.submitting import submit
from cluster.runtime.clock import SystemClock
from swoosh.client import Accepted, Client, Key, Outcome
from swoosh.client.answers import State
from swoosh.proposal import CLUSTER

ERASED = "PROJECT_ERASED"
ASK_SECONDS = 0.5
AWAY_SECONDS = 5.0
"""A node that has not reported for this long is down. The command does not wait for it."""

WARNING = """\
This erases the project {project} from every node: its brief, tasks, messages, records and idempotency keys. It cannot \
be undone. The id stays reserved, and readers see who erased it and when.

ALL projects lose their earlier states: `swoosh state --at` and `swoosh diff` reach back only to the erasure. Other \
projects keep their present state and their records.
"""
OUT_OF_REACH = """\
An erasure does not reach:
  - backups and copies of disks; after a restore from an earlier backup, erase the project again
  - the archive of removed records; delete the folder {project} in it
  - git repositories, issues and pull requests
  - record sinks, trace collectors and other systems that received the data
  - the output of the nodes' processes, and the disks of former members
  - transcripts and workspaces on the machines of agents
If a secret has leaked, you must still change it.
"""


class Standing(StrEnum):
    """How far a node is with an erasure."""

    DONE = "done"
    WORKING = "working"
    FAILING = "failing"
    AWAY = "away"


class NodeProgress(msgspec.Struct, frozen=True):
    """The standing of one node, and what it is doing or what is wrong."""

    standing: Standing
    detail: str


@click.command(epilog="Example: swoosh close-project atlas --reason 'delivered' --key operator.pem")
@click.argument("project", shell_complete=complete_project)
@click.option("--reason", required=True, help="Why the project ends; this is recorded.")
@yes_option
@key_option("An operator's key")
@connected
def close_project(connection: Connection, project: str, reason: str, yes: bool, key: Key) -> None:
    """End a project for good. It can still be read.

    Exit codes as for `swoosh propose`.
    """
    if _is_closed(_read(connection, project)):
        say(f"{project} is already closed.")
        return
    if not yes:
        say(f"Nobody can work in {project} once it is closed, and it cannot be opened again.")
        click.confirm("Close it?", abort=True, err=True)

    async def close(client: Client) -> Outcome:
        return await submit(client, "PROJECT_CLOSED", project=project, inputs={"reason": reason}, on_stale="resubmit")

    report(connection, connection.ask(close, key))


@click.command(epilog="Example: swoosh erase atlas --key admin.pem")
@click.argument("project", shell_complete=complete_project)
@yes_option
@click.option("--again", is_flag=True, help="Erase a project that is erased already, with what was sent to it since.")
@click.option("--wait/--no-wait", default=True, show_default=True, help="Wait until the running nodes are done.")
@key_option("An admin's key", required=False)
@connected
def erase(connection: Connection, project: str, yes: bool, again: bool, wait: bool, key: Key | None) -> None:
    """Erase a closed project from all nodes.

    All projects lose their earlier states. For a project that is erased already, the command only shows how far each
    node is, and needs no key.

    Exit 0 when every node is done, 75 while one is not or the outcome is unknown, and 1 if the erasure is refused.
    """
    state = _read(connection, project)
    if not _is_closed(state):
        fail(
            f"{project} is in use, and nothing was erased. Stop its agents, and close it first: "
            f"swoosh close-project {project} --reason TEXT"
        )
    erasure = erasure_in(state.projection)
    if erasure is None or again:
        index = _erase(connection, project, key, confirmed=yes)
        say(f"{project} is erased at index {index}. Each node now deletes its older copies.")
    else:
        index = erasure.index
        say(connection.ask(lambda client: sentence_about(client, project, erasure)))
    nodes = connection.ask(lambda client: _follow(client, index, wait=wait, is_quiet=connection.as_json))
    pending = sorted(node for node, progress in nodes.items() if progress.standing is not Standing.DONE)
    if connection.as_json:
        print_json({"project": project, "index": index, "done": not pending, "nodes": nodes})
    if pending:
        fail(f"{', '.join(pending)} may still hold the data. `swoosh erase {project}` shows the progress", UNKNOWN_EXIT)
    say(f"All nodes are done: none holds anything that {project} had before index {index}.")


def _read(connection: Connection, project: str) -> State:
    if project == CLUSTER:
        fail(f"{CLUSTER} holds what all projects share, and can be neither closed nor erased")
    return connection.ask(lambda client: state_of(client, project))


def _is_closed(state: State) -> bool:
    return bool(state.projection["Lifecycle"]["Phase"] == "TERMINATED")


def _erase(connection: Connection, project: str, key: Key | None, *, confirmed: bool) -> int:
    """Warn, ask and propose. Returns the log index of the erasure; any other outcome ends the command."""
    if key is None:
        raise click.UsageError("an erasure needs an admin's key: give --key")
    trial = connection.ask(lambda client: client.propose(ERASED, project=project, dry_run=True), key)
    if not isinstance(trial, Accepted):
        report(connection, trial, again="Nothing was erased. Run the command again; the key of the trial was")
    say(WARNING.format(project=project))
    say(OUT_OF_REACH.format(project=project))
    if not confirmed:
        click.confirm(f"Erase {project}?", abort=True, err=True)
    outcome = connection.ask(lambda client: submit(client, ERASED, project=project, on_stale="resubmit"), key)
    if not isinstance(outcome, Accepted):
        report(connection, outcome, again="Run the command again to see whether it was; its key is")
    assert isinstance(outcome, Accepted)
    return outcome.index


async def _follow(client: Client, index: int, *, wait: bool, is_quiet: bool) -> dict[str, NodeProgress]:
    """Print how far each node is, whenever that changes, until none is working any more."""
    clock, shown, heard_at = SystemClock(), dict[str, NodeProgress](), dict[str, float]()
    began = clock.monotonic()
    while True:
        members, now, is_over = (await client.get("/members"))["members"], clock.monotonic(), True
        nodes = {member["id"]: progress_of(member, index) for member in members}
        for node, progress in nodes.items():
            if progress.standing is not Standing.AWAY:
                heard_at[node] = now
            elif shown.get(node) == _DONE:
                progress = nodes[node] = _DONE  # noqa: PLW2901
            elif wait and now - heard_at.get(node, began) < AWAY_SECONDS:
                is_over = False
                continue
            is_over &= progress.standing is not Standing.WORKING
            if progress != shown.get(node) and not is_quiet:
                click.echo(f"{node}: {progress.detail}")
            shown[node] = progress
        if is_over or not wait:
            return nodes
        await clock.sleep(ASK_SECONDS)


_DONE = NodeProgress(Standing.DONE, "done")


def progress_of(member: dict[str, Any], index: int) -> NodeProgress:
    """How far a member is with the erasure at ``index``, from its row in `GET /members`."""
    cleanup = member.get("cleanup")
    if cleanup is None:
        return NodeProgress(Standing.AWAY, "cannot be reached; it cleans up by itself when it returns")
    if cleanup["cleaned"] >= index:
        return _DONE
    if cleanup["error"]:
        return NodeProgress(Standing.FAILING, f"has failed, and keeps trying: {cleanup['error']}")
    return NodeProgress(Standing.WORKING, cleanup["stage"] if cleanup["erased_at"] >= index else "catching up")
