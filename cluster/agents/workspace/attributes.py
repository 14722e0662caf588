"""Handles files that only look changed, because they were committed before ``.gitattributes`` had a rule for them.

Git would store such a file differently today: with other line endings, or as a Git LFS pointer. In the user's checkout
the file still counts as unchanged, since its timestamp matches the index and git does not read it. In a fresh checkout
git does read the file, and then refuses merges, and commits the file together with any other work.
"""

import filecmp
import os
import re
from pathlib import Path

from cluster.git.command import Git, join_nul_terminated
from cluster.runtime.paths import exists, is_dir, is_file

_CONVERSION_ATTRIBUTE_PATTERN = re.compile(
    rb"(?m)^[^#\n]*\s(?:text(?!=auto)|crlf|ident|eol=|filter=|working-tree-encoding=)"
)
_DISABLE_CONVERSIONS_RULE = b"\n* -text -crlf -ident !eol !filter !working-tree-encoding\n"
_BACKDATE_SECONDS = 60


async def mark_falsely_modified_files_clean(git: Git) -> None:
    """Make git treat a file as unchanged if it only looks modified because ``.gitattributes`` converts it.

    This happens after a fresh checkout. The user's checkout treats such a file as unchanged too.

    Each such file gets the bytes of its blob and an older timestamp. The index records the timestamp while all
    conversions are switched off. A later edit to the file is noticed and converted as usual.
    """
    if not await _has_conversion_attributes(git):
        return
    names = list(await _read_blob_ids_of_modified_files(git))
    attributes = git.folder / ".git" / "info" / "attributes"
    if not names or attributes.resolve() != attributes or not is_dir(git.folder / ".git"):
        return
    attributes.parent.mkdir(exist_ok=True)
    before = attributes.read_bytes() if exists(attributes) else b""
    attributes.write_bytes(before + _DISABLE_CONVERSIONS_RULE)
    try:
        await git("checkout-index", "--force", "-z", "--stdin", send=join_nul_terminated(names))
        for name in names:
            earlier = (git.folder / name).stat().st_mtime - _BACKDATE_SECONDS
            os.utime(git.folder / name, (earlier, earlier))
        await git("update-index", "-z", "--stdin", send=join_nul_terminated(names))
    finally:
        attributes.write_bytes(before)
    await git.does_command_succeed("update-index", "-q", "--refresh")  # other converted files looked changed meanwhile


async def find_falsely_modified_files(git: Git, temporary: Path) -> list[str]:
    """Return the files that git reports as modified although their content has not changed.

    A file is unchanged if it equals its blob in the index, or the checked-out form of that blob. This finds files whose
    timestamp has changed since the checkout. ``temporary`` is a folder that the function may write to.
    """
    if not await _has_conversion_attributes(git):
        return []
    blobs = {
        name: blob
        for name, blob in (await _read_blob_ids_of_modified_files(git)).items()
        if not re.search(r'^"|[\r\n]', name)
    }
    if not blobs:
        return []
    hashed = await git("hash-object", "--no-filters", "--stdin-paths", send="".join(f"{name}\n" for name in blobs))
    same = {name for name, blob in zip(blobs, hashed.split(), strict=True) if blob == blobs[name]}
    others = [name for name in blobs if name not in same]
    await git("checkout-index", f"--prefix={temporary}/", "-z", "--stdin", send=join_nul_terminated(others))
    return [name for name in blobs if name in same or filecmp.cmp(git.folder / name, temporary / name, shallow=False)]


async def _has_conversion_attributes(git: Git) -> bool:
    """Return whether the repository has a git attribute that converts file contents, such as ``eol`` or ``filter``.

    Most repositories have no such attribute, so callers can skip reading all their files.
    """
    names = [".git/info/attributes", *await git.read_nul_terminated_entries("ls-files", "-z", "--", "*.gitattributes")]
    paths = (git.folder / name for name in names)
    return any(is_file(path) and _CONVERSION_ATTRIBUTE_PATTERN.search(path.read_bytes()) for path in paths)


async def _read_blob_ids_of_modified_files(git: Git) -> dict[str, str]:
    """Map the path of each possibly modified file to its blob id in git's index.

    Include only regular files whose mode is unchanged.
    """
    fields = await git.read_nul_terminated_entries(
        "diff-files", "-z", "--raw", "-0", "--no-abbrev", "--ignore-submodules"
    )
    rows = ((name, *about.removeprefix(":").split()) for about, name in zip(fields[::2], fields[1::2], strict=True))
    return {name: blob for name, old, new, blob, _, status in rows if status == "M" and old == new and old[:3] == "100"}
