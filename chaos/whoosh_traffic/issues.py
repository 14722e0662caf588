"""Generates issues as people write them: titles repeat, some are long or not in English, and texts have markup."""

import random
from dataclasses import dataclass
from typing import Any

FORGE = "https://git.example"
OWNER = "survey"
TASK_LABEL = "bzzz-task"
LABELS = ("bug", "enhancement", "good first issue", "Kind/Security", "area: parser", "C++", "größer", "help wanted")
PRIORITIES = ("low", "medium", "high", "critical")
TITLES = (
    "Crash in the importer when row {number} is empty",
    "feat(api): accept <T> & friends in filter {number}",
    "Update dependencies",
    "検索結果の並び順が正しくない",
    "After an upgrade, the nightly export to the archive stops without any message at the record with number {number}",
)
TEXT = """### What happens

The job stops at record {number}, and the log says `unexpected <EOF> & no trailer`. Reported by Zoë.\u2028

### Steps

- [ ] Check out {repository}
- [ ] Run `make import FILE="samples/{number}.csv"`

It should skip the record, and say so.\r
See also #{earlier}."""


@dataclass(frozen=True, slots=True)
class Issue:
    """Represents an open issue in the repository of ``project``."""

    project: str
    number: int
    title: str
    labels: tuple[str, ...]
    priority: str

    @classmethod
    def draw_random(cls, project: str, number: int, rng: random.Random) -> Issue:
        """Return an issue with a random title, labels and priority."""
        labels = (TASK_LABEL, *rng.sample(LABELS, rng.randrange(4)))
        return cls(project, number, rng.choice(TITLES).format(number=number), labels, rng.choice(PRIORITIES))

    @property
    def url(self) -> str:
        """Return the issue's address at the forge, which identifies it."""
        return f"{format_repository_url(self.project)}/issues/{self.number}"

    @property
    def text(self) -> str:
        """Return the issue's description, in Markdown."""
        return TEXT.format(number=self.number, earlier=self.number // 2, repository=format_repository_url(self.project))

    def build_ingest_body(self) -> dict[str, Any]:
        """Return the body of ``POST /api/v1/tasks/ingest``."""
        return {
            "title": self.title,
            "description": self.text,
            "repository": format_repository_url(self.project),
            "issue_url": self.url,
            "labels": list(self.labels),
            "priority": self.priority,
        }

    def build_webhook_event(self) -> dict[str, Any]:
        """Return the event that Gitea sends when a member opens the issue. Gitea's issues have no priority."""
        repository = format_repository_url(self.project)
        author = {"id": 7, "login": "reporter", "username": "reporter"}
        return {
            "action": "opened",
            "number": self.number,
            "issue": {
                "id": 90_000 + self.number,
                "number": self.number,
                "url": f"{FORGE}/api/v1/repos/{OWNER}/{self.project}/issues/{self.number}",
                "html_url": self.url,
                "user": author,
                "title": self.title,
                "body": self.text,
                "labels": [{"name": name, "color": "ee0701"} for name in self.labels],
                "state": "open",
                "created_at": "2026-01-05T12:00:00Z",
                "updated_at": "2026-01-05T12:00:00Z",
                "pull_request": None,
            },
            "repository": {
                "name": self.project,
                "full_name": f"{OWNER}/{self.project}",
                "html_url": repository,
                "clone_url": f"{repository}.git",
                "default_branch": "main",
                "permissions": {"admin": False, "push": True, "pull": True},
            },
            "sender": author,
        }


def format_repository_url(project: str) -> str:
    """Return the address of a project's repository."""
    return f"{FORGE}/{OWNER}/{project}"
