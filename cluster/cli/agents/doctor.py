"""Implements ``swoosh doctor``, which says whether agents can work on this machine, and how to fix any problems."""

from pathlib import Path

import click

from cluster.cli.agents.forge_options import create_forge_options_decorator
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error
from cluster.cli.common.options import EXISTING_FOLDER
from cluster.cli.common.output import output_option, print_result
from cluster.runtime.clock import SystemClock


@click.command(epilog="Example: swoosh doctor ~/atlas")
@click.argument("repository", type=EXISTING_FOLDER, default=Path())
@click.option(
    "--agent", metavar="NAME", help="Check only this agent, written as for `swoosh up`, such as 'acp gemini --acp'."
)
@click.option("--forge", is_flag=True, help="Check the forge and its token, also before the first `swoosh up --forge`.")
@create_forge_options_decorator()
@output_option
def doctor(
    repository: Path, agent: str | None, forge: bool, forge_token_file: Path | None, forge_api: str | None, output: str
) -> None:
    """Check whether agents can work here and say how to fix what is missing.

    It looks at git, the sandbox, agents, logins, ports, and the forge if you use one. It sends no request to a model,
    so it can tell that an agent has a login, but not whether the login is still valid. It exits with 1 if a problem
    keeps agents from working.
    """
    from cluster.agents.local.doctor import DoctorSeverity, run_diagnostics
    from cluster.agents.local.forge_use import ForgeOptions

    options = ForgeOptions(True, forge_token_file, forge_api) if forge or forge_token_file or forge_api else None
    try:
        found = run_async_command(run_diagnostics(repository.absolute(), SystemClock(), agent, options))
    except OSError as error:
        exit_with_error(str(error))
    print_result(output, found, ("TOPIC", "RESULT", "DETAILS"), [(each.topic, each.level, each.text) for each in found])
    if problems := [each.topic for each in found if each.level is DoctorSeverity.PROBLEM]:
        exit_with_error(f"agents cannot work yet; fix this first: {', '.join(problems)}")
