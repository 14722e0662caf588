"""Defines the `[issues]` table of `swoosh.toml`. See cluster/http/whoosh/webhooks.py for how issues become tasks."""

from collections.abc import Iterator

from msgspec.structs import replace

from cluster.providers.system import ConfigFileReader, parse_and_prefix_errors
from cluster.runtime.section import ConfigSection, SealedFile, resolve_file_references
from cluster.security import webhook_seals
from swoosh.inputs import is_printable
from swoosh.state import ForgeKind


class IssueSettings(ConfigSection, frozen=True):
    """Configures the webhooks that turn issues at Gitea, GitHub and GitLab into tasks.

    `swoosh up --forge` needs none of these keys.
    """

    github_secret: SealedFile = ""
    """Sealed file with the secret of GitHub's webhooks."""
    gitlab_secret: SealedFile = ""
    """Sealed file with the secret token or the signing token of GitLab's webhooks."""
    gitea_secret: SealedFile = ""
    """Sealed file with the secret of Gitea's and Forgejo's webhooks."""
    label: str = "swoosh"
    """Label that turns an issue into a task."""
    authors: tuple[str, ...] = ()
    """Users whose issues become tasks even without the label: `NAME`, or `github:NAME` for one forge only."""

    def faults(self) -> Iterator[str]:
        if not self.label.strip():
            yield "issues.label: must not be empty; every issue would be a task"
        for name in self.authors:
            forge, colon, rest = name.rpartition(":")
            if not (is_printable(rest) and rest) or (colon and forge not in self.secrets_by_forge):
                yield (
                    f"issues.authors: expected NAME, or {', '.join(sorted(self.secrets_by_forge))}:NAME, "
                    f"got {name[:80]!r}"
                )

    def load(self, files: ConfigFileReader) -> IssueSettings:
        """Return a copy of these settings with the sealed files opened, and with the label and the authors in lower
        case.

        Raise ``Malformed`` if GitLab's signing token is damaged.
        """
        table = resolve_file_references(self, "issues", files.folder, files.decrypt_secret_file)
        parse_and_prefix_errors(
            f"issues.gitlab_secret: {self.gitlab_secret}", webhook_seals.decode_signing_key, table.gitlab_secret
        )
        return replace(table, label=self.label.strip().lower(), authors=tuple(map(str.lower, self.authors)))

    @property
    def secrets_by_forge(self) -> dict[str, str]:
        """Return the webhook secret of each forge, by the forge's name.

        A forge whose webhooks are refused has an empty secret.
        """
        return {kind.value: getattr(self, f"{kind}_secret") for kind in ForgeKind}

    def trusts_author(self, forge: str, author: str) -> bool:
        """Return whether the issues of ``author`` at ``forge`` become tasks even without the configured label."""
        name = author.lower()
        return bool(name) and (name in self.authors or f"{forge}:{name}" in self.authors)


DEFAULT_ISSUE_SETTINGS = IssueSettings()
"""These default settings have no webhook secrets, so every webhook is refused, except Gitea's if
``whoosh.gitea_secret`` is set.
"""
