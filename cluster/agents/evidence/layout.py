"""Reads from git the packages and tests of a submission, and the files in which it changes only comments."""

from collections.abc import Sequence

from cluster.agents.evidence.policy.comments import COMPARED_BYTES_MAX, differs_only_in_comments
from cluster.agents.evidence.policy.layout import SourceLayout, build_source_layout
from cluster.agents.policy.ci_systems import CI_FILE_PATTERNS
from cluster.agents.policy.ecosystems.source_files import is_source_file
from cluster.agents.policy.paths import matches_path_patterns
from cluster.agents.policy.submissions.gate_rules import FileChange
from cluster.git.command import Git
from cluster.runtime.clock import Clock


async def read_source_layout(
    git: Git, clock: Clock, base: str, commit: str, changes: Sequence[FileChange]
) -> SourceLayout:
    """Read the layout of ``commit``, which has these ``changes`` from ``base``."""
    old, new = await _read_regular_files(git, base), await _read_regular_files(git, commit)
    small = (each.path for each in changes if max(each.size, each.old_size) <= COMPARED_BYTES_MAX)
    edited = (path for path in small if path in old and path in new and old[path] != new[path])
    compared = [path for path in edited if is_source_file(path) or matches_path_patterns(CI_FILE_PATTERNS, path)]
    blobs = await git.read_blobs(side[path] for path in compared for side in (old, new)) if compared else []
    texts = [each.decode(errors="backslashreplace") for each in blobs]
    only_comments = set[str]()
    for path, before, after in zip(compared, texts[::2], texts[1::2], strict=True):
        if differs_only_in_comments(path, before, after):
            only_comments.add(path)
        await clock.sleep(0)  # heartbeats must go on during a large change
    return build_source_layout(new, [each.path for each in changes], only_comments)


async def _read_regular_files(git: Git, commit: str) -> dict[str, str]:
    """Map the path of each regular file to the id of its blob."""
    entries = (line.partition("\t") for line in await git.read_nul_terminated_entries("ls-tree", "-rz", commit))
    return {path: about.split()[2] for about, _, path in entries if about.startswith("100")}
