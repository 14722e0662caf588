"""Implements ``swoosh whoosh``, which copies WHOOSH's data into a cluster, and back."""

from contextlib import AsyncExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import exit_on_storage_error, run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FILE, read_user_file
from cluster.cli.common.output import print_json, print_table
from cluster.from_whoosh.commands.golden import build_document_reader, open_request_sender
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists
from swoosh.text import replace_unprintable

if TYPE_CHECKING:
    from cluster.from_whoosh.golden import RequestSender
    from cluster.from_whoosh.inventory import MigrationSystemData
    from cluster.from_whoosh.legacy import DocumentReader
    from cluster.from_whoosh.move import StepResults, TaskDestination

RESULT_COLUMNS = ("PROJECT", "WHAT", "BECOMES", "RESULT")

_dry_run_option = click.option("--dry-run", is_flag=True, help="Only show what would be copied, and change nothing.")
_whoosh_token_option = click.option(
    "--whoosh-token-file", "whoosh_token", type=EXISTING_FILE, help="A file with the token that WHOOSH asks for."
)


@click.group()
def whoosh() -> None:
    """Move projects, councils and tasks from a WHOOSH, and back."""


@whoosh.command("import", epilog="Example: swoosh whoosh import http://whoosh:8800 --briefs briefs --dry-run")
@click.argument("url")
@click.option(
    "--briefs",
    type=click.Path(file_okay=False, path_type=Path),
    help="Write each project's open tasks to a Design Brief in this folder, for `swoosh worker run --brief-file`, "
    "instead of putting tasks on the board.",
)
@_dry_run_option
@_whoosh_token_option
@add_connection_options
def take(
    connection: CommandConnection, url: str, briefs: Path | None, dry_run: bool, whoosh_token: Path | None
) -> None:
    """Copy the data of the WHOOSH at URL into the cluster.

    It copies projects, councils and tasks. What the cluster already has is left as it is, so the command can be
    repeated. It counts the rows that WHOOSH lists, and gives the reason for any that it has not copied. Exit 1 if a
    list cannot be read or a step is refused. The token needs the role admin.
    """
    from cluster.from_whoosh import move

    to = move.TaskDestination.BOARD if briefs is None else move.TaskDestination.BRIEF
    results = run_async_command(_copy_missing_data(connection, url, whoosh_token, to, dry_run=dry_run))
    if briefs is not None and not dry_run:
        with exit_on_storage_error():
            briefs.mkdir(parents=True, exist_ok=True)
            for project_id, text in move.build_design_briefs(results).items():
                _write_brief(briefs / f"{project_id}.md", text)
    _exit_if_steps_refused(results)


def _write_brief(path: Path, text: str) -> None:
    """Write the Design Brief ``text`` to ``path``.

    Leave an existing file with different content alone, because a person may have edited it since the last import.
    """
    if exists(path) and read_user_file(path) != text:
        print_message(f"{path} is left as it is; delete it to have it written again")
    else:
        path.write_text(text, encoding="utf-8")


@whoosh.command("hand-back", epilog="Example: swoosh whoosh hand-back http://whoosh:8800 --dry-run")
@click.argument("url")
@_dry_run_option
@_whoosh_token_option
@add_connection_options
def hand_back(connection: CommandConnection, url: str, dry_run: bool, whoosh_token: Path | None) -> None:
    """Copy the cluster's changes back to the WHOOSH at URL.

    Use it when you return to WHOOSH after SWOOSH has answered its callers. What WHOOSH already has is left as it is, so
    the command can be repeated.
    """
    from cluster.from_whoosh import move

    results = run_async_command(
        _copy_missing_data(connection, url, whoosh_token, move.TaskDestination.WHOOSH, dry_run=dry_run)
    )
    _exit_if_steps_refused(results)


