"""Reads where a project's repository is. It may have been renamed or transferred since the project was created."""

import re
from typing import NamedTuple
from urllib.parse import urlsplit

from msgspec import UNSET

from cluster.network.repositories import normalize_repository_address
from swoosh.client import Board
from swoosh.regions.board.repository import get_repository_identity
from swoosh.state import MetaRegion, RepositoryIdentity


class ProjectRepository(NamedTuple):
    """Holds ``Meta.Repository`` as the ``first`` address, and the repository's ``identity`` if that is known."""

    first: str
    identity: RepositoryIdentity | None

    @property
    def addresses(self) -> list[str]:
        """Return all known addresses. The last is the ``current`` one."""
        return list(filter(None, (self.first, *(self.identity.addresses if self.identity else ()), self.current)))

    @property
    def current(self) -> str:
        """Return the first address with the repository's current path. Protocol and host never change."""
        old = normalize_repository_address(self.first).partition("/")[2]
        pages = [urlsplit(each).path for each in self.identity.addresses] if self.identity else []
        for page in pages[:-1]:
            if old and page.lower().endswith(f"/{old}"):
                return replace_repository_path(self.first, old, pages[-1][len(page) - len(old) :])
        return self.first


def replace_repository_path(address: str, old: str, new: str) -> str:
    """Replace the path ``old``, such as ``team/atlas``, at the end of an address that git takes."""
    return re.sub(rf"(?i)(?<=[/:]){re.escape(old)}(?=(?:\.git)?/?$)", lambda _: new, address)


async def read_project_repository(board: Board) -> ProjectRepository:
    """Read what the project knows of its repository. One that does not exist names none."""
    if (state := await board.client.state(board.project, projection=["Meta"])) is None:
        return ProjectRepository("", None)
    fields = state.projection["Meta"]
    meta = MetaRegion(repository=fields["Repository"], repository_id=fields.get("RepositoryID", UNSET))
    return ProjectRepository(meta.repository, get_repository_identity(meta, (await board.excerpt()).board.rules))
