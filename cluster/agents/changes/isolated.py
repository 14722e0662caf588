"""Provides a temporary repository that shares only the objects of the user's repository.

Attributes (``-diff``, ``textconv``), ``.gitmodules``, replacement objects and the user's settings can each make git
leave a change out of a diff. This repository has no files, no refs and no settings, so none of them applies.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager

from cluster.git.command import Git, create_temporary_git_folder
from cluster.local_cluster.home import RepositoryHome

_NO_CONFIG_ENVIRONMENT = {
    "GIT_CONFIG_NOSYSTEM": "1",
    "GIT_CONFIG_GLOBAL": os.devnull,
    "GIT_CONFIG_COUNT": "0",
    "GIT_CONFIG_PARAMETERS": "",
    "GIT_ATTR_NOSYSTEM": "1",
    "GIT_DIFF_OPTS": "",
}
_GIT_CONFIG_TEMPLATE = """\
[core]
    repositoryFormatVersion = 1
    bare = true
    attributesFile = {nothing}
    quotePath = false
[extensions]
    objectFormat = {format}
"""
_SHA256_DIGITS = 64


@contextmanager
def open_isolated_repository(home: RepositoryHome, commit: str) -> Iterator[Git]:
    """Create a temporary isolated repository, and yield a ``Git`` for it.

    ``commit`` is any commit of the user's repository, and its length identifies the hash function.
    """
    with create_temporary_git_folder(home.git_folder) as folder:
        (folder / "refs").mkdir()
        (folder / "objects" / "info").mkdir(parents=True)
        (folder / "objects" / "info" / "alternates").write_text("../..\n")
        (folder / "HEAD").write_text("ref: refs/heads/none\n")
        object_format = "sha256" if len(commit) == _SHA256_DIGITS else "sha1"
        (folder / "config").write_text(_GIT_CONFIG_TEMPLATE.format(nothing=os.devnull, format=object_format))
        yield Git(folder).with_variables(GIT_DIR=str(folder), **_NO_CONFIG_ENVIRONMENT)


def use_private_index(git: Git) -> Git:
    """Return a ``Git`` that uses a separate index file, which other git commands do not see.

    Otherwise those commands would read file attributes from whatever is written to the default index.
    """
    return git.with_variables(GIT_INDEX_FILE=str(git.folder / "own-index"))


def use_user_object_store(git: Git) -> Git:
    """Return a ``Git`` that writes new objects to the user's repository instead of the isolated repository.

    No ref points to those objects, so `git gc` deletes them later.
    """
    return git.with_variables(GIT_OBJECT_DIRECTORY=str(git.folder.parent))
