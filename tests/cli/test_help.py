"""What holds for all commands: each help text shows an example that works, and an option has one meaning."""

import re
import shlex
from collections.abc import Iterator
from functools import cache

import click
import pytest

from cluster.cli import main

NOT_OFFERED = {"snapshot restore", "member add", "member remove"}
"""They only say what to do instead."""


def commands(group: click.Command = main, path: str = "") -> Iterator[tuple[str, click.Command]]:
    if not isinstance(group, click.Group):
        yield path.strip(), group
        return
    context = click.Context(group)
    for name in group.list_commands(context):
        found = group.get_command(context, name)
        assert found is not None
        yield from commands(found, f"{path} {name}")


@cache
def offered() -> dict[str, click.Command]:
    return {path: command for path, command in commands() if path not in NOT_OFFERED}


@pytest.mark.parametrize("path", offered())
def test_each_help_text_shows_an_example_with_options_that_exist(path: str) -> None:
    command = offered()[path]
    found = re.search(r"Example: swoosh (.+)", command.epilog or "")
    assert found is not None, f"give it one: epilog='Example: swoosh {path} ...'"
    words = shlex.split(found[1].split(", then ")[0].split(" -- ")[0])
    assert " ".join(words[: len(path.split())]) == path
    known = {name for each in command.params for name in (*each.opts, *each.secondary_opts)}
    assert {word for word in words if word.startswith("--")} <= known


@pytest.mark.parametrize(
    ("option", "meaning"),
    [
        ("--key", r"\(Ed25519, PKCS #8 PEM\)"),
        ("--endpoint", "Base URL of a node"),
        ("--token-file", "A file with the (bearer )?token"),
        ("--yes", "Do not ask|without asking"),
        ("--output", "a table for people, or JSON"),
    ],
)
def test_an_option_means_the_same_in_all_commands(option: str, meaning: str) -> None:
    found = [each for command in offered().values() for each in command.params if option in each.opts]
    texts = {each.help or "" for each in found if isinstance(each, click.Option)}
    assert len(found) > 3 and all(re.search(meaning, text) for text in texts), texts


def test_a_key_is_taken_from_a_cluster_only_where_one_can_be_named() -> None:
    for path, command in offered().items():
        options = {name: each for each in command.params for name in each.opts if isinstance(each, click.Option)}
        if "--key" in options:
            assert ("--cluster" in options) == ("--cluster" in (options["--key"].help or "")), path


def test_every_option_says_what_it_is_for() -> None:
    options = [(path, each) for path, command in offered().items() for each in command.params]
    shown = [(path, each) for path, each in options if isinstance(each, click.Option) and not each.hidden]
    assert [f"{path} {each.opts[-1]}" for path, each in shown if not each.help] == []


def test_each_option_in_seconds_takes_a_duration() -> None:
    options = [option for command in offered().values() for option in command.params if option.type.name == "duration"]
    assert {option.type.convert("2min", option, None) for option in options} == {120}
    assert {option.type.convert("2.5", option, None) for option in options} == {2.5}
    for wrong in ("2 minutes", "nan"):
        with pytest.raises(click.BadParameter, match="such as 90s, 2min or 1h30min"):
            options[0].type.convert(wrong, options[0], None)
    plain = [option for command in offered().values() for option in command.params if "float" in option.type.name]
    assert [option.name for option in plain if re.search(r"seconds|duration", option.help or "", re.IGNORECASE)] == []
