"""What the webhooks of Gitea, GitHub and GitLab say about an issue, each as its own documentation describes it.

    https://docs.gitea.com/usage/repository/webhooks
    https://docs.github.com/en/webhooks/webhook-events-and-payloads#issues
    https://docs.gitlab.com/user/project/integrations/webhook_events/#work-item-events

A label alone proves nothing: an issue template puts it on the issue of anybody. So each forge's reader says what shows
that a person has rights in the repository. It must err towards strangers.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from cluster.providers import lenient

Said = Mapping[str, Any]


class Event(NamedTuple):
    """Something happened to an issue. A name is empty if the forge does not tell it.

    Attributes:
        issue: the issue as it is now, with the members of the forge.
        is_reopened: the event is that somebody opened it again.
        author: who wrote the issue.
        sender: who caused the event.
        is_member: whether the author certainly has rights in the repository.
        put_on: the labels that somebody with rights has just put on the issue, or may have.
        hides_label: labels have changed, and the forge does not say which. ``put_on`` may then have old ones.
    """

    issue: dict[str, Any]
    number: str
    labels: frozenset[str]
    is_open: bool
    is_reopened: bool
    author: str
    sender: str
    is_member: bool
    put_on: frozenset[str]
    repository: dict[str, Any]
    hides_label: bool = False


class Forge(NamedTuple):
    """``header`` names the event of a webhook, and ``about_issues`` are the events that concern issues."""

    header: str
    about_issues: frozenset[str]
    read: Callable[[Said], Event]


def _gitea(said: Said) -> Event:
    """Gitea sends the rights of the author or of the sender with the repository, but does not say which label changed.
    After its first event, only people with rights can change the labels of an issue."""
    event, action = _alike(said), lenient.text(said, "action")
    labels = frozenset() if action == "label_cleared" else event.labels  # that event still lists the old ones
    rights = lenient.member(event.repository, "permissions")
    is_own = event.sender == event.author != ""
    hides_label = action in ("label_updated", "label_cleared")
    return event._replace(
        labels=labels,
        is_member=is_own and rights.get("push") is True,
        put_on=labels if hides_label and "" != event.sender != event.author != "" else frozenset(),
        hides_label=hides_label,
    )


def _github(said: Said) -> Event:
    """GitHub says what the author is to the repository. It names somebody else as the sender of a `labeled` event only
    if that person has rights."""
    event = _alike(said)
    role = lenient.text(event.issue, "author_association")
    put_on = lenient.text(said, "action") == "labeled" and "" != event.sender != event.author != ""
    label = _names([lenient.member(said, "label")], "name")
    return event._replace(
        is_member=role in ("OWNER", "MEMBER", "COLLABORATOR"), put_on=label if put_on else frozenset()
    )


def _alike(said: Said) -> Event:
    """What GitHub and Gitea spell alike."""
    issue, action = lenient.member(said, "issue"), lenient.text(said, "action")
    return Event(
        issue=issue,
        number=lenient.text(issue, "number"),
        labels=_names(lenient.objects(issue, "labels"), "name"),
        is_open=lenient.text(issue, "state") != "closed" and action not in ("closed", "deleted", "transferred"),
        is_reopened=action == "reopened",
        author=lenient.text(lenient.member(issue, "user"), "login", "username"),
        sender=lenient.text(lenient.member(said, "sender"), "login", "username"),
        is_member=False,
        put_on=frozenset(),
        repository=lenient.member(said, "repository"),
    )


def _gitlab(said: Said) -> Event:
    """GitLab gives the author only as a number, and no rights. Guests may label their own issues while they create
    them; later changes of labels need rights."""
    issue, sender = lenient.member(said, "object_attributes"), lenient.member(said, "user")
    name, action = lenient.text(sender, "username"), lenient.text(issue, "action")
    changes = lenient.member(lenient.member(said, "changes"), "labels") if action == "update" else {}
    put_on = _names(lenient.objects(changes, "current"), "title") - _names(
        lenient.objects(changes, "previous"), "title"
    )
    number = lenient.text(sender, "id")
    is_own = number != "" and number == lenient.text(issue, "author_id")
    return Event(
        issue=issue,
        number=lenient.text(issue, "iid"),
        labels=_names([*lenient.objects(said, "labels"), *lenient.objects(issue, "labels")], "title"),
        is_open=lenient.text(issue, "state") != "closed" and action != "close",
        is_reopened=action == "reopen",
        author=name if is_own else "",
        sender=name,
        is_member=is_own and bool(changes),
        put_on=put_on,
        repository=lenient.member(said, "project"),
    )


def _names(labels: list[dict[str, Any]], member: str) -> frozenset[str]:
    return frozenset(lenient.text(label, member).lower() for label in labels) - {""}


FORGES = {
    "gitea": Forge("X-Gitea-Event", frozenset({"issues"}), _gitea),
    "github": Forge("X-GitHub-Event", frozenset({"issues"}), _github),
    "gitlab": Forge("X-Gitlab-Event", frozenset({"Issue Hook", "Confidential Issue Hook"}), _gitlab),
}
