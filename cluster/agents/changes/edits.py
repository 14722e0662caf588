"""Asks git which lines differ between two versions of a file.

Only the headers of the hunks are read. The lines themselves come from the blobs, so no content and no file name can be
mistaken for the syntax of a patch.
"""

import re
from collections.abc import Sequence

from cluster.agents.changes.entries import FILE
from cluster.agents.changes.files import ChangedFile
from cluster.agents.changes.lines import FileDiffSource, LineEdit
from cluster.git.command import Git

_FILE_OR_HUNK_HEADER = re.compile(r"\n(?:diff --git a/(\d+) |@@ -(\d+)(?:,(\d+))? \+(\d+)(?:,(\d+))? @@ ?([^\n]*))")


async def diff_blob_pairs(git: Git, pairs: Sequence[tuple[str | None, str | None]]) -> list[list[LineEdit]]:
    """Return the line edits for each pair of blobs, including binary ones. None stands for empty content.

    One git command compares all pairs, as two trees whose files are named by number. ``git`` must be an isolated
    repository.
    """
    trees = [
        await git("mktree", send="".join(f"{FILE} blob {blob}\t{n}\n" for n, blob in enumerate(side) if blob))
        for side in ([old for old, _ in pairs], [new for _, new in pairs])
    ]
    patch = await git("diff-tree", "--patch", "--unified=0", "--text", "--no-renames", *trees, "--")
    found: list[list[LineEdit]] = [[] for _ in pairs]
    edits: list[LineEdit] = []
    for number, old, removed, new, added, heading in _FILE_OR_HUNK_HEADER.findall(f"\n{patch}"):
        if number:
            edits = found[int(number)]
        else:
            edits.append(
                LineEdit(
                    *_parse_hunk_range(old, removed),
                    *_parse_hunk_range(new, added),
                    heading.encode(errors="replace").decode(),
                )
            )
    return found


def _parse_hunk_range(first: str, count: str) -> tuple[int, int]:
    """Convert the line range of a hunk header to slice bounds. For an empty range, git names the preceding line."""
    start = int(first) - (count != "0")
    return start, start + int(count or 1)


async def load_file_diffs(git: Git, files: Sequence[ChangedFile]) -> list[FileDiffSource]:
    """Read the old and new content of these files, and the edits between them."""
    pairs = [each.entry.blob_ids for each in files]
    blobs = list({blob for pair in pairs for blob in pair if blob})
    content: dict[str | None, bytes] = dict(zip(blobs, await git.read_blobs(blobs), strict=True))
    edits = await diff_blob_pairs(git, pairs)
    return [
        FileDiffSource(file.name, content.get(old, b""), content.get(new, b""), its_edits)
        for file, (old, new), its_edits in zip(files, pairs, edits, strict=True)
    ]
