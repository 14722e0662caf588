"""Asks git which lines differ between two versions of a file.

Only the headers of the hunks are read. The lines themselves come from the blobs, so no content and no file name can be
mistaken for the syntax of a patch.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from cluster.agents.changes.entries import FILE
from cluster.agents.changes.files import ChangedFile
from cluster.agents.changes.lines import Edit, Source
from cluster.agents.git.command import Git

_HEADER = re.compile(r"\n(?:diff --git a/(\d+) |@@ -(\d+)(?:,(\d+))? \+(\d+)(?:,(\d+))? @@ ?([^\n]*))")


async def edits_between(git: Git, pairs: Sequence[tuple[str | None, str | None]]) -> list[list[Edit]]:
    """The edits for each pair of blobs, binary ones too. None stands for no content.

    One git command compares them all, as two trees whose files are named by number. ``git`` is an isolated repository.
    """
    trees = [
        await git("mktree", send="".join(f"{FILE} blob {blob}\t{n}\n" for n, blob in enumerate(side) if blob))
        for side in ([old for old, _ in pairs], [new for _, new in pairs])
    ]
    patch = await git("diff-tree", "--patch", "--unified=0", "--text", "--no-renames", *trees, "--")
    found: list[list[Edit]] = [[] for _ in pairs]
    edits: list[Edit] = []
    for number, old, removed, new, added, heading in _HEADER.findall(f"\n{patch}"):
        if number:
            edits = found[int(number)]
        else:
            edits.append(Edit(*_range(old, removed), *_range(new, added), heading.encode(errors="replace").decode()))
    return found


def _range(first: str, count: str) -> tuple[int, int]:
    """A hunk's lines as a slice. For no lines, git names the one before."""
    start = int(first) - (count != "0")
    return start, start + int(count or 1)


async def sources(git: Git, files: Sequence[ChangedFile]) -> list[Source]:
    """The content and the edits of these files."""
    pairs = [each.entry.blobs for each in files]
    blobs = list({blob for pair in pairs for blob in pair if blob})
    content: dict[str | None, bytes] = dict(zip(blobs, await git.read_blobs(blobs), strict=True))
    edits = await edits_between(git, pairs)
    return [
        Source(file.name, content.get(old, b""), content.get(new, b""), its_edits)
        for file, (old, new), its_edits in zip(files, pairs, edits, strict=True)
    ]
