"""Implements ``swoosh join``, which joins this machine to a project by invitation.

If the user adds options of `swoosh up`, the command then runs `swoosh up` with them.
"""

from collections.abc import Callable
from pathlib import Path
from shlex import quote
from urllib.parse import urlsplit

import click
import msgspec

from cluster.agents.local.forge_use import ForgeOptions
from cluster.agents.local.invitation import InvitationToken
from cluster.agents.local.joining import find_or_clone_repository, join_by_invitation
from cluster.cli.agents.up import up
from cluster.cli.common.connection import parse_endpoint
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import CommandFunction
from cluster.git.errors import RepositoryError
from cluster.local_cluster.pinned_key import add_known_tls_pin_to_addresses
from cluster.runtime.clock import SystemClock
from swoosh.client import Invalid, Policy

RESPONSE_TIMEOUT_SECONDS = 10.0
_OPTIONS_INVALID_WITH_INVITATION = ("join", "key", "token_file", "project", "nodes", "port", "hosts", "listen")


def create_address_option(what: str) -> Callable[[CommandFunction], CommandFunction]:
    """Return a decorator that adds the option --address URL to a command, with the help text ``what``.

    The command receives the validated values as ``addresses``. An address has a scheme, such as http://, only if the
    user typed a scheme.
    """

    def check(_context: click.Context, _option: click.Parameter, texts: tuple[str, ...]) -> tuple[str, ...]:
        try:
            parts = [part for text in texts for part in text.replace(",", " ").split()]
            return tuple(parse_endpoint(part).removeprefix("" if "://" in part else "http://") for part in parts)
        except Invalid as error:
            raise click.BadParameter(str(error)) from None

    return click.option(
        "--address", "addresses", multiple=True, metavar="URL", callback=check, help=f"{what}. May be repeated."
    )


def is_loopback_url(url: str) -> bool:
    """Return whether the host of ``url`` is a loopback address, such as localhost or 127.0.0.1."""
    host = urlsplit(url).hostname or ""
    return host in ("localhost", "::1") or host.startswith("127.")


def warn_of_plain_http(endpoints: tuple[str, ...]) -> None:
    """Print a warning if any of ``endpoints`` uses plain HTTP to another machine, so that requests would cross the
    network unencrypted.
    """
    if plain := [each for each in endpoints if each.startswith("http:") and not is_loopback_url(each)]:
        print_message(
            f"Traffic to {', '.join(plain)} is not encrypted; use it only in a network that you trust "
            "(docs/security.md#tls-for-callers)."
        )


@click.command(context_settings={"ignore_unknown_options": True}, epilog="Example: swoosh join swoosh-invite-…")
@click.argument("text", metavar="INVITATION")
@click.argument("options", nargs=-1, type=click.UNPROCESSED, metavar="[OPTIONS OF swoosh up]")
@create_address_option("Where this machine reaches the cluster, if not where the invitation says")
@click.option(
    "--remote",
    metavar="NAME",
    help="The git remote that is the project's repository. Default: the remote whose URL matches the invitation.",
)
@click.pass_context
def join(
    context: click.Context, text: str, options: tuple[str, ...], addresses: tuple[str, ...], remote: str | None
) -> None:
    """Join a project with the INVITATION that `swoosh invite` has printed.

    Run it in a clone of the project's repository. If you run it outside any repository, it first clones the project's
    repository for you. It makes a key that never leaves this machine. If you add options of `swoosh up`, such as
    --agent claude, it then runs `swoosh up` with them. If it is interrupted, run it again.
    """
    try:
        invitation = InvitationToken.from_text(text)
    except ValueError as error:
        exit_with_error(str(error))
    if addresses:
        endpoints = run_async_command(add_known_tls_pin_to_addresses(addresses, invitation.endpoints, SystemClock()))
        invitation = msgspec.structs.replace(invitation, endpoints=endpoints)
    starting = up.make_context("up", list(options), parent=context.parent)
    for option in up.params:
        if option.name in _OPTIONS_INVALID_WITH_INVITATION and starting.params[option.name] not in (None, ()):
            raise click.UsageError(f"the invitation says which cluster and project to use: leave out {option.opts[0]}")

    async def enter() -> Path:
        given = starting.params
        forge = ForgeOptions(given["forge"], given["forge_token_file"], given["forge_api"])
        folder = given["repository"].absolute()
        home = await find_or_clone_repository(folder, invitation, forge, SystemClock(), print_message)
        await join_by_invitation(home, invitation, remote, Policy(budget=RESPONSE_TIMEOUT_SECONDS), SystemClock())
        return home.top

    try:
        top = starting.params["repository"] = run_async_command(enter())
    except (RepositoryError, OSError, ValueError) as error:
        exit_with_error(str(error))
    print_message(f"Joined {invitation.project} as {invitation.name}, who may {invitation.rights.text}.")
    warn_of_plain_http(invitation.endpoints)
    if not any(each.startswith("-") for each in options):
        print_message(f"Start agents: cd {quote(str(top))} && swoosh up {invitation.suggested_options}")
        return
    if not starting.params["service"]:
        print_message(f"Next time, type `swoosh up` with your options in {top}.")
    with starting:
        up.invoke(starting)
