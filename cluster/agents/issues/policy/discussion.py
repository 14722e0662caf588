"""Selects what agents get besides the text of an issue: comments, linked issues and attachments.

Only a collaborator's own words pass something on. issue_thread.py decides about the texts of each issue, and
wanted_files.py about their attachments. This module puts the results together. Whatever is not passed on becomes a
withheld part, so that the prompt can say so.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from cluster.agents.forges.policy.material import Omission, OmissionCause, Part, PartKind
from cluster.agents.forges.policy.quotations import QuotableText
from cluster.agents.forges.policy.references import find_references, parse_issue_link
from cluster.agents.issues.policy.issue_thread import (
    CollaboratorLink,
    IssueThread,
    PassedText,
    list_collaborator_links,
    list_linked_issues,
)
from cluster.agents.issues.policy.wanted_files import FileSelector, WantedFile
from swoosh.state import ForgeKind

LINKED_ISSUES_MAX = 10


@dataclass(frozen=True, slots=True)
class Discussion:
    """Holds what agents get of the issue ``number``, besides its text.

    Attributes:
        texts: These are its comments, and then each linked issue with its comments.
        own_text: This is the issue's present text, if that is passed on.
        quotable: These are all texts that were read, whether or not they are passed on.
        related: These are the ones among them that are not on the issue itself.
    """

    number: int
    texts: tuple[PassedText, ...] = ()
    files: tuple[WantedFile, ...] = ()
    withheld: tuple[Part, ...] = ()
    own_text: PassedText | None = None
    quotable: tuple[QuotableText, ...] = ()
    related: tuple[QuotableText, ...] = ()

    @property
    def parts(self) -> list[Part]:
        """These are its parts without the issue's own text and the files, of which the caller knows more."""
        return [*(each.part for each in self.texts), *self.withheld]


