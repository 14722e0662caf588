"""``swoosh task answers``: the answers that the agents of every task get."""

from __future__ import annotations

import click
import msgspec

from cluster.agents.policy.text import one_line
from cluster.cli.board import accepted, ask, your_key
from cluster.cli.connection import Connection, connected
from cluster.cli.messages import fail, say
from cluster.cli.output import print_json, print_table
from cluster.cli.project_options import project_option
from swoosh.client import Board, Client, Key
from swoosh.state import AnsweredQuestion


@click.command(epilog="Example: swoosh task answers --remove 2")
@click.option(
    "--remove",
    multiple=True,
    type=click.IntRange(min=1),
    metavar="NUMBER",
    help="Remove the answer with this number. May be repeated.",
)
@project_option
@your_key
@connected
def answers(connection: Connection, project: str, key: Key, remove: tuple[int, ...]) -> None:
    """List or remove the answers that every task gets.

    `swoosh task answer --for-all` adds one. Attempts that have begun keep what they were told.
    """

    async def go(client: Client) -> list[AnsweredQuestion]:
        board = Board(client, project)
        shared = (await board.excerpt()).board.rules.answers or ()
        if remove and max(remove) > len(shared):
            fail(f"there is no answer {max(remove)}; `swoosh task answers` lists them")
        kept = [each for number, each in enumerate(shared, 1) if number not in remove]
        if remove:
            accepted(await board.share_answers(kept))
        return kept

    found = ask(connection, go, key)
    if connection.as_json:
        print_json(msgspec.to_builtins(found))
    elif found:
        rows = [(str(number), one_line(each.question), one_line(each.answer)) for number, each in enumerate(found, 1)]
        print_table(("NUMBER", "QUESTION", "ANSWER"), rows)
    else:
        say("No answer applies to all tasks. `swoosh task answer --for-all` gives one.")
