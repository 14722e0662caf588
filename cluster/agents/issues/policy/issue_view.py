"""Holds everything that a helper has read about one issue, and derives from that data who has rights in the repository.

It gathers the evidence for forges/policy/trust.py. In doubt, the code must treat a person as having no rights.
"""

import re
from dataclasses import dataclass, replace
from functools import cached_property

from cluster.agents.forges.policy.comments import parse_comment_marker
from cluster.agents.forges.policy.items import (
    BOARD_BRIEF_LABEL,
    ForgeComment,
    ForgeConversation,
    ForgeEvent,
    ForgeEventKind,
    ForgeIssue,
)
from cluster.agents.forges.policy.material import Material, Omission, OmissionCause, Part, TextTrust, remove_gap_notes
from cluster.agents.forges.policy.mentions import is_addressed_to_swoosh, list_people_to_ask
from cluster.agents.forges.policy.trust import Endorsement, decide_agent_text, remove_outside_quotations
from cluster.agents.issues.policy.discussion import Discussion
from cluster.agents.issues.policy.issue_tasks import BRIEF_ISSUE_LABEL, hash_title_and_text
from cluster.agents.issues.policy.issue_thread import IssueThread
from cluster.agents.issues.policy.long_issues import fit_issue_into_task
from cluster.common.received_text import sanitize_text
from swoosh.state import BoardTask

STATUS = "status"
"""Is the hidden marker that identifies SWOOSH's status comment on an issue."""
MENTION_REPLIES_MAX = 20
"""Limits the replies to mentions on one issue, since another bot may answer each reply with a mention."""
_OWNER_PATTERN = re.compile(r"^<sub>Project (`[\w.-]+`(?: \(\w+\))?)", re.MULTILINE)


def parse_status_project(comment: ForgeComment) -> str | None:
    """Return the ``ProjectFacts.unique_name`` in the footer of a status comment, if it has one."""
    found = _OWNER_PATTERN.search(comment.text)
    return found[1] if found else None


def select_unhandled_events(task: BoardTask, *events: ForgeEvent | None) -> dict[str, int]:
    """Map the ids of those ``events`` that the task has not handled yet to their times, as a step names them."""
    return {event.id: event.at_ms for event in events if event and not task.has_handled(event.id, event.at_ms)}


