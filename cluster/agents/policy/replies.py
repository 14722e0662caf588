"""Reads the lines with which an agent says how its attempt ended, or what it thinks of a submission.

    GIVING UP: reason     it cannot do the task, and may add `NEEDS: task-1, task-2`
    QUESTION: text        it needs an answer from a person
    COMPLETE              the earlier work needs no further change
    APPROVE               a reviewer accepts the submission
    REJECT: reason        a reviewer does not

Agents decorate these lines, and they quote code and lists that have the same words. So a line counts only if it is
neither quoted nor listed, and a reply that has any trace of a rejection never approves.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

_FENCED = re.compile(r"^ {0,3}(`{3,}|~{3,})[^`\n]*\n(?:.*\n)*? {0,3}\1[`~]*[ \t]*$", re.MULTILINE)
_INLINE_CODE = re.compile(r"`[^`\n]*`")
_EMPHASIS = r"(?:#+ )?(?:[^\x00-\x7f\w]+ ?)?[*_]*"
"""What may stand before the word: a heading mark, an emoji, bold or italics. No indentation, bullet or quote mark."""
_LABEL = r"(?:(?:\w+ ){0,2}(?i:verdict|decision|conclusion|recommendation|answer)(?: is)?[^\w\n]+)?"
_NO_TABLE = r"\b(?!\t|  +\S)"

_GIVING_UP = re.compile(rf"^[^\w\n]*{_LABEL}GIVING UP{_NO_TABLE}\W*", re.MULTILINE)
_QUESTION = re.compile(rf"^{_EMPHASIS}`?QUESTION[*_`]*(?::|$)[*_`\s]*", re.MULTILINE)
_COMPLETE = re.compile(rf"^{_EMPHASIS}`?COMPLETE[*_`.! \t]*$", re.MULTILINE)
_NEEDS = re.compile(r"^[^\w\n]*NEEDS[*_`]*:(.*)$", re.MULTILINE)

_REJECT = re.compile(rf"^{_EMPHASIS}(?:`(?=REJECT:))?{_LABEL}REJECT(?:ED)?{_NO_TABLE}\W*", re.MULTILINE)
_APPROVE = re.compile(
    rf"^{_EMPHASIS}(?:`(?=APPROVE`$))?{_LABEL}APPROVED?[*_`]*"
    r"(?:[ \t]*$|(?:[.!:]|[ \t]+[-–—(])(?![^\w\n]*(?i:no|not|never|false|if|only|once|after|when|unless|but)\b))",
    re.MULTILINE,
)
_DOUBT = re.compile(
    rf"\bREJECT{_NO_TABLE}|\bREJECTED:|^[^\w\n]*{_LABEL}(?i:reject(?:ed)?)[*_]*[ \t]*(?::|$)(?<!REJECTED)", re.MULTILINE
)
"""A rejection that is not in the agreed form: inside a sentence, in a list, or in lower case."""
_CONSTANT = re.compile(r"[A-Z][A-Z_]+")
_VERDICT_WORDS = re.compile(rf"\b(?:APPROVE|REJECT)(?:E?D)?{_NO_TABLE}|\b(?i:verdict)\b(?=.*\s*\Z)")


@dataclass(frozen=True, slots=True)
class GivingUp:
    """The agent cannot do the task. ``needs`` are the words that it gave as ids of tasks that must come first."""

    reason: str
    needs: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Question:
    """The agent needs an answer from a person."""

    text: str


@dataclass(frozen=True, slots=True)
class Complete:
    """The agent says that the earlier work is complete."""


@dataclass(frozen=True, slots=True)
class Approval:
    """A reviewer accepts a submission."""


@dataclass(frozen=True, slots=True)
class Rejection:
    """A reviewer does not accept a submission."""

    reason: str


def signal_in(reply: str) -> GivingUp | Question | Complete | None:
    """What the agent says about its attempt. All that follows the words is the reason or the question.

    If it both gives up and asks, the later line counts. Either of them outweighs ``COMPLETE``.
    """
    prose = _without_code_blocks(reply)
    found = [*_GIVING_UP.finditer(prose), *_QUESTION.finditer(prose)]
    if not found:
        return Complete() if _COMPLETE.search(prose) else None
    last = max(found, key=re.Match.start)
    if last.re is _QUESTION:
        return Question(reply[last.end() :].strip())
    needs = (name for line in _NEEDS.findall(prose) for name in re.findall(r"[a-z0-9][a-z0-9-]*", line))
    return GivingUp(_NEEDS.sub("", reply[last.end() :]).strip(), tuple(dict.fromkeys(needs)))


def verdict_in(reply: str) -> Approval | Rejection | None:
    """A reviewer's verdict, if the reply has one beyond doubt."""
    prose = _without_code_blocks(reply)
    rejections = [each for each in _REJECT.finditer(prose) if not _is_list_item(prose, each)]
    if rejections:
        has_changed_its_mind = prose.split("\n")[-1].strip("*_` .") == "APPROVE"
        return None if has_changed_its_mind else Rejection(reply[rejections[-1].end() :].strip())
    approves = any(not _is_list_item(prose, each) for each in _APPROVE.finditer(prose))
    return Approval() if approves and not _DOUBT.search(_INLINE_CODE.sub("", prose)) else None


def sounds_like_a_verdict(reply: str) -> bool:
    """Whether the output comes from something that judges in words, unlike a test suite."""
    return bool(_VERDICT_WORDS.search(reply))


def _without_code_blocks(reply: str) -> str:
    """The reply with its code blocks blanked out. All other text keeps its position."""
    return _FENCED.sub(lambda block: "|" * len(block[0]), reply).rstrip()


def _is_list_item(prose: str, found: re.Match[str]) -> bool:
    """Whether the match is one of several constants, each on a line of its own, such as PENDING and APPROVED."""
    lines, number = prose.split("\n"), prose.count("\n", 0, found.start())
    neighbours = [each for each in lines[max(number - 1, 0) : number + 2] if _CONSTANT.fullmatch(each)]
    return lines[number] in ("APPROVED", "REJECTED") and len(set(neighbours)) > 1
