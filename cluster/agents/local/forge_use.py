"""Manages one clone's use of its forge: the first start with --forge, the saved settings, and the project's delivery
rule.

The delivery rule in the cluster's log says whether work is delivered as pull requests. The locations of the forge and
the token are local to this clone, and are never taken from the log.
"""

import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import msgspec

from cluster.agents.forges import discovery
from cluster.agents.forges.address import parse_remote_url
from cluster.agents.forges.discovery import ForgeConnection, GitRemote
from cluster.agents.forges.interface import Forge, ForgeUnusable, TokenRefused
from cluster.agents.forges.policy.items import ForgeRepository
from cluster.agents.forges.tokens import HostChosenBy, TokenFinder, hide_forge_tokens
from cluster.agents.forges.tracking import follow_recorded_address
from cluster.agents.git.remote import GitRemoteUnavailable
from cluster.agents.local.records import try_read_board
from cluster.git.credentials import FORGE_CREDENTIALS
from cluster.git.errors import RepositoryError
from cluster.local_cluster.files import get_forge_settings_path, get_service_settings_path
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock
from cluster.runtime.durable import replace_file_atomically
from cluster.runtime.paths import exists, is_file
from swoosh.client import Board
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.state import Delivery, ForgeKind

FULL_CHECK_SECONDS = 24 * 3600.0
FORGE_SETUP_ERRORS = (RepositoryError, OSError, ValueError)
"""Lists the exceptions which mean that a forge cannot be used. Their messages tell the user what to do."""


@dataclass(frozen=True, slots=True)
class ForgeOptions:
    """Holds the user's command-line options for the forge.

    ``wanted`` is True for --forge, False for --no-forge, and None to keep the current rule. ``stacks`` works the same
    way for --stack.
    """

    wanted: bool | None = None
    token_file: Path | None = None
    api: str | None = None
    stacks: bool | None = None


class SavedForgeSettings(msgspec.Struct, frozen=True):
    """Holds the forge settings that later starts of `swoosh up` need, even while the forge is down.

    The settings are valid only while the git remote's scheme and host still equal ``origin``.
    """

    origin: str
    kind: ForgeKind
    api: str | None = None
    token_file: str | None = None


