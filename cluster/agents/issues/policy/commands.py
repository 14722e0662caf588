"""Reads the command in a comment on an issue.

A command counts only at the start of the author's own words. One that is quoted, shown as code or mistyped does
nothing. It is recognized all the same, so that its author is told, and so that it is not taken as an answer.
"""

import re
from dataclasses import dataclass
from difflib import get_close_matches
from enum import StrEnum, auto

from cluster.agents.forges.policy.sign_offs import remove_sign_off

_HTML_COMMENT_PATTERN = re.compile(r"<!--.*?(?:-->|\Z)", re.DOTALL)
_QUOTATION_PATTERN = re.compile(r"^ {0,3}>.*(?:\n[ \t]*\S.*)*", re.MULTILINE)
"""As in Markdown, a quotation goes on until a blank line."""
_LEADING_QUOTATIONS_PATTERN = re.compile(rf"(?:[ \t]*\n|{_QUOTATION_PATTERN.pattern})*+", re.MULTILINE)
_COMMAND_PATTERN = re.compile(r" {0,3}/swoosh(?![^\s:,])[\s:,]*(?P<verb>[^\s:,.!]*)[:,.!]*", re.IGNORECASE)
_NEAR_COMMAND_PATTERN = re.compile(r"\W*(?P<name>\w{4,8})\W+(?P<verb>\w+)")
_MENTION_PATTERN = re.compile(r"(?<![\w/.~-])/swoosh(?![\w/-])", re.IGNORECASE)


class CommandVerb(StrEnum):
    """Lists the words that may follow ``/swoosh``."""

    ACCEPT = auto()
    CHANGE = auto()
    ANSWER = auto()
    RETRY = auto()
    STOP = auto()
    UNMET = auto()


@dataclass(frozen=True, slots=True)
class IssueCommand:
    """Holds a command, and the rest of its comment."""

    verb: CommandVerb
    text: str


@dataclass(frozen=True, slots=True)
class MalformedCommand:
    """Says why a comment that looks like a command is none."""

    why: str


def parse_issue_command(comment: str) -> IssueCommand | MalformedCommand | None:
    """Return the command in the text of a comment, or None if that is plain text."""
    visible = _HTML_COMMENT_PATTERN.sub("", comment.replace("\r\n", "\n"))
    own = remove_sign_off(_LEADING_QUOTATIONS_PATTERN.sub("", visible, count=1))
    verbs = [each.value for each in CommandVerb]
    if found := _COMMAND_PATTERN.match(own):
        if (verb := found["verb"].lower()) in verbs:
            return IssueCommand(CommandVerb(verb), own[found.end() :].strip())
        meant = " or ".join(f"`/swoosh {each}`" for each in get_close_matches(verb, verbs, 1) or verbs)
        return MalformedCommand(f"There is no such command. Did you mean {meant}?")
    unquoted = _QUOTATION_PATTERN.sub("", visible).strip()
    near = _NEAR_COMMAND_PATTERN.match(unquoted.lower())
    is_sentence_with_mention = unquoted.startswith("@") and len(unquoted.split()) > 2
    is_mistyped = near and near["verb"] in verbs and get_close_matches(near["name"], ["swoosh"], cutoff=0.8)
    if (is_mistyped and not is_sentence_with_mention) or _MENTION_PATTERN.search(unquoted or visible):
        return MalformedCommand("A command must begin the comment with `/swoosh`, outside any quotation, list or code.")
    return None


def is_acceptance(comment: str) -> bool:
    """Return whether the text of a comment has the command that accepts a plan."""
    command = parse_issue_command(comment)
    return isinstance(command, IssueCommand) and command.verb is CommandVerb.ACCEPT
