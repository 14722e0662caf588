"""How one clone uses its forge: the first start with --forge, what is remembered, and the project's rule.

Whether work is delivered as pull requests is a rule in the log. Where the forge and the token are is this clone's own
business, and is never taken from the log.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import msgspec

from cluster.agents.forges import discovery
from cluster.agents.forges.address import parse_remote
from cluster.agents.forges.discovery import ForgeConnection, GitRemote
from cluster.agents.forges.interface import Forge, ForgeUnusable, TokenRefused
from cluster.agents.forges.policy.items import ForgeRepository
from cluster.agents.forges.tokens import HostChosenBy, TokenFinder, guard_tokens
from cluster.agents.git.remote import GitRemoteUnavailable
from cluster.agents.home import Home
from cluster.agents.interfaces import RepositoryError
from cluster.agents.local.files import forge_file
from cluster.agents.local.records import read_board
from cluster.agents.local.sharing import share_branches
from cluster.runtime.clock import Clock
from cluster.runtime.durable import new_file
from swoosh.errors import UNREADABLE
from swoosh.state import Delivery, ForgeKind

TROUBLES = (RepositoryError, OSError, ValueError)
"""Why a forge cannot be used. The text says what to do."""


@dataclass(frozen=True, slots=True)
class ForgeOptions:
    """What the user has said. ``wanted`` is True for --forge, False for --no-forge, and None to keep the rule.

    ``stacks`` is the same for --stack.
    """

    wanted: bool | None = None
    token_file: Path | None = None
    api: str | None = None
    stacks: bool | None = None


class Remembered(msgspec.Struct, frozen=True):
    """What later starts need, also while the forge is down. It holds only while the remote stays at ``origin``."""

    origin: str
    kind: ForgeKind
    api: str | None = None
    token_file: str | None = None


class ForgeUse:
    """The forge of a clone. ``home`` changes when the forge's remote becomes the one that machines share."""

    def __init__(self, home: Home, options: ForgeOptions, clock: Clock) -> None:
        self.home, self.options, self._clock = home, options, clock
        self.connection: ForgeConnection | None = None
        self.why_not: Exception | None = None
        """Why the last attempt to connect has failed."""
        self._remembered = _load(home)
        self._tokens: TokenFinder | None = None

    @property
    def is_known(self) -> bool:
        """Whether this clone has used a forge before."""
        return self._remembered is not None

    @property
    def url(self) -> str | None:
        """The repository's page at the forge, once that is connected."""
        return self.connection.address.url if self.connection else None

    def forge_for(self, rule: Delivery | None) -> Forge | None:
        """The client, if there is one and the rule is that of --forge."""
        return self.connection.forge if self.connection and is_of_forge_option(rule) else None

    async def begin(self, base: str, say: Callable[[str], None]) -> None:
        """Do what comes before the cluster starts. With --forge: check everything, and then create the label.

        Raises:
            One of ``TROUBLES``: only with --forge. A forge that is down is no error once it has worked here.
        """
        if not self.options.wanted:
            await self.resume()
            return
        was_known = self.is_known
        try:
            connection, repository = await self.check(base)
            await discovery.create_label(connection, repository)
        except (ForgeUnusable, GitRemoteUnavailable) as error:
            if isinstance(error, TokenRefused) or not (was_known and self.connection):
                raise
            return  # whatever needs the forge says that it is down
        say(f"Forge: {describe(connection, repository)}.")
        self.home = await share_branches(self.home, say, connection.remote.name)
        await self._remember(connection.remote, connection.address.kind)

    async def check(self, base: str) -> tuple[ForgeConnection, ForgeRepository]:
        """Find forge and token, and check their rights. Nothing is changed, here or at the forge.

        Raises:
            One of ``TROUBLES``.
        """
        connection = await self._connect(await self._remote(base), None)
        try:
            repository = await discovery.check_rights(connection)
        except TokenRefused as error:
            raise TokenRefused(f"{error} It came from {connection.token_origin}.", error.wait_seconds) from None
        await discovery.check_push_access(connection, base, self._clock)
        return connection, repository

    async def resume(self) -> None:
        """If this clone has used a forge before, keep its token from agents and let git use it."""
        if self._remembered:
            await self._try_to_connect(self._remembered.kind, "")

    async def follow(self, rule: Delivery | None, base: str = "") -> None:
        """Connect if the rule is that of --forge, and that is not done yet. A failure is left in ``why_not``."""
        if rule and is_of_forge_option(rule) and self.connection is None:
            await self._try_to_connect(ForgeKind(rule.forge), base)

    def forget(self) -> None:
        """Let later starts use no token, unless git needs it for the shared branches."""
        if not (self.connection and self.connection.git_uses_token):
            forge_file(self.home).unlink(missing_ok=True)

    async def _try_to_connect(self, kind: ForgeKind, base: str) -> None:
        guard_tokens()
        try:
            remote = await self._remote(base)
            try:
                await self._connect(remote, kind)
            finally:
                await self._remember(remote, kind)
        except TROUBLES as error:
            self.why_not = error

    async def _remote(self, base: str) -> GitRemote:
        return await discovery.find_remote(self.home.git_folder, self.home.remote, base)

    async def _connect(self, remote: GitRemote, kind: ForgeKind | None) -> ForgeConnection:
        guard_tokens()
        if self._remembered and self._remembered.origin != parse_remote(await remote.url()).origin:
            self._remembered = None
        known, api = self._remembered, self.options.api
        if known and not api:
            kind, api = known.kind, known.api
        self._tokens = self._tokens or TokenFinder(self._token_file(), self._clock)
        self.connection = await discovery.connect_to_forge(
            remote, kind, api, self._tokens, HostChosenBy.USER, self._clock
        )
        self.why_not = None
        return self.connection

    def _token_file(self) -> Path | None:
        """The file that the user names now, or has named before and not deleted since."""
        earlier = Path(self._remembered.token_file) if self._remembered and self._remembered.token_file else None
        return self.options.token_file or (earlier if earlier and earlier.is_file() else None)

    async def _remember(self, remote: GitRemote, kind: ForgeKind) -> None:
        file, known = self._token_file(), self._remembered
        found = Remembered(
            parse_remote(await remote.url()).origin,
            kind,
            self.connection.address.api if self.connection else self.options.api or (known.api if known else None),
            str(file.absolute()) if file and file.is_file() else None,
        )
        if found != known:
            self.home.folder.mkdir(mode=0o700, exist_ok=True)
            with new_file(forge_file(self.home)) as draft:
                draft.write_bytes(msgspec.json.encode(found))
        self._remembered = found


def is_of_forge_option(rule: Delivery | None) -> bool:
    """Whether --forge has made this rule. Under that of `swoosh helper --pull-requests`, no token is looked for."""
    return rule is not None and not rule.reopens


def describe(connection: ForgeConnection, repository: ForgeRepository) -> str:
    """Which repository is used, as whom, and with which token."""
    user = f" as {repository.user}" if repository.user else ""
    git = ", which git uses too" if connection.git_uses_token else ""
    return f"{connection.forge_name}, {repository.url}{user}, with the token from {connection.token_origin}{git}"


async def use_in_command(home: Home, clock: Clock) -> None:
    """For a command that runs agents beside `swoosh up`: keep the forge's token from them, and let git use it."""
    use = ForgeUse(home, ForgeOptions(), clock)
    await use.resume()
    if home.remote and home.cluster_file.exists() and not use.is_known and (found := await read_board(home)):
        await use.follow(found.board.rules.delivery or None)


def _load(home: Home) -> Remembered | None:
    with suppress(OSError, *UNREADABLE):
        return msgspec.json.decode(forge_file(home).read_bytes(), type=Remembered)
    return None