class ForgeConnector:
    """Connects a clone to its forge.

    If machines begin to share their branches through the forge's git remote, ``home`` is replaced to reflect that.
    """

    def __init__(self, home: RepositoryHome, options: ForgeOptions, clock: Clock) -> None:
        self.home = home
        self.options = options
        self._clock = clock
        self.connection: ForgeConnection | None = None
        self.user: str | None = None
        """The account of the token, once its rights have been checked."""
        self.why_not: Exception | None = None
        """Why the last attempt to connect has failed."""
        self.remote_to_share: str | None = None
        """The remote on which machines share their branches once the cluster runs, if the options ask for one."""
        self._remembered = _load_saved_settings(home)
        self._full_check_at = -math.inf
        self._checked_token_changes = 0
        self._tokens: TokenFinder | None = None
        self._project: tuple[Board, Callable[[str], None]] | None = None

    @property
    def has_saved_settings(self) -> bool:
        """Return whether this clone has used a forge before."""
        return self._remembered is not None

    @property
    def url(self) -> str | None:
        """Return the URL of the repository's page at the forge, or None until the forge is connected."""
        return self.connection.address.url if self.connection else None

    def get_client_for_rule(self, rule: Delivery | None) -> Forge | None:
        """Return the forge's client if the forge is connected and the delivery ``rule`` was set by --forge.

        Otherwise return None.
        """
        return self.connection.forge if self.connection and is_set_by_forge_option(rule) else None

    def follow_repository_of(self, board: Board, say: Callable[[str], None]) -> None:
        """Keep this and any later connection at the project's repository, even if that gets another name."""
        self._project = board, say
        if self.connection:
            self.connection.tracker.follow(board, say)
        elif self.home.remote:
            follow_recorded_address(
                board, GitRemote(self.home.git_folder, self.home.remote).branches.git, self.home.remote
            )

    async def prepare_forge_for_startup(self, base: str, say: Callable[[str], None]) -> None:
        """Prepare the forge before the cluster starts. With --forge, check everything, and then create the label.

        Raises:
            One of ``FORGE_SETUP_ERRORS``: only with --forge. A forge that is down is not an error once it has worked
                here.
        """
        if not self.options.wanted:
            await self.reconnect_if_known()
            return
        was_known = self.has_saved_settings
        try:
            connection, repository = await self.check_forge_access(base, say)
            await discovery.ensure_task_label(connection, repository)
        except (ForgeUnusable, GitRemoteUnavailable) as error:
            if isinstance(error, TokenRefused) or not (was_known and self.connection):
                raise
            return  # whatever needs the forge says that it is down
        say(f"Forge: {describe_forge_connection(connection, repository)}.")
        self.remote_to_share = connection.remote.name
        await self._save_settings(connection.remote, connection.address.kind)

    async def check_forge_access(
        self, base: str, announce_move: Callable[[str], None] | None = None
    ) -> tuple[ForgeConnection, ForgeRepository]:
        """Find the forge and the token, and check the token's rights.

        Change nothing, except that the remote follows a repository that has moved if ``announce_move`` is given.

        Raises:
            One of ``FORGE_SETUP_ERRORS``.
        """
        connection = await self._connect_to_remote_forge(await self._find_forge_remote(base), None)
        return connection, await self._verify_access(connection, base, announce_move)

    async def recheck_forge_access(self, base: str, read_within_seconds: float = 0.0) -> None:
        """Repeat ``check_forge_access``, but keep the connection that the drivers are using.

        The full check lists all open pull requests, and its trial push downloads every ref. So it is repeated only
        daily, for a new token, and while something fails. In between, the token must have write access, and this
        process must have read the base branch in the last ``read_within_seconds``, or be able to now.
        """
        if (connection := self.connection) is None:
            await self.check_forge_access(base)
            return
        if self._clock.monotonic() < self._full_check_at:
            with suppress(*FORGE_SETUP_ERRORS):  # the full check explains it
                await discovery.verify_write_permission(connection)
                is_same_token = connection.forge.token_changes == self._checked_token_changes
                if is_same_token and await connection.remote.branches.read_recent_branch_tip(base, read_within_seconds):
                    return
        await self._verify_access(connection, base)

    def require_token_file(self) -> None:
        """Raise a ValueError unless the token is in a file, where a service finds it at each start."""
        if not ((file := self._choose_token_file()) and is_file(file)):
            raise ValueError("--service needs the forge's token in a file; name one with --forge-token-file")

    async def _verify_access(
        self, connection: ForgeConnection, base: str, announce_move: Callable[[str], None] | None = None
    ) -> ForgeRepository:
        self._full_check_at = -math.inf
        self._checked_token_changes = connection.forge.token_changes
        try:
            if announce_move:
                await connection.tracker.catch_up(announce_move)
            repository = await discovery.verify_token_permissions(connection)
        except TokenRefused as error:
            raise TokenRefused(f"{error} It came from {connection.token_origin}.", error.wait_seconds) from None
        self.user = repository.user or None
        await discovery.check_push_access(connection, base, self._clock)
        self._full_check_at = self._clock.monotonic() + FULL_CHECK_SECONDS
        return repository

    async def reconnect_if_known(self) -> None:
        """Reconnect if this clone has used a forge before. Connecting hides the token from agents, and lets git use
        it.
        """
        if self._remembered:
            await self._try_to_connect(self._remembered.kind, "")

    async def connect_if_required(self, rule: Delivery | None, base: str = "") -> None:
        """Connect to the forge if the delivery ``rule`` was set by --forge and there is no connection yet.

        Store any failure in ``why_not``.
        """
        if rule and is_set_by_forge_option(rule) and self.connection is None:
            await self._try_to_connect(ForgeKind(rule.forge), base)

    def forget_saved_settings(self) -> None:
        """Delete the saved forge settings, so that later starts use no token.

        Keep the settings if git needs the token to reach the shared branches.
        """
        if not (self.connection and self.connection.git_uses_token):
            get_forge_settings_path(self.home).unlink(missing_ok=True)

    async def _try_to_connect(self, kind: ForgeKind, base: str) -> None:
        hide_forge_tokens()
        try:
            remote = await self._find_forge_remote(base)
            try:
                await self._connect_to_remote_forge(remote, kind)
            finally:
                await self._save_settings(remote, kind)
        except FORGE_SETUP_ERRORS as error:
            self.why_not = error

    async def _find_forge_remote(self, base: str) -> GitRemote:
        return await discovery.find_forge_remote(self.home.git_folder, self.home.remote, base)

    async def _connect_to_remote_forge(self, remote: GitRemote, kind: ForgeKind | None) -> ForgeConnection:
        hide_forge_tokens()
        if self._remembered and self._remembered.origin != parse_remote_url(await remote.url()).web_origin:
            self._remembered = None
        known = self._remembered
        api = self.options.api
        if known and not api:
            kind = known.kind
            api = known.api
        if (file := self._choose_token_file()) and not exists(file):
            FORGE_CREDENTIALS.files.add(file)  # sandboxes hide it once it is back
        self._tokens = self._tokens or TokenFinder(self._choose_token_file(), self._clock)
        self.connection = await discovery.connect_to_forge(
            remote, kind, api, self._tokens, HostChosenBy.USER, self._clock
        )
        if self._project:
            self.follow_repository_of(*self._project)
        self.why_not = None
        return self.connection

    def _choose_token_file(self) -> Path | None:
        """Return the token file that the user names now, or else the one named earlier if it still exists.

        A service has no other source of tokens, so it waits for a missing file to come back.
        """
        earlier = Path(self._remembered.token_file) if self._remembered and self._remembered.token_file else None
        return self.options.token_file or (earlier if earlier and self._is_worth_remembering(earlier) else None)

    def _is_worth_remembering(self, token_file: Path) -> bool:
        return is_file(token_file) or (not exists(token_file) and exists(get_service_settings_path(self.home)))

    async def _save_settings(self, remote: GitRemote, kind: ForgeKind) -> None:
        file = self._choose_token_file()
        known = self._remembered
        known_api = known.api if known else None
        found = SavedForgeSettings(
            parse_remote_url(await remote.url()).web_origin,
            kind,
            self.connection.address.api if self.connection else self.options.api or known_api,
            str(file.absolute()) if file and self._is_worth_remembering(file) else None,
        )
        if found != known:
            self.home.folder.mkdir(mode=0o700, exist_ok=True)
            with replace_file_atomically(get_forge_settings_path(self.home)) as draft:
                draft.write_bytes(msgspec.json.encode(found))
        self._remembered = found


