"""Reads the discussion of an issue from the forge, for an agent's run or for the issue's status comment."""

from dataclasses import replace

from cluster.agents.forges.interface import Forge, ForgeError, ForgeItemNotFound
from cluster.agents.forges.policy.attachments import DownloadFailure, locate_attachment
from cluster.agents.forges.policy.items import ForgeIssue, ForgeRepository
from cluster.agents.forges.policy.material import Omission, OmissionCause
from cluster.agents.forges.policy.quotations import QuotableText, list_copied_texts
from cluster.agents.issues.policy.discussion import LINKED_ISSUES_MAX, Discussion, DiscussionSelector
from cluster.agents.issues.policy.issue_thread import CollaboratorAction, IssueThread, PassedText, list_linked_issues
from cluster.agents.policy.lenient_json import GHOST_LOGIN

_LinkedIssue = tuple[IssueThread, PassedText | OmissionCause] | OmissionCause


async def may_outsider_have_edited(forge: Forge, issue: ForgeIssue, since_ms: int) -> bool:
    """Return whether the forge fails to prove that only collaborators have edited the issue since that time."""
    editors = await forge.list_editors_since(issue, since_ms)
    return GHOST_LOGIN in editors or not all([await forge.has_write_access(each) for each in sorted(editors)])


class DiscussionReader:
    """Reads discussions in one repository, and remembers the linked issues. Every method may raise ``ForgeError``."""

    def __init__(self, forge: Forge, repository: ForgeRepository) -> None:
        self._forge = forge
        self._repository = repository
        self._linked: dict[tuple[int, CollaboratorAction], _LinkedIssue] = {}

    def forget_issue(self, number: int) -> None:
        """Read this issue again when it is next needed."""
        self._linked = {key: each for key, each in self._linked.items() if key[0] != number}

    async def read_discussion(self, number: int, *, is_outside_task: bool) -> Discussion:
        """Read all that agents get of an issue. An outsider's own text adds its pictures only to an outsider's task."""
        thread = await self._add_files(await self._read_thread(await self._forge.issue(number)))
        own_text = await self._decide_issue_text(thread, thread.last_label if is_outside_task else None)
        return await self._select(thread, own_text)

    async def preview_discussion(self, thread: IssueThread, *, is_unedited: bool) -> Discussion:
        """Return the discussion of an issue that was just read. Save requests, and omit some files of collaborators.

        ``is_unedited`` says that the issue still has the text that its task has got.
        """
        if not thread.is_by_collaborators or (thread.has_outsiders and self._has_linked_attachment(thread)):
            thread = await self._add_files(thread)
        label = thread.last_label if is_unedited else None
        return await self._select(thread, thread.decide_issue_text(label, is_unedited=is_unedited))

    async def _select(self, thread: IssueThread, own_text: PassedText | OmissionCause) -> Discussion:
        linked = []
        unread = []
        sources = await self._list_copied_outside_texts(thread)
        for position, (number, action) in enumerate(list_linked_issues(thread, self._repository.url).items()):
            try:
                found = (
                    await self._load_linked_issue(number, action)
                    if position < LINKED_ISSUES_MAX
                    else OmissionCause.TOO_MANY_ISSUES
                )
            except ForgeError:  # one linked issue must not hold up the task
                unread.append(Omission(f"#{number}", DownloadFailure.FORGE_FAILED))
                continue
            if isinstance(found, OmissionCause):
                unread.append(Omission(f"#{number}", found))
                continue
            other, text = found
            if isinstance(text, OmissionCause):
                unread.append(Omission(f"#{number}", text))
                sources += other.quotable_texts
            else:
                linked.append((other, text))
                sources += await self._list_copied_outside_texts(other)
        url = self._repository.url
        return DiscussionSelector(self._forge.kind, url, thread, own_text, linked, unread, sources).select()

    async def _list_copied_outside_texts(self, thread: IssueThread) -> list[QuotableText]:
        """List the outsiders' texts from which a collaborator has made this issue. They may be from anywhere."""
        copied = list_copied_texts(thread.issue.text) if thread.is_by_collaborators else []
        return [
            QuotableText(author, text, is_trusted=False, at_ms=0)
            for author, text in copied
            if not await self._forge.has_write_access(author)
        ]

    async def _load_linked_issue(self, number: int, action: CollaboratorAction) -> _LinkedIssue:
        if (number, action) not in self._linked:
            try:
                found = await self._read_linked_issue(number, action)
            except ForgeItemNotFound:
                found = OmissionCause.NO_ISSUE
            self._linked[number, action] = found
        return self._linked[number, action]

    async def _read_linked_issue(self, number: int, action: CollaboratorAction) -> _LinkedIssue:
        issue = await self._forge.issue(number)
        if issue.is_confidential:
            return OmissionCause.CONFIDENTIAL
        thread = await self._read_thread(issue)
        text = await self._decide_issue_text(thread, action)
        if isinstance(text, OmissionCause):
            return thread, text
        return await self._add_files(thread), text

    async def _read_thread(self, issue: ForgeIssue) -> IssueThread:
        """Read the rest of an issue. Its editors are read after its text, so that they include all who wrote that."""
        forge = self._forge
        conversation = await forge.read_issue_conversation(issue.number)
        is_by_collaborator = await forge.has_write_access(issue.author)
        editors = await forge.list_issue_editors(issue) if is_by_collaborator else frozenset[str]()
        people = {issue.author, *editors, *(each.by for each in conversation.comments)}
        if not is_by_collaborator or editors:
            people |= {each.by for each in conversation.events}
        collaborators = frozenset([each for each in sorted(people) if await forge.has_write_access(each)])
        return IssueThread(issue, conversation, editors, collaborators, self._repository.user)

    async def _decide_issue_text(
        self, thread: IssueThread, action: CollaboratorAction | None
    ) -> PassedText | OmissionCause:
        if thread.is_by_collaborators or action is None:
            return thread.decide_issue_text()
        is_edited = await may_outsider_have_edited(self._forge, thread.issue, action.at_ms)
        return thread.decide_issue_text(action, is_unedited=not is_edited)

    async def _add_files(self, thread: IssueThread) -> IssueThread:
        return replace(thread, files=await self._forge.attachments.list_files_below_texts(thread.issue.number))

    def _has_linked_attachment(self, thread: IssueThread) -> bool:
        links = (
            each for text in thread.collaborators_texts for each in (*text.references.links, *text.references.pictures)
        )
        return any(locate_attachment(self._forge.kind, self._repository.url, each) for each in links)
