"""These values record a task's pull request, and which events at the forge have been handled."""

from enum import StrEnum

import msgspec

from swoosh.state.base import StateValue


class ForgeKind(StrEnum):
    """Names the API of a forge. Forgejo uses that of Gitea."""

    GITHUB = "github"
    GITLAB = "gitlab"
    GITEA = "gitea"


class Delivery(StateValue, frozen=True):
    """Says that accepted work is delivered as pull requests, and that only the forge merges the work."""

    forge: str
    """The API of the forge: ``github``, ``gitlab`` or ``gitea``. Forgejo uses ``gitea``."""
    reopens: bool = False
    """True if a task whose pull request is closed is reopened, which counts as a failed attempt. Otherwise the task
    waits for a person."""
    stacks: bool | msgspec.UnsetType = msgspec.UNSET
    """True if a task may begin as soon as its dependencies are in open pull requests, and otherwise missing. Since
    statechart 6."""


class RepositoryIdentity(StateValue, frozen=True):
    """Identifies a project's repository at its forge."""

    id: str
    """The forge's id for the repository, which stays when that is renamed or transferred."""
    address: str
    """The address of the repository's web page, as it was last seen."""
    former: tuple[str, ...] = ()
    """Its earlier addresses, oldest first."""

    @property
    def addresses(self) -> tuple[str, ...]:
        """Return every address that the repository is known to have had, oldest first."""
        return (*self.former, self.address)


class PullState(StrEnum):
    """Says whether a pull request is open, merged or closed."""

    OPEN = "open"
    MERGED = "merged"
    CLOSED = "closed"


class Dependency(StateValue, frozen=True):
    """Names an unmerged task on which a pull request builds."""

    task: str
    """The id of the task."""
    commit: str | None = None
    """The full hash of that task's submission if the pull request includes it, and otherwise null."""


class PullContent(StateValue, frozen=True):
    """Identifies the commits of a pull request."""

    base: str
    """A full commit hash. The task's own change is the difference between it and ``Head``."""
    head: str
    """The full hash of the newest commit that SWOOSH has pushed to the pull request."""
    dependencies: tuple[Dependency, ...] = ()
    """The unmerged tasks on which the pull request builds."""


class PullRequest(StateValue, frozen=True):
    """Records a task's latest pull request. Its optional fields exist since statechart 6."""

    number: int
    """The forge's number for it. Send it as ``pull_request`` in TASK_MERGED, and as ``number`` in TASK_DECLINED,
    TASK_MERGED_AT_FORGE and TASK_MERGE_MISSED."""
    url: str
    """The https or http address of the pull request."""
    commit: str
    """The full hash of the submitted commit that was last delivered to the pull request."""
    state: str = "open"
    """``open``, ``merged`` or ``closed``, which means closed without a merge."""
    content: PullContent | msgspec.UnsetType = msgspec.UNSET
    """The commits that were made for the pull request. If missing, it contains the submitted commit itself."""
    stackable: bool | msgspec.UnsetType = msgspec.UNSET
    """True if dependent tasks may begin on top of the pull request while it is open, and otherwise missing."""
    altered: bool | msgspec.UnsetType = msgspec.UNSET
    """True if people changed the work before they merged it, and otherwise missing."""

    @property
    def pushed(self) -> str:
        """Return the newest commit that SWOOSH has pushed to the pull request for the submission."""
        return self.content.head if self.content else self.commit


class RemarkReply(StateValue, frozen=True):
    """Holds an agent's reply to a comment or a review at its task's pull request."""

    to: str
    """The id of the comment or review, as in ``Handled``. Empty for what the agent says about its update as a whole."""
    text: str = ""
    """The reply. Empty if the agent has got the remark, and has not replied."""


class ReturnedSubmission(StateValue, frozen=True):
    """Keeps the details of an accepted submission that a new claim would remove, so that it can be submitted again."""

    commit: str
    """The full hash of the submitted commit."""
    owner: str
    """The principal that has submitted it."""
    agent: str
    """The name that the owner gave itself."""
    holds: tuple[str, ...] = ()
    """The task's ``Holds`` at that time."""
    remarks: tuple[str, ...] = ()
    """The task's ``Remarks`` at that time."""


class SteeringAction(StrEnum):
    """Names the action that a person at the forge requests for a task."""

    MESSAGE = "message"
    ANSWER = "answer"
    RETRY = "retry"
    DROP = "drop"
    NOTHING = "nothing"
    """No action is taken on the task. The forge's events are only recorded as handled."""


class HandledEvents(StateValue, frozen=True):
    """Records which comments, reviews and other events at the forge have been handled for a task."""

    latest: dict[str, int] = {}
    """Maps the id of each of the latest 200 events to its time by the forge's clock, in ms since 1970."""
    before_ms: int = 0
    """Every event before this time, in ms since 1970, counts as handled. 0 until one is dropped from ``Latest``."""

    def contains_event(self, event: str, at_ms: int) -> bool:
        """Return whether the event with this id and time has been handled."""
        return event in self.latest or at_ms < self.before_ms
