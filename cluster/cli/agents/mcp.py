"""Implements ``swoosh mcp``, which lets a coding agent take part through the Model Context Protocol."""

import shutil
import socket
import sys
from contextlib import suppress
from pathlib import Path
from textwrap import indent
from typing import TYPE_CHECKING

import click

from cluster.cli.agents.agent import label_option
from cluster.cli.agents.forge_options import set_up_saved_forge_token
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.runtime.clock import SystemClock
from cluster.runtime.process import run_until_stop_signal
from swoosh.regions.board.fields import check_task_ids

if TYPE_CHECKING:
    from cluster.agents.mcp.install import InstallFileChange

LOOPBACK_HOSTS = ("127.0.0.1", "localhost")


@click.group(invoke_without_command=True, epilog="Example: swoosh mcp install")
@click.option("--name", default="agent", show_default=True, help="What the board calls the agent: a-z, 0-9, hyphens.")
@label_option
@click.option(
    "--listen",
    metavar="HOST:PORT",
    help="Serve several agents over HTTP instead. Each connects to /mcp/NAME, with a name of its own.",
)
@click.option(
    "--allow-other-users",
    "other_users",
    is_flag=True,
    help="With --listen: admit all users of this machine. They can then add tasks, which agents do with your rights.",
)
@click.pass_context
def mcp(ctx: click.Context, name: str, labels: tuple[str, ...], listen: str | None, other_users: bool) -> None:
    """Offer this repository's tasks to a coding agent, as MCP tools.

    The agent's program starts this command itself and speaks the Model Context Protocol with it over standard input and
    output. `swoosh mcp install` configures your agents to do so.
    """
    if ctx.invoked_subcommand:
        return
    if other_users and not listen:
        raise click.UsageError("--allow-other-users needs --listen, such as --listen 127.0.0.1:8200")
    try:
        check_task_ids("--name", name)
        run_async_command(
            run_until_stop_signal(
                _run_http_server(listen, labels, other_users=other_users) if listen else _run_stdio_server(name, labels)
            )
        )
    except (OSError, ValueError) as error:
        exit_with_error(str(error))


async def _connect_to_repository_forge() -> None:
    from cluster.git.command import GitError
    from cluster.local_cluster.home import find_repository_home

    with suppress(GitError):  # outside a repository, the tools say what is wrong
        await set_up_saved_forge_token(await find_repository_home(Path.cwd()))


async def _run_stdio_server(name: str, labels: tuple[str, ...]) -> None:
    from cluster.agents.mcp.server import serve_over_stdio

    if sys.stdin.isatty():
        print_message(
            "this command is meant to be started by a coding agent, and waits for it on standard input; "
            "`swoosh mcp install` configures yours"
        )
    await _connect_to_repository_forge()
    await serve_over_stdio(Path.cwd(), name, SystemClock(), labels)


async def _run_http_server(listen: str, labels: tuple[str, ...], *, other_users: bool) -> None:
    from cluster.agents.mcp.http import serve_over_http

    host, _, port = listen.rpartition(":")
    if host not in LOOPBACK_HOSTS or not port.isdecimal():
        raise ValueError(f"--listen {listen}: expected 127.0.0.1:PORT, because this server asks callers for no token")
    await _connect_to_repository_forge()
    with socket.create_server((host, int(port))) as listener:
        print_message(
            f"agents connect to http://{host}:{listener.getsockname()[1]}/mcp/NAME, each with a name of its own"
        )
        await serve_over_http(Path.cwd(), listener, SystemClock(), labels, other_users=other_users)


@mcp.command(epilog="Example: swoosh mcp install claude codex")
@click.argument("agents", nargs=-1, metavar="[AGENT]...")
@click.option("--yes", is_flag=True, help="Write without asking.")
def install(agents: tuple[str, ...], yes: bool) -> None:
    """Configure coding agents to use `swoosh mcp` in this repository.

    It shows the changes to their files, and asks before it writes them. AGENT is claude, codex, gemini, opencode,
    cursor or vscode. Default: those that are on this machine.

    Codex, Gemini CLI, Cursor and VS Code get their workspaces in the folder .swoosh of your checkout. Git ignores that
    folder, but you may have to tell a test runner such as Jest to ignore it too. For `codex exec`, add `required =
    true` to the server's table in .codex/config.toml. Otherwise Codex does not wait for the server to start.
    """
    from cluster.agents.mcp.install import MCP_CLIENTS_BY_NAME, plan_mcp_install_changes
    from cluster.git.command import GitError
    from cluster.local_cluster.home import find_repository_home

    if unknown := [name for name in agents if name not in MCP_CLIENTS_BY_NAME]:
        raise click.BadParameter(f"{unknown[0]}: expected {', '.join(MCP_CLIENTS_BY_NAME)}")
    names = agents or [name for name, agent in MCP_CLIENTS_BY_NAME.items() if any(map(shutil.which, agent.programs))]
    if not names:
        exit_with_error(
            f"no supported coding agent is installed on this machine; name one: {', '.join(MCP_CLIENTS_BY_NAME)}"
        )
    program = "swoosh" if shutil.which("swoosh") else str(Path(sys.argv[0]).absolute())
    try:
        top = run_async_command(find_repository_home(Path.cwd())).top
        found = {change.path: change for name in names for change in plan_mcp_install_changes(top, name, program)}
        for change in found.values():
            _confirm_and_write_config_change(change, yes=yes)
    except (GitError, OSError, ValueError) as error:
        exit_with_error(str(error))
    if not found:
        print_message(f"nothing is missing for {', '.join(names)}")
    elif not (yes or sys.stdin.isatty()):
        can_write = any(change.text is not None for change in found.values())
        advice = "add --yes to write without being asked" if can_write else "make these changes by hand"
        print_message(f"nothing was written; {advice}")


def _confirm_and_write_config_change(change: InstallFileChange, *, yes: bool) -> None:
    """Show the text that `swoosh mcp install` would add to a coding agent's configuration file, and write the file
    if the user agrees or ``yes`` is set.
    """
    from cluster.directory.files import replace_file_keeping_owner

    by_hand = "" if change.text is not None else " This file can only be changed by hand."
    click.echo(f"Add to {change.path}:{by_hand}\n\n{indent(change.added, '    ')}")
    if change.text is not None and (yes or (sys.stdin.isatty() and click.confirm("Write it?"))):
        path = change.path.resolve()  # a link stays one
        path.parent.mkdir(exist_ok=True)
        replace_file_keeping_owner(path, change.text.encode(), mode=0o644)
        print_message(f"written: {change.path}")
