"""Implements ``swoosh hmmm``, which submits HMMM messages from a file."""

from pathlib import Path
from typing import Any

import click

from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import UNKNOWN_OUTCOME_EXIT_CODE
from cluster.cli.common.messages import exit_if_nothing_to_check, print_message
from cluster.common.text import format_count_with_noun
from swoosh import canonical
from swoosh.client import Client, ClientError, Rejected
from swoosh.errors import Malformed

ReplayResultRow = tuple[int, str, str, str]
"""Holds the outcome of one replayed HMMM message: its line number in the file, its type, its result, and the reason
for the result.
"""


@click.group()
def hmmm() -> None:
    """Submit saved votes and other messages of a council (HMMM)."""


@hmmm.command(epilog="Example: swoosh hmmm replay messages.ndjson")
@click.argument("file", type=click.Path(exists=True, dir_okay=False, allow_dash=True, path_type=Path))
@add_connection_options
def replay(connection: CommandConnection, file: Path) -> None:
    """Submit the saved messages in FILE, and show each result.

    FILE has one JSON message on each line. A repeated message has no further effect. Exit 0 if every message was
    accepted or ignored, 1 if one was refused, 75 if the outcome of one is unknown.
    """
    with click.open_file(str(file), "rb") as topic:
        messages = topic.read().splitlines()

    async def send(client: Client) -> list[ReplayResultRow]:
        return [
            (at, *await submit_hmmm_message(client, line)) for at, line in enumerate(messages, start=1) if line.strip()
        ]

    lines = connection.run_with_client(send)
    exit_if_nothing_to_check(lines, f"{file} holds no message")
    columns = ("line", "type", "became", "reason")
    connection.show([dict(zip(columns, line, strict=True)) for line in lines], [*map(str.upper, columns)], lines)
    found = {became for _, _, became, _ in lines}
    print_message(format_count_with_noun(len(lines), "message"))
    if "unknown" in found or "refused" in found:
        raise click.exceptions.Exit(UNKNOWN_OUTCOME_EXIT_CODE if "unknown" in found else 1)


async def submit_hmmm_message(client: Client, text: bytes) -> tuple[str, str, str]:
    """Submit one HMMM message to the cluster.

    Return the message's type, its result (such as applied, refused or unknown), and the reason for the result.
    """
    kind = ""
    try:
        message = canonical.parse(text, "message")
        kind = str(message.get("type", ""))[:80] if isinstance(message, dict) else ""
        return kind, *_parse_message_response(await client.message(message))
    except (Rejected, Malformed) as error:
        return kind, "refused", str(error)
    except ClientError as error:
        return kind, "unknown", str(error)


def _parse_message_response(answer: dict[str, Any]) -> tuple[str, str]:
    """Return the result and its reason from a node's response to an HMMM message.

    The node may have counted the message as a vote, ignored it, or applied it as a proposal.
    """
    if "votes" in answer:
        count = f"{answer['votes']} of {answer['threshold']} to {answer['vote']}"
        return answer["became"], f"{answer['project']}: {'already decided' if answer['became'] == 'settled' else count}"
    if "became" in answer:
        return answer["became"], answer["reason"]
    became = "applied before" if answer["duplicate"] else "applied"
    return became, f"{answer['project']}: {answer['transition']} at index {answer['index']}"
