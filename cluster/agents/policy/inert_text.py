"""Makes text from agents and strangers safe to write at a forge.

A forge acts on what it reads: ``Fixes #12`` closes an issue, ``@ada`` notifies a person, and at GitLab a line such as
``/merge`` is a command. It does so with the rights of SWOOSH's token. A zero-width space inside such a word keeps the
forge from recognizing it, and people read the text as it was written.

Code must stay fit to be copied, so it gets none against mentions, HTML or pictures, which no forge acts on there.
Closing keywords are disabled in code too, because GitLab and commit messages know no code.
"""

import re

from cluster.common.text import to_one_line

ZERO_WIDTH_SPACE = "\N{ZERO WIDTH SPACE}"
_CLOSING_KEYWORD_TAIL_PATTERN = r"(?:los|ix|esolv|mplement|eopen)(?:e?[sd]?|ing)"
_ISSUE_REFERENCE_PATTERN = r"[^\s#!]{0,200}?(?:[#!]\W{0,3}\d|://|[a-z]-\d|issue:\d|/(?:issues|work_items|pulls?)/\d)"
_TRIGGERS_EVERYWHERE = (
    # The first letter of a keyword that closes or reopens the issue after it, whatever markup is between them.
    rf"(?<![a-z0-9])[cfri](?={_CLOSING_KEYWORD_TAIL_PATTERN}(?![a-z0-9])\W{{0,40}}?(?:issues?\W{{1,40}}?)?{_ISSUE_REFERENCE_PATTERN})",
    r"^[^\S\n]*(?=/[a-z][\w-]*+(?![/.]\w))",  # a quick action of GitLab or a command for SWOOSH, but no path
    r"<(?=!--\s*swoosh)",  # SWOOSH's marker
    r"\[(?=(?:skip|no)[ _-](?:ci|actions)\]|(?:ci|actions)[ _-]skip\])",  # a commit for which no CI runs
)
_TRIGGERS_OUTSIDE_CODE = (
    r"(?<![a-z0-9])@(?=\S)",  # a mention, but no mail address
    r"<(?=!--)",  # a hidden comment
    r"&(?=#\w+;|(?:commat|num|sol|excl);)",  # another spelling of the characters above
)
_HTML_OR_IMAGE = r"<(?=[A-Za-z/?!])|!(?=\[)"
"""This matches the start of HTML, which can hide the following text, or of an image, whose address the reader's
browser would fetch.
"""
_FLAGS = re.IGNORECASE | re.MULTILINE
_CODE_TRIGGER_PATTERN = re.compile("|".join(_TRIGGERS_EVERYWHERE), _FLAGS)
_PLAIN_TRIGGER_PATTERN = re.compile("|".join((*_TRIGGERS_EVERYWHERE, *_TRIGGERS_OUTSIDE_CODE)), _FLAGS)
_MARKDOWN_TRIGGER_PATTERN = re.compile(f"{_PLAIN_TRIGGER_PATTERN.pattern}|{_HTML_OR_IMAGE}", _FLAGS)


def sanitize_for_forge(text: str) -> str:
    """Remove secrets and control characters from ``text``, and disable the keywords, mentions and commands that a forge
    or SWOOSH would act on.

    The result suits commit messages. Call this function last, on whole lines, because cutting or joining the result
    can form a new keyword or command. Calling it twice does no harm.
    """
    return _disable_outside_code(_redact(text), _PLAIN_TRIGGER_PATTERN)


def sanitize_title(text: str) -> str:
    """Do what ``sanitize_for_forge`` does for a title, in which some forges know no code."""
    return _disable(_redact(text), _PLAIN_TRIGGER_PATTERN)


def sanitize_forge_markdown(text: str) -> str:
    """Make a piece of Markdown safe to post at a forge, whatever stands around it.

    Apply ``sanitize_title``, and make HTML and images show as plain text. Keep emphasis, code and links.
    """
    return _disable(_redact(text), _MARKDOWN_TRIGGER_PATTERN)


def sanitize_markdown_blocks(text: str) -> str:
    """Do what ``sanitize_forge_markdown`` does for whole paragraphs, whose code can therefore be recognized."""
    return _disable_outside_code(_redact(text).strip(), _MARKDOWN_TRIGGER_PATTERN)


def escape_as_one_line(text: str) -> str:
    """Make an untrusted text safe within one line of a comment."""
    return sanitize_forge_markdown(to_one_line(text))


def undo_escapes(text: str) -> str:
    """Return a text that this module has made safe as it was written, so that it can be shown or made safe anew."""
    return text.replace(ZERO_WIDTH_SPACE, "")


def _redact(text: str) -> str:
    from cluster.agents.policy.scrubbing import SecretScrubber

    return SecretScrubber().redact_secrets(undo_escapes(text))


def _disable(text: str, triggers: re.Pattern[str]) -> str:
    return triggers.sub(rf"\g<0>{ZERO_WIDTH_SPACE}", text)


def _disable_outside_code(text: str, triggers: re.Pattern[str]) -> str:
    if not ("`" in text or "~~~" in text) or not triggers.search(text):
        return _disable(text, triggers)
    from cluster.agents.policy.markdown_code import find_certain_code  # most processes never need its parser

    code = {position for each in find_certain_code(text) for position in each}

    def disable(trigger: re.Match[str]) -> str:
        is_harmless = trigger.start() in code and not _CODE_TRIGGER_PATTERN.match(text, trigger.start())
        return trigger[0] if is_harmless else trigger[0] + ZERO_WIDTH_SPACE

    return triggers.sub(disable, text)


def format_safe_block_quote(text: str) -> str:
    """Format untrusted Markdown as a block quote that is safe to post at a forge.

    A list or code block that ``text`` leaves open ends with the quote.
    """
    return "\n".join(f"> {line}".rstrip() for line in sanitize_markdown_blocks(text).split("\n"))


def format_safe_code_block(text: str) -> str:
    """Format a program's output as a sanitized code block that its content cannot close."""
    fence = "`" * max([3, *(len(run) + 1 for run in re.findall("`+", text))])
    code = _disable(_redact(text), _CODE_TRIGGER_PATTERN).strip("\n")
    return f"{fence}\n{code}\n{fence}"
