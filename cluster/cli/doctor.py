"""``swoosh doctor``: says whether agents can work on this machine, and how to fix what is missing."""

from __future__ import annotations

from pathlib import Path

import click

from cluster.cli.shared import FOLDER, fail, output_option, run, show
from cluster.runtime.clock import SystemClock


@click.command(epilog="Example: swoosh doctor ~/atlas")
@click.argument("repository", type=FOLDER, default=Path())
@click.option("--agent", metavar="NAME", help="Check only this agent, as `swoosh up` takes it: 'acp gemini --acp'.")
@output_option
def doctor(repository: Path, agent: str | None, output: str) -> None:
    """Check whether agents can work here and say how to fix what is missing.

    It looks at git, the sandbox, agents, logins and ports. It spends no tokens, so it sees that an agent has a login,
    but not whether that is still valid. It exits with 1 if there is a problem that keeps agents from working.
    """
    from cluster.agents.local.doctor import Level, examine

    try:
        found = run(examine(repository.absolute(), SystemClock(), agent))
    except OSError as error:
        fail(str(error))
    show(output, found, ("TOPIC", "RESULT", "DETAILS"), [(each.topic, each.level, each.text) for each in found])
    if problems := [each.topic for each in found if each.level is Level.PROBLEM]:
        fail(f"agents cannot work yet; fix this first: {', '.join(problems)}")
