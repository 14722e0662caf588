"""Lets the user choose what happens next, by typing a letter."""

import sys
from enum import Enum

import click

from cluster.cli.common.messages import print_message


class PromptChoice(Enum):
    """Lists the user's choices as the prompt shows them. Typing the letter in brackets selects a choice."""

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
    def shortcut_letter(self) -> str:
        return self.value[1]


def is_interactive_terminal() -> bool:
    """Return whether both standard input and standard output are a terminal, so that a person can answer questions."""
    return sys.stdin.isatty() and sys.stdout.isatty()


def prompt_for_choice(subject: str, *choices: PromptChoice) -> PromptChoice:
    """Prompt until the user has typed the letter of one of ``choices``, and return that choice.

    End the command if the user chooses QUIT.
    """
    by_letter = {each.shortcut_letter: each for each in choices}
    while (typed := click.prompt(f"{subject} - {', '.join(each.value for each in choices)}").lower()) not in by_letter:
        print_message(f"Type one of {', '.join(by_letter)}, and then Enter.")
    if by_letter[typed] == PromptChoice.QUIT:
        raise click.exceptions.Exit
    return by_letter[typed]