async def _copy_missing_data(
    connection: CommandConnection, url: str, whoosh_token: Path | None, to: TaskDestination, *, dry_run: bool
) -> StepResults:
    """Copy missing projects, councils and tasks between the WHOOSH at ``url`` and the cluster.

    ``to`` gives the direction. Print and return the result of each copy step. If the copy fails, print the steps that
    are done before raising the error.
    """
    from cluster.from_whoosh import accounting, inventory, move
    from cluster.from_whoosh.golden import HttpExchange
    from cluster.from_whoosh.legacy import ANSWERED_BY_HEADER, WhooshReadError
    from cluster.http.whoosh.arrival import IMPORT_HEADER

    token = read_user_file(whoosh_token).strip() if whoosh_token else None
    node = connection.endpoints[0]
    results: StepResults = {}
    to_cluster = to is not move.TaskDestination.WHOOSH
    own_cluster_ids = set[str]()

    def refuse_own_cluster(cluster_id: str) -> None:
        if cluster_id in own_cluster_ids:
            raise WhooshReadError(
                f"this cluster answers at {url}, so it would be compared with itself; "
                "give WHOOSH's own address, as in whoosh.legacy_url"
            )

    async with AsyncExitStack() as stack:
        send_to_whoosh = await stack.enter_async_context(
            open_request_sender(url, token, on_cluster_answer=refuse_own_cluster)
        )
        headers = {ANSWERED_BY_HEADER: "swoosh", IMPORT_HEADER: "1"}
        send_to_cluster = await stack.enter_async_context(
            open_request_sender(node, connection.token, headers, on_cluster_answer=own_cluster_ids.add)
        )
        await send_to_cluster(HttpExchange("/health/live"))  # to learn the cluster's id before WHOOSH is read
        whoosh = build_document_reader(
            send_to_whoosh, f"WHOOSH at {url}", "pass a token that WHOOSH accepts with --whoosh-token-file"
        )
        cluster = build_document_reader(
            send_to_cluster, f"the cluster at {node}", "pass a token that has the role admin with --token-file"
        )
        target = cluster if to_cluster else whoosh
        try:
            source_data = await (_read_whoosh(whoosh, cluster) if to_cluster else _read_cluster(cluster))
            if to is move.TaskDestination.BRIEF:
                completed = move.list_tasks_missing_from_briefs(source_data, await inventory.read_lists(cluster))
                source_data = source_data._replace(left=[*source_data.left, *completed])
            if dry_run:
                due = move.plan_migration_steps(
                    source_data, await inventory.read_data_for_migration(target, like=source_data), to
                )
                results = dict.fromkeys(due, "")
            else:
                send = send_to_cluster if to_cluster else announce_requests(send_to_whoosh, send_to_cluster)
                await move.copy_missing_items(source_data, target, send, results, to, None if to_cluster else cluster)
        except BaseException as error:  # also if the user interrupts it
            if results:
                _print_migration_results(connection, results)
            if isinstance(error, WhooshReadError):
                exit_with_error(str(error))
            raise
    _print_migration_results(connection, results)
    for line in accounting.describe_rows(
        "WHOOSH" if to_cluster else "the cluster", source_data, results, dry_run=dry_run
    ):
        print_message(replace_unprintable(line))
    is_whole = len(source_data.listed) == len(inventory.RowKind) and not any(row.is_wanted for row in source_data.left)
    if is_whole and not results:
        print_message("nothing is missing from these lists")
    return results


def announce_requests(send_to_whoosh: RequestSender, send_to_cluster: RequestSender) -> RequestSender:
    """Return a sender that first tells the cluster of each request, so that its comparison expects the change."""
    from cluster.from_whoosh.golden import HttpExchange
    from cluster.from_whoosh.legacy import HAND_BACK_PATH_PREFIX

    is_heard = True

    async def send(request: HttpExchange) -> HttpExchange:
        nonlocal is_heard
        if is_heard:
            answer = await send_to_cluster(HttpExchange(HAND_BACK_PATH_PREFIX + request.path, "POST", request.body))
            is_heard = answer.status not in (401, 403, 404, 501)  # a node of 0.14.0 responds with 404
            if answer.status in (401, 403):
                print_message("The token lacks the role admin, so the comparison will report these changes.")
        return await send_to_whoosh(request)

    return send


async def _read_whoosh(whoosh: DocumentReader, cluster: DocumentReader) -> MigrationSystemData:
    """Read the data to import, and warn of what its councils and tasks will lack."""
    from cluster.from_whoosh import accounting, inventory, move

    data = await inventory.read_data_for_migration(whoosh)
    rollout = await cluster("/rollout") if data.listed.get(inventory.RowKind.TASKS) else None
    data = data.select_tasks_to_copy((rollout or {}).get("task_statuses", {}))
    data = data._replace(decides_claims=get_execution_mode(rollout) in ("legacy", "shadow"))
    of_councils = [each async for each in accounting.find_council_omissions(whoosh, data)]
    for problem, advice in (*of_councils, *accounting.find_task_omissions(data)):
        print_message(replace_unprintable(f"{problem}; {advice}"))
    return move.set_formation_deadlines(data, SystemClock().wall_us() // 1000)


async def _read_cluster(cluster: DocumentReader) -> MigrationSystemData:
    """Read the data to hand back, and warn of the tasks that the cluster no longer has."""
    from cluster.from_whoosh import inventory

    data = await inventory.read_data_for_migration(cluster, of_cluster=True)
    if removed := (await cluster("/api/v1/tasks?limit=1") or {}).get("removed"):
        print_message(
            f"Finished tasks that were removed after the retention period are not handed back: {removed:,}. "
            "Close those that WHOOSH still has as open, or its agents do them again."
        )
    rollout = await cluster("/rollout") if data.listed.get(inventory.RowKind.TASKS) else None
    return data.select_tasks_to_copy({})._replace(decides_claims=get_execution_mode(rollout) == "swoosh")


def get_execution_mode(rollout: dict[str, Any] | None) -> str | None:
    """Return the mode of the part `execution`, or None if the cluster is not in front of a WHOOSH."""
    return rollout["routes"]["execution"] if rollout and rollout["replaces"] else None


def _print_migration_results(connection: CommandConnection, results: StepResults) -> None:
    rows = [(step.project, step.what, step.becomes, result) for step, result in results.items()]
    if connection.is_json_output:
        print_json([dict(zip(map(str.lower, RESULT_COLUMNS), row, strict=True)) for row in rows])
    elif rows:
        print_table(RESULT_COLUMNS, rows)


def _exit_if_steps_refused(results: StepResults) -> None:
    """End the command with an error if the destination refused any of the copy steps in ``results``."""
    refused = sum(result.startswith("refused") for result in results.values())
    if refused:
        exit_with_error(f"{refused} of {len(results)} steps were refused; fix their causes and run the command again")
