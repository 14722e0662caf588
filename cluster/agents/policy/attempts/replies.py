"""Reads the lines with which an agent says how its attempt ended, or what it thinks of a submission.

    GIVING UP: reason     it cannot do the task, and may add `NEEDS: task-1, task-2`
    QUESTION: text        it needs an answer from a person
    COMPLETE              the earlier work, or that of the tasks before this one, needs no further change
    SUBJECT: text         the subject of the commit that SWOOSH makes of its work
    UNVERIFIED: text      something that it could not verify
    APPROVE               a reviewer accepts the submission
    REJECT: reason        a reviewer does not

Agents decorate these lines, and they quote code and lists that have the same words. So a line counts only if it is
neither quoted nor listed, and a reply that has any trace of a rejection never approves. Giving up is also
heard in a last line that is quoted or listed, because missing it would submit unfinished work.

A reply may be hundreds of kilobytes of anything, and is read in the event loop. So no pattern may take quadratic time.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from cluster.agents.policy.text import as_shown, clean

SUBJECT_CHARS_MAX = 200
_FENCE = re.compile(r" {0,3}(`{3,}+|~{3,}+)([^`]*+)")
_FENCED_ENDING = re.compile(r"^```\w*+\n((?:GIVING UP|QUESTION):[^`]*+)```\s*+\Z", re.MULTILINE)
_INLINE_CODE = re.compile(r"`[^`\n]+`")
SUMMARY_CHARS_MAX = 3_000
_PARAGRAPH = "¶"
"""Stands for an empty line while the text is cleaned, which would remove that."""
UNCHANGED = "unchanged:"
"""Begins the evidence of a task for which nothing was left to do. The commit that its agent has examined follows."""
_EMPHASIS = r"(?:#++ )?(?:[^\x00-\xff\u2000-\u21ff\u2500-\u25ff\w]++ ?)?[*_]*+"
"""What may stand before the word: a heading mark, an emoji, bold or italics. No indentation, bullet or quote mark."""
_VERDICT_IS = r"(?i:verdict|decision|conclusion|recommendation|answer)(?: is)?[^\w\n]+"
_LABEL = rf"(?:(?:\w++ ){{0,2}}{_VERDICT_IS})?"
_NO_TABLE = r"\b(?!\t|  +\S)"
_UP_TO_REASON = r"[^\w|]*"
"""A reason may begin with a code block, which is blanked out with this bar while the patterns are matched."""
_NOT_NONE = r"(?![*_`: ]*+(?i:none|n/a)[*_`. ]*+$)"
"""Some agents fill in every line that the prompt names, as in `QUESTION: none`."""
_QUOTED = r"(?:(?:[>*-] |\+|    |\t)(?=.*+\n(?!\W{0,8}NEEDS))|[\"'`“]GIVING UP[\"'`”] \w)"
"""A quoted, listed or indented line that more text follows, or a sentence about the words."""

_GIVING_UP = re.compile(rf"^(?!{_QUOTED})[^\w\n]*+{_LABEL}GIVING UP{_NO_TABLE}{_NOT_NONE}{_UP_TO_REASON}", re.MULTILINE)
_QUESTION = re.compile(rf"^{_EMPHASIS}`?QUESTION{_NOT_NONE}[*_`]*+(?::|$)[*_`\s]*", re.MULTILINE)
_COMPLETE = re.compile(rf"^{_EMPHASIS}`?COMPLETE[*_`.! \t]*$", re.MULTILINE)
_SUBJECT = re.compile(rf"^{_EMPHASIS}`?SUBJECT{_NOT_NONE}[*_`]*+:(.*)$", re.MULTILINE)
_UNVERIFIED = re.compile(rf"^(?:[*-] )?{_EMPHASIS}`?UNVERIFIED{_NOT_NONE}[*_`]*+:(.*+(?:\n[*-] .*+)*+)", re.MULTILINE)
_NEEDS = re.compile(r"^[^\w\n]*NEEDS[*_`]*:(.*)$", re.MULTILINE)

_REJECT = re.compile(rf"^{_EMPHASIS}(?:`(?=REJECT:))?{_LABEL}REJECT(?:ED)?{_NO_TABLE}{_UP_TO_REASON}", re.MULTILINE)
_APPROVE = re.compile(
    r"^(?:#++ )?(?:[✅✔✓☑👍🟢🎉]\ufe0f? ?)?[*_]*+(?:`(?=APPROVE`$))?"
    rf"(?:(?i:(?:my|our|the|final|overall|review) ){{0,2}}{_VERDICT_IS})?APPROVED?[*_`]*+"
    r"(?:[ \t]*$|(?:[.!:]|[ \t]+[-–—(])"
    r"(?![^\w\n]*(?i:no|not|n/a|cannot|never|false|if|only|once|after|when|unless|but)\b))",
    re.MULTILINE,
)
_DOUBT = re.compile(
    rf"\bREJECT{_NO_TABLE}|\bREJECTED:|^[^\w\n]*{_LABEL}(?i:reject(?:ed)?)[*_]*[ \t]*(?::|$)(?<!REJECTED)"
    r"|\bNOT APPROVE|\b(?i:I (?:(?:do |will |can ?)not|(?:do|wo|ca)n['’]t) approve|I (?:must |have to )?reject)\b",
    re.MULTILINE,
)
"""A rejection that is not in the agreed form: inside a sentence, in a list, or in lower case."""
_UNCLEAR = re.compile(r"(?i)\breject|^ {0,3}(?:```|~~~)", re.MULTILINE)
"""The word "reject" in any sense, or a code block without an end. Then only a last line APPROVE approves."""
_CONSTANT = re.compile(r"[A-Z][A-Z_]+")
_VERDICT_WORDS = re.compile(rf"\b(?:APPROVE|REJECT)(?:E?D)?{_NO_TABLE}")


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
    reply = _FENCED_ENDING.sub(r"\1", as_shown(reply))
    prose = _without_code_blocks(reply)
    found = [*_GIVING_UP.finditer(prose), *_QUESTION.finditer(prose)]
    if not found:
        return Complete() if _COMPLETE.search(prose) else None
    last = max(found, key=re.Match.start)
    if last.re is _QUESTION:
        return Question(reply[last.end() :].strip())
    needs = (name for line in _NEEDS.findall(prose) for name in re.findall(r"[a-z0-9][a-z0-9-]*", line))
    return GivingUp(_NEEDS.sub("", reply[last.end() :]).strip(), tuple(dict.fromkeys(needs)))


def subject_in(reply: str) -> str | None:
    """The commit subject that an agent proposes. Most agents may not run git, and a hook may refuse a task's title."""
    subjects = [line.strip("*` \t") for line in _SUBJECT.findall(_without_code_blocks(as_shown(reply)))]
    return subjects[-1][:SUBJECT_CHARS_MAX] if subjects and subjects[-1] else None


