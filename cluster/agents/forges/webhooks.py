"""Verifies and reads the webhooks of each kind of forge.

A node receives webhooks, but never calls a forge. So this module must not import the forges' clients.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping
from typing import Any, ClassVar, NamedTuple

from cluster.agents.policy.lenient_json import LenientJson
from cluster.security.webhook_seals import (
    HexSignatureVerifier,
    SharedTokenVerifier,
    StandardWebhookVerifier,
    WebhookVerifier,
    is_standard_webhooks_secret,
)
from swoosh.state import ForgeKind, RepositoryIdentity


class IssueEvent(NamedTuple):
    """The content of a webhook about an issue. A name is empty if the forge does not send it.

    Attributes:
        issue: the issue as it is now, with the forge's own fields.
        is_reopened: whether the event is that somebody reopened the issue.
        is_edited: whether the sender has edited the issue. GitLab's events name only an author who is the sender.
        author: who wrote the issue.
        sender: who caused the event.
        has_role: whether the author has a role in the repository, which may be less than write access.
        proves_write_access: whether the author has caused the event, and certainly has write access.
        added_labels: the labels that somebody with rights has just added to the issue, or may have added.
        hides_label: whether labels have changed and the forge does not say which. ``added_labels`` may then include old
            ones.
    """

    issue: dict[str, Any]
    number: str
    labels: frozenset[str]
    is_open: bool
    is_reopened: bool
    author: str
    sender: str
    has_role: bool
    added_labels: frozenset[str]
    repository: dict[str, Any]
    hides_label: bool = False
    proves_write_access: bool = False
    is_edited: bool = False

    @property
    def identity(self) -> RepositoryIdentity | None:
        """Return the id and the page of the issue's repository, if the event has both."""
        item = LenientJson(self.repository)
        number = item["id"].number
        url = item["html_url"].as_sanitized_text or item["web_url"].as_sanitized_text
        return RepositoryIdentity(str(number), url) if number and url else None


class WebhookReader(ABC):
    """Reads the webhooks of one kind of forge.

    Attributes:
        name: the forge's name in messages.
        event_header: the header that names the event of a webhook.
        delivery_headers: the headers that may have the id of a delivery, which a copy shares. The first one counts.
        issue_events: the events that concern issues.
        address_members: the fields of a webhook's repository that contain its addresses.
    """

    kind: ClassVar[ForgeKind]
    name: ClassVar[str]
    event_header: ClassVar[str]
    delivery_headers: ClassVar[tuple[str, ...]]
    issue_events: ClassVar[tuple[str, ...]] = ("issues",)
    address_members: ClassVar[tuple[str, ...]] = ("clone_url", "html_url", "ssh_url")

    def read_delivery_id(self, headers: Mapping[str, str]) -> str:
        """Return the id of a webhook's delivery, or an empty string if it has none."""
        return next((headers[name] for name in self.delivery_headers if name in headers), "")

    @abstractmethod
    def create_signature_verifier(self, secret: str, headers: Mapping[str, str]) -> WebhookVerifier:
        """Return the verifier for the signature or token of a webhook with these headers."""

    @abstractmethod
    def parse_issue_event(self, body: LenientJson) -> IssueEvent:
        """Parse the body of a webhook about an issue.

        An issue template adds labels to anybody's issue. So a label alone does not show that a person with write access
        wants the issue done. An implementation must look for proof of write access, and assume no access without it.
        """


class GitHubWebhookReader(WebhookReader):
    """Reads GitHub's webhooks: https://docs.github.com/en/webhooks/webhook-events-and-payloads#issues"""

    kind = ForgeKind.GITHUB
    name = "GitHub"
    event_header = "X-GitHub-Event"
    delivery_headers = ("X-GitHub-Delivery",)

    def create_signature_verifier(self, secret: str, headers: Mapping[str, str]) -> WebhookVerifier:
        return HexSignatureVerifier(secret, headers, "X-Hub-Signature-256", prefix="sha256=")

    def parse_issue_event(self, body: LenientJson) -> IssueEvent:
        """Parse a GitHub issue event, which states the author's association with the repository.

        Trust an added label only if somebody other than the issue's author has added it. Other people need rights to
        label an issue.
        """
        event = _read_github_style_event(body)
        is_added = body["action"].as_sanitized_text == "labeled" and "" != event.sender != event.author != ""
        association = body["issue"]["author_association"].as_sanitized_text
        return event._replace(
            proves_write_access=association == "OWNER" and event.sender == event.author,
            has_role=association in ("OWNER", "MEMBER", "COLLABORATOR"),
            added_labels=_parse_label_names([body["label"]], "name") if is_added else frozenset(),
        )


