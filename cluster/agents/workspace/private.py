"""Makes a private repository that borrows the objects of another one, and starts with its settings and refs.

Nothing that git does in the private repository changes the other one. The git folder is written file by file, because
`git clone` copies no settings, and each git process would delay the start of an attempt.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

from cluster.agents.git.command import Git
from cluster.agents.git.settings import Setting, format_config_file
from cluster.agents.workspace.attributes import hide_false_changes
from cluster.agents.workspace.hidden_tokens import strip_credentials
from cluster.agents.workspace.source import SourceRepository

NO_HOOKS_OPTIONS = ("-c", f"core.hooksPath={os.devnull}")
"""Put these options before a git command that must not run hooks."""
_UNCOPIED_SETTINGS_PATTERN = re.compile(
    r"core\.(?:repositoryformatversion|bare|worktree|sharedrepository)|extensions\.(?!objectformat|partialclone).*"
    r"|include(?:if)?\..*|remote\..*\.mirror"
)
"""Matches the settings that describe the other repository's own layout.

With ``mirror``, a push would undo newer branches.
"""
_FORCED_SETTINGS = {
    "core.repositoryformatversion": "1",
    "core.bare": "false",
    "core.fsmonitor": "false",
    "core.logallrefupdates": "true",
    "core.sparsecheckout": "false",
    "core.splitindex": "false",
    "gc.auto": "0",
    "index.sparse": "false",
    "lfs.storage": "lfs",
    "maintenance.auto": "false",
}
_COPIED_FILES = ("info/exclude", "info/attributes", "info/grafts", "shallow")
_ENCRYPTION_KEY_FOLDERS = ("git-crypt", "crypt")
"""git-crypt and transcrypt keep the data for their filters in these folders."""
_REMOTE_URL_KEY_PATTERN = re.compile(r"remote\..*\.(?:push)?url")
_BLOCKED_PUSH_URL = "a-workspace-cannot-push-to-your-repository"


def create(git_folder: Path, source: SourceRepository, commit: str) -> None:
    """Write the git folder of a private repository whose HEAD is ``commit``. It has no index and no hooks yet.

    Raises:
        OSError: it cannot be written.
    """
    for name in ("objects/info", "refs/heads", "refs/tags", "info", "hooks"):
        (git_folder / name).mkdir(parents=True)
    files = {
        "HEAD": f"{commit}\n",
        "packed-refs": "".join(f"{held} {name}\n" for name, held in source.refs.items()),
        "objects/info/alternates": "".join(f"{folder}\n" for folder in _prepare_alternate_folders(git_folder, source)),
        **{name: f"ref: {target}\n" for name, target in source.symbolic_refs.items()},
    }
    for name, text in files.items():
        (git_folder / name).parent.mkdir(parents=True, exist_ok=True)
        (git_folder / name).write_bytes(os.fsencode(text))
    (git_folder / "config").write_bytes(
        format_config_file(map(_strip_setting_credentials, _collect_git_settings(git_folder, source)))
    )
    for name in _COPIED_FILES:
        if (source.git_folder / name).is_file():
            shutil.copyfile(source.git_folder / name, git_folder / name)
    for name in _ENCRYPTION_KEY_FOLDERS:
        found = [each / name for each in (source.own_git_folder, source.git_folder) if (each / name).is_dir()]
        if found:
            shutil.copytree(found[0], git_folder / name)


async def check_out_detached(git: Git, commit: str) -> None:
    """Check out a commit with a detached HEAD. Discard local changes, and run no hook."""
    await git(*NO_HOOKS_OPTIONS, "-c", "checkout.workers=0", "checkout", "--quiet", "--force", "--detach", commit, "--")
    await hide_false_changes(git)


def _prepare_alternate_folders(git_folder: Path, source: SourceRepository) -> list[Path]:
    """Return the object folders to borrow from. Git LFS borrows too, from a folder named ``lfs`` beside each of
    them.
    """
    if source.lfs_folder == source.git_folder / "lfs":
        return [source.git_folder / "objects"]
    empty = git_folder / "borrowed" / "objects"
    empty.mkdir(parents=True)
    empty.with_name("lfs").symlink_to(source.lfs_folder)
    return [source.git_folder / "objects", empty]


def _collect_git_settings(git_folder: Path, source: SourceRepository) -> Iterator[Setting]:
    """Yield the repository's own settings, and those global ones that depend on its location or branch."""
    conditional = _find_conditional_keys(source)
    for setting in source.settings:
        is_needed = setting.scope in ("local", "worktree") or setting.key in conditional
        if is_needed and setting.key not in _FORCED_SETTINGS and not _UNCOPIED_SETTINGS_PATTERN.fullmatch(setting.key):
            yield from (
                _rewrite_remote_url(setting, source) if _REMOTE_URL_KEY_PATTERN.fullmatch(setting.key) else [setting]
            )
    yield from (Setting(key, value) for key, value in _FORCED_SETTINGS.items())
    if source.get_setting("core.hookspath") is not None:
        yield Setting("core.hookspath", str(find_hooks_in_checkout(source) or git_folder / "hooks"))


def _strip_setting_credentials(setting: Setting) -> Setting:
    value = setting.value and strip_credentials(setting.value)
    return replace(setting, key=strip_credentials(setting.key), value=value)


def _find_conditional_keys(source: SourceRepository) -> set[str]:
    """Return the keys that are set in files which ``includeIf`` has included.

    In a workspace the condition may not hold.
    """
    files = set[Path | None]()
    for before, setting in pairwise(source.settings):
        is_include = before.key.startswith("includeif.") or (before.key == "include.path" and before.file in files)
        if is_include and setting.file != before.file and setting.scope == before.scope:
            files.add(setting.file)
    return {setting.key for setting in source.settings if setting.file in files}


def _rewrite_remote_url(setting: Setting, source: SourceRepository) -> list[Setting]:
    """Make the remote's URL absolute if it is a folder.

    If that folder is the repository itself, add a setting that makes pushes fail.
    """
    address = (setting.value or "").removeprefix("file://")
    if ":" in address.partition("/")[0]:
        return [setting]
    place = source.resolve_setting_path(address)
    absolute = setting if (setting.value or "").startswith("file://") else replace(setting, value=str(place))
    if place.resolve() not in (source.git_folder, *source.list_checkouts()):
        return [absolute if place.exists() else setting]  # else it may be a name for `insteadOf`
    blocked = Setting(f"{setting.key.rpartition('.')[0]}.pushurl", _BLOCKED_PUSH_URL)
    return [blocked] if setting.key == blocked.key else [absolute, blocked]


def find_hooks_folder(source: SourceRepository) -> Path:
    """Return the folder whose hooks git runs in the source repository."""
    named = source.get_setting("core.hookspath")
    return source.git_folder / "hooks" if named is None else source.resolve_setting_path(named or os.devnull)


def find_hooks_in_checkout(source: SourceRepository) -> Path | None:
    """Return the relative path of the hooks if they are among the project's files, as husky's are."""
    folder = find_hooks_folder(source)
    if not folder.is_relative_to(source.top) or (source.has_checkout and folder.is_relative_to(source.git_folder)):
        return None
    return None if folder == source.git_folder / "hooks" else folder.relative_to(source.top)
