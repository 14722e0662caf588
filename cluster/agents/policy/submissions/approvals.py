"""Distinguishes real reviews from the approval that `swoosh up` gives when the user has lowered the number of
approvals.

A verdict's signature and its receipt have only the hash of its reason. So that hash serves as the reason code.
"""

from __future__ import annotations

from swoosh import statements
from swoosh.state import BoardTask, Verdict

APPROVALS_LOWERED_REASON_HASH = "sha256-aa6b3d7f92227ae58b4b89bf0254d190101a17118a52999313c578d9156b4bca"
"""This is the hash of ``rules.APPROVALS_LOWERED_REASON``. Released receipts contain it, so it never changes."""


def get_real_review_verdicts(task: BoardTask) -> dict[str, Verdict]:
    """Return the verdicts of those who have actually looked at the submission, keyed by principal."""
    return {
        who: each
        for who, each in task.verdicts.items()
        if statements.hash_free_text(each.reason) != APPROVALS_LOWERED_REASON_HASH
    }
