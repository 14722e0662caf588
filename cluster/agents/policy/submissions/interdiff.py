"""Finds the differences between a task's submission and its previously approved submission.

The two submissions begin at different commits of the target branch. So their diffs are compared, hunk by hunk and
without line numbers, and the work that others have merged in between does not appear as a difference.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import NamedTuple

from swoosh.hashing import is_commit
from swoosh.regions.board.verdicts import APPROVE
from swoosh.state import AttemptOutcome, AttemptRole, BoardTask

DIFF_CHARS_MAX = 500_000
"""Two submissions are not compared if either diff has more characters than this, since such a diff may have been
cut off.
"""
_FILE_START_PATTERN = re.compile(r"^(?=diff --git )", re.MULTILINE)
_HUNK_START_PATTERN = re.compile(r"^(?=@@ )", re.MULTILINE)
_INDEX_LINE_PATTERN = re.compile(r"^(?:index|similarity index) .*\n", re.MULTILINE)
_HUNK_LINE_NUMBERS_PATTERN = re.compile(r"\A@@ [^@]*")


class Interdiff(NamedTuple):
    """Holds the differences between two submissions of a task as two patches.

    ``approved`` has the hunks that appear only in the previously approved submission. ``present`` has the hunks that
    appear only in the current one.
    """

    approved: str
    present: str


class _Hunk(NamedTuple):
    header: str
    text: str

    @property
    def comparison_key(self) -> tuple[str, str]:
        return self.header, _HUNK_LINE_NUMBERS_PATTERN.sub("", self.text)


def find_previously_approved_commit(task: BoardTask) -> str | None:
    """Return the commit of the task's previous reviewed submission, if it was approved but could not be merged.

    Otherwise return None.
    """
    earlier = [each for each in task.past_verdicts or () if each.attempt < task.claims]
    if not earlier or earlier[-1].verdict != APPROVE or not is_commit(earlier[-1].commit):
        return None
    outcomes = {each.number: each.outcome for each in task.attempts or () if each.role == AttemptRole.WORK}
    was_sent_back = outcomes.get(earlier[-1].attempt) in (AttemptOutcome.CONFLICT, AttemptOutcome.FAILED)
    return earlier[-1].commit if was_sent_back else None


def compute_interdiff(approved: str, present: str) -> Interdiff | None:
    """Compare the git diffs of a previously ``approved`` submission and of the ``present`` submission, hunk by hunk.

    Return None if either diff is too long to compare.
    """
    if max(len(approved), len(present)) > DIFF_CHARS_MAX:
        return None
    old, new = list(_split_into_hunks(approved)), list(_split_into_hunks(present))
    return Interdiff(_format_unmatched_hunks(old, new), _format_unmatched_hunks(new, old))


def _split_into_hunks(diff: str) -> Iterator[_Hunk]:
    """Yield the hunks of a git ``diff``.

    A file without changed lines, such as a binary file, counts as one hunk. Its header keeps the blob ids, since only
    they tell the file's versions apart.
    """
    for file in filter(None, _FILE_START_PATTERN.split(diff)):
        header, *hunks = _HUNK_START_PATTERN.split(file)
        yield from [_Hunk(_INDEX_LINE_PATTERN.sub("", header), each) for each in hunks] or [_Hunk(header, "")]


def _format_unmatched_hunks(hunks: Sequence[_Hunk], others: Sequence[_Hunk]) -> str:
    surplus = Counter(each.comparison_key for each in hunks) - Counter(each.comparison_key for each in others)
    files = groupby((each for each in hunks if each.comparison_key in surplus), lambda each: each.header)
    return "".join(header + "".join(each.text for each in its_hunks) for header, its_hunks in files)
