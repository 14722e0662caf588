"""Lets commands find a forge and its token, from options or from the settings that `swoosh up` has saved."""

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import click

from cluster.cli.common.options import EXISTING_FILE, CommandFunction
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists

if TYPE_CHECKING:
    from cluster.local_cluster.home import RepositoryHome


def create_forge_options_decorator(
    note: str = "", *, checks_file: bool = True
) -> Callable[[CommandFunction], CommandFunction]:
    """Return a decorator that adds the options --forge-token-file and --forge-api to a command.

    ``note`` is an extra sentence for the help text of both options. Without ``checks_file``, the command itself must
    report a token file that it cannot read.
    """
    token_file = click.option(
        "--forge-token-file",
        type=EXISTING_FILE if checks_file else click.Path(dir_okay=False, readable=False, path_type=Path),
        help=f"A file with the forge's token. {note}Default: GH_TOKEN and the like, or the login of gh or glab.",
    )
    api = click.option(
        "--forge-api",
        metavar="URL",
        help=f"The forge's REST API, such as https://git.example/api/v1. {note}Default: found from the remote.",
    )
    return lambda command: token_file(api(command))


async def set_up_saved_forge_token(home: RepositoryHome) -> None:
    """If the repository ``home`` has used a forge before, give git the forge's token, and hide the token from all
    other programs.
    """
    from cluster.local_cluster.files import get_forge_settings_path

    if exists(get_forge_settings_path(home)):
        from cluster.agents.local.forge_use import ForgeConnector, ForgeOptions

        await ForgeConnector(home, ForgeOptions(), SystemClock()).reconnect_if_known()
