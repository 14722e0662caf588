"""Lists all items for `swoosh clean`, and removes those that the user has confirmed."""

from collections.abc import Callable, Collection
from dataclasses import dataclass

from cluster.agents.local.cleaning.items import CleanupItem, Removability
from cluster.agents.local.cleaning.machine import list_machine_cleanup_items
from cluster.agents.local.cleaning.repository import list_repository_cleanup_items, remove_empty_workspace_folders
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.clock import Clock


@dataclass(frozen=True, slots=True)
class CleanupResult:
    """Holds the size of the removed items in bytes, and the reasons why others could not be removed."""

    size: int
    failures: list[str]


async def list_cleanup_items(
    home: RepositoryHome | None, clock: Clock, say: Callable[[str], None]
) -> list[CleanupItem]:
    """List the items of a repository and of this machine, with the removable ones first.

    Raises:
        GitError, OSError: the repository cannot be read.
    """
    found: list[CleanupItem] = [
        *(await list_repository_cleanup_items(home, clock, say) if home else ()),
        *await list_machine_cleanup_items(home, clock),
    ]
    return [item for use in Removability for item in found if item.use is use and item.parts]


async def remove_confirmed_items(
    home: RepositoryHome | None, clock: Clock, agreed: Collection[CleanupItem]
) -> CleanupResult:
    """Remove the cleanup items that the user has ``agreed`` to, as far as they are still removable.

    The items are listed again first, because agents may have continued while the user was deciding. Raise ``GitError``
    or ``OSError`` if the repository cannot be read.
    """
    allowed = {(item.use, part) for item in agreed for part in item.parts}
    size = 0
    failures = []
    for item in await list_cleanup_items(home, clock, lambda _: None):
        parts = [part for part in item.parts if (item.use, part) in allowed]
        if parts and item.use is not Removability.KEPT:
            try:
                await item.remove(parts)
                size += item.size * len(parts) // len(item.parts)
            except (OSError, RepositoryError) as error:
                failures.append(f"{item.what}: {error}")
    if home:
        remove_empty_workspace_folders(home)
    return CleanupResult(size, failures)