@dataclass(frozen=True, slots=True)
class DiscussionSelector:
    """Selects the discussion of the issue ``own`` in the repository at ``url``.

    Attributes:
        own_text: This is the decision about the text of ``own``. Agents have it already, and only its files are added.
        linked: These linked issues are passed on, each with its text.
        unread: These linked issues are not.
        other_sources: These texts are not passed on either, but a collaborator may have quoted them.
    """

    kind: ForgeKind
    url: str
    own: IssueThread
    own_text: PassedText | OmissionCause
    linked: Sequence[tuple[IssueThread, PassedText]]
    unread: Sequence[Omission]
    other_sources: Sequence[QuotableText]

    @property
    def _threads(self) -> list[IssueThread]:
        return [self.own, *(thread for thread, _ in self.linked)]

    def select(self) -> Discussion:
        """Return what is passed on, and what is left out."""
        links = [link for thread in self._threads for link in list_collaborator_links(thread, self.url)]
        own_text = self._select_own_text()
        texts, withheld_comments = self._select_comments_and_linked_issues(links)
        all_texts = [own_text, *texts] if own_text else texts
        files, omitted_files = FileSelector(self.kind, self.url, self._threads).select(all_texts)

        omitted_issues = [*self.unread, *self._list_unfollowed_links(links, all_texts)]
        omitted_attachments = [*self._list_references_of_withheld_text(), *omitted_files]
        withheld = (
            *withheld_comments,
            *(Part.withhold(PartKind.ISSUE, omission) for omission in omitted_issues),
            *(Part.withhold(PartKind.ATTACHMENT, omission) for omission in omitted_attachments),
        )
        thread_texts = [text for thread in self._threads for text in thread.quotable_texts]
        return Discussion(
            number=self.own.issue.number,
            texts=tuple(texts),
            files=tuple(files),
            withheld=withheld,
            own_text=own_text,
            quotable=(*thread_texts, *self.other_sources),
            related=tuple(self._list_texts_outside_of(self.own)),
        )

    # --- what is passed on --------------------------------------------------------------------------------------------

    def _select_own_text(self) -> PassedText | None:
        decision = _revise_issue_text(self._add_related_texts(self.own), self.own_text)
        if not isinstance(decision, PassedText):
            return None
        return replace(decision, part=replace(decision.part, is_task_text=True))

    def _select_comments_and_linked_issues(
        self, links: Sequence[CollaboratorLink]
    ) -> tuple[list[PassedText], list[Part]]:
        """Return the texts that are passed on, in the order of ``Discussion.texts``, and the withheld comments."""
        texts, withheld = _select_comments(self._add_related_texts(self.own), links)
        for linked_thread, earlier_decision in self.linked:
            thread = self._add_related_texts(linked_thread)
            issue_text = _revise_issue_text(thread, earlier_decision)
            if isinstance(issue_text, PassedText):
                texts.append(issue_text)
            comments, withheld_comments = _select_comments(thread, links)
            texts += comments
            withheld += withheld_comments
        return texts, withheld

    def _add_related_texts(self, thread: IssueThread) -> IssueThread:
        """Return a copy of the thread that knows which texts of other issues its authors may have quoted."""
        return replace(thread, others=self._list_texts_outside_of(thread))

    def _list_texts_outside_of(self, thread: IssueThread) -> list[QuotableText]:
        texts: list[QuotableText] = []
        for other in self._threads:
            if other is not thread:
                texts += other.quotable_texts
        texts += self.other_sources
        # An edit on another issue says nothing about this thread's quotations.
        return [replace(text, edited_ms=0) for text in texts]

    # --- what is left out ---------------------------------------------------------------------------------------------

    def _list_unfollowed_links(
        self, collaborator_links: Iterable[CollaboratorLink], texts: Iterable[PassedText]
    ) -> Iterator[Omission]:
        """Yield the links to issues that are not read. Only a collaborator's links on the issue itself are followed."""
        followed = {self.own.issue.number, *list_linked_issues(self.own, self.url)}
        for link in collaborator_links:
            if link.target.is_in_other_repository:
                yield Omission(link.written, OmissionCause.OTHER_REPOSITORY)
            elif link.target.number not in followed:
                yield Omission(f"#{link.target.number}", OmissionCause.LINKED_INDIRECTLY)

        for text in texts:
            references = text.references
            if text.is_outside:
                cause = OmissionCause.LINKED_BY_OUTSIDER
                other_links = [*references.quoted_links, *references.links]
            else:
                cause = OmissionCause.ONLY_QUOTED
                other_links = [*references.quoted_links]
            for written in other_links:
                target = parse_issue_link(written, self.url, text.number)
                if target and (target.is_in_other_repository or target.number not in followed):
                    yield Omission(written, cause)

    def _list_references_of_withheld_text(self) -> Iterator[Omission]:
        """Say that the links and files of the issue's text are missing, if that text is withheld.

        Name no address, since agents do not have the text in which it is.
        """
        if isinstance(self.own_text, PassedText):
            return
        references = find_references(self.own.issue.text)
        has_attached_files = any(listed.comment is None for listed in self.own.files)
        if references.pictures or references.links or has_attached_files:
            yield Omission(f"the attachments and links in the text of #{self.own.issue.number}", self.own_text)


def _revise_issue_text(thread: IssueThread, earlier_decision: PassedText | OmissionCause) -> PassedText | OmissionCause:
    """Decide again about a collaborator's issue text, which may quote an outsider from one of the related issues."""
    return thread.decide_issue_text() if thread.is_by_collaborators else earlier_decision


def _select_comments(thread: IssueThread, links: Sequence[CollaboratorLink]) -> tuple[list[PassedText], list[Part]]:
    """Return the comments that are passed on, and one withheld part for each cause that keeps others back."""
    passed: list[PassedText] = []
    withheld_counts = Counter[OmissionCause]()
    for decision in thread.decide_comments(links):
        if isinstance(decision, PassedText):
            passed.append(decision)
        else:
            withheld_counts[decision] += 1
    withheld = []
    for cause, count in withheld_counts.items():
        subject = f"{count:,} of the outsiders' comments on #{thread.issue.number}"
        withheld.append(Part.withhold(PartKind.COMMENT, Omission(subject, cause)))
    return passed, withheld
