"""``swoosh open``: opens the page of a running `swoosh up` or `swoosh dev`, or serves one for an operator."""

from __future__ import annotations

import getpass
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
from cluster.agents.local.browser import REDIRECT_FILE, is_remote_shell, open_private_address, open_public_address
from cluster.agents.page.address import HOST, PORTS, page_url, stored_port, token_of
from cluster.cli.board import home_here, users_home
from cluster.cli.completion import task_ids
from cluster.cli.connection import Connection, endpoint_option, token_option
from cluster.cli.errors import run
from cluster.cli.messages import fail, say
from cluster.cli.project_options import key_option
from cluster.cli.queries import state_of
from cluster.network.ports import is_taken, is_unserved
from cluster.runtime.process import stop_signal
from swoosh.client import Key
from swoosh.proposal import DEFAULT_PROJECT

CLUSTER_SECONDS = 6.0


class _Page(NamedTuple):
    """The address of a page, and the function that shows it in a browser and returns whether there is one."""

    url: str
    show: Callable[[str], bool]


@click.command(epilog="Example: swoosh open parser")
@click.argument("task", required=False, shell_complete=task_ids)
@click.option("--print", "only_print", is_flag=True, help="Print the address with its token, and start no browser.")
@click.option("--project", help="Open the page at this project, where an operator can judge its council's tasks.")
@key_option("With --project, an operator's key", required=False)
@endpoint_option
@token_option
def open(
    task: str | None,
    only_print: bool,
    project: str | None,
    key: Key | None,
    endpoints: tuple[str, ...],
    token: str | None,
) -> None:
    """Open SWOOSH's web page in your browser, at the board or at one TASK.

    The address contains a token. Whoever has it can read the code and act in your name, so keep it to yourself.

    Outside a repository that `swoosh up` has run in, this opens the read-only page of a running `swoosh dev`. With
    --project, it serves a page for any cluster until you press Ctrl-C, and signs your verdicts with your key.
    """
    source = click.get_current_context().get_parameter_source
    is_named = ParameterSource.COMMANDLINE in (source("endpoints"), source("cluster"))
    has_own_page = not is_named and (home := home_here()) is not None and (home.cluster_file.exists() or home.is_up)
    try:
        if has_own_page:
            _show(_page_of_repository(project, task), only_print=only_print)
        elif project or is_named:
            connection = Connection(endpoints, "table", CLUSTER_SECONDS, token)
            key = key or fail("the page signs verdicts with an operator's key; name it with --key")
            run(_serve(connection, key, project, task, only_print=only_print))
        else:
            _show(_page_of_dev(task) or _page_of_repository(None, task), only_print=only_print)
    except (OSError, ValueError) as error:
        fail(str(error))


def _show(page: _Page, *, only_print: bool) -> None:
    if not only_print and page.show(page.url):
        say("The page opens in your browser. If the browser cannot show it, use `swoosh open --print`.")
        return
    if is_remote_shell():
        port = urlsplit(page.url).port
        forward = f"ssh -N -L {port}:{HOST}:{port} {getpass.getuser()}@{platform.node()}"
        say(f"On the machine with your browser, forward the port with `{forward}`. Then open this address there:")
    elif not only_print:
        say("No browser was found. Open this address in one:")
    click.echo(page.url)


async def _serve(connection: Connection, key: Key, project: str | None, task: str | None, *, only_print: bool) -> None:
    """Serve the operator's page until the user stops the command."""
    from cluster.agents.page.operator_page import serving_operator_page

    stopped = stop_signal()
    async with connection.client(key) as client:
        await state_of(client, project or DEFAULT_PROJECT, "HLCLast")
        route = _route(project or DEFAULT_PROJECT, task) if project or task else None
        async with serving_operator_page(client, connection.endpoints, connection.token, PORTS, route) as url:
            with tempfile.TemporaryDirectory(prefix="swoosh-page-") as folder:
                _show(_Page(url, partial(open_private_address, Path(folder, REDIRECT_FILE))), only_print=only_print)
                say("The page works until you press Ctrl-C.")
                await stopped


def _page_of_dev(task: str | None) -> _Page | None:
    """Return the page of a node of `swoosh dev` that is up, if that runs."""
    dev = dev_record.running()
    if dev is None:
        return None
    endpoint = min(dev.endpoints, key=is_unserved)
    route = f"#{_route(DEFAULT_PROJECT, task)}" if task else ""
    return _Page(f"{endpoint}/{route}", open_public_address)


def _page_of_repository(project: str | None, task: str | None) -> _Page:
    home = users_home("open")
    if not home.is_up:
        fail(f"`swoosh up` is not running for {home.top}, and it serves the page; start it, or `swoosh up --detach`")
    port = stored_port(home)
    if port is None or not is_taken((HOST, port)):
        fail("`swoosh up` serves no page yet. Wait until it is ready; if it is of an older version, start it again")
    route = _route(project or home.membership().project, task) if project or task else None
    return _Page(page_url(port, token_of(home), route), partial(open_private_address, home.folder / REDIRECT_FILE))


def _route(project: str, task: str | None) -> str:
    """Return the place of a task on the page, or else the project's statechart, which shows its council's tasks."""
    return f"/{quote(project, safe='')}/" + (f"tasks/{quote(task, safe='')}" if task else "statechart")
