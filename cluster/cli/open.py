"""``swoosh open``: opens the page of a running `swoosh up`, with its token."""

from __future__ import annotations

import getpass
import platform
from urllib.parse import quote

import click

from cluster.cli.board import users_home
from cluster.cli.completion import task_ids
from cluster.cli.shared import fail, say


@click.command(epilog="Example: swoosh open parser")
@click.argument("task", required=False, shell_complete=task_ids)
@click.option("--print", "only_print", is_flag=True, help="Print the address with its token, and start no browser.")
def open(task: str | None, only_print: bool) -> None:
    """Open SWOOSH's web page in your browser, at the board or at one TASK.

    The address contains a token. Whoever has it can read the code and act in your name, so keep it to yourself.
    """
    from cluster.agents.local.browser import is_remote_shell, open_in_browser
    from cluster.agents.page.address import HOST, page_url, stored_port, token_of
    from cluster.network.ports import is_taken

    home = users_home("open")
    if not home.is_up:
        fail(f"`swoosh up` is not running for {home.top}, and it serves the page; start it, or `swoosh up --detach`")
    port = stored_port(home)
    if port is None or not is_taken((HOST, port)):
        fail("`swoosh up` serves no page yet. Wait until it is ready; if it is of an older version, start it again")
    try:
        route = f"/{quote(home.membership().project, safe='')}/tasks/{quote(task, safe='')}" if task else None
        url = page_url(port, token_of(home), route)
        is_open = not only_print and open_in_browser(home, url)
    except (OSError, ValueError) as error:
        fail(str(error))
    if is_open:
        say("The page opens in your browser. If the browser cannot read the file, use `swoosh open --print`.")
        return
    if is_remote_shell():
        forward = f"ssh -N -L {port}:{HOST}:{port} {getpass.getuser()}@{platform.node()}"
        say(f"On the machine with your browser, forward the port with `{forward}`. Then open this address there:")
    elif not only_print:
        say("No browser was found. Open this address in one:")
    click.echo(url)
