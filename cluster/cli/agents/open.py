"""Implements ``swoosh open``, which opens the web page of a running `swoosh up` or `swoosh dev`.

For any other cluster, the command itself serves the page.
"""

import platform
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote, urlsplit

import click
from click.core import ParameterSource

from cluster.agents.local.browser import (
    REDIRECT_FILE_NAME,
    is_remote_shell,
    open_public_url_in_browser,
    open_secret_url_in_browser,
)
from cluster.agents.page.address import (
    PAGE_HOST,
    PAGE_PORT_RANGE,
    build_page_url,
    load_or_create_token,
    read_stored_port,
)
from cluster.cli.agents.board import find_current_repository, require_user_repository
from cluster.cli.common.completion import complete_task_id
from cluster.cli.common.connection import CommandConnection, add_credential_options, add_endpoint_options
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.known_clusters import get_selected_cluster
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.project_options import create_key_option
from cluster.cli.common.queries import fetch_state_or_exit, iter_project_rows
from cluster.local_cluster import dev_record
from cluster.local_cluster.home import RepositoryHome
from cluster.network.ports import is_closed_local_port, is_port_in_use
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists
from cluster.runtime.process import catch_stop_signals
from cluster.runtime.user import get_user_name
from swoosh.client import Board, Client, Key, Unavailable
from swoosh.client.tokens import (
    ReadCredential,
)
from swoosh.proposal import CLUSTER, DEFAULT_PROJECT

CLUSTER_TIMEOUT_SECONDS = 6.0


class _PageLink(NamedTuple):
    """Holds the ``url`` of SWOOSH's web page, and the function ``show``, which opens a URL in a browser and returns
    whether a browser was found.
    """

    url: str
    show: Callable[[str], bool]


class _WantedPage(NamedTuple):
    """Holds the current repository, the project that it has joined, and what the page should show first."""

    home: RepositoryHome | None
    joined_project: str | None
    project: str | None
    task: str | None


@click.command(epilog="Example: swoosh open parser")
@click.argument("task", required=False, shell_complete=complete_task_id)
@click.option("--print", "only_print", is_flag=True, help="Print the address with its token, and start no browser.")
@click.option("--project", help="Open the page at this project.")
@create_key_option("Your key, for a page that `swoosh up` does not serve", required=False)
@add_endpoint_options
@add_credential_options
def open(
    task: str | None,
    only_print: bool,
    project: str | None,
    key: Key | None,
    endpoints: tuple[str, ...],
    token: ReadCredential,
) -> None:
    """Open SWOOSH's web page in your browser, at the board or at one TASK.

    The address contains a token. Whoever has it can read the code and act in your name, so keep it to yourself.

    With --cluster, --endpoint or --project, this command serves the page itself until you press Ctrl-C. The page then
    offers every action that your key allows. Run the command in a clone to see diffs too.

    If you give none of these options, and `swoosh up` has never run where you are, the command opens the read-only page
    of a running `swoosh dev`.
    """
    source = click.get_current_context().get_parameter_source
    is_named = ParameterSource.COMMANDLINE in (source("endpoints"), source("cluster"))
    home = find_current_repository()
    own_project = get_selected_cluster(click.get_current_context()).project
    has_joined = not is_named and home is not None and (exists(home.cluster_file) or home.is_swoosh_up_running)
    try:
        if has_joined and home and (home.is_swoosh_up_running or exists(home.nodes_folder)):
            _open_or_print_page(_find_repository_page_link(project, task), only_print=only_print)
        elif has_joined or project or is_named or source("key") is ParameterSource.COMMANDLINE:
            home = require_user_repository("open") if home else None
            connection = CommandConnection(endpoints, "table", CLUSTER_TIMEOUT_SECONDS, token)
            key = key or exit_with_error("the page reads and signs with your key; name it with --key")
            wanted = _WantedPage(home, own_project if has_joined else None, project or own_project or None, task)
            run_async_command(_serve_page(connection, key, wanted, only_print=only_print))
        else:
            _open_or_print_page(
                _find_dev_cluster_page_link(task) or _find_repository_page_link(None, task), only_print=only_print
            )
    except (OSError, ValueError) as error:
        exit_with_error(str(error))


