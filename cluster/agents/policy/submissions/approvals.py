"""Tells real reviews apart from automatic approvals.

`swoosh up` gives an automatic approval when the user has lowered the required number of approvals. A verdict's
signature and its receipt contain only the hash of the verdict's reason. So an automatic approval is recognized by that
hash.
"""

from __future__ import annotations

from swoosh import statements
from swoosh.state import BoardTask, Verdict

APPROVALS_LOWERED_REASON_HASH = "sha256-aa6b3d7f92227ae58b4b89bf0254d190101a17118a52999313c578d9156b4bca"
"""This is the hash of ``rules.APPROVALS_LOWERED_REASON``. Released receipts contain it, so it never changes."""


def get_real_review_verdicts(task: BoardTask) -> dict[str, Verdict]:
    """Return the verdicts on the task's submission that come from real reviews, keyed by principal.

    Leave out the automatic approvals that `swoosh up` gives after the required number of approvals was lowered.
    """
    return {
        who: each
        for who, each in task.verdicts.items()
        if statements.hash_free_text(each.reason) != APPROVALS_LOWERED_REASON_HASH
    }
