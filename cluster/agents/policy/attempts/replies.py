"""Reads the lines with which an agent says how its attempt ended, or what it thinks of a submission.

    GIVING UP: reason     it cannot do the task, and may add `NEEDS: task-1, task-2`
    QUESTION: text        it needs an answer from a person
    COMPLETE              the earlier work, or that of the tasks before this one, needs no further change
    SUBJECT: text         the subject of the commit that SWOOSH makes of its work, and the title of its pull request
    UNVERIFIED: text      something that it could not verify
    FURTHER WORK: text    something that the project needs, and that no task covers
    REPLY id: text        a reply to a remark at its pull request
    DESCRIPTION: text     a new description for its pull request
    PUSH AGAIN            its pull request needs a new commit, although no file has changed
    WARNING: text         something that a reviewer wants the user to know, although it approves
    APPROVE               a reviewer accepts the submission
    REJECT: reason        a reviewer does not

Agents decorate these lines, and they quote code and lists that have the same words. So a line counts only if it is
neither quoted nor listed, and a reply that has any trace of a rejection never approves. Giving up is also
heard in a last line that is quoted or listed, because missing it would submit unfinished work.

A reply may be hundreds of kilobytes of anything, and is read in the event loop. So no pattern may take quadratic time.
"""

import re
from dataclasses import dataclass

from cluster.common.text import CHARS, sanitize_text, sanitize_text_beginning, strip_terminal_effects
from swoosh.limits import REPLIES_MAX, SUBJECT_CHARS_MAX

_CODE_FENCE_PATTERN = re.compile(r" {0,3}(`{3,}+|~{3,}+)([^`]*+)")
_FENCED_SIGNAL_PATTERN = re.compile(r"^```\w*+\n((?:GIVING UP|QUESTION):[^`]*+)```\s*+\Z", re.MULTILINE)
_INLINE_CODE_PATTERN = re.compile(r"`[^`\n]+`")
SUMMARY_CHARS_MAX = 3_000
_BLANK_LINE_PLACEHOLDER = "¶"
"""This character stands in for an empty line while an agent's summary is sanitized, because sanitizing removes
empty lines.
"""
UNCHANGED_EVIDENCE_PREFIX = "unchanged:"
"""For a task that needed no change, the submitted ``evidence`` text begins with this prefix.

The rest of the text is the id of the commit that the agent examined.
"""
_KEYWORD_DECORATION_PATTERN = r"(?:#++ )?(?:[^\x00-\xff\u2000-\u21ff\u2500-\u25ff\w]++ ?)?[*_]*+"
"""Matches the decoration that may precede a keyword such as QUESTION in an agent's reply.

A heading mark, an emoji, bold and italics are allowed, but indentation, a bullet and a quote mark are not.
"""
_VERDICT_LABEL_PATTERN = r"(?i:verdict|decision|conclusion|recommendation|answer)(?: is)?[^\w\n]+"
_OPTIONAL_VERDICT_LABEL_PATTERN = rf"(?:(?:\w++ ){{0,2}}{_VERDICT_LABEL_PATTERN})?"
_NOT_A_TABLE_CELL_PATTERN = r"\b(?!\t|  +\S)"
_REASON_SEPARATOR_PATTERN = r"(?:[^\w|\s]*+_*+(?=\s|$)|[^\w|\s`]*+)(?:[ \t]++(?:[-–—:*]++|`)(?=\s|$))*\s*"
"""Matches the punctuation between a keyword such as REJECT and the reason that follows it.

Punctuation that begins the reason is not matched, such as the backtick of inline code or the dashes of an option.
Neither is a vertical bar, because a reason may begin with a code block, and code blocks are masked with bars.
"""
_NOT_FOLLOWED_BY_NONE_PATTERN = r"(?![*_`: ]*+(?i:none|n/a)[*_`. ]*+$)"
"""Prevents a keyword from matching if only "none" or "n/a" follows it.

Some agents fill in every line that the prompt names, as in `QUESTION: none`.
"""
_QUOTED_LINE_PATTERN = r"(?:(?:[>*-] |\+|    |\t)(?=.*+\n(?!\W{0,8}NEEDS))|[\"'`“]GIVING UP[\"'`”] \w)"
"""This matches a quoted, listed or indented line that is followed by more text, or a sentence that merely mentions
GIVING UP.
"""

