"""Generates the reference of commands, from the texts that `--help` prints."""

import inspect
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

import click

from cluster.cli import COMMAND_GROUPS, main
from docs.generate.markdown import (
    anchor,
    escape_plain_text,
    format_code_list,
    link_manual_paths,
    render_code_block,
    render_page,
    render_table,
)

_COMMON_OPTION_USES_MIN = 10
"""An option that this many commands have, with the same help, is explained only once."""
_PREFORMATTED_MARK = "\b\n"
"""Click keeps the line breaks of a paragraph that begins with this mark."""
_EXAMPLE_PREFIX = "Example: "

_INTRODUCTION = """\
# Commands

This page has the `--help` of every command. Results go to standard output, and messages to standard error. In a
terminal, `swoosh --help` lists the common commands, and `swoosh --help-all` all of them.

**The list is complete**, because it is generated from the code. If a command or an option is not here, SWOOSH does not
offer it. To filter or sort in a way that no option offers, use a command's JSON output.
"""


class _OptionHelp(NamedTuple):
    name: str
    usage: str
    text: str


def render_commands_page() -> str:
    """List every command and subcommand, under the headings of `swoosh --help-all`."""
    root = click.Context(main, info_name="swoosh", **main.context_settings)
    groups = {title: list(_walk_commands(main, root, names)) for title, names in COMMAND_GROUPS.items()}
    common = _find_common_options(context for group in groups.values() for context in group)
    index = [
        (title, ", ".join(f"[{each.info_name}](#{anchor(each.command_path)})" for each in group if each.parent is root))
        for title, group in groups.items()
    ]
    parts = [
        _INTRODUCTION,
        render_table(("purpose", "commands"), index),
        "## Common options\n",
        "Each command below says which of these it takes.\n",
        *map(_render_option, common),
        "",
    ]
    for title, group in groups.items():
        parts.append(f"## {title}\n")
        for context in group:
            parts += _render_command(context, common)
    return render_page(*parts)


def _walk_commands(group: click.Group, parent: click.Context, names: Iterable[str]) -> Iterator[click.Context]:
    """Yield a context for each of the named commands, followed by those of its subcommands."""
    for name in names:
        command = group.get_command(parent, name)
        if command is None or command.hidden:
            continue
        context = click.Context(command, parent, info_name=name, **command.context_settings)
        yield context
        if isinstance(command, click.Group):
            yield from _walk_commands(command, context, command.list_commands(context))


def _list_options(context: click.Context) -> list[_OptionHelp]:
    return [
        _OptionHelp(max(option.opts, key=len), *record)
        for option in context.command.params
        if isinstance(option, click.Option) and (record := option.get_help_record(context))
    ]


def _find_common_options(contexts: Iterable[click.Context]) -> list[_OptionHelp]:
    """Find the options that many commands share. Of several with the same name, take the most frequent."""
    uses = Counter(option for context in contexts for option in _list_options(context))
    by_name: dict[str, _OptionHelp] = {}
    for option, count in uses.most_common():
        if count >= _COMMON_OPTION_USES_MIN:
            by_name.setdefault(option.name, option)
    return sorted(by_name.values())


def _render_command(context: click.Context, common: Collection[_OptionHelp]) -> Iterator[str]:
    command = context.command
    options = _list_options(context)
    yield f"### `{context.command_path}`\n"
    yield render_code_block(" ".join([context.command_path, *command.collect_usage_pieces(context)]))
    yield from _render_paragraphs(command.help or "")
    yield from (_render_option(option) for option in options if option not in common)
    if names := [option.name for option in options if option in common]:
        yield f"- [Common options](#common-options): {format_code_list(names)}"
    if options:
        yield ""
    yield from _render_paragraphs(command.epilog or "")


def _render_option(option: _OptionHelp) -> str:
    return f"- `{option.usage}`: {link_manual_paths(escape_plain_text(option.text))}".removesuffix(": ")


def _render_paragraphs(help_text: str) -> Iterator[str]:
    """Convert a help text to Markdown. As in Click, a form feed ends the text that users see."""
    for paragraph in inspect.cleandoc(help_text).partition("\f")[0].split("\n\n"):
        text = paragraph.strip()
        if text.startswith(_PREFORMATTED_MARK):
            yield render_code_block(text.removeprefix(_PREFORMATTED_MARK))
        elif text.startswith(_EXAMPLE_PREFIX):
            yield render_code_block(text)
        elif text:
            yield link_manual_paths(escape_plain_text(text)) + "\n"
