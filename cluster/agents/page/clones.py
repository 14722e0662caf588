"""Finds out whether a repository on this machine has a project's code, although it has not joined that project."""

from collections.abc import Sequence

from cluster.agents.project_repository import read_project_repository
from cluster.git.command import run_git_in_folder
from cluster.local_cluster.home import RepositoryHome
from cluster.network.repositories import normalize_repository_address
from swoosh.client import Board, Client
from swoosh.proposal import CLUSTER

_SEARCHED_PROJECTS_MAX = 50
"""With more projects than this, the user finds one sooner on the page."""


async def match_clone(home: RepositoryHome, addresses: Sequence[str]) -> RepositoryHome | None:
    """Return ``home`` with its remote that has one of the ``addresses``, preferably the last. Change no setting."""
    remotes = {home.top.as_uri(): ""}
    for name in (await run_git_in_folder(home.top, "remote")).split():
        url = await run_git_in_folder(home.top, "remote", "get-url", "--", name)
        remotes[normalize_repository_address(url) if ":" in url else (home.top / url).resolve().as_uri()] = name
    places = map(normalize_repository_address, reversed(addresses))
    return next((home._replace(remote=remotes[each]) for each in places if each in remotes), None)


async def find_only_project(client: Client, home: RepositoryHome, projects: Sequence[str]) -> str | None:
    """Return the one among a few ``projects`` whose repository ``home`` is a clone of, if there is exactly one."""
    boards = [Board(client, each) for each in projects if each != CLUSTER and len(projects) <= _SEARCHED_PROJECTS_MAX]
    found = [
        each.project for each in boards if await match_clone(home, (await read_project_repository(each)).addresses)
    ]
    return found[0] if len(found) == 1 else None
