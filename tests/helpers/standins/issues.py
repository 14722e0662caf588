"""An issue at a forge, and the webhooks that the forge sends about it, as its documentation describes them.

https://docs.gitea.com/usage/repository/webhooks
https://docs.github.com/en/webhooks/webhook-events-and-payloads#issues
https://docs.gitlab.com/user/project/integrations/webhook_events/#work-item-events
"""

import hmac
import json
import zlib
from base64 import b64encode
from typing import Any

from cluster.security.secret_files import SecretString

SECRETS = {
    "gitea": SecretString("between gitea and us"),
    "github": SecretString("between github and us"),
    "gitlab": SecretString("tok"),
}
SECRET_KEYS = {f"{forge}_secret": secret for forge, secret in SECRETS.items()}
"""The same as keys of `[issues]`."""
MEMBERS = {"mona": 1, "max": 2}
"""People with rights in the repository, and their numbers. Everybody else is a stranger."""


class Issue:
    """Issue 12 of ``chorus/atlas``, written by ``author``. Each method returns the webhook about what somebody did."""

    first_at = None
    """The name with which a renamed repository was made. Its id follows from that."""

    def __init__(self, forge: str, author: str = "mona", *labels: str, title: str = "Mend the index") -> None:
        self.forge = forge
        self.author = author
        self.labels = list(labels)
        self.state = "open"
        self.title = title
        self.text = "It lacks maps."
        self.number = 12
        self.at = "chorus/atlas"
        self.changes = 0

    def opened(self) -> dict[str, Any]:
        return self._event(self.author, "opened")

    def labelled(self, by: str, label: str = "swoosh") -> dict[str, Any]:
        before = list(self.labels)
        self.labels.append(label)
        verb = {"gitea": "label_updated", "github": "labeled", "gitlab": "update"}[self.forge]
        return self._event(by, verb, label=label, before=before)

    def unlabelled(self, by: str, label: str = "swoosh") -> dict[str, Any]:
        before = list(self.labels)
        self.labels.remove(label)
        verb = {"gitea": "label_updated", "github": "unlabeled", "gitlab": "update"}[self.forge]
        return self._event(by, verb, label=label, before=before)

    def cleared(self, by: str) -> dict[str, Any]:
        """Only Gitea has this event, and lists the old labels in it."""
        said = self._event(by, "label_cleared")
        self.labels = []
        return said

    def edited(self, by: str, text: str) -> dict[str, Any]:
        self.text = text
        return self._event(by, "edited")

    def closed(self, by: str) -> dict[str, Any]:
        self.state = "closed"
        return self._event(by, "closed")

    def reopened(self, by: str) -> dict[str, Any]:
        self.state = "open"
        return self._event(by, "reopened")

    def _event(self, by: str, verb: str, *, label: str = "", before: list[str] | None = None) -> dict[str, Any]:
        self.changes += 1
        if self.forge == "gitlab":
            return self._of_gitlab(by, verb, before)
        site = f"https://{self.forge}.example"
        repository: dict[str, Any] = {
            "id": zlib.crc32((self.first_at or self.at).lower().encode()),
            "name": self.at.partition("/")[2],
            "full_name": self.at,
            "html_url": f"{site}/{self.at}",
            "clone_url": f"{site}/{self.at}.git",
            "ssh_url": f"git@{self.forge}.example:{self.at}.git",
        }
        issue = {
            "number": self.number,
            "title": self.title,
            "body": self.text,
            "state": self.state,
            "updated_at": f"2026-01-01T00:00:{self.changes if verb != 'opened' else 0:02}Z",
            "html_url": f"{site}/{self.at}/issues/{self.number}",
            "user": {"login": self.author},
            "labels": [{"name": each} for each in self.labels],
        }
        said = {"action": verb, "issue": issue, "repository": repository, "sender": {"login": by}}
        if self.forge == "gitea":
            repository["permissions"] = {"admin": False, "push": self.author in MEMBERS, "pull": True}
            return {**said, "number": self.number}
        issue["author_association"] = "MEMBER" if self.author in MEMBERS else "NONE"
        return {**said, "label": {"name": label}} if label else said

    def _of_gitlab(self, by: str, verb: str, before: list[str] | None) -> dict[str, Any]:
        site = "https://gitlab.example"
        labels = [{"title": each} for each in self.labels]
        changes = {} if before is None else {"previous": [{"title": each} for each in before], "current": labels}
        return {
            "object_kind": "issue",
            "user": {"id": MEMBERS.get(by, 99), "username": by},
            "project": {
                "id": zlib.crc32((self.first_at or self.at).lower().encode()),
                "web_url": f"{site}/{self.at}",
                "git_http_url": f"{site}/{self.at}.git",
                "git_ssh_url": f"git@gitlab.example:{self.at}.git",
                "path_with_namespace": self.at,
            },
            "object_attributes": {
                "iid": self.number,
                "title": self.title,
                "description": self.text,
                "state": {"open": "opened"}.get(self.state, self.state),
                "action": {"opened": "open", "closed": "close", "reopened": "reopen"}.get(verb, "update"),
                "url": f"{site}/{self.at}/-/issues/{self.number}",
                "author_id": MEMBERS.get(self.author, 99),
                "labels": labels,
            },
            "labels": labels,
            "changes": {"labels": changes} if changes else {},
        }


def delivery(
    forge: str, said: Any, *, event: str = "", secret: str = "", delivery_id: str = ""
) -> tuple[bytes, dict[str, str]]:
    """The body and the headers with which a forge sends a webhook."""
    body = json.dumps(said).encode()
    secret = secret or SECRETS[forge]
    digits = hmac.new(secret.encode(), body, "sha256").hexdigest()
    shown = {
        "gitea": {"X-Gitea-Event": event or "issues", "X-Gitea-Signature": digits},
        "github": {"X-GitHub-Event": event or "issues", "X-Hub-Signature-256": f"sha256={digits}"},
        "gitlab": {"X-Gitlab-Event": event or "Issue Hook", "X-Gitlab-Token": secret},
    }
    name = {"gitea": "X-Gitea-Delivery", "github": "X-GitHub-Delivery", "gitlab": "Idempotency-Key"}[forge]
    return body, {"Content-Type": "application/json", **shown[forge], **({name: delivery_id} if delivery_id else {})}


def signed(body: bytes, key: bytes, key_id: str = "msg_1", at: str = "1700000000") -> dict[str, str]:
    """The headers of GitLab for a webhook with a signing token."""
    digest = hmac.new(key, f"{key_id}.{at}.".encode() + body, "sha256").digest()
    signature = f"v1,{b64encode(digest).decode()}"
    return {"webhook-id": key_id, "webhook-timestamp": at, "webhook-signature": signature, "Idempotency-Key": key_id}
