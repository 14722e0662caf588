"""All that a helper has read about one issue, and what follows from it about rights.

Everything that decides whose words reach an agent is here. It must err towards strangers.
"""

from __future__ import annotations

from dataclasses import dataclass

from cluster.agents.forges.policy.comments import parse_marker
from cluster.agents.forges.policy.items import ForgeComment, ForgeConversation, ForgeEvent, ForgeEventKind, ForgeIssue
from cluster.agents.issues.policy.issue_tasks import text_hash
from swoosh.state import BoardTask


@dataclass(frozen=True, slots=True)
class IssueView:
    """An issue and its conversation. The issue must have been read after the conversation, and before the rest.

    Attributes:
        label: the label that releases issues, in lower case.
        user: whose token the helper has.
        writers: those of its author and its commenters who have rights in the repository.
        is_unedited: the forge has shown that title and text have not changed since the ``labelling``.
    """

    issue: ForgeIssue
    conversation: ForgeConversation
    label: str
    user: str
    writers: frozenset[str] = frozenset()
    is_unedited: bool = False

    @property
    def is_labelled(self) -> bool:
        """Whether it has the label, whoever has put it on."""
        return self.label in self.issue.labels

    @property
    def is_outside(self) -> bool:
        """Whether its author is a stranger."""
        return self.issue.author not in self.writers

    @property
    def text_hash(self) -> str:
        """Stands for its present title and text."""
        return text_hash(self.issue.title, self.issue.text)

    def differs_from(self, task: BoardTask) -> bool:
        """Whether the task has another title or text."""
        return (task.title, task.text) != (self.issue.title, self.issue.text)

    @property
    def labelling(self) -> ForgeEvent | None:
        """The event in which the present label was put on, if a person with rights did that."""
        event = self._last(ForgeEventKind.LABELLED, ForgeEventKind.UNLABELLED, label=self.label)
        is_on = event is not None and event.kind is ForgeEventKind.LABELLED and self.is_labelled
        return event if event and is_on and self._had_rights(event) else None

    @property
    def is_released(self) -> bool:
        """Whether its present text may become that of a task."""
        return self.is_labelled and (not self.is_outside or (self.labelling is not None and self.is_unedited))

    def needs_edit_history(self, task: BoardTask | None) -> bool:
        """Whether it matters if a stranger has edited the issue since the ``labelling``."""
        return self.issue.is_open and self.is_outside and (task is None or self.differs_from(task))

    def has_news_since(self, earlier: IssueView | None) -> bool:
        """Whether people have done something since an earlier view. SWOOSH's own comments are no news."""
        return earlier is None or earlier._activity != self._activity

    @property
    def _activity(self) -> object:
        return self.text_hash, self.conversation.events, self.steering_comments

    # --- closing and reopening ----------------------------------------------------------------------------------------

    @property
    def closing(self) -> ForgeEvent | None:
        """The last event in which it was closed."""
        return self._last(ForgeEventKind.CLOSED)

    @property
    def reopening(self) -> ForgeEvent | None:
        """The event in which it was opened again after the ``closing``."""
        event = self._last(ForgeEventKind.CLOSED, ForgeEventKind.REOPENED)
        return event if event and event.kind is ForgeEventKind.REOPENED else None

    def is_reopened_with_rights(self, task: BoardTask | None) -> bool:
        """Whether the ``reopening`` counts. So does that by an author whom the nodes list, as the task then shows."""
        event = self.reopening
        return event is not None and (self._had_rights(event) or (task is not None and not task.outside))

    def counts_as_closed(self, task: BoardTask | None) -> bool:
        """Whether it is closed, or only a stranger has opened it again and nobody has labelled it since."""
        if not self.issue.is_open:
            return True
        if self.reopening is None or self.is_reopened_with_rights(task):
            return False
        events = self.conversation.events
        return self.labelling not in events[events.index(self.reopening) :]

    def _had_rights(self, event: ForgeEvent) -> bool:
        """Forges let nobody label or reopen another's issue without rights. Authors can do both with their own."""
        return not self.is_outside or event.by not in (self.issue.author, "")

    def _last(self, *kinds: ForgeEventKind, label: str | None = None) -> ForgeEvent | None:
        found = (each for each in reversed(self.conversation.events) if each.kind in kinds and each.label == label)
        return next(found, None)

    # --- comments -----------------------------------------------------------------------------------------------------

    @property
    def steering_comments(self) -> list[ForgeComment]:
        """The comments of people with rights, oldest first."""
        return [each for each in self.conversation.comments if each.by in self.writers and parse_marker(each) is None]

    @property
    def own_comments(self) -> list[ForgeComment]:
        """SWOOSH's comments, oldest first. A stranger's copy of a marker means nothing."""
        trusted = (each for each in self.conversation.comments if each.by in self.writers or each.by == self.user)
        return [each for each in trusted if parse_marker(each)]

    def own_comment(self, marker: str) -> ForgeComment | None:
        """SWOOSH's comment with this marker. If two helpers have each posted one, it is the older."""
        return next((each for each in self.own_comments if parse_marker(each) == marker), None)
