"""Tells a review from the approval that `swoosh up` gives when the user has lowered the number of approvals.

A verdict's signature and its receipt have only the hash of its reason. So that hash is the reason code.
"""

from __future__ import annotations

from swoosh import statements
from swoosh.state import BoardTask, Verdict

LOWERED_HASH = "sha256-aa6b3d7f92227ae58b4b89bf0254d190101a17118a52999313c578d9156b4bca"
"""The hash of ``rules.LOWERED``. Released receipts have it, so it never changes."""


def reviews_of(task: BoardTask) -> dict[str, Verdict]:
    """The verdicts of those who have looked at the submission, by principal."""
    return {who: each for who, each in task.verdicts.items() if statements.text_hash(each.reason) != LOWERED_HASH}
