"""Tracks which remarks at a task's pull request await a reply, and collects the replies of an attempt.

A remark reaches the agent with its id as a label, such as ``[comment-41]``. The agent names that id in its reply, and
the replies go to the board with the submission. A merger claims each reply on the board before it posts that reply, so
the board also shows which remarks are answered.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from cluster.agents.policy.attempts.replies import split_pull_request_message
from cluster.agents.policy.handled_events import format_comment_claim_id
from swoosh import limits
from swoosh.state import BoardTask, RemarkReply

WHOLE_UPDATE = ""
"""Stands in ``RemarkReply.to`` for the text in which the agent speaks of its update as a whole."""
SHORTENED_NOTICE = "…\n\n(SWOOSH has cut this text, because it was too long.)"
_LABEL_PATTERN = re.compile(r"^\[([\w-]+)\] ", re.MULTILINE)
_ALL_REPLIES_CHARS_MAX = 40_000
"""The replies share this many characters, so that they fit into one proposal."""


def add_remark_label(remark: str, text: str) -> str:
    """Put the id ``remark`` before the ``text`` that the agent gets."""
    return f"[{remark}] {text}"


def format_reply_marker(remark: str) -> str:
    """Return the hidden marker of the comment that replies to the remark with this id."""
    return f"reply {remark}"


def list_unanswered_remarks(task: BoardTask) -> list[str]:
    """List the ids of the remarks that the task's agents have got, and to which no reply has been posted."""
    handled = task.handled.latest if task.handled else {}
    texts = (
        *task.reasons,
        *(line.text.partition("\n")[0] for each in task.past_verdicts or () for line in each.comments),
        *(each.text for each in task.messages or ()),
    )
    labelled = dict.fromkeys(remark for text in texts for remark in _LABEL_PATTERN.findall(text))
    return [
        remark
        for remark in labelled
        if remark in handled and format_comment_claim_id(format_reply_marker(remark), 1) not in handled
    ]


def get_reply_text(task: BoardTask, remark: str) -> str:
    """Return the text with which the latest submission replies to ``remark``. It may be empty."""
    return next((each.text for each in task.replies or () if each.to == remark), "")


@dataclass(frozen=True, slots=True)
class AttemptReplies:
    """Holds what the runs of one attempt have said to the people at the task's pull request.

    ``texts`` maps the id of a remark, or ``WHOLE_UPDATE``, to the reply.
    """

    texts: Mapping[str, str] = field(default_factory=dict)
    asks_for_push: bool = False

    @property
    def answers_remarks(self) -> bool:
        """Return whether the agent has replied to a particular remark."""
        return any(text for remark, text in self.texts.items() if remark != WHOLE_UPDATE)

    def take_from_message(self, task: BoardTask, message: str, summary: str) -> tuple[AttemptReplies, str]:
        """Add the replies in an agent's last ``message``. Also return the text that describes the whole change.

        Once people have read a ``summary``, only a text with the label DESCRIPTION replaces it. An agent's answer to
        them would otherwise take its place.
        """
        if not task.pull_request:
            return self, message
        parts = split_pull_request_message(message)
        texts = {**self.texts, **parts.replies}
        description = parts.description or summary or parts.rest
        if parts.rest not in ("", description):
            texts[WHOLE_UPDATE] = parts.rest
        notes = "\n".join(line for line in parts.notes if line not in description)
        taken = replace(self, texts=texts, asks_for_push=self.asks_for_push or parts.asks_for_push)
        ending = _shorten(f"\n\n{notes}", limits.TEXT_CHARS_MAX // 2).rstrip()
        return taken, (_shorten(description, limits.TEXT_CHARS_MAX - len(ending)) + ending).strip()

    def list_for_submission(self, task: BoardTask) -> tuple[RemarkReply, ...]:
        """List one reply for each unanswered remark. Keep those of a submission that never reached the pull request."""
        if not task.pull_request:
            return ()
        remarks = list_unanswered_remarks(task)[: limits.REPLIES_MAX - 1]
        texts = {WHOLE_UPDATE: self.texts.get(WHOLE_UPDATE, "")}
        texts |= {remark: self.texts.get(remark) or get_reply_text(task, remark) for remark in remarks}
        chars = limits.TEXT_CHARS_MAX
        while sum(min(len(text), chars) for text in texts.values()) > _ALL_REPLIES_CHARS_MAX:
            chars = chars * 3 // 4
        return tuple(RemarkReply(remark, _shorten(text, chars)) for remark, text in texts.items())


def _shorten(text: str, chars: int) -> str:
    """Return ``text`` in at most ``chars`` characters. A text that had to be cut says so at its end."""
    return text if len(text) <= chars else text[: chars - len(SHORTENED_NOTICE)] + SHORTENED_NOTICE