_GIVING_UP_PATTERN = re.compile(
    rf"^(?!{_QUOTED_LINE_PATTERN})[^\w\n]*+{_OPTIONAL_VERDICT_LABEL_PATTERN}GIVING UP{_NOT_A_TABLE_CELL_PATTERN}"
    rf"{_NOT_FOLLOWED_BY_NONE_PATTERN}{_REASON_SEPARATOR_PATTERN}",
    re.MULTILINE,
)
_QUESTION_PATTERN = re.compile(
    rf"^{_KEYWORD_DECORATION_PATTERN}`?QUESTION{_NOT_FOLLOWED_BY_NONE_PATTERN}[*_`]*+(?=:|$)"
    rf"{_REASON_SEPARATOR_PATTERN}",
    re.MULTILINE,
)
_COMPLETE_PATTERN = re.compile(rf"^{_KEYWORD_DECORATION_PATTERN}`?COMPLETE[*_`.! \t]*$", re.MULTILINE)
_SUBJECT_PATTERN = re.compile(
    rf"^{_KEYWORD_DECORATION_PATTERN}`?SUBJECT{_NOT_FOLLOWED_BY_NONE_PATTERN}[*_`]*+:(.*)$", re.MULTILINE
)
_UNVERIFIED_PATTERN = re.compile(
    rf"^(?:[*-] )?{_KEYWORD_DECORATION_PATTERN}`?UNVERIFIED"
    rf"{_NOT_FOLLOWED_BY_NONE_PATTERN}[*_`]*+:(.*+(?:\n[*-] .*+)*+)",
    re.MULTILINE,
)
_FURTHER_WORK_PATTERN, _WARNING_PATTERN = (
    re.compile(
        rf"(?:^(?:[*-] )?{_KEYWORD_DECORATION_PATTERN}|(?<=[.!] ))`?(?i:{keyword}){_NOT_FOLLOWED_BY_NONE_PATTERN}"
        r"[*_`]*+(?::|$)[*_]*+[ \t]*+(\n?.*+(?:\n(?![^\w\n]*+[A-Z ]{5,}+(?:[*_`:]|$)).++)*)",
        re.MULTILINE,
    )
    for keyword in ("(?:further|follow-up|future) work|follow-ups?", "warnings?")
)
"""Each matches a label or heading, and the paragraph after it, up to the next line that begins with a keyword."""
_PULL_REQUEST_LABEL_PATTERN = re.compile(
    rf"^{_KEYWORD_DECORATION_PATTERN}`?(?:"
    r"(?:REPLY[*_` ]++(?:(?i:to) )?[\[`]*+(?P<remark>[a-z][a-z_]*+-[\w-]++)\]?|(?P<description>DESCRIPTION))"
    r"[*_`]*+(?::|$)(?:[*_`]++(?=\s|$))?"
    r"|(?P<push>PUSH AGAIN)[*_`.! \t]*+$"
    r"|(?=(?P<note>UNVERIFIED|FURTHER WORK)[*_`]*+:)"
    r"|SUBJECT[*_`]*+:.*+|COMPLETE[*_`.! \t]*+$)",
    re.MULTILINE,
)
_NEEDS_PATTERN = re.compile(r"^[^\w\n]*NEEDS[*_`]*:(.*)$", re.MULTILINE)

_REJECT_PATTERN = re.compile(
    rf"^{_KEYWORD_DECORATION_PATTERN}(?:`(?=REJECT:))?{_OPTIONAL_VERDICT_LABEL_PATTERN}REJECT(?:ED)?{_NOT_A_TABLE_CELL_PATTERN}{_REASON_SEPARATOR_PATTERN}",
    re.MULTILINE,
)
_APPROVE_PATTERN = re.compile(
    r"^(?:#++ )?(?:[✅✔✓☑👍🟢🎉]\ufe0f? ?)?[*_]*+(?:`(?=APPROVE`$))?"
    rf"(?:(?i:(?:my|our|the|final|overall|review) ){{0,2}}{_VERDICT_LABEL_PATTERN})?APPROVED?[*_`]*+"
    r"(?:[ \t]*$|(?:[.!:]|[ \t]+[-–—(])"
    r"(?![^\w\n]*(?i:no|not|n/a|cannot|never|false|if|only|once|after|when|unless|but)\b))",
    re.MULTILINE,
)
_INFORMAL_REJECTION_PATTERN = re.compile(
    rf"\bREJECT{_NOT_A_TABLE_CELL_PATTERN}|\bREJECTED:|^[^\w\n]*"
    rf"{_OPTIONAL_VERDICT_LABEL_PATTERN}(?i:reject(?:ed)?)[*_]*[ \t]*(?::|$)(?<!REJECTED)"
    r"|\bNOT APPROVE|\b(?i:I (?:(?:do |will |can ?)not|(?:do|wo|ca)n['’]t) approve|I (?:must |have to )?reject)\b",
    re.MULTILINE,
)
"""This matches a rejection that is not in the agreed form: inside a sentence, in a list, or in lower case."""
_AMBIGUOUS_VERDICT_PATTERN = re.compile(r"(?i)\breject|^ {0,3}(?:```|~~~)", re.MULTILINE)
"""Matches text that makes a reviewer's approval doubtful: the word "reject" in any sense, or an unclosed code block.

A reply with such text counts as an approval only if its last line is APPROVE.
"""
_UPPERCASE_CONSTANT_PATTERN = re.compile(r"[A-Z][A-Z_]+")


