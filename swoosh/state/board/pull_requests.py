"""These values record a task's pull request, and which events at the forge have been handled."""

from __future__ import annotations

from enum import StrEnum

import msgspec

from swoosh.state.base import StateValue


class ForgeKind(StrEnum):
    """Names the API of a forge. Forgejo uses that of Gitea."""

    GITHUB = "github"
    GITLAB = "gitlab"
    GITEA = "gitea"


class Delivery(StateValue, frozen=True):
    """Says that accepted work is delivered as pull requests at a forge of the kind ``forge``, and that only the forge
    merges the work.

    A task whose pull request is closed waits for a person. If ``reopens`` is true, the task is reopened instead, which
    counts as a failed attempt. Statechart 6 adds ``stacks``, which lets a task begin as soon as its dependencies are in
    open pull requests.
    """

    forge: str
    reopens: bool = False
    stacks: bool | msgspec.UnsetType = msgspec.UNSET


class PullState(StrEnum):
    """Says whether a pull request is open, merged or closed."""

    OPEN = "open"
    MERGED = "merged"
    CLOSED = "closed"


class Dependency(StateValue, frozen=True):
    """Names an unmerged task on which a pull request builds, and that task's submission if the pull request
    includes it.
    """

    task: str
    commit: str | None = None


class PullContent(StateValue, frozen=True):
    """Identifies the commits of a pull request. The task's own change is the difference between ``base`` and
    ``head``.
    """

    base: str
    head: str
    dependencies: tuple[Dependency, ...] = ()


class PullRequest(StateValue, frozen=True):
    """Records a task's latest pull request, and the submitted ``commit`` that was last delivered to that pull request.

    ``state`` is a value of ``PullState``. Statechart 6 adds the other fields. Without ``content``, the pull request
    contains the submitted commit itself. If ``stackable`` is true, dependent tasks may begin on top of the pull
    request. ``altered`` means that people changed the work before they merged it.
    """

    number: int
    url: str
    commit: str
    state: str = "open"
    content: PullContent | msgspec.UnsetType = msgspec.UNSET
    stackable: bool | msgspec.UnsetType = msgspec.UNSET
    altered: bool | msgspec.UnsetType = msgspec.UNSET

    @property
    def pushed(self) -> str:
        """Return the newest commit that SWOOSH has pushed to the pull request for the submission."""
        return self.content.head if self.content else self.commit


class SteeringAction(StrEnum):
    """Names the action that a person at the forge requests for a task."""

    MESSAGE = "message"
    ANSWER = "answer"
    RETRY = "retry"
    DROP = "drop"
    NOTHING = "nothing"
    """No action is taken on the task. The forge's events are only recorded as handled."""


class HandledEvents(StateValue, frozen=True):
    """Records which comments, reviews and other events at the forge have been handled for a task.

    ``latest`` maps the id of each recent event to its time by the forge's clock. When ``latest`` is full, the oldest
    events are dropped from it. Every event before ``before_ms`` counts as handled.
    """

    latest: dict[str, int] = {}
    before_ms: int = 0

    def contains_event(self, event: str, at_ms: int) -> bool:
        """Return whether the event with this id and time has been handled."""
        return event in self.latest or at_ms < self.before_ms