class GitLabWebhookReader(WebhookReader):
    """Reads GitLab's webhooks: https://docs.gitlab.com/user/project/integrations/webhook_events"""

    kind = ForgeKind.GITLAB
    name = "GitLab"
    event_header = "X-Gitlab-Event"
    delivery_headers = ("webhook-id", "Idempotency-Key", "X-Gitlab-Event-UUID")
    issue_events = ("Issue Hook", "Confidential Issue Hook")
    address_members = ("git_http_url", "web_url", "git_ssh_url")

    def create_signature_verifier(self, secret: str, headers: Mapping[str, str]) -> WebhookVerifier:
        if is_standard_webhooks_secret(secret):
            return StandardWebhookVerifier(secret, headers)
        return SharedTokenVerifier(secret, headers, "X-Gitlab-Token")

    def parse_issue_event(self, body: LenientJson) -> IssueEvent:
        """Read an issue event, in which GitLab gives the author only as a number, and states no rights.

        Guests may label their own issues while they create them, but later changes of labels need rights.
        """
        issue = body["object_attributes"]
        sender = body["user"]
        name = sender["username"].as_sanitized_text
        action = issue["action"].as_sanitized_text
        changes = body["changes"]["labels"] if action == "update" else LenientJson()
        current, previous = (
            _parse_label_names(changes[which].as_objects, "title") for which in ("current", "previous")
        )
        is_own = sender["id"].as_sanitized_text == issue["author_id"].as_sanitized_text != ""
        return IssueEvent(
            issue=issue.as_dict,
            number=issue["iid"].as_sanitized_text,
            labels=_parse_label_names([*body["labels"].as_objects, *issue["labels"].as_objects], "title"),
            is_open=issue["state"].as_sanitized_text != "closed" and action != "close",
            is_reopened=action == "reopen",
            author=name if is_own else "",
            sender=name,
            has_role=is_own and bool(changes.as_dict),
            added_labels=current - previous,
            repository=body["project"].as_dict,
        )


class GiteaWebhookReader(WebhookReader):
    """Reads Gitea's webhooks: https://docs.gitea.com/usage/repository/webhooks"""

    kind = ForgeKind.GITEA
    name = "Gitea"
    event_header = "X-Gitea-Event"
    delivery_headers = ("X-Gitea-Delivery",)

    def create_signature_verifier(self, secret: str, headers: Mapping[str, str]) -> WebhookVerifier:
        return HexSignatureVerifier(secret, headers, "X-Gitea-Signature")

    def parse_issue_event(self, body: LenientJson) -> IssueEvent:
        """Read an issue event, in which Gitea states the rights of the author or sender, but not which label changed.

        After an issue's first event, only people with rights can change its labels.
        """
        event = _read_github_style_event(body)
        action = body["action"].as_sanitized_text
        labels = frozenset() if action == "label_cleared" else event.labels  # that event still lists the old ones
        hides_label = action in ("label_updated", "label_cleared")
        has_role = event.sender == event.author != "" and body["repository"]["permissions"]["push"].value is True
        return event._replace(
            labels=labels,
            has_role=has_role,
            proves_write_access=has_role,
            added_labels=labels if hides_label and "" != event.sender != event.author != "" else frozenset(),
            hides_label=hides_label,
        )


WEBHOOK_READERS: Mapping[str, WebhookReader] = {
    each.kind.value: each for each in (GitHubWebhookReader(), GitLabWebhookReader(), GiteaWebhookReader())
}
"""Maps each value of ``ForgeKind`` to the reader of that forge's webhooks."""


def _read_github_style_event(body: LenientJson) -> IssueEvent:
    """Read the fields of an issue event that GitHub and Gitea have in common, which is everything but rights."""
    issue = body["issue"]
    action = body["action"].as_sanitized_text
    author, sender = (
        each["login"].as_sanitized_text or each["username"].as_sanitized_text
        for each in (issue["user"], body["sender"])
    )
    return IssueEvent(
        issue=issue.as_dict,
        number=issue["number"].as_sanitized_text,
        labels=_parse_label_names(issue["labels"].as_objects, "name"),
        is_open=issue["state"].as_sanitized_text != "closed" and action not in ("closed", "deleted", "transferred"),
        is_reopened=action == "reopened",
        is_edited=action == "edited",
        author=author,
        sender=sender,
        has_role=False,
        added_labels=frozenset(),
        repository=body["repository"].as_dict,
    )


def _parse_label_names(labels: Iterable[LenientJson], member: str) -> frozenset[str]:
    """Return the names of a webhook's labels, in lower case."""
    return frozenset(label[member].as_sanitized_text.lower() for label in labels) - {""}