@dataclass(frozen=True, slots=True)
class GivingUpSignal:
    """Represents an agent's report that it cannot do its task.

    ``needs`` holds the ids of the tasks that, according to the agent, must be done first.
    """

    reason: str
    needs: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class QuestionSignal:
    """The agent needs an answer from a person."""

    text: str


@dataclass(frozen=True, slots=True)
class CompleteSignal:
    """Represents an agent's report that the existing work on its task needs no further change."""


@dataclass(frozen=True, slots=True)
class ReviewerApproval:
    """A reviewer accepts a submission. ``reason`` is whatever else it has said."""

    reason: str = ""


@dataclass(frozen=True, slots=True)
class ReviewerRejection:
    """A reviewer rejects a submission for the given ``reason``."""

    reason: str


@dataclass(frozen=True, slots=True)
class PullRequestMessage:
    """Holds the parts of an agent's last message about a task that has a pull request.

    Attributes:
        replies: It maps the id of a remark to the agent's reply.
        description: It is the new description, or None if the agent has written none.
        notes: These are the lines of the parts UNVERIFIED and FURTHER WORK, with their labels.
        rest: It is the text without a label.
    """

    replies: dict[str, str]
    description: str | None
    notes: tuple[str, ...]
    rest: str
    asks_for_push: bool


def split_pull_request_message(reply: str) -> PullRequestMessage:
    """Split an agent's last message at its labels, and sanitize the parts. Each part ends at the next label."""
    reply = strip_terminal_effects(reply)
    labels = list(_PULL_REQUEST_LABEL_PATTERN.finditer(_mask_code_blocks(reply)))
    starts = [*(each.start() for each in labels), len(reply)]
    replies = {}
    description = None
    notes = []
    rest = [reply[: starts[0]]]
    for label, end in zip(labels, starts[1:], strict=True):
        text = reply[label.end() : end]
        if label["remark"]:
            replies[label["remark"]] = text
        elif label["description"]:
            description = text
        elif label["note"]:
            notes.append(reply[label.start() : end])
        else:
            rest.append(text)
    description = _sanitize_paragraphs(description or "")
    return PullRequestMessage(
        {remark: _sanitize_paragraphs(text) for remark, text in list(replies.items())[:REPLIES_MAX]},
        None if description.lower().rstrip(".") in ("", "none", "n/a", "unchanged") else description,
        tuple(_sanitize_paragraphs("\n".join(notes)).splitlines()),
        extract_work_summary("\n\n".join(rest)),
        asks_for_push=any(each["push"] for each in labels),
    )


def parse_agent_signal(reply: str) -> GivingUpSignal | QuestionSignal | CompleteSignal | None:
    """Parse the GIVING UP, QUESTION or COMPLETE line with which an agent ends its attempt.

    Return None if ``reply`` has no such line.

    All text after the keyword is the reason or the question. If the agent both gives up and asks a question, the later
    line counts. Both override ``COMPLETE``.
    """
    reply = _FENCED_SIGNAL_PATTERN.sub(r"\1", strip_terminal_effects(reply))
    prose = _mask_code_blocks(reply)
    found = [*_GIVING_UP_PATTERN.finditer(prose), *_QUESTION_PATTERN.finditer(prose)]
    if not found:
        return CompleteSignal() if _COMPLETE_PATTERN.search(prose) else None
    last = max(found, key=re.Match.start)
    if last.re is _QUESTION_PATTERN:
        return QuestionSignal(reply[last.end() :].strip())
    needs = (name for line in _NEEDS_PATTERN.findall(prose) for name in re.findall(r"[a-z0-9][a-z0-9-]*", line))
    return GivingUpSignal(_NEEDS_PATTERN.sub("", reply[last.end() :]).strip(), tuple(dict.fromkeys(needs)))


def parse_commit_subject(reply: str) -> str | None:
    """Return the commit subject that an agent proposes in ``reply``, or None.

    Agents propose a subject because most of them may not run git, and a commit hook may refuse the task's title as a
    subject.
    """
    subjects = [
        line.strip("*` \t") for line in _SUBJECT_PATTERN.findall(_mask_code_blocks(strip_terminal_effects(reply)))
    ]
    return subjects[-1][:SUBJECT_CHARS_MAX] if subjects and subjects[-1] else None


