"""These values record a task's pull request, and which events at the forge have been handled."""

from __future__ import annotations

from enum import StrEnum

import msgspec

from swoosh.state.base import Item


class ForgeKind(StrEnum):
    """The API of a forge. Forgejo has that of Gitea."""

    GITHUB = "github"
    GITLAB = "gitlab"
    GITEA = "gitea"


class Delivery(Item, frozen=True):
    """Accepted work is delivered as pull requests, at a forge of the kind ``forge``, and only the forge merges it.

    A task whose request is closed waits for a person. With ``reopens``, it is opened again at the cost of a try.
    Statechart 6 adds ``stacks``: a task may begin as soon as those that it comes after are in open requests.
    """

    forge: str
    reopens: bool = False
    stacks: bool | msgspec.UnsetType = msgspec.UNSET


class PullState(StrEnum):
    """Where a pull request stands."""

    OPEN = "open"
    MERGED = "merged"
    CLOSED = "closed"


class Dependency(Item, frozen=True):
    """An unmerged task on which a pull request builds, and the submission of it that the request includes, if any."""

    task: str
    commit: str | None = None


class PullContent(Item, frozen=True):
    """The commits of a pull request. The task's own change is the difference between ``base`` and ``head``."""

    base: str
    head: str
    dependencies: tuple[Dependency, ...] = ()


class PullRequest(Item, frozen=True):
    """A task's latest pull request, and the submission ``commit`` that was last delivered to it.

    ``state`` is a value of ``PullState``. Statechart 6 adds the rest. Without ``content``, the request has the
    submission itself. Tasks may begin on top of a ``stackable`` one. ``altered`` says that people have changed the
    work before they merged it.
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
        """The newest commit that SWOOSH has put there for the submission."""
        return self.content.head if self.content else self.commit


class SteeringAction(StrEnum):
    """What a person at the forge wants for a task."""

    MESSAGE = "message"
    ANSWER = "answer"
    RETRY = "retry"
    DROP = "drop"
    NOTHING = "nothing"
    """The events are only recorded as handled."""


class HandledEvents(Item, frozen=True):
    """The comments, reviews and other events at the forge that have been acted on for a task.

    ``latest`` has their ids, each with its time by the forge's clock. When it is full, the oldest ones leave it, and
    everything before ``before_ms`` counts as handled.
    """

    latest: dict[str, int] = {}
    before_ms: int = 0

    def has(self, event: str, at_ms: int) -> bool:
        """Whether the event with this id and time has been acted on."""
        return event in self.latest or at_ms < self.before_ms
