"""``swoosh open``: opens the page of a running `swoosh up`, with its token, or else that of `swoosh dev`."""

from __future__ import annotations

import getpass
import platform
from collections.abc import Callable
from functools import partial
from typing import NamedTuple
from urllib.parse import quote, urlsplit

import click

from cluster.agents.local import dev_record
from cluster.agents.local.browser import is_remote_shell, open_in_browser, open_public_address
from cluster.agents.page.address import HOST, page_url, stored_port, token_of
from cluster.cli.board import home_here, users_home
from cluster.cli.completion import task_ids
from cluster.cli.shared import fail, say
from cluster.network.ports import is_taken, is_unserved
from swoosh.proposal import DEFAULT_PROJECT


class _Page(NamedTuple):
    """The address of a page, and the function that shows it in a browser and returns whether there is one."""

    url: str
    show: Callable[[str], bool]


@click.command(epilog="Example: swoosh open parser")
@click.argument("task", required=False, shell_complete=task_ids)
@click.option("--print", "only_print", is_flag=True, help="Print the address with its token, and start no browser.")
def open(task: str | None, only_print: bool) -> None:
    """Open SWOOSH's web page in your browser, at the board or at one TASK.

    The address contains a token. Whoever has it can read the code and act in your name, so keep it to yourself.

    Outside a repository that `swoosh up` has run in, this opens the page of a running `swoosh dev`, which needs no
    token.
    """
    try:
        page = _page_of_dev(task) or _page_of_repository(task)
        is_open = not only_print and page.show(page.url)
    except (OSError, ValueError) as error:
        fail(str(error))
    if is_open:
        say("The page opens in your browser. If the browser cannot show it, use `swoosh open --print`.")
        return
    if is_remote_shell():
        port = urlsplit(page.url).port
        forward = f"ssh -N -L {port}:{HOST}:{port} {getpass.getuser()}@{platform.node()}"
        say(f"On the machine with your browser, forward the port with `{forward}`. Then open this address there:")
    elif not only_print:
        say("No browser was found. Open this address in one:")
    click.echo(page.url)


def _page_of_dev(task: str | None) -> _Page | None:
    """Return the page of a node of `swoosh dev` that is up, unless the repository here has a cluster of its own."""
    dev = dev_record.running()
    if dev is None or ((home := home_here()) and (home.file.exists() or home.is_up)):
        return None
    endpoint = min(dev.endpoints, key=is_unserved)
    route = f"#{_route(DEFAULT_PROJECT, task)}" if task else ""
    return _Page(f"{endpoint}/{route}", open_public_address)


def _page_of_repository(task: str | None) -> _Page:
    home = users_home("open")
    if not home.is_up:
        fail(f"`swoosh up` is not running for {home.top}, and it serves the page; start it, or `swoosh up --detach`")
    port = stored_port(home)
    if port is None or not is_taken((HOST, port)):
        fail("`swoosh up` serves no page yet. Wait until it is ready; if it is of an older version, start it again")
    route = _route(home.membership().project, task) if task else None
    return _Page(page_url(port, token_of(home), route), partial(open_in_browser, home))


def _route(project: str, task: str) -> str:
    return f"/{quote(project, safe='')}/tasks/{quote(task, safe='')}"
