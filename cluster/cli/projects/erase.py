"""Implements ``swoosh close-project``, which ends a project for good, and ``swoosh erase``, which removes a closed
project from all nodes.

The erasure is one entry in the log. Each node then deletes its copies by itself (cluster/node/cleanup.py), so the
command only watches, and may be interrupted and run again.
"""

from enum import StrEnum
from typing import Any

import click
import msgspec

from cluster.cli.common.completion import complete_project_name
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.erased import describe_erasure, extract_erasure_record
from cluster.cli.common.errors import UNKNOWN_OUTCOME_EXIT_CODE
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import yes_option
from cluster.cli.common.output import print_json
from cluster.cli.common.project_options import create_key_option
from cluster.cli.common.queries import fetch_state_or_exit
from cluster.cli.common.questions import confirm_or_abort
from cluster.cli.common.submitting import submit_proposal
from cluster.cli.projects.propose import print_outcome_and_exit_on_failure
from cluster.runtime.clock import SystemClock
from swoosh.client import Accepted, Client, Key, Outcome
from swoosh.client.answers import State
from swoosh.proposal import CLUSTER

ERASURE_TRANSITION = "PROJECT_ERASED"
POLL_INTERVAL_SECONDS = 0.5
NODE_DOWN_AFTER_SECONDS = 5.0
"""Is the time without a report after which `swoosh erase` considers a node to be down, and stops waiting for that
node.
"""

ERASURE_WARNING = """\
This erases the project {project} from every node: its brief, tasks, messages, records and idempotency keys. It cannot \
be undone. The id stays reserved, and readers see who erased it and when.

ALL projects lose their earlier states: `swoosh state --at` and `swoosh diff` reach back only to the erasure. Other \
projects keep their present state and their records.
"""
ERASURE_LIMITS_NOTICE = """\
An erasure does not reach:
  - backups and copies of disks; after a restore from an earlier backup, erase the project again
  - the archive of removed records; delete the folder {project} in it
  - git repositories, issues and pull requests
  - record sinks, trace collectors and other systems that received the data
  - the output of the nodes' processes, and the disks of former members and of cancelled new nodes
  - transcripts and workspaces on the machines of agents
If a secret has leaked, you must still change it.
"""


class ErasureStatus(StrEnum):
    """Says how far a node has got with deleting its copies of an erased project."""

    DONE = "done"
    WORKING = "working"
    FAILING = "failing"
    AWAY = "away"


class NodeErasureProgress(msgspec.Struct, frozen=True):
    """Holds one node's erasure status, and a text that describes its current activity or its error."""

    standing: ErasureStatus
    detail: str


@click.command(epilog="Example: swoosh close-project atlas --reason 'delivered' --key operator.pem")
@click.argument("project", shell_complete=complete_project_name)
@click.option("--reason", required=True, help="Why the project ends; this is recorded.")
@yes_option
@create_key_option("An operator's key")
@add_connection_options
def close_project(connection: CommandConnection, project: str, reason: str, yes: bool, key: Key) -> None:
    """End a project for good. It can still be read.

    Exit codes as for `swoosh propose`.
    """
    if _is_project_closed(_read_project_state(connection, project)):
        print_message(f"{project} is already closed.")
        return
    if not yes:
        print_message(f"Nobody can work in {project} once it is closed, and it cannot be opened again.")
        confirm_or_abort("Close it?")

    async def close(client: Client) -> Outcome:
        return await submit_proposal(
            client, "PROJECT_CLOSED", project=project, inputs={"reason": reason}, on_stale="resubmit"
        )

    print_outcome_and_exit_on_failure(connection, connection.run_with_client(close, key))


@click.command(epilog="Example: swoosh erase atlas --key admin.pem")
@click.argument("project", shell_complete=complete_project_name)
@yes_option
@click.option(
    "--again", is_flag=True, help="Erase the project once more, to remove what was sent to it after the last erasure."
)
@click.option("--wait/--no-wait", default=True, show_default=True, help="Wait until the running nodes are done.")
@create_key_option("An admin's key", required=False)
@add_connection_options
def erase(connection: CommandConnection, project: str, yes: bool, again: bool, wait: bool, key: Key | None) -> None:
    """Erase a closed project from all nodes.

    Stop the project's callers first, because what they send after the erasure may be stored again.

    All other projects lose their earlier states: `swoosh state --at` and `swoosh diff` then reach back only to the
    erasure.

    If the project is already erased, the command only shows each node's progress, and needs no key.

    Exit 0 if every node is done, 75 if a node is not done yet or the outcome is unknown, and 1 if the erasure is
    refused.
    """
    state = _read_project_state(connection, project)
    if not _is_project_closed(state):
        exit_with_error(
            f"{project} is in use, and nothing was erased. Stop its agents, and close it first: "
            f"swoosh close-project {project} --reason TEXT"
        )
    erasure = extract_erasure_record(state.projection)
    if erasure is None or again:
        index = _confirm_and_erase(connection, project, key, confirmed=yes)
        print_message(f"{project} is erased at index {index}. Each node now deletes its older copies.")
    else:
        index = erasure.index
        print_message(connection.run_with_client(lambda client: describe_erasure(client, project, erasure)))
    nodes = connection.run_with_client(
        lambda client: _follow_erasure_progress(client, index, wait=wait, is_quiet=connection.is_json_output)
    )
    pending = sorted(node for node, progress in nodes.items() if progress.standing is not ErasureStatus.DONE)
    if connection.is_json_output:
        print_json({"project": project, "index": index, "done": not pending, "nodes": nodes})
    if pending:
        is_any_away = any(progress.standing is ErasureStatus.AWAY for progress in nodes.values())
        advice = ". If a node will not return, wipe its disk, and take it out with `swoosh member change`"
        exit_with_error(
            f"{', '.join(pending)} may still hold the data. `swoosh erase {project}` shows the progress"
            f"{advice if is_any_away else ''}",
            UNKNOWN_OUTCOME_EXIT_CODE,
        )
    print_message(f"All nodes are done: none holds anything that {project} had before index {index}.")


