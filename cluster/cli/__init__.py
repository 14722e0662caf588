"""Implements the command line, ``swoosh COMMAND``.

A command's module is loaded only when the command is used, so ``swoosh status`` does not load the store, the chart and
the consensus library. Results go to standard output, and messages go to standard error.
"""

import cluster.runtime.signals  # noqa: F401  (it takes them)

# isort: split
import atexit
import gc
import io
import sys
from importlib import import_module
from importlib.util import resolve_name

import click
from click.shell_completion import CompletionItem

from cluster.cli import listing, plugins

COMMAND_GROUPS = {
    "Run a cluster": {
        "dev": "develop.dev",
        "init": "operations.init",
        "prepare": "operations.prepare",
        "convert": "operations.convert",
        "bootstrap": "operations.bootstrap",
        "restore": "operations.bootstrap",
        "move": "operations.move",
        "serve": "operations.serve",
        "status": "operations.inspect",
        "health": "operations.inspect",
        "events": "operations.events",
        "top": "operations.top",
        "leader": "operations.leader",
        "snapshot": "operations.snapshot",
        "verify": "projects.verify",
        "salvage": "operations.salvage",
        "chaos": ".chaos.command",
        "upgrade": "operations.upgrade",
        "keys": "operations.keys",
        "certs": "operations.certs",
        "license": "operations.license",
        "identity": "operations.identity",
        "member": "operations.member",
        "clock": "operations.clock",
        "outbox": "operations.outbox",
        "retention": "operations.retention",
        "plan-capacity": "operations.capacity",
    },
    "Replace WHOOSH": {
        "shim": "operations.shim",
        "hmmm": "projects.hmmm",
    },
    "Inspect projects, and propose steps": {
        "projects": "operations.inspect",
        "state": "operations.inspect",
        "log": "projects.log",
        "diff": "projects.look_back",
        "bisect": "projects.look_back",
        "explain": "projects.propose",
        "propose": "projects.propose",
        "transitions": "projects.transitions",
        "council": "projects.council",
        "worker": "projects.worker",
        "quarantine": "projects.quarantine",
        "close-project": "projects.erase",
        "erase": "projects.erase",
        "policy": "projects.policy",
        "scan": "projects.policy",
    },
    "Run coding agents on a repository": {
        "up": "agents.up",
        "plan": "agents.plan",
        "open": "agents.open",
        "report": "agents.report",
        "take": "agents.take",
        "stop": "agents.report",
        "tasks": "agents.tasks",
        "task": "agents.task",
        "review": "agents.review",
        "pause": "agents.steering",
        "resume": "agents.steering",
        "usage": "agents.usage",
        "budget": "agents.usage",
        "queue": "agents.queue",
        "target": "agents.target",
        "agent": "agents.agent",
        "mcp": "agents.mcp",
        "invite": "agents.invite",
        "join": "agents.join",
        "helper": "agents.helper",
        "doctor": "agents.doctor",
        "clean": "agents.clean",
        "audit": "agents.audit",
        "receipts": "agents.receipts",
    },
    "Develop": {
        "chart": "develop.chart",
        "simulate": "develop.simulate",
        "debug": "develop.debug",
    },
}
"""Maps each heading in the output of `--help` to its commands, and each command to its module, relative to this
package.

The module defines a function with the command's name, in which underscores replace hyphens.
"""
_COMMON_COMMANDS = {
    *("dev", "init", "bootstrap", "serve", "status", "health", "events", "chaos"),
    *("projects", "state", "log", "explain", "propose"),
    *("up", "plan", "open", "report", "take", "stop", "tasks", "review"),
}
"""Names the commands that `swoosh --help` lists, together with the commands of plugins.

`--help-all` lists all other commands too.
"""
_HELP_ALL_META_KEY = "swoosh.help_all"
_MODULES_BY_COMMAND = {
    name: resolve_name(f".{module}", __name__) for group in COMMAND_GROUPS.values() for name, module in group.items()
}
for _plugin in plugins.import_plugin_packages():
    _its_own = {name: f"{_plugin.__name__}.commands.{name}" for name in _plugin.COMMANDS}
    COMMAND_GROUPS.setdefault(_plugin.TITLE, {}).update(_its_own)
    _MODULES_BY_COMMAND |= _its_own
    _COMMON_COMMANDS.update(_its_own)


class _LazyCommandGroup(click.Group):
    """Loads each command from its module on demand, and lists the commands by purpose."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(_MODULES_BY_COMMAND)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        known = self.list_commands(ctx)
        shown = [name for name in known if name in _COMMON_COMMANDS or _HELP_ALL_META_KEY in ctx.meta]
        width = max(map(len, shown))
        for title, group in COMMAND_GROUPS.items():
            if rows := [(name.ljust(width), self._get_short_help(ctx, name)) for name in group if name in shown]:
                with formatter.section(title):
                    formatter.write_dl(rows)
        if more := len(known) - len(shown):
            formatter.write_paragraph()
            formatter.write_text(
                f"`swoosh --help-all` lists {more} more commands: for operating a cluster, councils, steering "
                "agents, budgets and receipts. `swoosh COMMAND --help` explains one."
            )

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        names = [name for name in self.list_commands(ctx) if name.startswith(incomplete)]
        options = click.Command.shell_complete(self, ctx, incomplete)
        return [*(CompletionItem(name, help=self._get_short_help(ctx, name)) for name in names), *options]

    def _get_short_help(self, ctx: click.Context, name: str) -> str:
        """Return the first sentence of the help of the command ``name``.

        To save time, read the command's docstring without importing its module, and import the module only if the
        command has no docstring.
        """
        text = listing.read_function_docstring(_MODULES_BY_COMMAND[name], name.replace("-", "_"))
        command = click.Command(name, help=text) if text else self.get_command(ctx, name)
        return command.get_short_help_str(80) if command else ""

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in _MODULES_BY_COMMAND:
            return None
        found: click.Command = getattr(_import_command(_MODULES_BY_COMMAND[cmd_name]), cmd_name.replace("-", "_"))
        return found


def _import_command(module: str) -> object:
    """Import a command's module, and keep the garbage collector from scanning all that it loads again and again."""
    if module in sys.modules:
        return import_module(module)
    gc.disable()
    try:
        return import_module(module)
    finally:
        gc.freeze()
        gc.enable()


def _print_full_help(ctx: click.Context, _: click.Parameter, is_given: bool) -> None:
    if is_given and not ctx.resilient_parsing:
        ctx.meta[_HELP_ALL_META_KEY] = True
        click.echo(ctx.get_help())
        ctx.exit()


@click.command(
    cls=_LazyCommandGroup,
    context_settings={"help_option_names": ["-h", "--help"]},
    epilog="Example: swoosh dev --sample",
)
@click.version_option(package_name="swoosh", prog_name="swoosh")
@click.option(
    "--help-all", is_flag=True, expose_value=False, callback=_print_full_help, help="List all commands and exit."
)
def main() -> None:
    """SWOOSH is a deterministic orchestrator for teams of AI agents, replicated with Raft, and a drop-in replacement
    for WHOOSH. It also runs coding agents on your git repository."""
    if isinstance(sys.stdout, io.TextIOWrapper) and sys.stdout.encoding.lower() != "utf-8":
        sys.stdout.reconfigure(errors="backslashreplace")  # users' and agents' text may have any character
    atexit.register(gc.freeze)  # collecting the garbage of a process that ends takes a fifth of a short command
