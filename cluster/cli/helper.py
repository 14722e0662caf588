"""``swoosh helper``: merges and serves councils for all projects of a cluster, by ``cluster.worker.helper``."""

from __future__ import annotations

from pathlib import Path

import click

from cluster.agents.forges.pull_requests import KINDS
from cluster.agents.interfaces import RepositoryError, SandboxMode
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.cli.shared import FILE, Connection, connected, fail, key_option, projects_of, read_text, run, say
from cluster.runtime.clock import SystemClock
from cluster.runtime.process import stop_signal
from cluster.runtime.together import until_one_ends
from swoosh.client import Key


@click.command(epilog="Example: swoosh helper --endpoint http://swoosh.example:8080 --key helper.pem")
@click.option("--project", "projects", multiple=True, help="Serve only this project; repeatable. Default: all.")
@click.option(
    "--check-timeout",
    type=click.FloatRange(min=1),
    default=CHECK_SECONDS,
    show_default=True,
    help="Seconds that the check of a project may take.",
)
@click.option(
    "--sandbox",
    type=click.Choice([mode.value for mode in SandboxMode]),
    default=SandboxMode.OFF.value,
    show_default=True,
    help="What setup and check can reach: docs/agents.md.",
)
@click.option("--pull-requests", "kind", type=click.Choice(KINDS), help="Open pull requests instead of merging.")
@click.option(
    "--forge-token-file", "pass_file", type=FILE, help="With --pull-requests: a file with a token that may open them."
)
@click.option(
    "--forge-api", "api", metavar="URL", default="", help="With --pull-requests. Default: the usual one of the host."
)
@key_option("A key with the role proposer:execution; for councils, proposer:*")
@connected
def helper(
    connection: Connection,
    projects: tuple[str, ...],
    check_timeout: float,
    sandbox: str,
    kind: str | None,
    pass_file: Path | None,
    api: str,
    key: Key,
) -> None:
    """Merge accepted work for all projects of a cluster, and serve their councils.

    This machine must reach their repositories. It runs each project's check, and so the code of its agents, with your
    rights unless --sandbox limits them: docs/merging.md.
    """
    from cluster.agents.workspace.sandbox import choose
    from cluster.worker.helper import ForgeAccess, Helper, Settings

    if (kind is None) != (pass_file is None):
        raise click.UsageError("--pull-requests and --forge-token-file belong together")
    forge = ForgeAccess(kind, read_text(pass_file).strip(), api) if kind and pass_file else None

    async def go() -> None:
        settings = Settings(projects, check_timeout, await choose(SandboxMode(sandbox), SandboxMode.OFF, say), forge)
        async with connection.client(key) as client:
            await until_one_ends(stop_signal(), Helper(client, projects_of, settings, SystemClock(), say).run())

    try:
        run(go())
    except RepositoryError as error:
        fail(str(error))
