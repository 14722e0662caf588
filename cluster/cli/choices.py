"""Lets the user choose what happens next, by typing a letter."""

from __future__ import annotations

from enum import Enum

import click

from cluster.cli.shared import say


class Choice(Enum):
    """What the user can do, as the prompt shows it. The letter in brackets chooses it."""

    APPROVE = "[a]pprove"
    ACCEPT = "[a]ccept"
    REJECT = "[r]equest changes"
    ANSWER = "[a]nswer"
    SEND = "[y]es, send"
    EDIT = "[e]dit"
    UNDO = "[u]ndo your edits"
    BACK = "[b]ack"
    DIFF = "[d]iff"
    NEW = "[n]ew since the last review"
    SKIP = "[s]kip"
    LATER = "[l]ater"
    QUIT = "[q]uit"

    @property
    def letter(self) -> str:
        return self.value[1]


def choose(subject: str, *choices: Choice) -> Choice:
    """Ask until the user has typed the letter of a choice. Quitting ends the command."""
    by_letter = {each.letter: each for each in choices}
    while (typed := click.prompt(f"{subject} - {', '.join(each.value for each in choices)}").lower()) not in by_letter:
        say(f"Type one of {', '.join(by_letter)}, and then Enter.")
    if by_letter[typed] == Choice.QUIT:
        raise click.exceptions.Exit
    return by_letter[typed]
