"""Checks the arguments of a command that will run on another machine, with that command's own parser."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import click

_MACHINE_SPECIFIC_OPTIONS = ("cluster",)


class CheckedCommand(click.Command):
    """Has a function that refuses options which contradict each other, and that works without running the command."""

    def __init__(self, *arguments: Any, check_options: Callable[[Mapping[str, Any]], None], **settings: Any) -> None:
        super().__init__(*arguments, **settings)
        self.check_options = check_options

    def invoke(self, ctx: click.Context) -> Any:
        self.check_options(ctx.params)
        return super().invoke(ctx)


def check_arguments(words: Sequence[str]) -> None:
    """Check the ``words`` that follow `swoosh`. Files and variables are not checked, since they are elsewhere.

    Raises:
        click.UsageError: The command would refuse them.
    """
    root = click.get_current_context().find_root()
    command: click.Command | None = root.command
    arguments = list(words)
    while isinstance(command, click.Group):
        _, command, arguments = command.resolve_command(root, arguments)
    assert command is not None, "resolve_command refuses an unknown name"
    with click.Context(command, help_option_names=[]) as ctx:
        values, extra, given = command.make_parser(ctx).parse_args(arguments)
        if extra:
            raise click.UsageError(f"{extra[0]!r} is not an option.")
        for parameter in given:
            value = values[parameter.name]
            is_elsewhere = isinstance(parameter.type, click.Path) or parameter.name in _MACHINE_SPECIFIC_OPTIONS
            if not is_elsewhere and "$" not in str(value):
                parameter.handle_parse_result(ctx, values, [])
        if isinstance(command, CheckedCommand):
            command.check_options(values)
