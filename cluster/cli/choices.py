"""Lets the user choose what happens next, by typing a letter."""

from __future__ import annotations

import sys
from enum import Enum

import click

from cluster.cli.messages import say


class Choice(Enum):
    """What the user can do, as the prompt shows it. The letter in brackets chooses it."""

    APPROVE = "[a]pprove"
    ALLOW_PUSH = "[p]ush it unapproved"
    ACCEPT = "[a]ccept"
    REJECT = "[r]equest changes"
    ANSWER = "[a]nswer"
    SEND = "[y]es, send"
    EDIT = "[e]dit"
    UNDO = "[u]ndo your edits"
    BACK = "[b]ack"
    DIFF = "[d]iff"
    NEW = "[n]ew since the last review"
    RETRY = "[r]etry"
    DROP = "[d]rop"
    STOP_THEM = "[s]top them until you retry them"
    DROP_THEM = "[d]rop them too"
    GO_ON = "[c]ontinue without it"
    KEEP = "[k]eep"
    REVERT = "[r]evert"
    FOLLOW_UP = "[f]ollow up"
    SKIP = "[s]kip"
    LATER = "[l]ater"
    QUIT = "[q]uit"

    @property
    def letter(self) -> str:
        return self.value[1]


def is_interactive() -> bool:
    """Whether a person is there to answer questions."""
    return sys.stdin.isatty() and sys.stdout.isatty()


def choose(subject: str, *choices: Choice) -> Choice:
    """Ask until the user has typed the letter of a choice. Quitting ends the command."""
    by_letter = {each.letter: each for each in choices}
    while (typed := click.prompt(f"{subject} - {', '.join(each.value for each in choices)}").lower()) not in by_letter:
        say(f"Type one of {', '.join(by_letter)}, and then Enter.")
    if by_letter[typed] == Choice.QUIT:
        raise click.exceptions.Exit
    return by_letter[typed]
