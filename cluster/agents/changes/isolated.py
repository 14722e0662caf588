"""A temporary repository that has the objects of the user's repository, and nothing else.

Attributes (``-diff``, ``textconv``), ``.gitmodules``, replacement objects and the user's settings can each make git
leave a change out of a diff. This repository has no files, no refs and no settings, so none of them applies.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager

from cluster.agents.git.command import Git, temporary_folder
from cluster.agents.home import Home

_NO_SETTINGS = {
    "GIT_CONFIG_NOSYSTEM": "1",
    "GIT_CONFIG_GLOBAL": os.devnull,
    "GIT_CONFIG_COUNT": "0",
    "GIT_CONFIG_PARAMETERS": "",
    "GIT_ATTR_NOSYSTEM": "1",
    "GIT_DIFF_OPTS": "",
}
_CONFIG = """\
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
def isolated(home: Home, commit: str) -> Iterator[Git]:
    """Git in such a repository. ``commit`` is any of the user's, and tells which hash function they use."""
    with temporary_folder(home.git_folder) as folder:
        (folder / "refs").mkdir()
        (folder / "objects" / "info").mkdir(parents=True)
        (folder / "objects" / "info" / "alternates").write_text("../..\n")
        (folder / "HEAD").write_text("ref: refs/heads/none\n")
        object_format = "sha256" if len(commit) == _SHA256_DIGITS else "sha1"
        (folder / "config").write_text(_CONFIG.format(nothing=os.devnull, format=object_format))
        yield Git(folder).with_variables(GIT_DIR=str(folder), **_NO_SETTINGS)


def with_own_index(git: Git) -> Git:
    """The same with an index that other commands do not see. Git would read attributes from the usual one."""
    return git.with_variables(GIT_INDEX_FILE=str(git.folder / "own-index"))


def keeping_objects(git: Git) -> Git:
    """The same, but new objects go to the user's repository. No ref names them, so `git gc` deletes them later."""
    return git.with_variables(GIT_OBJECT_DIRECTORY=str(git.folder.parent))
