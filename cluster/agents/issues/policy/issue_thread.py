"""Decides which texts of one issue agents may get: its own text, and each of its comments.

A collaborator's text is passed on. An outsider's text is passed on only by something that a collaborator has done:

* the issue's text by a label, or by a link to the issue;
* a comment by a link to it, or by a reply directly below it that mentions its author.

This module gathers that evidence, and forges/policy/trust.py decides about each text.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from cluster.agents.forges.policy.attachments import ListedFile, StoredFile
from cluster.agents.forges.policy.comments import parse_comment_marker
from cluster.agents.forges.policy.items import (
    BOARD_BRIEF_LABEL,
    ForgeComment,
    ForgeConversation,
    ForgeEventKind,
    ForgeIssue,
)
from cluster.agents.forges.policy.material import CAUSES_BY_TRUST, OmissionCause, Part, PartKind
from cluster.agents.forges.policy.mentions import is_machine_account
from cluster.agents.forges.policy.quotations import QuotableText, may_have_quotation
from cluster.agents.forges.policy.references import (
    IssueLink,
    TextReferences,
    find_references,
    parse_issue_link,
    remove_quotations,
)
from cluster.agents.forges.policy.trust import Endorsement, TextOrigin, decide_agent_text
from cluster.agents.issues.policy.issue_tasks import BRIEF_ISSUE_LABEL

_AGENT_LABELS = ("swoosh", BOARD_BRIEF_LABEL, BRIEF_ISSUE_LABEL)
_MAY_REFER_PATTERN = re.compile(r"[#/]|GH-")
"""Matches what every link or picture contains. A text without it need not be parsed."""


@dataclass(frozen=True, slots=True)
class CollaboratorAction:
    """Says which collaborator has passed something on, and when.

    For a text, that is the time at which it was posted. An edit does not show that its author has looked again.
    """

    by: str
    at_ms: int


@dataclass(frozen=True, slots=True)
class CollaboratorLink:
    """Holds a link to an issue in a collaborator's text, and how it is ``written`` there."""

    target: IssueLink
    written: str
    action: CollaboratorAction


@dataclass(frozen=True, slots=True)
class PassedText:
    """Holds the ``part`` for a comment on the issue ``number``, or for the issue's own text if ``comment`` is None.

    Attributes:
        source: This is the Markdown as it was written.
        passed_on_ms: A collaborator has passed an outsider's text on at this time. It is None for a collaborator's.
    """

    number: int
    comment: str | None
    by: str
    at_ms: int
    source: str
    part: Part
    passed_on_ms: int | None = None

    @property
    def is_outside(self) -> bool:
        """Return whether an outsider may have written the text itself."""
        return self.part.is_outside

    @property
    def name(self) -> str:
        """This names the text within a sentence."""
        return self.part.name

    @property
    def references(self) -> TextReferences:
        """These are its pictures and links."""
        return find_references(self.source) if _MAY_REFER_PATTERN.search(self.source) else TextReferences()


