"""Implements ``swoosh task answers``, which lists and removes the user's answers to agents' questions that are
shared with the agents of all tasks.
"""

import click
import msgspec

from cluster.cli.agents.board import exit_unless_accepted, run_with_cluster_client, user_key_option
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.output import print_json, print_table
from cluster.cli.common.project_options import project_option
from cluster.common.text import to_one_line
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
@user_key_option
@add_connection_options
def answers(connection: CommandConnection, project: str, key: Key, remove: tuple[int, ...]) -> None:
    """List or remove the answers that every task gets.

    `swoosh task answer --for-all` adds one. Attempts that have begun keep what they were told.
    """

    async def go(client: Client) -> list[AnsweredQuestion]:
        board = Board(client, project)
        shared = (await board.excerpt()).board.rules.answers or ()
        if remove and max(remove) > len(shared):
            exit_with_error(f"there is no answer {max(remove)}; `swoosh task answers` lists them")
        kept = [each for number, each in enumerate(shared, 1) if number not in remove]
        if remove:
            exit_unless_accepted(await board.share_answers(kept))
        return kept

    found = run_with_cluster_client(connection, go, key)
    if connection.is_json_output:
        print_json(msgspec.to_builtins(found))
    elif found:
        rows = [
            (str(number), to_one_line(each.question), to_one_line(each.answer)) for number, each in enumerate(found, 1)
        ]
        print_table(("NUMBER", "QUESTION", "ANSWER"), rows)
    else:
        print_message("No answer applies to all tasks. `swoosh task answer --for-all` gives one.")
