"""Makes text from agents and strangers safe to write at a forge.

A forge acts on what it reads: ``Fixes #12`` closes an issue, ``@ada`` notifies a person, and at GitLab a line such as
``/merge`` is a command. It does so with the rights of SWOOSH's token. A zero-width space inside such a word keeps the
forge from recognizing it, and people read the text as it was written.
"""

from __future__ import annotations

import re

from cluster.agents.policy.scrubbing import Scrubber

BREAK = "\N{ZERO WIDTH SPACE}"
_KEYWORD_REST = r"(?:los|ix|esolv|mplement|eopen)(?:e?[sd]?|ing)"
_REFERENCE = r"[^\s#!]{0,200}?(?:[#!]\W{0,3}\d|://|[a-z]-\d|issue:\d|/(?:issues|work_items|pulls?)/\d)"
_ACTIVE = re.compile(
    "|".join(
        (
            # The first letter of a keyword that closes or reopens the issue after it, whatever markup is between them.
            rf"(?<![a-z0-9])[cfri](?={_KEYWORD_REST}(?![a-z0-9])\W{{0,40}}?(?:issues?\W{{1,40}}?)?{_REFERENCE})",
            r"(?<![a-z0-9])@(?=\S)",  # a mention, but no mail address
            r"^[^\S\n]*(?=/[a-z])",  # a quick action of GitLab, or a command for SWOOSH
            r"<(?=!--)",  # a hidden comment, such as SWOOSH's marker
            r"&(?=#\w+;|(?:commat|num|sol|excl);)",  # another spelling of the characters above
            r"\[(?=(?:skip|no)[ _-](?:ci|actions)\]|(?:ci|actions)[ _-]skip\])",  # a commit for which no CI runs
        )
    ),
    re.IGNORECASE | re.MULTILINE,
)
_EMBEDS = re.compile(r"<(?=[A-Za-z/?!])|!(?=\[)")
"""The start of HTML, which can hide what follows, or of an image, whose address the reader's browser would fetch."""


def inert(text: str) -> str:
    """The text without secrets and control characters, and without anything that a forge or SWOOSH would act on.

    It suits titles and commit messages. Call it last, on whole lines: cutting or joining the result can form a new
    keyword or command. Calling it twice does no harm.
    """
    return _ACTIVE.sub(rf"\g<0>{BREAK}", Scrubber().scrub(text.replace(BREAK, "")))


def inert_markdown(text: str) -> str:
    """As ``inert``, for a comment or a description. Emphasis, code and links stay; HTML and images show as text."""
    return _EMBEDS.sub(rf"\g<0>{BREAK}", inert(text))


def block_quote(text: str) -> str:
    """Markdown from somebody else as an inert quotation. A list or code block that it leaves open ends with it."""
    return "\n".join(f"> {line}".rstrip() for line in inert_markdown(text).strip().split("\n"))


def code_block(text: str) -> str:
    """The output of a program as an inert block of code, which nothing in it can end."""
    fence = "`" * max([3, *(len(run) + 1 for run in re.findall("`+", text))])
    return f"{fence}\n{inert(text).strip(chr(10))}\n{fence}"
