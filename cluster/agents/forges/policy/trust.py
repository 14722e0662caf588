"""Decides which text from a forge an agent gets, and whether it is trusted.

An agent gets what a collaborator has seen and passed on, and nothing else. A *collaborator* has write access to the
repository. Issues, comments, reviews and webhooks all go through ``decide_agent_text``. Its callers only gather the
evidence.
"""

import re
from collections.abc import Collection, Sequence, Set
from dataclasses import dataclass, replace
from textwrap import indent

from cluster.agents.forges.policy import quotations
from cluster.agents.forges.policy.material import (
    Omission,
    OmissionCause,
    Part,
    PartKind,
    TextTrust,
    label_outside_text,
    list_gaps,
    remove_gap_notes,
)
from cluster.agents.forges.policy.quotations import QuotableText

__all__ = ["Endorsement", "TextOrigin", "TextTrust", "decide_agent_text", "remove_outside_quotations"]

_WITHHELD_QUOTATION = "[A quotation of an outsider's text is left out here. It comes with the issue's discussion.]"


@dataclass(frozen=True, slots=True)
class Endorsement:
    """Says that the account ``by`` has passed a text on, as with a label or a reply."""

    by: str
    is_text_unchanged: bool


@dataclass(frozen=True, slots=True)
class TextOrigin:
    """Says what a text is, and when it was written. Its author may have quoted one of the ``others``."""

    kind: PartKind = PartKind.ISSUE
    name: str = "the issue's text"
    at_ms: int = 0
    others: Sequence[QuotableText] = ()


def decide_agent_text(
    text: str,
    authors: Set[str],
    collaborators: Set[str],
    endorsements: Collection[Endorsement] = (),
    *,
    title: str = "",
    origin: TextOrigin | None = None,
) -> Part:
    """Decide about a Markdown ``text`` and its plain ``title``, which the ``authors`` have written or edited.

    A text without known authors is an outsider's.
    """
    origin = origin or TextOrigin()
    author = min(authors - collaborators or authors, default="somebody")
    if authors and authors <= collaborators:
        part = Part(origin.kind, origin.name, author, TextTrust.COLLABORATORS, text, title)
        return _separate_quotations(part, origin) if quotations.may_have_quotation(text) else part
    from cluster.agents.forges.policy import visible_text  # most processes never need its parser

    visible = visible_text.extract_visible_text(text)
    visible_title = visible_text.keep_visible_characters(title)
    by_collaborators = [each for each in endorsements if each.by in collaborators]
    if text.strip() and not (remove_gap_notes(visible.text) or visible.is_over_budget):
        trust = TextTrust.ONLY_HIDDEN
    elif not by_collaborators:
        trust = TextTrust.NOT_PASSED_ON
    elif any(each.is_text_unchanged for each in by_collaborators):
        trust = TextTrust.PASSED_ON
    else:
        trust = TextTrust.EDITED_AFTERWARDS
    has_hidden_text = visible.has_hidden_text or visible_title != title
    omissions = _list_omissions(origin.name, visible.text, has_hidden_text=has_hidden_text)
    return Part(origin.kind, origin.name, author, trust, visible.text, visible_title, omissions)


def remove_outside_quotations(part: Part) -> str:
    """Return a collaborator's text for an agent that may already be running with all its permissions."""
    text = part.text
    for each in part.quotations:
        text = text.replace(_format_outside_quotation(each), _WITHHELD_QUOTATION)
    return text


def _list_omissions(name: str, visible: str, *, has_hidden_text: bool) -> tuple[Omission, ...]:
    hidden = [Omission(name, OmissionCause.HIDDEN_TEXT)] if has_hidden_text else []
    return (*hidden, *list_gaps(name, visible))


def _separate_quotations(part: Part, origin: TextOrigin) -> Part:
    """Remove the hidden text of each quotation in a collaborator's text, and make a part of each outsider's."""
    from cluster.agents.forges.policy import visible_text  # most processes never need its parser

    name = f"a quotation in {part.name}"
    texts = []
    omissions = list[Omission]()
    outside = []
    for source, quoted in quotations.split_into_passages(part.text):
        if quoted is None:
            texts.append(source)
            continue
        visible = visible_text.extract_visible_text(quoted)
        left_out = _list_omissions(name, visible.text, has_hidden_text=visible.has_hidden_text)
        if author := quotations.find_outside_author(visible.text, origin.at_ms, origin.others):
            outside.append(Part(PartKind.QUOTATION, name, author, TextTrust.PASSED_ON, visible.text, "", left_out))
            texts.append(_format_outside_quotation(outside[-1]))
        elif left_out or not _list_words(quoted) <= _list_words(visible.text):
            omissions += left_out
            texts.append(_quote(visible.text))
        else:
            texts.append(source)
    text = "\n".join(texts)
    is_unchanged = text == re.sub("\r\n?", "\n", part.text)
    return part if is_unchanged else replace(part, text=text, omissions=tuple(omissions), quotations=tuple(outside))


def _format_outside_quotation(quotation: Part) -> str:
    return f"{label_outside_text(quotation.author)}\n{_quote(quotation.text)}"


def _quote(text: str) -> str:
    return indent(text, "> ", lambda _: True)


def _list_words(text: str) -> set[str]:
    return set(re.findall(r"[^\W_]+", text))
