"""Implements ``swoosh invite``, which prints the command with which a colleague or another machine joins a project."""

from contextlib import suppress
from pathlib import Path

import click
from click.core import ParameterSource

from cluster.agents.local.invitation import KEY_SEED_BYTES, InvitationToken, issue_invitation
from cluster.agents.local.project import read_repository_address
from cluster.agents.local.runner_project import choose_project_for_repository, give_project_to_runners
from cluster.agents.names import to_agent_name
from cluster.agents.policy.startup.start import ProjectRights
from cluster.agents.project_repository import read_project_repository
from cluster.cli.agents.join import create_address_option, is_loopback_url, warn_of_plain_http
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.known_clusters import get_directory_endpoints
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.output import print_json
from cluster.cli.common.project_options import create_key_option, project_option
from cluster.cli.common.queries import fetch_state_or_exit, iter_project_rows
from cluster.git.command import GitError
from cluster.local_cluster.home import RepositoryHome, find_repository_home
from cluster.local_cluster.pinned_key import add_known_tls_pin_to_addresses, list_invitation_endpoints
from cluster.network.repositories import parse_repository_address
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists
from cluster.runtime.randomness import SystemEntropy
from swoosh import limits
from swoosh.client import Board, Client, Key
from swoosh.hlc import duration_text

HOUR_MS = 3_600_000


@click.command(epilog="Example: swoosh invite grace")
@click.argument("name")
@click.option(
    "--repository",
    metavar="URL",
    help="Invite a runner for the repository at this URL, and create a project for the repository if it has none. See "
    "docs/runners.md.",
)
@click.option(
    "--rights",
    type=click.Choice([each.value for each in ProjectRights]),
    default=ProjectRights.COLLEAGUE.value,
    show_default=True,
    help=f"'colleague' may {ProjectRights.COLLEAGUE.text}. 'agents' may only {ProjectRights.AGENTS.text}.",
)
@click.option(
    "--hours",
    type=click.FloatRange(0, limits.INVITATION_MS_MAX // HOUR_MS, min_open=True),
    default=24,
    show_default=True,
    help="For how long the invitation can be used.",
)
@create_address_option("Where the other machine reaches the cluster, such as a tunnel or a load balancer")
@project_option
@create_key_option("An admin's key")
@add_connection_options
def invite(
    connection: CommandConnection,
    name: str,
    repository: str | None,
    rights: str,
    hours: float,
    addresses: tuple[str, ...],
    project: str,
    key: Key,
) -> None:
    """Invite a colleague, another machine or a runner to a project.

    It prints a `swoosh join` command for NAME, which works only once. A new invitation replaces an unused invitation
    for the same name. `swoosh identity revoke NAME` takes the invitation back, even after it was used.

    A runner is a server that keeps agents working on a repository. To invite one, give --repository; see
    docs/runners.md.
    """
    if name != to_agent_name(name) or len(name) > limits.INVITED_NAME_CHARS_MAX:
        raise click.UsageError(
            f"NAME is up to {limits.INVITED_NAME_CHARS_MAX} lower-case letters, digits and hyphens, such as build-2"
        )
    if repository is not None and not ProjectRights(rights).may_merge:
        raise click.UsageError("a runner also adds tasks and delivers their work: leave out --rights")
    is_named = click.get_current_context().get_parameter_source("project") is ParameterSource.COMMANDLINE
    valid_ms = max(1, round(hours * HOUR_MS))

    async def make(client: Client) -> InvitationToken:
        home = await _find_project_repository(connection, project)
        endpoints = list_invitation_endpoints(home, connection.endpoints) if home else connection.endpoints
        if repository is None:
            address = await _find_shared_remote_url(client, home, project)
            chosen = project
        else:
            address = _parse_repository_url(repository)
            rows = [row async for row in iter_project_rows(client)]
            chosen = await choose_project_for_repository(client, address, project if is_named else None, rows)
        cluster_id = (await client.health())["cluster_id"]
        seed = SystemEntropy().generate_token_bytes(KEY_SEED_BYTES)
        endpoints = await add_known_tls_pin_to_addresses(addresses, endpoints, SystemClock()) or endpoints
        made = InvitationToken(
            seed, name, ProjectRights(rights), chosen, address, cluster_id, endpoints, repository is not None
        )
        await issue_invitation(client, made, valid_ms)
        if made.is_for_runner:
            await give_project_to_runners(client, chosen, address)
        return made

    try:
        invitation = connection.run_with_client(make, key)
    except (OSError, ValueError) as error:
        exit_with_error(str(error))
    command = f"swoosh join {invitation.to_text()} {invitation.suggested_options}"
    if connection.is_json_output:
        print_json(
            {"name": name, "project": invitation.project, "invitation": invitation.to_text(), "command": command}
        )
        return
    print_message(f"Send this to {name} as you would a password. It works once, within {duration_text(valid_ms)}:\n")
    click.echo(command)
    print_message(f"\n{name} may then {invitation.rights.text} in {invitation.project}.")
    if invitation.is_for_runner:
        print_message("It needs the project's tools, a logged-in agent, and the forge's token in the file `token`.")
    print_message(f"That machine must reach {invitation.repository} and {', '.join(invitation.endpoints)}.")
    if all(map(is_loopback_url, invitation.endpoints)):
        _warn_of_loopback_address()
    warn_of_plain_http(invitation.endpoints)


def _warn_of_loopback_address() -> None:
    print_message(
        "WARNING: the cluster's address works only here or through an SSH tunnel. For another machine, invite again "
        "with --address."
    )
    if get_directory_endpoints(click.get_current_context()):
        print_message(
            "To change it for all invitations, set `host` in the cluster's docker.yaml or inventory.yaml, or "
            "`endpoint` in its values.yaml, and run its `apply`."
        )


def _parse_repository_url(text: str) -> str:
    if ":" not in text and not (text.startswith("/") and exists(Path(text))):
        raise ValueError("--repository takes the URL that you would clone, such as https://git.example/team/atlas")
    return parse_repository_address(text.rstrip("/"))


async def _find_project_repository(connection: CommandConnection, project: str) -> RepositoryHome | None:
    """Return the repository that contains the current folder, if that repository belongs to ``project`` in the
    cluster of ``connection``. Otherwise return None.
    """
    with suppress(GitError, OSError, ValueError):
        home = await find_repository_home(Path.cwd())
        member = home.read_membership()
        if member.project == project and {*member.endpoints} & {*connection.endpoints}:
            return home
    return None


async def _find_shared_remote_url(client: Client, home: RepositoryHome | None, project: str) -> str:
    """Return the URL of the remote on which machines share the project's branches."""
    if home is not None and not home.remote:
        raise ValueError(
            "machines share their work on a git remote, and none is set for that. Push this repository to one, then "
            "type `git config swoosh.remote origin` and start `swoosh up` again"
        )
    if home is not None:
        return await read_repository_address(home)
    await fetch_state_or_exit(client, project, "Meta")
    named = (await read_project_repository(Board(client, project))).current
    if not named:
        raise ValueError(f"the project {project} names no repository; invite from a clone, or name another --project")
    return named
