"""Creates a workspace's private git repository, which borrows the objects of a source repository, and starts with the
source's settings and refs.

Nothing that git does in the private repository changes the source repository. The git folder is written file by file,
because `git clone` copies no settings, and each git process would delay the start of an attempt.
"""

import os
import re
import shutil
import stat
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

from cluster.agents.git.settings import GitSetting, format_config_file
from cluster.agents.workspace.attributes import mark_falsely_modified_files_clean
from cluster.agents.workspace.redaction import redact_forge_logins
from cluster.agents.workspace.source import SourceRepository
from cluster.git.command import Git
from cluster.runtime.paths import exists, is_dir, is_file, is_symlink

NO_HOOKS_OPTIONS = ("-c", f"core.hooksPath={os.devnull}")
"""Holds the git options that disable all hooks. Put them before the git subcommand."""
_UNCOPIED_SETTINGS_PATTERN = re.compile(
    r"core\.(?:repositoryformatversion|bare|worktree|sharedrepository)|extensions\.(?!objectformat|partialclone).*"
    r"|include(?:if)?\..*|remote\..*\.mirror"
)
"""Matches the git settings that are not copied into a workspace, because they describe the source repository's own
layout.

A remote's ``mirror`` setting is not copied either, since a push from the workspace would then undo newer branches.
"""
_FORCED_SETTINGS = {
    "core.repositoryformatversion": "1",
    "core.bare": "false",
    "core.fsmonitor": "false",
    "core.ignorestat": "false",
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
"""Lists the folders in a git folder in which git-crypt and transcrypt keep the data for their encryption filters."""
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
        "objects/info/alternates": "".join(f"{folder}\n" for folder in _prepare_git_alternates(git_folder, source)),
        **{name: f"ref: {target}\n" for name, target in source.symbolic_refs.items()},
    }
    for name, text in files.items():
        (git_folder / name).parent.mkdir(parents=True, exist_ok=True)
        (git_folder / name).write_bytes(os.fsencode(text))
    (git_folder / "config").write_bytes(
        format_config_file(map(_strip_setting_credentials, _collect_git_settings(git_folder, source)))
    )
    for name in _COPIED_FILES:
        if is_file(source.git_folder / name):
            shutil.copyfile(source.git_folder / name, git_folder / name)
    for name in _ENCRYPTION_KEY_FOLDERS:
        found = [each / name for each in (source.own_git_folder, source.git_folder) if is_dir(each / name)]
        if found:
            shutil.copytree(found[0], git_folder / name)


async def check_out_detached(git: Git, commit: str) -> None:
    """Check out a commit with a detached HEAD. Discard local changes, and run no hook."""
    await git(*NO_HOOKS_OPTIONS, "-c", "checkout.workers=0", "checkout", "--quiet", "--force", "--detach", commit, "--")
    await mark_falsely_modified_files_clean(git)


def _prepare_git_alternates(git_folder: Path, source: SourceRepository) -> list[Path]:
    """Return the folders from which the private repository borrows git objects (git's alternates).

    Git LFS borrows its objects from a folder named ``lfs`` beside each alternate. If the source stores its LFS objects
    elsewhere, create an empty alternate with a link to them.
    """
    if source.lfs_folder == source.git_folder / "lfs":
        return [source.git_folder / "objects"]
    empty = git_folder / "borrowed" / "objects"
    empty.mkdir(parents=True)
    empty.with_name("lfs").symlink_to(source.lfs_folder)
    return [source.git_folder / "objects", empty]


