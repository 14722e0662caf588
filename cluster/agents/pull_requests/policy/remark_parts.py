"""Makes the parts that a collaborator's remark at a pull request brings to an agent.

"Please fix this" means nothing without the comment that it answers, which is often written by a bot. So a remark passes
on the earlier comments of its thread, what it links, and the review or comment directly above it if it mentions that
author. Each counts only as the forge showed it when the remark was written.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import takewhile

from cluster.agents.forges.policy.comments import parse_comment_marker
from cluster.agents.forges.policy.items import ForgeComment, ForgeConversation, ForgeReview, ForgeReviews, ReviewComment
from cluster.agents.forges.policy.material import CAUSES_BY_TRUST, Omission, OmissionCause, Part, PartKind
from cluster.agents.forges.policy.quotations import QuotableText
from cluster.agents.forges.policy.references import find_references
from cluster.agents.forges.policy.trust import Endorsement, TextOrigin, decide_agent_text

WrittenRemark = ForgeComment | ForgeReview | ReviewComment

_ANCHOR_PATTERN = re.compile(r"#(issuecomment-|note_|pullrequestreview-|discussion_r|r)([0-9]+)$")
_ID_PREFIXES_BY_ANCHOR = {"pullrequestreview-": "review", "discussion_r": "line", "r": "line"}


@dataclass(frozen=True)
class PullMaterial:
    """Decides about the texts at one pull request. Its collaborators may also have quoted one of the ``others``."""

    conversation: ForgeConversation
    reviews: ForgeReviews
    collaborators: frozenset[str]
    others: Sequence[QuotableText] = ()

    @cached_property
    def _remarks(self) -> list[WrittenRemark]:
        """These are all texts, oldest first."""
        texts: list[WrittenRemark] = [*self.reviews.reviews, *self.reviews.comments, *self.conversation.comments]
        return sorted((each for each in texts if each.text.strip()), key=lambda each: each.at_ms)

    def is_by_collaborator(self, remark: WrittenRemark) -> bool:
        """Return whether a person with write access has written ``remark``, and not SWOOSH."""
        is_own = not isinstance(remark, ForgeReview) and parse_comment_marker(remark) is not None
        return remark.by in self.collaborators and not is_own

    def decide_own_text(self, remark: WrittenRemark, text: str) -> Part:
        """Make the part for the ``text`` of a collaborator's ``remark``."""
        return self._decide(remark, text, _get_kind(remark), ())

    def decide_context(self, reply: WrittenRemark, thread: Sequence[WrittenRemark]) -> list[Part]:
        """Make a part of each earlier comment of the reply's ``thread``, and of all else that the reply points to."""
        kinds = dict.fromkeys(thread, PartKind.THREAD)
        kinds |= {each: _get_kind(each) for each in self._list_targets(reply) if each not in kinds}
        parts = []
        for each, kind in kinds.items():
            part = self._decide(each, each.text, kind, [Endorsement(reply.by, _was_shown_before(each, reply))])
            if not part.is_allowed:
                part = replace(part, text="", omissions=(Omission(part.name, CAUSES_BY_TRUST[part.trust]),))
            parts.append(replace(part, title=_describe_place(each) if kind is not PartKind.THREAD else ""))
        return parts

    def list_withheld(self) -> Iterator[Part]:
        """Yield the parts for the outsiders' remarks to which no collaborator has pointed."""
        outside = [each for each in self._remarks if each.by not in self.collaborators and not _is_resolved(each)]
        replies = list(filter(self.is_by_collaborator, self._remarks)) if outside else []
        answered = {each for reply in replies for each in (*self._list_thread_above(reply), *self._list_targets(reply))}
        kinds = [_get_kind(each) for each in outside if each not in answered]
        for kind, noun in (PartKind.REVIEW, "reviews and comments on lines"), (PartKind.COMMENT, "comments"):
            if count := kinds.count(kind):
                subject = f"{count:,} of the outsiders' {noun} at the pull request"
                yield Part.withhold(kind, Omission(subject, OmissionCause.NOT_PASSED_ON))

    def _decide(self, remark: WrittenRemark, text: str, kind: PartKind, endorsements: Sequence[Endorsement]) -> Part:
        name = f"a {'review' if isinstance(remark, ForgeReview) else 'comment'} by {remark.by} at the pull request"
        seen_ms = max(remark.at_ms, remark.edited_ms) if remark.by in self.collaborators else -1
        others = [
            QuotableText(each.by, each.text, each.by in self.collaborators, each.at_ms, each.edited_ms)
            for each in self._remarks
            if each.at_ms <= seen_ms and each.id != remark.id
        ]
        origin = TextOrigin(kind, name, remark.at_ms, [*self.others, *others])
        return decide_agent_text(text, {remark.by}, self.collaborators, endorsements, origin=origin)

    def _list_above(self, reply: WrittenRemark) -> list[WrittenRemark]:
        return list(takewhile(lambda each: each.id != reply.id and each.at_ms <= reply.at_ms, self._remarks))

    def _list_thread_above(self, reply: WrittenRemark) -> list[WrittenRemark]:
        thread = _get_thread(reply)
        return [each for each in self._list_above(reply) if _get_thread(each) == thread] if thread else []

    def _list_targets(self, reply: WrittenRemark) -> list[WrittenRemark]:
        """List the outsiders' remarks that ``reply`` links, or that it answers from outside their threads."""
        if not re.search("[#@]", reply.text):
            return []
        references = find_references(reply.text)
        anchors = filter(None, map(_ANCHOR_PATTERN.search, references.links))
        ids = {f"{_ID_PREFIXES_BY_ANCHOR.get(each[1], 'comment')}-{each[2]}" for each in anchors}
        ids |= {each.id for each in self.reviews.reviews if ids.intersection(each.comments)}
        authors = {each.id: each.by for each in self.reviews.reviews if each.id in ids}
        ids |= {each.id for each in self.reviews.comments if authors.get(each.review or "") == each.by}
        if not (isinstance(reply, ReviewComment) or self._list_thread_above(reply)):
            ids |= {each.id for each in self._list_directly_above(reply) if references.mentions_account(each.by)}
        return [each for each in self._remarks if each.id in ids and each.by not in self.collaborators]

    def _list_directly_above(self, reply: WrittenRemark) -> list[WrittenRemark]:
        """List the comment above ``reply``, or the review there with its comments on lines."""
        people = (
            each
            for each in self._list_above(reply)
            if self.is_by_collaborator(each) or each.by not in self.collaborators
        )
        above = list(people)
        if not above or isinstance(above[-1], ForgeComment):
            return above[-1:]
        author = above[-1].by
        return list(takewhile(lambda each: each.by == author and not isinstance(each, ForgeComment), reversed(above)))


