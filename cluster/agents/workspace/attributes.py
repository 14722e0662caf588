"""Handles files that only look changed, because they were committed before ``.gitattributes`` had a rule for them.

Git would store such a file differently today: with other line endings, or as a Git LFS pointer. In the user's checkout
it still counts as unchanged, since its timestamp matches the index and git does not read it. In a fresh checkout git
does read it, and then refuses merges, and commits it with any other work.
"""

from __future__ import annotations

import filecmp
import os
import re
from pathlib import Path

from cluster.agents.git.command import Git, join_nul_terminated

_CONVERSION_ATTRIBUTE_PATTERN = re.compile(
    rb"(?m)^[^#\n]*\s(?:text(?!=auto)|crlf|ident|eol=|filter=|working-tree-encoding=)"
)
_DISABLE_CONVERSIONS_RULE = b"\n* -text -crlf -ident !eol !filter !working-tree-encoding\n"
_BACKDATE_SECONDS = 60


async def hide_false_changes(git: Git) -> None:
    """Make files that only look modified after a checkout count as unchanged, as they do in the user's checkout.

    Each gets the bytes of its blob and an older timestamp, which the index records while all conversions are switched
    off. An edit to the file is noticed and converted as usual.
    """
    if not await _has_conversion_attributes(git):
        return
    names = list(await _list_modified_blobs(git))
    attributes = git.folder / ".git" / "info" / "attributes"
    if not names or attributes.resolve() != attributes or not (git.folder / ".git").is_dir():
        return
    attributes.parent.mkdir(exist_ok=True)
    before = attributes.read_bytes() if attributes.exists() else b""
    attributes.write_bytes(before + _DISABLE_CONVERSIONS_RULE)
    try:
        await git("checkout-index", "--force", "-z", "--stdin", send=join_nul_terminated(names))
        for name in names:
            earlier = (git.folder / name).stat().st_mtime - _BACKDATE_SECONDS
            os.utime(git.folder / name, (earlier, earlier))
        await git("update-index", "-z", "--stdin", send=join_nul_terminated(names))
    finally:
        attributes.write_bytes(before)
    await git.succeeds("update-index", "-q", "--refresh")  # other converted files looked changed meanwhile


async def find_falsely_modified_files(git: Git, temporary: Path) -> list[str]:
    """Return the files that git considers modified, although they match the index's blob or its checked-out form.

    This finds those that were touched after the checkout. ``temporary`` is a folder that this may write to.
    """
    if not await _has_conversion_attributes(git):
        return []
    blobs = {
        name: blob for name, blob in (await _list_modified_blobs(git)).items() if not re.search(r'^"|[\r\n]', name)
    }
    if not blobs:
        return []
    hashed = await git("hash-object", "--no-filters", "--stdin-paths", send="".join(f"{name}\n" for name in blobs))
    same = {name for name, blob in zip(blobs, hashed.split(), strict=True) if blob == blobs[name]}
    others = [name for name in blobs if name not in same]
    await git("checkout-index", f"--prefix={temporary}/", "-z", "--stdin", send=join_nul_terminated(others))
    return [name for name in blobs if name in same or filecmp.cmp(git.folder / name, temporary / name, shallow=False)]


async def _has_conversion_attributes(git: Git) -> bool:
    """Return whether any git attribute converts files.

    Most repositories have none, which saves reading all their files.
    """
    names = [".git/info/attributes", *await git.read_entries("ls-files", "-z", "--", "*.gitattributes")]
    paths = (git.folder / name for name in names)
    return any(path.is_file() and _CONVERSION_ATTRIBUTE_PATTERN.search(path.read_bytes()) for path in paths)


async def _list_modified_blobs(git: Git) -> dict[str, str]:
    """Map each regular file that may differ from the index in content only to its blob in the index."""
    fields = await git.read_entries("diff-files", "-z", "--raw", "-0", "--no-abbrev", "--ignore-submodules")
    rows = ((name, *about.removeprefix(":").split()) for about, name in zip(fields[::2], fields[1::2], strict=True))
    return {name: blob for name, old, new, blob, _, status in rows if status == "M" and old == new and old[:3] == "100"}