@dataclass(frozen=True)
class IssueView:
    """Holds an issue and its conversation.

    The issue must have been read after the conversation, and before the other fields.

    Attributes:
        label: This label, in lower case, makes this issue a task or a brief.
        user: The helper has this user's token.
        writers: Lists those who have write access, among the people whose access matters for this issue.
        editors: These accounts have edited the title or text. They are only read for a collaborator's issue.
        is_unedited: The forge has shown that no outsider has edited the issue since the ``trusted_label_event``.
        discussion: Agents get this besides the text. It is read only for an open issue that is on the board.
        sees_all_collaborators: If this is false, somebody with write access may be missing in ``writers``.
    """

    issue: ForgeIssue
    conversation: ForgeConversation
    label: str
    user: str
    writers: frozenset[str] = frozenset()
    is_unedited: bool = False
    editors: frozenset[str] = frozenset()
    discussion: Discussion | None = None
    sees_all_collaborators: bool = True

    @property
    def has_task_label(self) -> bool:
        """Return whether the issue has the label that turns issues into tasks, regardless of who added that label."""
        return self.label in self.issue.labels

    @property
    def is_read_as_brief(self) -> bool:
        """Return whether ``label`` is that of a brief on the repository's board."""
        return self.label == BOARD_BRIEF_LABEL

    @property
    def owner(self) -> str | None:
        """Return the project that has taken the issue, which is the first that a status comment names."""
        return next(filter(None, map(parse_status_project, self.status_comments)), None)

    @property
    def is_author_outsider(self) -> bool:
        """Return whether the issue's author lacks write access to the repository."""
        return self.issue.author not in self.writers

    @property
    def text_hash(self) -> str:
        """Return the hash of the issue's current title and text."""
        return hash_title_and_text(self.issue.title, self.issue.text)

    @cached_property
    def thread(self) -> IssueThread:
        """This is the issue as a part of its own discussion."""
        return IssueThread(self.issue, self.conversation, self.editors, self.writers, self.user)

    @cached_property
    def agent_text(self) -> Part:
        """Return the issue's title and text in the form for agents, and whether they may get them."""
        issue = self.issue
        label = self._current_label_event
        endorsements = [Endorsement(label.by, self.is_unedited)] if label else []
        authors = {issue.author, *self.editors}
        origin = self.thread.issue_origin
        part = decide_agent_text(issue.text, authors, self.writers, endorsements, title=issue.title, origin=origin)
        part = replace(part, title=sanitize_text(part.title), text=sanitize_text(part.text), is_task_text=True)
        if self.label in (BOARD_BRIEF_LABEL, BRIEF_ISSUE_LABEL):  # half a brief would be verified as if it were whole
            return part
        title, text, is_cut = fit_issue_into_task(part.title, part.text, issue.url)
        cut = [Omission(part.name, OmissionCause.TOO_LONG)] if is_cut else []
        return replace(part, title=title, text=text, omissions=(*part.omissions, *cut))

    def collect_material(self, task: BoardTask, *, has_current_text: bool) -> Material:
        """Return what agents get of the issue, as far as that is known without downloads.

        A task from an earlier release may have the issue's source, of which nothing was left out.
        """
        own = []
        if has_current_text and task.text.split() != self.issue.text.split():
            own.append(replace(self.agent_text, trust=TextTrust.PASSED_ON) if task.outside else self.agent_text)
        if self.discussion is None:
            return Material.collect(own)
        return Material.collect(own, self.discussion.parts, (each.predict_part() for each in self.discussion.files))

    def prepare_message(self, comment: ForgeComment, text: str, task: BoardTask) -> str:
        """Return ``text``, which is all or some of a collaborator's ``comment``, in the form for the board."""
        thread = replace(self.thread, others=self.discussion.related) if self.discussion else self.thread
        origin = thread.describe_comment_origin(comment)
        part = decide_agent_text(text, {comment.by}, self.writers, origin=origin)
        return sanitize_text(part.text if task.outside else remove_outside_quotations(part)).strip()

    def differs_from_task(self, task: BoardTask) -> bool:
        """Return whether the task has another title or text than the issue.

        A task that has the issue's source is current too, so that an upgrade or a change of access is no edit.
        """
        source = sanitize_text(self.issue.title), sanitize_text(self.issue.text)
        title = self.agent_text.title
        text = self.agent_text.text
        return (task.title, task.text) not in (source, (title, text), (title, remove_gap_notes(text)))

    @property
    def last_label_event(self) -> ForgeEvent | None:
        """Return the last event that added or removed the task label."""
        return self._find_last_event(ForgeEventKind.LABELLED, ForgeEventKind.UNLABELLED, label=self.label)

    @property
    def _current_label_event(self) -> ForgeEvent | None:
        event = self.last_label_event
        return event if event and event.kind is ForgeEventKind.LABELLED and self.has_task_label else None

    @property
    def trusted_label_event(self) -> ForgeEvent | None:
        """Return the event that added the issue's current task label, unless that has no effect."""
        event = self._current_label_event
        return event if event and self._actor_had_rights(event) else None

    @property
    def is_text_approved(self) -> bool:
        """Return whether the issue's current text may become a task's text."""
        return self.has_task_label and self.agent_text.is_allowed

    def needs_edit_history(self, task: BoardTask | None) -> bool:
        """Return whether the forge must be asked if the issue was edited since the ``trusted_label_event``.

        That matters only for an outsider's text in an open issue, until its task has that text and has been checked.
        """
        is_new = task is None or self.differs_from_task(task) or bool(task.issue and not task.claims)
        return self.issue.is_open and self.agent_text.is_outside and is_new

    def has_activity_since(self, earlier: IssueView | None) -> bool:
        """Return whether people have done something since an earlier view. SWOOSH's own comments do not count."""
        return earlier is None or earlier._human_activity != self._human_activity

    @property
    def _human_activity(self) -> object:
        return self.text_hash, self.conversation.events, self.comments_by_writers

    # --- closing and reopening ----------------------------------------------------------------------------------------

    @property
    def last_close_event(self) -> ForgeEvent | None:
        """Return the last event that closed the issue."""
        return self._find_last_event(ForgeEventKind.CLOSED)

    @property
    def reopen_event(self) -> ForgeEvent | None:
        """Return the event that reopened the issue after the ``last_close_event``, if any."""
        event = self._find_last_event(ForgeEventKind.CLOSED, ForgeEventKind.REOPENED)
        return event if event and event.kind is ForgeEventKind.REOPENED else None

    def is_reopened_by_trusted_person(self, task: BoardTask | None) -> bool:
        """Return whether the issue was reopened by a trusted person.

        That is so if a person with rights in the repository caused the ``reopen_event``, or if the task is not marked
        as coming from an outsider.
        """
        event = self.reopen_event
        return event is not None and (self._actor_had_rights(event) or (task is not None and not task.outside))

    def counts_as_closed(self, task: BoardTask | None) -> bool:
        """Return whether SWOOSH treats the issue as closed.

        That is so if the issue is closed. It is also so if only a person without rights has reopened the issue, and no
        person with rights has labelled it since.
        """
        if not self.issue.is_open:
            return True
        if self.reopen_event is None or self.is_reopened_by_trusted_person(task):
            return False
        events = self.conversation.events
        return self.trusted_label_event not in events[events.index(self.reopen_event) :]

    def _actor_had_rights(self, event: ForgeEvent) -> bool:
        """Return whether a label or a reopening counts. For an outsider's text, only that of a collaborator does."""
        return not self.agent_text.is_outside or event.by in self.writers

    def _find_last_event(self, *kinds: ForgeEventKind, label: str | None = None) -> ForgeEvent | None:
        found = (each for each in reversed(self.conversation.events) if each.kind in kinds and each.label == label)
        return next(found, None)

    # --- comments -----------------------------------------------------------------------------------------------------

    @cached_property
    def comments_by_writers(self) -> list[ForgeComment]:
        """Return the comments that may steer the agent, oldest first.

        Those are the comments of people with write access, except SWOOSH's own comments.
        """
        return [
            each
            for each in self.conversation.comments
            if each.by in self.writers and parse_comment_marker(each) is None
        ]

    @cached_property
    def swoosh_comments(self) -> list[ForgeComment]:
        """Return SWOOSH's own comments, oldest first.

        Ignore a comment in which a person without write access has copied SWOOSH's hidden marker.
        """
        trusted = (each for each in self.conversation.comments if each.by in self.writers or each.by == self.user)
        return [each for each in trusted if parse_comment_marker(each)]

    @cached_property
    def mentions(self) -> list[ForgeComment]:
        """Return the collaborators' comments that mention SWOOSH's own account, oldest first."""
        accounts = {self.user, *(each.by for each in self.swoosh_comments)}
        return [each for each in self.comments_by_writers if is_addressed_to_swoosh(each.text, accounts)]

    @property
    def mentions_to_answer(self) -> list[ForgeComment]:
        """Return the mentions that get a reply. The status comment answers those before it."""
        return [each for each in self.mentions if self.is_posted_after(each, STATUS)][:MENTION_REPLIES_MAX]

    @property
    def responsible_collaborator(self) -> str | None:
        """Return the collaborator who is mentioned when the issue needs a person."""
        people = list_people_to_ask(self.issue, self.conversation, [self.label], self.user)
        return next((each for each in people if each in self.writers), None)

    @property
    def status_comments(self) -> list[ForgeComment]:
        """Return the status comments, oldest first. Accounts that may not edit each other's have one each."""
        return [each for each in self.swoosh_comments if parse_comment_marker(each) == STATUS]

    def find_swoosh_comment(self, marker: str) -> ForgeComment | None:
        """Return SWOOSH's comment with the hidden ``marker``, or None.

        If two helpers have each posted such a comment, return the older comment.
        """
        return next((each for each in self.swoosh_comments if parse_comment_marker(each) == marker), None)

    def is_posted_after(self, comment: ForgeComment, marker: str) -> bool:
        """Return whether the issue had SWOOSH's comment with this ``marker`` when ``comment`` was posted."""
        shown = self.find_swoosh_comment(marker)
        comments = self.conversation.comments
        return shown is not None and comments.index(shown) < comments.index(comment)

    def has_reply_to(self, comment: ForgeComment) -> bool:
        """Return whether SWOOSH has replied that ``comment`` has no effect."""
        return self.find_swoosh_comment(f"reply {comment.id}") is not None
