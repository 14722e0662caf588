"""The options that say where a forge and its token are, for `swoosh up`, `swoosh helper` and `swoosh doctor`."""

from __future__ import annotations

from collections.abc import Callable

import click

from cluster.cli.shared import FILE, Command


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
