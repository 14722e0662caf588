"""Implements ``swoosh open``, which opens the web page of a running `swoosh up` or `swoosh dev`.

For any other cluster, the command itself serves a page for the operator.
"""

from __future__ import annotations

import platform
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote, urlsplit

import click
from click.core import ParameterSource

from cluster.agents.local import dev_record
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
from cluster.cli.board import find_current_repository, require_user_repository
from cluster.cli.completion import complete_task_id
from cluster.cli.connection import CommandConnection, add_credential_options, add_endpoint_options
from cluster.cli.errors import run_async_command
from cluster.cli.messages import exit_with_error, print_message
from cluster.cli.project_options import create_key_option
from cluster.cli.queries import fetch_state_or_exit
from cluster.network.ports import is_closed_local_port, is_port_in_use
from cluster.runtime.paths import exists
from cluster.runtime.process import catch_stop_signals
from cluster.runtime.user import get_user_name
from swoosh.client import Key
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


@click.command(epilog="Example: swoosh open parser")
@click.argument("task", required=False, shell_complete=complete_task_id)
@click.option("--print", "only_print", is_flag=True, help="Print the address with its token, and start no browser.")
@click.option("--project", help="Open the page at this project, where an operator can judge its council's tasks.")
@create_key_option("With --project or --endpoint, your key", required=False)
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

    Outside a repository that `swoosh up` has run in, this opens the read-only page of a running `swoosh dev`. With
    --project or --endpoint, it serves a page for any cluster until you press Ctrl-C, which reads and signs
    with your key.
    """
    source = click.get_current_context().get_parameter_source
    is_named = ParameterSource.COMMANDLINE in (source("endpoints"), source("cluster"))
    has_own_page = (
        not is_named
        and (home := find_current_repository()) is not None
        and (exists(home.cluster_file) or home.is_swoosh_up_running)
    )
    try:
        if has_own_page:
            _open_or_print_page(_find_repository_page_link(project, task), only_print=only_print)
        elif project or is_named:
            connection = CommandConnection(endpoints, "table", CLUSTER_TIMEOUT_SECONDS, token)
            key = key or exit_with_error(
                "the page reads with your key, and signs an operator's verdicts; name it with --key"
            )
            run_async_command(_serve_operator_page(connection, key, project, task, only_print=only_print))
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


async def _serve_operator_page(
    connection: CommandConnection, key: Key, project: str | None, task: str | None, *, only_print: bool
) -> None:
    """Serve the operator's page until the user stops the command."""
    from cluster.agents.page.operator_page import serve_operator_page

    stopped = catch_stop_signals()
    async with connection.create_client(key) as client:
        await fetch_state_or_exit(client, project or (DEFAULT_PROJECT if task else CLUSTER), "HLCLast")
        route = _build_page_route(project or DEFAULT_PROJECT, task) if project or task else None
        async with serve_operator_page(client, connection.endpoints, connection.token, PAGE_PORT_RANGE, route) as url:
            with tempfile.TemporaryDirectory(prefix="swoosh-page-") as folder:
                _open_or_print_page(
                    _PageLink(url, partial(open_secret_url_in_browser, Path(folder, REDIRECT_FILE_NAME))),
                    only_print=only_print,
                )
                print_message("The page works until you press Ctrl-C.")
                await stopped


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
        exit_with_error(
            "`swoosh up` serves no page yet. Wait until it is ready; if it is of an older version, start it again"
        )
    route = _build_page_route(project or home.read_membership().project, task) if project or task else None
    return _PageLink(
        build_page_url(port, load_or_create_token(home), route),
        partial(open_secret_url_in_browser, home.folder / REDIRECT_FILE_NAME),
    )


def _build_page_route(project: str, task: str | None) -> str:
    """Return the web page's route to the view of ``task``.

    If ``task`` is None, return the route to the project's statechart view, which shows the tasks of the project's
    council.
    """
    return f"/{quote(project, safe='')}/" + (f"tasks/{quote(task, safe='')}" if task else "statechart")
