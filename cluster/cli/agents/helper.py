"""Implements ``swoosh helper``, which uses ``cluster.helper.helper`` to merge work and serve councils for all
projects.
"""

import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import click
from msgspec import UnsetType

from cluster.agents.git.remote_reads import share_remote_reads
from cluster.cli.agents.agent import check_timeout_option
from cluster.cli.agents.agent_options import env_option, sandbox_option, teardown_option
from cluster.cli.agents.forge_options import create_forge_options_decorator
from cluster.cli.common.command_check import CheckedCommand
from cluster.cli.common.command_key import KEY_FILE_META_KEY
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.project_options import create_key_option
from cluster.cli.common.queries import iter_project_rows
from cluster.git.errors import RepositoryError
from cluster.runtime.clock import SystemClock
from cluster.runtime.process import catch_stop_signals
from cluster.runtime.together import run_until_first_ends
from swoosh.client import ClientError, Key


def _check_forge_options(options: Mapping[str, Any]) -> None:
    if options.get("forge_token_file") and not options.get("forge"):
        raise click.UsageError("--forge-token-file needs --forge")


@click.command(
    cls=CheckedCommand,
    check_options=_check_forge_options,
    epilog="Example: swoosh helper --endpoint http://swoosh.example:8080 --key helper.pem",
)
@click.option(
    "--project",
    "projects",
    multiple=True,
    help="Serve only this project; repeatable. Default: all that have no runner.",
)
@click.option("--except", "excluded", multiple=True, hidden=True, help="For `swoosh dev`: the project of its sample.")
@check_timeout_option
@teardown_option
@env_option
@sandbox_option
@click.option("--check-sandbox-later", "checks_sandbox_later", is_flag=True, hidden=True, help="For `swoosh dev`.")
@click.option(
    "--forge",
    is_flag=True,
    help="Take tasks from issues, and open pull requests instead of merging. See docs/forges.md.",
)
@create_forge_options_decorator(checks_file=False)
@create_key_option("A key with the role proposer:execution, or proposer:* if you use councils")
@add_connection_options
def helper(
    connection: CommandConnection,
    projects: tuple[str, ...],
    excluded: tuple[str, ...],
    check_timeout: float,
    teardown: str | UnsetType | None,
    variables: dict[str, str] | UnsetType,
    sandbox: str | None,
    checks_sandbox_later: bool,
    forge: bool,
    forge_token_file: Path | None,
    forge_api: str | None,
    key: Key,
) -> None:
    """Merge accepted work for all projects of a cluster, and serve their councils.

    Run it beside a cluster on servers, to merge without a `swoosh up` for each project. This machine must reach the
    projects' repositories. The helper runs each project's check, which runs code that agents wrote. That code runs in
    the sandbox. See docs/deploy.md#the-helper.
    """
    from cluster.agents.forges.tokens import ForgeTokenMissing, TokenFinder, hide_forge_tokens
    from cluster.agents.local.helper_remedies import choose_restart_remedy
    from cluster.agents.workspace.sandbox.mode import require_working_sandbox
    from cluster.agents.workspace.settings import WorkspaceOptions, read_sandbox_mode
    from cluster.git.credentials import FORGE_CREDENTIALS
    from cluster.helper.helper import ForgeAccess, Helper, HelperSettings

    if forge:
        hide_forge_tokens()
    key_file = click.get_current_context().meta[KEY_FILE_META_KEY]
    FORGE_CREDENTIALS.files.add(key_file.resolve())  # the sandbox hides it, so that no check can sign as the helper
    tokens = TokenFinder(forge_token_file, SystemClock())
    access = ForgeAccess(tokens, forge_api or None) if forge else None

    async def go() -> None:
        mode = read_sandbox_mode(None, sandbox)
        restart = choose_restart_remedy(sys.argv[1:])
        settings = HelperSettings(
            projects, check_timeout, mode, access, excluded, WorkspaceOptions(variables, teardown, mode), restart
        )
        async with connection.create_client(key) as client:
            service = Helper(client, iter_project_rows, settings, SystemClock(), print_message)
            try:
                if forge_token_file:
                    FORGE_CREDENTIALS.register_token(tokens.read_token_file().value)
                if not checks_sandbox_later:  # then each workspace does it
                    await require_working_sandbox(mode)
            except (RepositoryError, ForgeTokenMissing) as error:
                with suppress(ClientError):
                    await service.report_failed_start(str(error))
                raise
            with share_remote_reads(service.clock):
                await run_until_first_ends(catch_stop_signals(), service.run())

    try:
        run_async_command(go())
    except (RepositoryError, ForgeTokenMissing) as error:
        exit_with_error(str(error))