def unverified_in(reply: str) -> list[str]:
    """What an agent says that it could not verify: on the line itself, or in a list below it."""
    lines = "\n".join(_UNVERIFIED.findall(_without_code_blocks(as_shown(reply)))).split("\n")
    said = (line.strip("*- \t").removeprefix("UNVERIFIED: ") for line in lines)
    return [each for each in said if each.lower().rstrip(".") not in ("", "nothing")]


def summary_in(reply: str) -> str:
    """An agent's last message for a pull request: cleaned, with its paragraphs, and without the lines for SWOOSH.

    Of a program that prints all that it does, only the last paragraphs fit.
    """
    prose = _COMPLETE.sub("", _SUBJECT.sub("", clean(re.sub(r"\n\s*\n", f"\n{_PARAGRAPH}\n", as_shown(reply)))))
    text = "\n".join("" if line == _PARAGRAPH else line for line in prose.split("\n")).strip()
    end = text[-SUMMARY_CHARS_MAX:]
    return end if end == text else (end.partition("\n\n")[2] or end.partition("\n")[2] or end).strip()


def verdict_in(reply: str) -> Approval | Rejection | None:
    """A reviewer's verdict, if the reply has one beyond doubt."""
    reply = as_shown(reply)
    prose = _without_code_blocks(reply)
    sentences = _without_lists_of_constants(prose)
    ends_as_agreed = _last_line(prose).strip("*_` .") == "APPROVE"
    if rejections := list(_REJECT.finditer(sentences)):
        return None if ends_as_agreed else Rejection(reply[rejections[-1].end() :].strip())
    words = _INLINE_CODE.sub("", prose)
    if _DOUBT.search(words) or (_UNCLEAR.search(words) and not ends_as_agreed):
        return None
    return Approval() if _APPROVE.search(sentences) else None


def sounds_like_a_verdict(reply: str) -> bool:
    """Whether the output comes from something that judges in words, unlike a test suite."""
    reply = as_shown(reply)
    return bool(_VERDICT_WORDS.search(reply) or re.search(r"(?i)\bverdict\b", _last_line(reply)))


def _last_line(text: str) -> str:
    return text.rstrip().rpartition("\n")[2]


def _without_code_blocks(reply: str) -> str:
    """The reply with its code blocks blanked out. All other text keeps its position."""
    lines, start, opening = reply.split("\n"), 0, None
    for number, line in enumerate(lines):
        if not (fence := _FENCE.fullmatch(line)):
            continue
        if opening is None:
            start, opening = number, fence[1]
        elif fence[1].startswith(opening) and not fence[2].strip():
            lines[start : number + 1], opening = map(_blanked, lines[start : number + 1]), None
    return "\n".join(lines).rstrip()


def _without_lists_of_constants(prose: str) -> str:
    """Blank out APPROVED and REJECTED where they stand among other constants, such as PENDING, each on its own line."""
    lines = prose.split("\n")

    def is_listed(number: int) -> bool:
        return len(set(filter(_CONSTANT.fullmatch, lines[max(number - 1, 0) : number + 2]))) > 1

    return "\n".join(
        _blanked(line) if line in ("APPROVED", "REJECTED") and is_listed(number) else line
        for number, line in enumerate(lines)
    )


def _blanked(line: str) -> str:
    return "|" * len(line)