@dataclass(frozen=True)
class IssueThread:
    """Holds an issue with its conversation, and who of the people in them is a collaborator.

    Attributes:
        editors: These accounts have edited the issue's title or text.
        user: SWOOSH has the token of this account.
        files: The forge shows these below the texts.
        others: These are the texts of related issues, which its collaborators may have quoted too.
    """

    issue: ForgeIssue
    conversation: ForgeConversation
    editors: frozenset[str]
    collaborators: frozenset[str]
    user: str
    files: Sequence[ListedFile] = ()
    others: Sequence[QuotableText] = ()

    # --- who has written what -----------------------------------------------------------------------------------------

    @property
    def authors(self) -> frozenset[str]:
        """These accounts have written or edited the issue's own text."""
        return self.editors | {self.issue.author}

    @property
    def is_by_collaborators(self) -> bool:
        """Return whether no outsider has written or edited the issue's own text."""
        return self.authors <= self.collaborators

    @property
    def has_outsiders(self) -> bool:
        """Return whether an outsider has written anything."""
        return not self.is_by_collaborators or bool(self._comments_by_outsiders)

    @cached_property
    def comments(self) -> list[ForgeComment]:
        """These are the comments without SWOOSH's own, oldest first."""
        return [comment for comment in self.conversation.comments if not self._is_by_swoosh(comment)]

    @property
    def _comments_by_outsiders(self) -> list[ForgeComment]:
        return [comment for comment in self.comments if comment.by not in self.collaborators]

    def _is_by_swoosh(self, comment: ForgeComment) -> bool:
        if comment.by == self.user and is_machine_account(self.user):
            return True
        may_run_swoosh = comment.by == self.user or comment.by in self.collaborators  # outsiders can copy a marker
        return may_run_swoosh and parse_comment_marker(comment) is not None

    # --- what each author may have quoted -----------------------------------------------------------------------------

    @cached_property
    def quotable_texts(self) -> list[QuotableText]:
        """These are the issue's text and all its comments, oldest first."""
        return [self._quotable_issue_text, *self._quotable_comments]

    @property
    def _quotable_issue_text(self) -> QuotableText:
        issue = self.issue
        outsiders = self.authors - self.collaborators
        author = min(outsiders) if outsiders else issue.author
        return QuotableText(author, f"{issue.title}\n\n{issue.text}", self.is_by_collaborators, issue.created_ms)

    @cached_property
    def _quotable_comments(self) -> list[QuotableText]:
        """These have the same positions as the comments of the conversation."""
        texts = []
        for comment in self.conversation.comments:
            is_trusted = comment.by in self.collaborators or self._is_by_swoosh(comment)
            edited_ms = comment.edited_ms if comment.is_edited else 0
            texts.append(QuotableText(comment.by, comment.text, is_trusted, comment.at_ms, edited_ms))
        return texts

    @property
    def issue_origin(self) -> TextOrigin:
        """This describes the issue's text, with the texts that its authors may have quoted."""
        sources: list[QuotableText] = []
        if may_have_quotation(self.issue.text):
            sources += self.others
            # An edit may have added a quotation of what a later comment has said.
            sources += [replace(text, text=remove_quotations(text.text)) for text in self._quotable_comments]
        return TextOrigin(PartKind.ISSUE, f"the text of #{self.issue.number}", 0, sources)

    def describe_comment_origin(self, comment: ForgeComment) -> TextOrigin:
        """Describe a comment, with the texts that its author may have quoted."""
        name = f"a comment by {comment.by} on #{self.issue.number}"
        if not may_have_quotation(comment.text):
            return TextOrigin(PartKind.COMMENT, name, comment.at_ms)
        position = self.conversation.comments.index(comment)
        comments_above = self._quotable_comments[:position]
        comments_below = self._quotable_comments[position + 1 :]
        last_written_ms = max(comment.at_ms, comment.edited_ms)

        sources = [self._quotable_issue_text, *comments_above]
        if comment.is_edited:
            sources += [text for text in comments_below if text.at_ms <= comment.edited_ms]
        sources += [text for text in self.others if text.at_ms <= last_written_ms]
        return TextOrigin(PartKind.COMMENT, name, comment.at_ms, sources)

    # --- what collaborators have done ---------------------------------------------------------------------------------

    @cached_property
    def collaborators_texts(self) -> list[PassedText]:
        """These are the texts that can pass something on."""
        decisions = []
        if self.is_by_collaborators:
            decisions.append(self.decide_issue_text())
        for comment in self.comments:
            if comment.by in self.collaborators:
                decisions.append(self._decide_comment(comment, actions=()))
        return [decision for decision in decisions if isinstance(decision, PassedText)]

    @property
    def last_label(self) -> CollaboratorAction | None:
        """This is the last time that a collaborator has given the issue to agents."""
        for event in reversed(self.conversation.events):
            is_label_for_agents = event.kind is ForgeEventKind.LABELLED and event.label in _AGENT_LABELS
            if is_label_for_agents and event.by in self.collaborators:
                return CollaboratorAction(event.by, event.at_ms)
        return None

    def _list_replies_to_outsiders(self) -> Iterator[tuple[ForgeComment, CollaboratorAction]]:
        """Yield each outsider's comment whose author a collaborator has mentioned directly below it."""
        for above, reply in self._pair_with_comment_above():
            is_reply_to_outsider = reply.by in self.collaborators and above.by not in self.collaborators
            if is_reply_to_outsider and find_references(reply.text).mentions_account(above.by):
                yield above, CollaboratorAction(reply.by, reply.at_ms)

    def _pair_with_comment_above(self) -> Iterator[tuple[ForgeComment, ForgeComment]]:
        """Yield pairs of a comment and the comment that the forge showed directly below it when that was posted.

        GitLab shows a reply below the rest of its thread, and a new thread below the thread that began last. At other
        forges, each comment is a thread of its own.
        """
        last_comment_by_thread: dict[str, ForgeComment] = {}
        newest_thread = None
        for comment in self.comments:
            thread = comment.thread or comment.id
            if thread in last_comment_by_thread:
                yield last_comment_by_thread[thread], comment
            else:
                if newest_thread is not None:
                    yield last_comment_by_thread[newest_thread], comment
                newest_thread = thread
            last_comment_by_thread[thread] = comment

    # --- decisions ----------------------------------------------------------------------------------------------------

    def decide_issue_text(
        self, action: CollaboratorAction | None = None, *, is_unedited: bool = False
    ) -> PassedText | OmissionCause:
        """Decide about the issue's own text, which a collaborator's ``action`` may have passed on.

        ``is_unedited`` says that no outsider has edited the text since that action.
        """
        issue = self.issue
        endorsements = []
        collaborators = self.collaborators
        if action:
            has_seen_this_text = is_unedited and issue.created_ms <= action.at_ms
            endorsements.append(Endorsement(action.by, has_seen_this_text))
            collaborators |= {action.by}  # who may have acted on another issue
        part = decide_agent_text(
            issue.text, self.authors, collaborators, endorsements, title=issue.title, origin=self.issue_origin
        )
        if not part.is_allowed:
            return CAUSES_BY_TRUST[part.trust]
        passed_on_ms = action.at_ms if action and part.is_outside else None
        return PassedText(issue.number, None, issue.author, issue.created_ms, issue.text, part, passed_on_ms)

    def decide_comments(self, links: Collection[CollaboratorLink]) -> Iterator[PassedText | OmissionCause]:
        """Decide about each comment. ``links`` are those in the texts of collaborators, on any issue."""
        replies = list(self._list_replies_to_outsiders())
        for comment in self.comments:
            address = IssueLink(self.issue.number, comment.id)
            links_to_it = [link.action for link in links if link.target == address]
            replies_to_it = [reply for answered, reply in replies if answered is comment]
            yield self._decide_comment(comment, [*links_to_it, *replies_to_it])

    def _decide_comment(
        self, comment: ForgeComment, actions: Sequence[CollaboratorAction]
    ) -> PassedText | OmissionCause:
        """Decide about a comment, which these ``actions`` of collaborators may have passed on."""
        if not actions and comment.by not in self.collaborators:  # an issue may have hundreds, which need not be parsed
            return OmissionCause.NOT_PASSED_ON
        endorsements = [Endorsement(action.by, _is_unchanged_since(comment, action.at_ms)) for action in actions]
        collaborators = self.collaborators | {action.by for action in actions}
        origin = self.describe_comment_origin(comment)
        part = decide_agent_text(comment.text, {comment.by}, collaborators, endorsements, origin=origin)
        if not part.is_allowed:
            return CAUSES_BY_TRUST[part.trust]
        passed_on_ms = max(action.at_ms for action in actions) if part.is_outside else None
        return PassedText(self.issue.number, comment.id, comment.by, comment.at_ms, comment.text, part, passed_on_ms)

    def is_file_from_outsider(self, file: StoredFile, linked_ms: int) -> bool:
        """Return whether an outsider may have uploaded a file, which a collaborator has linked at ``linked_ms``."""
        attached_to = {listed.comment for listed in self.files if listed.file.id == file.id}

        def may_be_source(comment_id: str | None, text: str, written_ms: int) -> bool:
            if comment_id in attached_to:
                return True
            if file.id not in text:
                return False
            # A later text that has the file only in a quotation has merely repeated the collaborator's link.
            return written_ms <= linked_ms or file.id in remove_quotations(text)

        if not self.is_by_collaborators and may_be_source(None, self.issue.text, self.issue.created_ms):
            return True
        return any(may_be_source(comment.id, comment.text, comment.at_ms) for comment in self._comments_by_outsiders)


def _is_unchanged_since(comment: ForgeComment, at_ms: int) -> bool:
    """Return whether the comment had its present text at ``at_ms``."""
    if comment.at_ms > at_ms:
        return False
    return not comment.is_edited or is_in_earlier_second(comment.edited_ms, at_ms)


def is_in_earlier_second(first_ms: int, second_ms: int) -> bool:
    """Return whether the first time is certainly the earlier one. Forges show times only to the second."""
    return first_ms // 1000 < second_ms // 1000


def list_collaborator_links(thread: IssueThread, repository_url: str) -> list[CollaboratorLink]:
    """List the links to issues and comments in the texts of collaborators, oldest first."""
    links = []
    for text in thread.collaborators_texts:
        for written in text.references.links:
            if target := parse_issue_link(written, repository_url, text.number):
                links.append(CollaboratorLink(target, written, CollaboratorAction(text.by, text.at_ms)))
    return links


def list_linked_issues(thread: IssueThread, repository_url: str) -> dict[int, CollaboratorAction]:
    """Map each other issue of the repository that a collaborator links to the last time that one has done so."""
    return {
        link.target.number: link.action
        for link in list_collaborator_links(thread, repository_url)
        if not link.target.is_in_other_repository and link.target.number != thread.issue.number
    }