def is_set_by_forge_option(rule: Delivery | None) -> bool:
    """Return whether the delivery ``rule`` was set by `swoosh up --forge`.

    Return False for a rule with ``reopens``, which helpers up to 0.14.0 could store. Under that rule, `swoosh up` does
    not look for a token.
    """
    return rule is not None and not rule.reopens


def describe_forge_connection(connection: ForgeConnection, repository: ForgeRepository) -> str:
    """Describe which repository is used, as which user, and with which token."""
    user = f" as {repository.user}" if repository.user else ""
    git = ", which git uses too" if connection.git_uses_token else ""
    text = f"{connection.forge_name}, {repository.url}{user}, with the token from {connection.token_origin}{git}"
    if repository.sees_all_collaborators:
        return text
    return (
        f"{text}. The forge does not show this token everybody who has write access, so SWOOSH may ignore their labels "
        "and comments. Use the token of an owner of the organization"
    )


async def set_up_forge_token(home: RepositoryHome, clock: Clock) -> ForgeConnector:
    """Hide the forge's token from agents, let git use it, and return the connector.

    This is for commands other than `swoosh up` that run agents.
    """
    use = ForgeConnector(home, ForgeOptions(), clock)
    await use.reconnect_if_known()
    if (
        home.remote
        and exists(home.cluster_file)
        and not use.has_saved_settings
        and (found := await try_read_board(home))
    ):
        await use.connect_if_required(found.board.rules.delivery or None)
    return use


def _load_saved_settings(home: RepositoryHome) -> SavedForgeSettings | None:
    with suppress(OSError, *DECODE_OR_DEPTH_ERRORS):
        return msgspec.json.decode(get_forge_settings_path(home).read_bytes(), type=SavedForgeSettings)
    return None