def _collect_git_settings(git_folder: Path, source: SourceRepository) -> Iterator[GitSetting]:
    """Yield the git settings for a workspace.

    They begin with the source repository's own settings. They also include the global settings that depend on that
    repository's location or branch, and the settings that SWOOSH forces.
    """
    conditional = _find_include_if_setting_keys(source)
    forced = _FORCED_SETTINGS | probe_file_system(git_folder)
    for setting in source.settings:
        is_needed = setting.scope in ("local", "worktree") or setting.key in conditional
        if is_needed and setting.key not in forced and not _UNCOPIED_SETTINGS_PATTERN.fullmatch(setting.key):
            yield from (
                _rewrite_remote_url(setting, source) if _REMOTE_URL_KEY_PATTERN.fullmatch(setting.key) else [setting]
            )
    yield from (GitSetting(key, value) for key, value in forced.items())
    if source.get_setting("core.hookspath") is not None:
        yield GitSetting("core.hookspath", str(find_hooks_folder_in_checkout(source) or git_folder / "hooks"))


def probe_file_system(folder: Path) -> dict[str, str]:
    """Return the settings that describe the disk of ``folder``, found as `git init` finds them.

    The user's values describe another disk, and would hide a rename, an executable bit or a link from git.
    """
    file = folder / "probe"
    link = folder / "probe-link"
    file.touch(exist_ok=False)
    mode = file.stat().st_mode
    keeps_modes = False
    has_links = False
    with suppress(OSError):
        file.chmod(mode | stat.S_IXUSR)
        keeps_modes = file.stat().st_mode != mode
    with suppress(OSError):
        link.symlink_to(file.name)
        has_links = is_symlink(link)
        link.unlink()
    found = {"filemode": keeps_modes, "symlinks": has_links, "ignorecase": exists(folder / "PROBE")}
    file.unlink()
    return {f"core.{name}": str(value).lower() for name, value in found.items()}


def _strip_setting_credentials(setting: GitSetting) -> GitSetting:
    value = setting.value and redact_forge_logins(setting.value)
    return replace(setting, key=redact_forge_logins(setting.key), value=value)


def _find_include_if_setting_keys(source: SourceRepository) -> set[str]:
    """Return the keys of the git settings that come from files included by ``includeIf``.

    These settings must be copied, since the condition of ``includeIf`` may not hold in a workspace.
    """
    files = set[Path | None]()
    for before, setting in pairwise(source.settings):
        is_include = before.key.startswith("includeif.") or (before.key == "include.path" and before.file in files)
        if is_include and setting.file != before.file and setting.scope == before.scope:
            files.add(setting.file)
    return {setting.key for setting in source.settings if setting.file in files}


def _rewrite_remote_url(setting: GitSetting, source: SourceRepository) -> list[GitSetting]:
    """Return the git settings that replace a remote's URL ``setting`` in a workspace.

    If the URL is a local folder, make the path absolute. If that folder is the source repository itself, add a setting
    that makes pushes fail.
    """
    address = (setting.value or "").removeprefix("file://")
    if ":" in address.partition("/")[0]:
        return [setting]
    place = source.resolve_setting_path(address)
    absolute = setting if (setting.value or "").startswith("file://") else replace(setting, value=str(place))
    if place.resolve() not in (source.git_folder, *source.list_checkouts()):
        return [absolute if exists(place) else setting]  # else it may be a name for `insteadOf`
    blocked = GitSetting(f"{setting.key.rpartition('.')[0]}.pushurl", _BLOCKED_PUSH_URL)
    return [blocked] if setting.key == blocked.key else [absolute, blocked]


def find_hooks_folder(source: SourceRepository) -> Path:
    """Return the folder whose hooks git runs in the source repository."""
    named = source.get_setting("core.hookspath")
    return source.git_folder / "hooks" if named is None else source.resolve_setting_path(named or os.devnull)


def find_hooks_folder_in_checkout(source: SourceRepository) -> Path | None:
    """Return the path of the git hooks folder relative to the checkout, if that folder is among the project's
    files, as with husky. Otherwise return None.
    """
    folder = find_hooks_folder(source)
    if not folder.is_relative_to(source.top) or (source.has_checkout and folder.is_relative_to(source.git_folder)):
        return None
    return None if folder == source.git_folder / "hooks" else folder.relative_to(source.top)
