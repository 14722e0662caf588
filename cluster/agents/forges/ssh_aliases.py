"""Finds the forge behind a remote whose host is an alias in the user's SSH settings, such as ``github-work``.

The `ssh` program resolves the alias, because SSH settings can have patterns, includes and conditions. Resolving an
alias opens no connection.
"""

import os
import shlex
from contextlib import suppress
from pathlib import Path
from urllib.parse import quote

from cluster.agents.forges.address import parse_remote_url
from cluster.agents.forges.interface import ForgeAddress, ForgeUnusable
from cluster.agents.forges.probing import detect_forge_address
from cluster.agents.forges.programs import run_program_for_output
from cluster.git.command import Git
from cluster.runtime.clock import Clock
from swoosh.state import ForgeKind


async def find_forge_behind_alias(
    url: str, kind: ForgeKind | None, api: str | None, git: Git, clock: Clock
) -> ForgeAddress:
    """Find the forge for the remote ``url``, whose host may be an alias in the user's SSH settings.

    Probe both the written host and the resolved host. A host name with dots may be the forge's real name, while its
    ``HostName`` setting names only an SSH gateway.
    """
    written = parse_remote_url(url)
    host = (
        None if written.is_http_url or written.known_forge_kind else await _resolve_ssh_host(written.host, git, clock)
    )
    if host in (None, written.host):
        return await detect_forge_address(url, kind, api)
    resolved = f"ssh://{f'[{host}]' if ':' in host else host}/{quote(written.path)}"
    if api or parse_remote_url(resolved).known_forge_kind or "." not in written.host:
        return await detect_forge_address(resolved, kind, api)
    with suppress(ValueError, ForgeUnusable):
        return await detect_forge_address(url)
    return await detect_forge_address(resolved)


async def _resolve_ssh_host(alias: str, git: Git, clock: Clock) -> str | None:
    """Return the host to which SSH connects for an alias. Return None if git does not use OpenSSH, or that fails."""
    command = os.environ.get("GIT_SSH_COMMAND") or await git("config", "--default", "", "--get", "core.sshCommand")
    command = command or shlex.quote(os.environ.get("GIT_SSH") or "ssh")
    if Path(command.split()[0].strip("'\"")).name != "ssh":
        return None
    settings = await run_program_for_output(
        ("sh", "-c", f'{command} -G -- "$1"', "sh", alias), os.environ, git.folder, clock
    )
    return next((line.split()[1].lower() for line in settings.splitlines() if line.startswith("hostname ")), None)
