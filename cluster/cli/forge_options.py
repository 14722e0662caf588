"""How commands find a forge and its token: by options, or as `swoosh up` has remembered them."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

import click

from cluster.cli.options import FILE, Command
from cluster.runtime.clock import SystemClock

if TYPE_CHECKING:
    from cluster.agents.home import Home


def forge_options(note: str = "") -> Callable[[Command], Command]:
    """Adds --forge-token-file and --forge-api. ``note`` is a further sentence for the help of both."""
    token_file = click.option(
        "--forge-token-file",
        type=FILE,
        help=f"A file with the forge's token. {note}Default: GH_TOKEN and the like, or the login of gh or glab.",
    )
    api = click.option(
        "--forge-api",
        metavar="URL",
        help=f"The forge's REST API, such as https://git.example/api/v1. {note}Default: found from the remote.",
    )
    return lambda command: token_file(api(command))


async def use_known_forge(home: Home) -> None:
    """If this clone has used a forge, let git use its token, and keep that from all other programs."""
    from cluster.agents.local.files import forge_file

    if forge_file(home).exists():
        from cluster.agents.local.forge_use import ForgeOptions, ForgeUse

        await ForgeUse(home, ForgeOptions(), SystemClock()).resume()