def parse_unverified_items(reply: str) -> list[str]:
    """Return the items that an agent says it could not verify.

    They are on its UNVERIFIED line, or in a list below that line.
    """
    lines = "\n".join(_UNVERIFIED_PATTERN.findall(_mask_code_blocks(strip_terminal_effects(reply)))).split("\n")
    items = (line.strip("*- \t").removeprefix("UNVERIFIED: ") for line in lines)
    return [each for each in items if each.lower().rstrip(".") not in ("", "nothing")]


def parse_further_work(summary: str) -> list[str]:
    """Return the further work that a worker names in its ``summary``."""
    return _parse_labelled_paragraphs(_FURTHER_WORK_PATTERN, summary)


def parse_warnings(reply: str) -> list[str]:
    """Return the warnings in a reviewer's ``reply``."""
    return _parse_labelled_paragraphs(_WARNING_PATTERN, reply)


def _parse_labelled_paragraphs(pattern: re.Pattern[str], text: str) -> list[str]:
    paragraphs = (text[slice(*found.span(1))].strip() for found in pattern.finditer(_mask_code_blocks(text)))
    return [each for each in paragraphs if each.lower().rstrip(".") not in ("", "nothing", "none")]


def extract_approval_reason(reply: str) -> str:
    """Return what a reviewer has said besides APPROVE. Of a long reply, keep the warnings, or else the end."""
    reply = _APPROVE_PATTERN.sub("", strip_terminal_effects(reply))
    if len(reply) > CHARS and (warnings := parse_warnings(reply)):
        return sanitize_text_beginning("\n".join(f"WARNING: {each}" for each in warnings))
    text = extract_work_summary(reply)
    return text if len(text) <= CHARS else f"… {text[2 - CHARS :]}"


def extract_work_summary(reply: str, chars: int = SUMMARY_CHARS_MAX) -> str:
    """Turn an agent's last message into a summary for a pull request.

    Sanitize the message, keep its paragraphs, and remove its COMPLETE and SUBJECT lines. Keep only the last paragraphs
    of a long message, such as the output of a program that prints everything it does.
    """
    text = _COMPLETE_PATTERN.sub("", _SUBJECT_PATTERN.sub("", _sanitize_paragraphs(reply))).strip()
    end = text[-chars:]
    return end if end == text else (end.partition("\n\n")[2] or end.partition("\n")[2] or end).strip()


def _sanitize_paragraphs(text: str) -> str:
    safe = sanitize_text(re.sub(r"\n\s*\n", f"\n{_BLANK_LINE_PLACEHOLDER}\n", strip_terminal_effects(text)))
    return "\n".join("" if line == _BLANK_LINE_PLACEHOLDER else line for line in safe.split("\n")).strip()


def parse_review_verdict(reply: str) -> ReviewerApproval | ReviewerRejection | None:
    """Return the reviewer's verdict, or None if ``reply`` contains no unambiguous verdict."""
    reply = strip_terminal_effects(reply)
    prose = _mask_code_blocks(reply)
    sentences = _mask_listed_constants(prose)
    ends_as_agreed = _get_last_line(prose).strip("*_` .") == "APPROVE"
    if rejections := list(_REJECT_PATTERN.finditer(sentences)):
        return None if ends_as_agreed else ReviewerRejection(reply[rejections[-1].end() :].strip())
    words = _INLINE_CODE_PATTERN.sub("", prose)
    if _INFORMAL_REJECTION_PATTERN.search(words) or (_AMBIGUOUS_VERDICT_PATTERN.search(words) and not ends_as_agreed):
        return None
    return ReviewerApproval() if _APPROVE_PATTERN.search(sentences) else None


def _get_last_line(text: str) -> str:
    return text.rstrip().rpartition("\n")[2]


def _mask_code_blocks(reply: str) -> str:
    """Return the reply with its code blocks masked. All other text keeps its position."""
    lines = reply.split("\n")
    start = 0
    opening = None
    for number, line in enumerate(lines):
        if not (fence := _CODE_FENCE_PATTERN.fullmatch(line)):
            continue
        if opening is None:
            start = number
            opening = fence[1]
        elif fence[1].startswith(opening) and not fence[2].strip():
            lines[start : number + 1] = map(_mask_line, lines[start : number + 1])
            opening = None
    return "\n".join(lines).rstrip()


def _mask_listed_constants(prose: str) -> str:
    """Mask the lines APPROVED and REJECTED if they are part of a list of constants, for example next to PENDING.

    They would otherwise be mistaken for a verdict.
    """
    lines = prose.split("\n")

    def is_listed(number: int) -> bool:
        return len(set(filter(_UPPERCASE_CONSTANT_PATTERN.fullmatch, lines[max(number - 1, 0) : number + 2]))) > 1

    return "\n".join(
        _mask_line(line) if line in ("APPROVED", "REJECTED") and is_listed(number) else line
        for number, line in enumerate(lines)
    )


def _mask_line(line: str) -> str:
    return "|" * len(line)