def _open_or_print_page(page: _PageLink, *, only_print: bool) -> None:
    if not only_print and page.show(page.url):
        print_message("The page opens in your browser. If the browser cannot show it, use `swoosh open --print`.")
        return
    if is_remote_shell():
        port = urlsplit(page.url).port
        forward = f"ssh -N -L {port}:{PAGE_HOST}:{port} {get_user_name()}@{platform.node()}"
        print_message(
            f"On the machine with your browser, forward the port with `{forward}`. Then open this address there:"
        )
    elif not only_print:
        print_message("No browser was found. Open this address in one:")
    click.echo(page.url)


async def _serve_page(connection: CommandConnection, key: Key, wanted: _WantedPage, *, only_print: bool) -> None:
    """Serve the page until the user stops the command."""
    from cluster.agents.page.clones import find_only_project
    from cluster.agents.page.context import PageContext
    from cluster.agents.page.operator_page import serve_operator_page
    from cluster.agents.policy.views.routes import PageCommand

    stopped = catch_stop_signals()
    async with connection.create_client(key) as client:
        home, joined, project, task = wanted
        if await _can_read_project(client, project or CLUSTER) and home and not project:
            project = await find_only_project(client, home, [row["project"] async for row in iter_project_rows(client)])
        board = Board(client, joined or project or DEFAULT_PROJECT)
        page = PageContext(
            home, board, SystemClock(), print_message, is_own_project=bool(joined), command=PageCommand.OPEN
        )
        route = _build_page_route(project or DEFAULT_PROJECT, task) if project or task else None
        async with serve_operator_page(page, connection.endpoints, connection.token, PAGE_PORT_RANGE, route) as url:
            with tempfile.TemporaryDirectory(prefix="swoosh-page-") as folder:
                _open_or_print_page(
                    _PageLink(url, partial(open_secret_url_in_browser, Path(folder, REDIRECT_FILE_NAME))),
                    only_print=only_print,
                )
                print_message("The page works until you press Ctrl-C.")
                await stopped


async def _can_read_project(client: Client, project: str) -> bool:
    """Return False if the nodes have no leader. End the command if no node responds, or the project is unknown."""
    try:
        await fetch_state_or_exit(client, project, "HLCLast")
    except Unavailable:
        await client.health()
        print_message("The cluster cannot be read now, so the page shows its nodes and events until that is over.")
        return False
    return True


def _find_dev_cluster_page_link(task: str | None) -> _PageLink | None:
    """Return the link to the web page of a running node of `swoosh dev`, or None if `swoosh dev` is not running."""
    dev = dev_record.find_running_dev_cluster()
    if dev is None:
        return None
    endpoint = min(dev.endpoints, key=is_closed_local_port)
    route = f"#{_build_page_route(DEFAULT_PROJECT, task)}" if task else ""
    return _PageLink(f"{endpoint}/{route}", open_public_url_in_browser)


def _find_repository_page_link(project: str | None, task: str | None) -> _PageLink:
    home = require_user_repository("open")
    if not home.is_swoosh_up_running:
        exit_with_error(
            f"`swoosh up` is not running for {home.top}, and it serves the page; start it, or `swoosh up --detach`"
        )
    port = read_stored_port(home)
    if port is None or not is_port_in_use((PAGE_HOST, port)):
        exit_with_error("`swoosh up` serves no page yet. Wait until it is ready")
    route = _build_page_route(project or home.read_membership().project, task) if project or task else None
    return _PageLink(
        build_page_url(port, load_or_create_token(home), route),
        partial(open_secret_url_in_browser, home.folder / REDIRECT_FILE_NAME),
    )


def _build_page_route(project: str, task: str | None) -> str:
    """Return the page's route to ``task``, or else the short one that leads to the project's board or statechart."""
    return f"/{quote(project, safe='')}/tasks/{quote(task, safe='')}" if task else quote(project, safe="")