def _was_shown_before(remark: WrittenRemark, reply: WrittenRemark) -> bool:
    """Return whether the forge showed the present text of ``remark`` when ``reply`` was written.

    Forges give times only to the second. So a remark that was edited, or was a draft, needs an earlier second.
    """
    written_ms = _get_written_ms(reply)
    changed_ms = max(remark.at_ms, remark.edited_ms)
    is_new = changed_ms < _get_written_ms(remark) + 1_000
    return changed_ms <= written_ms and (is_new or changed_ms // 1000 < written_ms // 1000)


def _get_written_ms(remark: WrittenRemark) -> int:
    return remark.written_ms if isinstance(remark, ReviewComment) and remark.written_ms else remark.at_ms


def _get_kind(remark: WrittenRemark) -> PartKind:
    return PartKind.COMMENT if isinstance(remark, ForgeComment) else PartKind.REVIEW


def _get_thread(remark: WrittenRemark) -> str | None:
    return None if isinstance(remark, ForgeReview) else remark.thread


def _is_resolved(remark: WrittenRemark) -> bool:
    return isinstance(remark, ReviewComment) and remark.is_resolved


def _describe_place(remark: WrittenRemark) -> str:
    if not isinstance(remark, ReviewComment):
        return ""
    return f"On line {remark.line} of {remark.file}" if remark.line > 0 else f"On {remark.file}"
