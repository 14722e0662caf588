"""Follows a project's repository by the forge's id when it is renamed or transferred.

A forge redirects an old name only until another repository takes it. So when the API or git is used, the tracker asks
where the id is now, and corrects the client and the git remote. It records the id and each new address on the board.
"""

import asyncio
import json
import math
import shlex
from collections.abc import Callable
from contextlib import suppress

from cluster.agents.forges.address import derive_forge_address
from cluster.agents.forges.base import ForgeClient
from cluster.agents.forges.interface import ForgeAddress, ForgeError, TokenLacksPermission
from cluster.agents.forges.policy.items import RepositoryLocation
from cluster.agents.forges.registry import FORGES
from cluster.agents.git.remote import ADDRESS_CHECKS, RemoteAccessRefused
from cluster.agents.policy.tasks.source_issue import parse_source_issue_url
from cluster.agents.project_repository import ProjectRepository, read_project_repository, replace_repository_path
from cluster.git.command import Git, GitError
from cluster.runtime.clock import Clock
from swoosh.client import Accepted, Board, ClientError
from swoosh.state import RepositoryIdentity

RECORD_RETRY_SECONDS = 300.0
"""A hold or a missing role refuses the record. It is sent again after this time."""
_SEARCHED_NAMES_MAX = 16
_ID_SETTING = "swoosh.repository"
"""This git setting has the id and the path of the remote's repository, for the time before the board can be read."""


class OtherRepository(ForgeError):
    """The remote leads to another repository than the project's."""