def _read_project_state(connection: CommandConnection, project: str) -> State:
    if project == CLUSTER:
        exit_with_error(f"{CLUSTER} holds what all projects share, and can be neither closed nor erased")
    return connection.run_with_client(lambda client: fetch_state_or_exit(client, project))


def _is_project_closed(state: State) -> bool:
    return bool(state.projection["Lifecycle"]["Phase"] == "TERMINATED")


def _confirm_and_erase(connection: CommandConnection, project: str, key: Key | None, *, confirmed: bool) -> int:
    """Warn the user, ask for confirmation unless ``confirmed`` is set, and propose the erasure of ``project``.

    Return the log index of the erasure, or end the command if the cluster does not accept the proposal.
    """
    if key is None:
        raise click.UsageError("an erasure needs an admin's key: give --key")
    trial = connection.run_with_client(
        lambda client: client.propose(ERASURE_TRANSITION, project=project, dry_run=True), key
    )
    if not isinstance(trial, Accepted):
        print_outcome_and_exit_on_failure(
            connection, trial, again="Nothing was erased. Run the command again; the key of the trial was"
        )
    print_message(ERASURE_WARNING.format(project=project))
    print_message(ERASURE_LIMITS_NOTICE.format(project=project))
    if not confirmed:
        confirm_or_abort(f"Erase {project}?")
    outcome = connection.run_with_client(
        lambda client: submit_proposal(client, ERASURE_TRANSITION, project=project, on_stale="resubmit"), key
    )
    if not isinstance(outcome, Accepted):
        print_outcome_and_exit_on_failure(
            connection, outcome, again="Run the command again to see whether it was; its key is"
        )
    assert isinstance(outcome, Accepted)
    return outcome.index


async def _follow_erasure_progress(
    client: Client, index: int, *, wait: bool, is_quiet: bool
) -> dict[str, NodeErasureProgress]:
    """Poll each node's progress with the erasure at log ``index``, print it whenever it changes, and return the last
    progress by node.

    With ``wait``, go on until no node is still deleting data. Otherwise poll only once.
    """
    clock = SystemClock()
    shown = dict[str, NodeErasureProgress]()
    heard_at = dict[str, float]()
    began = clock.monotonic()
    while True:
        listed = await client.get("/members")
        now = clock.monotonic()
        is_over = True
        nodes = {row["id"]: parse_erasure_progress(row, index) for row in (*listed["members"], *listed["joining"])}
        for node, progress in nodes.items():
            if progress.standing is not ErasureStatus.AWAY:
                heard_at[node] = now
            elif shown.get(node) == _PROGRESS_DONE:
                progress = nodes[node] = _PROGRESS_DONE  # noqa: PLW2901
            elif wait and now - heard_at.get(node, began) < NODE_DOWN_AFTER_SECONDS:
                is_over = False
                continue
            is_over &= progress.standing is not ErasureStatus.WORKING
            if progress != shown.get(node) and not is_quiet:
                click.echo(f"{node}: {progress.detail}")
            shown[node] = progress
        if is_over or not wait:
            return nodes
        await clock.sleep(POLL_INTERVAL_SECONDS)


_PROGRESS_DONE = NodeErasureProgress(ErasureStatus.DONE, "done")


def parse_erasure_progress(member: dict[str, Any], index: int) -> NodeErasureProgress:
    """Derive a member's progress with the erasure at ``index`` from its row in `GET /members`."""
    cleanup = member.get("cleanup")
    if cleanup is None:
        return NodeErasureProgress(ErasureStatus.AWAY, "cannot be reached; it cleans up by itself when it returns")
    if cleanup["cleaned"] >= index:
        return _PROGRESS_DONE
    if cleanup.get("needs_free_bytes"):
        return NodeErasureProgress(ErasureStatus.FAILING, cleanup["error"])
    if cleanup["error"]:
        return NodeErasureProgress(ErasureStatus.FAILING, f"has failed, and keeps trying: {cleanup['error']}")
    return NodeErasureProgress(
        ErasureStatus.WORKING, cleanup["stage"] if cleanup["erased_at"] >= index else "catching up"
    )
