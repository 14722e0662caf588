"""Provides the cluster queries that several commands share.

Any value that one command prints can be passed to another command. For that, ``resolve_log_position`` also accepts
printed times, and ``expand_state_hash`` accepts shortened hashes.
"""

from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Any

from cluster.cli.common.formatting import SHORT_HASH_CHARS, shorten_hash
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.times import format_local_time, read_user_time
from cluster.common.versions import explain_outdated_statechart
from cluster.runtime.time_text import format_exact_time
from swoosh.client import Client, Rejected
from swoosh.client.answers import State
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER

if TYPE_CHECKING:
    from swoosh.chart import Chart

PROJECTS_PER_PAGE = "200"
"""Is the page size for ``GET /projects``, which is the largest number of projects that a node returns in one
response.
"""


async def fetch_active_chart(client: Client) -> Chart:
    """Return the statechart that the cluster currently applies."""
    from cluster.storage.charts import packaged_chart

    named = (await fetch_state_or_exit(client, CLUSTER, "Chart")).projection["Chart"]["ChartHash"]
    chart = packaged_chart().find_by_hash(named)
    if chart is None:
        exit_with_error(f"the cluster runs statechart {named}, which this version lacks; use the version of its nodes")
    return chart


async def exit_if_statechart_is_outdated(client: Client) -> None:
    """End a command that could be accepted only in part, or be misunderstood, by the active statechart."""
    if reason := explain_outdated_statechart((await fetch_active_chart(client)).version):
        exit_with_error(f"nothing was changed, because {reason}")


async def fetch_state_or_exit(client: Client, project: str, *regions: str) -> State:
    """Fetch all regions of a project's state, or the named ones. End the command if the project does not exist."""
    found = await client.state(project, projection=regions)
    if found is None:
        exit_with_error(f"no project {project} exists")
    return found


async def iter_project_rows(client: Client, **query: str) -> AsyncIterator[dict[str, Any]]:
    """Yield the rows of ``GET /projects`` from all pages."""
    after: str | None = ""
    while after is not None:
        page = await client.get("/projects", limit=PROJECTS_PER_PAGE, **query, **({"after": after} if after else {}))
        for row in page["projects"]:
            yield row
        after = page["next"]


async def fetch_record(client: Client, project: str, seq: int) -> dict[str, Any] | None:
    """Fetch the project's first WAL record from ``seq`` on that the cluster still has, if there is one."""
    query = {"project": project, "from": str(seq), "limit": "1"}
    try:
        page = await client.get("/wal", **query)
    except Rejected as error:
        if error.code != Code.NOT_KEPT:
            raise
        page = await client.get("/wal", **query, skip_removed="true")  # nodes that remove nothing refuse this parameter
    return next(iter(page["records"]), None)


async def warn_if_before_project(client: Client, project: str, unix_us: int) -> None:
    """Tell the user if the project had taken no step yet at this time."""
    first = await fetch_record(client, project, 1)
    if first is not None and first["seq"] == 1 and unix_us < first["timestamp"]:
        print_message(
            f"{format_local_time(unix_us)} is before the project {project} existed: "
            f"its first step was at {format_exact_time(first['timestamp'])}."
        )


async def resolve_log_position(client: Client, project: str, text: str) -> str:
    """Convert the user's ``text`` to a log position that the nodes accept, which is a log index or a time.

    If ``text`` is the hybrid logical clock (HLC) of one of the project's records, return that record's log index.
    """
    if text.isdecimal():
        return text
    if "#" not in text:
        try:
            unix_us = read_user_time(text).unix_us
        except ValueError as error:
            exit_with_error(f"{error}; a log index works too")
        await warn_if_before_project(client, project, unix_us)
        return format_exact_time(unix_us)
    kept = newest = 0
    async for record in client.wal(project, skip_removed=True):
        if record["hlc"] == text:
            return str(record["index"])
        kept = kept + 1
        newest = record["seq"]
    removed = f", except for {newest - kept} that were removed" if newest > kept else ""
    exit_with_error(f"no step of {project} has the HLC {text}; `swoosh log` lists them{removed}")


async def expand_state_hash(client: Client, project: str, text: str) -> str:
    """Return the project's full current state hash if ``text`` is its abbreviation, as commands print it.

    Return ``text`` unchanged if it is not an abbreviated hash. End the command if it abbreviates another hash.
    """
    if len(text) != SHORT_HASH_CHARS:
        return text
    state = await client.state(project, projection=["HLCLast"])
    if state is None or shorten_hash(state.state_hash) != text:
        exit_with_error(f"{text} is not the newest state of {project}{f': {state.state_hash}' if state else ''}")
    return state.state_hash