class RepositoryTracker:
    """Keeps the ``client`` and the ``remote`` of the clone in which ``git`` runs at the project's repository."""

    def __init__(self, client: ForgeClient, address: ForgeAddress, git: Git, remote: str, clock: Clock) -> None:
        self._client = client
        self._address = address
        self._git = git
        self._remote = remote
        self._clock = clock
        self._type = FORGES[address.kind]
        self._path = address.path
        self._known: RepositoryIdentity | None = None
        self._checked_at = self._record_at = -math.inf
        self._other: OtherRepository | None = None
        self._lock = asyncio.Lock()

    async def catch_up(self, say: Callable[[str], None]) -> None:
        """Follow the repository that this clone has last used, unless the user has changed the remote since."""
        repository_id, _, path = (await self._git("config", "--default", "", "--get", _ID_SETTING)).partition(" ")
        if path == f"{self._address.host}/{self._path}" and (found := await self._find_by_id(repository_id)):
            await self._move_to(found, (), say)

    def follow(self, board: Board, say: Callable[[str], None]) -> None:
        """From now on, use the forge and the remote only for the repository of ``board``."""

        async def check(seconds: float) -> None:
            earliest = self._clock.monotonic() - seconds
            async with self._lock:
                if self._checked_at <= earliest:
                    began = self._clock.monotonic()
                    self._checked_at = -math.inf
                    await self._refresh(board, say)
                    self._checked_at = began

        async def check_for_git() -> None:
            with suppress(ForgeError):  # git may work while the API does not
                await check(0.0)
            if self._other:
                raise RemoteAccessRefused(str(self._other), str(self._other))

        self._client.set_location_check(check)
        ADDRESS_CHECKS[self._git.folder, self._remote] = check_for_git

    async def _refresh(self, board: Board, say: Callable[[str], None]) -> None:
        known = self._known
        try:
            if not (known and (found := await self._find_by_id(known.id))):
                known, found = await self._identify(board)
            former = tuple(each for each in known.addresses if each != found.url)
            if (current := RepositoryIdentity(found.id, found.url, former)) != self._known:
                await self._move_to(found, former, say)
                self._known = current
                self._record_at = -math.inf
        except (ClientError, GitError) as error:
            raise ForgeError(f"the project's repository cannot be identified now: {error}") from error
        self._other = None
        if self._clock.monotonic() >= self._record_at:
            self._record_at = self._clock.monotonic() + RECORD_RETRY_SECONDS
            with suppress(ClientError):
                is_recorded = (await board.read()).rules.repository == current
                if is_recorded or isinstance(await board.identify_repository(current), Accepted):
                    self._record_at = math.inf

    async def _identify(self, board: Board) -> tuple[RepositoryIdentity, RepositoryLocation]:
        """Return what the board knows of the project's repository, and where that is now."""
        address, recorded = await read_project_repository(board)
        known = recorded or self._known
        named = await self._find_by_path(self._path)
        found = named if not known or (named and named.id == known.id) else None
        if known and not found and self._path.lower() in map(self._parse_path, known.addresses):
            found = await self._find_by_id(known.id)
        if found:
            former = await self._find_former_addresses(board, address, found, known.addresses if known else ())
            return RepositoryIdentity(found.id, found.url, former), found
        if known and named:
            self._other = OtherRepository(_explain_other_repository(board.project, known, named))
            raise self._other
        raise ForgeError(
            f"{self._type.dialect.name} at {self._address.host} has no repository {self._path} that the token can see. "
            f"Check the remote and --forge-api, and give the token {self._type.dialect.rights}."
        )

    async def _find_former_addresses(
        self, board: Board, first: str, found: RepositoryLocation, recorded: tuple[str, ...]
    ) -> tuple[str, ...]:
        """Add the old names in the project and its tasks that lead to ``found``. Earlier releases recorded none."""
        issues = filter(None, map(parse_source_issue_url, (await board.read()).tasks.values()))
        addresses = [
            first,
            *(each.string[: each.end("repository")] for each in issues),
        ]
        seen = {*map(self._parse_path, (*recorded, found.url))}
        former = list[str]()
        for address in list(dict.fromkeys(addresses))[:_SEARCHED_NAMES_MAX]:
            if (path := self._parse_path(address)) and path not in seen:
                seen.add(path)
                with suppress(TokenLacksPermission):
                    if (other := await self._find_by_path(path)) and other.id == found.id:
                        former.append(found.url.removesuffix(found.path) + path)
        return (*recorded, *former)

    def _parse_path(self, address: str) -> str | None:
        try:
            return derive_forge_address(self._address.kind, address, self._address.api).path.lower()
        except ValueError:
            return None

    async def _find_by_id(self, repository_id: str) -> RepositoryLocation | None:
        return await self._client.look_up_repository(self._type.build_repository_id_path(repository_id))

    async def _find_by_path(self, path: str) -> RepositoryLocation | None:
        return await self._client.look_up_repository(self._type.build_repository_api_path(path))

    async def _move_to(self, found: RepositoryLocation, former: tuple[str, ...], say: Callable[[str], None]) -> None:
        if found.path.lower() != self._path.lower():
            urls = {"url": await self._git("remote", "get-url", self._remote)}
            urls["pushurl"] = await self._git("config", "--default", "", "--get", f"remote.{self._remote}.pushurl")
            for name, url in urls.items():
                if (moved := replace_repository_path(url, self._path, found.path)) != url:
                    await self._git("config", f"remote.{self._remote}.{name}", moved)
            say(f"The repository has moved to {found.url}, and the remote {self._remote} now points there.")
            self._path = found.path
        by_id = self._type.build_repository_id_path(found.id)
        by_name = self._type.build_repository_api_path(found.path)
        self._client.set_location(by_id if self._type.dialect.takes_repository_id else by_name, former)
        with suppress(GitError):  # another process may hold git's lock, and the board has the id too
            await self._git("config", _ID_SETTING, f"{found.id} {self._address.host}/{self._path}")


def follow_recorded_address(board: Board, git: Git, remote: str) -> None:
    """On a machine without a token, let ``remote`` follow the addresses that other machines record on ``board``."""

    async def check() -> None:
        with suppress(ClientError):
            if (known := (await board.excerpt()).board.rules.repository) and known.former:
                url = await git("remote", "get-url", remote)
                if (current := ProjectRepository(url, known).current) != url:
                    await git("config", f"remote.{remote}.url", current)

    ADDRESS_CHECKS[git.folder, remote] = check


def _explain_other_repository(project: str, known: RepositoryIdentity, other: RepositoryLocation) -> str:
    inputs = shlex.quote(json.dumps({"id": other.id, "address": other.url, "replaces": True}))
    return (
        f"{other.url} is not the project's repository, which has the id {known.id} and was last at {known.address}. "
        "Correct the remote or the token's access, or start a new project in a fresh clone. If it is a restored copy "
        f"with the same issues, type: swoosh propose REPOSITORY_IDENTIFIED --project {project} --inputs {inputs}"
    )
