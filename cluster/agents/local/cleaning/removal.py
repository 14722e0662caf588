"""Lists all items, and removes those that the user has agreed to."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass

from cluster.agents.home import Home
from cluster.agents.interfaces import RepositoryError
from cluster.agents.local.cleaning.items import Item, Use
from cluster.agents.local.cleaning.machine import items_beside
from cluster.agents.local.cleaning.repository import items_of, remove_empty_folders
from cluster.runtime.clock import Clock


@dataclass(frozen=True, slots=True)
class Removal:
    """The bytes of the items that are gone, and why others are not."""

    size: int
    failures: list[str]


async def survey(home: Home | None, clock: Clock, say: Callable[[str], None]) -> list[Item]:
    """The items of a repository and of this machine, those that may go first.

    Raises:
        GitError, OSError: the repository cannot be read.
    """
    found = [*(await items_of(home, clock, say) if home else ()), *await items_beside(home, clock)]
    return [item for use in Use for item in found if item.use is use and item.parts]


async def remove(home: Home | None, clock: Clock, agreed: Collection[Item]) -> Removal:
    """Remove the parts of the ``agreed`` items that may still go. Agents may have gone on while the user thought.

    Raises:
        GitError, OSError: the repository cannot be read.
    """
    allowed, size, failures = {(item.use, part) for item in agreed for part in item.parts}, 0, []
    for item in await survey(home, clock, lambda _: None):
        parts = [part for part in item.parts if (item.use, part) in allowed]
        if parts and item.use is not Use.KEPT:
            try:
                await item.remove(parts)
                size += item.size * len(parts) // len(item.parts)
            except (OSError, RepositoryError) as error:
                failures.append(f"{item.what}: {error}")
    if home:
        remove_empty_folders(home)
    return Removal(size, failures)
