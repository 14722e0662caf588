"""What SWOOSH must know about a kind of forge: its addresses, its tokens and its webhooks.

Each forge's file has a ``ForgeType`` beside its client. Other code asks that, and never which forge it has.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any, ClassVar, NamedTuple
from urllib.parse import quote

from cluster.agents.forges.base import ForgeClient
from cluster.agents.forges.documents import Document
from cluster.agents.forges.http import Dialect
from cluster.security.webhook_seals import Seal
from swoosh.state import ForgeKind

Run = Callable[..., Awaitable[str]]
"""Runs the forge's ``program`` with these arguments. Returns what it prints, or nothing if it fails."""


class IssueEvent(NamedTuple):
    """What a webhook says has happened to an issue. A name is empty if the forge does not tell it.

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


class ForgeType(ABC):
    """One kind of forge.

    Attributes:
        hosts: well-known hosts that run it, as patterns for ``fnmatch``.
        host_aliases: other names of those.
        public_host: its makers' service, which may get the token in a token file even if only a project names it.
        has_subgroups: whether a repository's path may have more than two parts.
        probe_path: what is requested below the API, without a token, for ``recognizes``.
        token_variables: where its token usually is. ``other_tokens`` are further variables to hide from agents.
        host_variables: where users say for which host that token is.
        git_user: the name with which git logs in with a token.
        program: its command line client, if SWOOSH can use its login. It runs with ``program_variables``.
        login_folders: where such clients keep their logins below ~/.config, or else where ``login_variables`` say.
        event_header: names the event of a webhook. ``issue_events`` are those that concern issues.
        address_members: the members of a webhook's repository that have its addresses.
    """

    kind: ClassVar[ForgeKind]
    client: ClassVar[type[ForgeClient]]
    dialect: ClassVar[Dialect]

    api_path: ClassVar[str]
    hosts: ClassVar[tuple[str, ...]]
    host_aliases: Mapping[str, str] = {}
    public_host: ClassVar[str | None] = None
    has_subgroups = False
    probe_path = "/version"

    token_variables: ClassVar[tuple[str, ...]]
    other_tokens: ClassVar[tuple[str, ...]] = ()
    host_variables: ClassVar[tuple[str, ...]]
    git_user = "oauth2"
    program: ClassVar[str | None] = None
    program_variables: Mapping[str, str] = {}
    login_folders: ClassVar[tuple[str, ...]]
    login_variables: ClassVar[tuple[str, ...]] = ()

    event_header: ClassVar[str]
    issue_events: ClassVar[tuple[str, ...]] = ("issues",)
    address_members: ClassVar[tuple[str, ...]] = ("clone_url", "html_url", "ssh_url")

    def hosted_api(self, host: str) -> str | None:
        """The API of one of the ``hosts``, if it is not at ``api_path``."""
        return None

    def host_of_api(self, api_host: str) -> str:
        """The host whose token an API gets. It reverses ``hosted_api``."""
        return api_host

    def repository_path(self, path: str) -> str:
        """Where the repository ``path``, such as ``team/atlas``, is in the API."""
        return f"/repos/{quote(path)}"

    @abstractmethod
    def recognizes(self, headers: Mapping[str, str], body: Document) -> bool:
        """Whether this forge has answered the probe. Even one that wants a token refuses in its own way."""

    def variables_for(self, host: str, named: str | None) -> tuple[tuple[str, ...], str | None]:
        """The variables that may have a token for a host, and the host that they are meant for, if that is known.

        ``named`` is the host in the ``host_variables``.
        """
        return self.token_variables, named or self.public_host

    async def login_token(self, host: str, run: Run) -> str | None:
        """The token with which the ``program`` is logged in at a host."""
        return None

    @abstractmethod
    def seal(self, secret: str, headers: Mapping[str, str]) -> Seal:
        """What verifies a webhook with these headers."""

    @abstractmethod
    def read_event(self, body: Document) -> IssueEvent:
        """Read a webhook about an issue.

        A label alone proves nothing: an issue template puts it on the issue of anybody. So this must find what shows
        that a person has rights in the repository, and err towards strangers.
        """


def label_names(labels: Iterable[Document], member: str) -> frozenset[str]:
    """The names of a webhook's labels, in lower case."""
    return frozenset(label[member].cleaned.lower() for label in labels) - {""}
