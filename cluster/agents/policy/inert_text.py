"""Makes text from agents and strangers safe to write at a forge.

A forge acts on what it reads: ``Fixes #12`` closes an issue, ``@ada`` notifies a person, and at GitLab a line such as
``/merge`` is a command. It does so with the rights of SWOOSH's token. A zero-width space inside such a word keeps the
forge from recognizing it, and people read the text as it was written.
"""

from __future__ import annotations

import re

ZERO_WIDTH_SPACE = "\N{ZERO WIDTH SPACE}"
_CLOSING_KEYWORD_TAIL_PATTERN = r"(?:los|ix|esolv|mplement|eopen)(?:e?[sd]?|ing)"
_ISSUE_REFERENCE_PATTERN = r"[^\s#!]{0,200}?(?:[#!]\W{0,3}\d|://|[a-z]-\d|issue:\d|/(?:issues|work_items|pulls?)/\d)"
_FORGE_TRIGGER_PATTERN = re.compile(
    "|".join(
        (
            # The first letter of a keyword that closes or reopens the issue after it, whatever markup is between them.
            rf"(?<![a-z0-9])[cfri](?={_CLOSING_KEYWORD_TAIL_PATTERN}(?![a-z0-9])\W{{0,40}}?(?:issues?\W{{1,40}}?)?{_ISSUE_REFERENCE_PATTERN})",
            r"(?<![a-z0-9])@(?=\S)",  # a mention, but no mail address
            r"^[^\S\n]*(?=/[a-z])",  # a quick action of GitLab, or a command for SWOOSH
            r"<(?=!--)",  # a hidden comment, such as SWOOSH's marker
            r"&(?=#\w+;|(?:commat|num|sol|excl);)",  # another spelling of the characters above
            r"\[(?=(?:skip|no)[ _-](?:ci|actions)\]|(?:ci|actions)[ _-]skip\])",  # a commit for which no CI runs
        )
    ),
    re.IGNORECASE | re.MULTILINE,
)
_HTML_OR_IMAGE_PATTERN = re.compile(r"<(?=[A-Za-z/?!])|!(?=\[)")
"""This matches the start of HTML, which can hide the following text, or of an image, whose address the reader's
browser would fetch.
"""


def sanitize_for_forge(text: str) -> str:
    """Remove secrets and control characters from ``text``, and disable the keywords, mentions and commands that a forge
    or SWOOSH would act on.

    The result suits titles and commit messages. Call this function last, on whole lines, because cutting or joining the
    result can form a new keyword or command. Calling it twice does no harm.
    """
    from cluster.agents.policy.scrubbing import SecretScrubber

    return _FORGE_TRIGGER_PATTERN.sub(
        rf"\g<0>{ZERO_WIDTH_SPACE}", SecretScrubber().redact_secrets(text.replace(ZERO_WIDTH_SPACE, ""))
    )


def sanitize_forge_markdown(text: str) -> str:
    """Make the Markdown of a comment or a description safe to post at a forge.

    Apply ``sanitize_for_forge``, and make HTML and images show as plain text. Keep emphasis, code and links.
    """
    return _HTML_OR_IMAGE_PATTERN.sub(rf"\g<0>{ZERO_WIDTH_SPACE}", sanitize_for_forge(text))


def format_safe_block_quote(text: str) -> str:
    """Format untrusted Markdown as a block quote that is safe to post at a forge.

    A list or code block that ``text`` leaves open ends with the quote.
    """
    return "\n".join(f"> {line}".rstrip() for line in sanitize_forge_markdown(text).strip().split("\n"))


def format_safe_code_block(text: str) -> str:
    """Format a program's output as a sanitized code block that its content cannot close."""
    fence = "`" * max([3, *(len(run) + 1 for run in re.findall("`+", text))])
    return f"{fence}\n{sanitize_for_forge(text).strip(chr(10))}\n{fence}"
