"""Tells real reviews apart from automatic approvals.

`swoosh up` gives an automatic approval when the user has lowered the required number of approvals. A verdict's
signature and its receipt contain only the hash of the verdict's reason. So an automatic approval is recognized by that
hash.
"""

from swoosh import statements
from swoosh.approvals import APPROVALS_LOWERED_REASON_HASH
from swoosh.state import BoardTask, Verdict


def get_real_review_verdicts(task: BoardTask) -> dict[str, Verdict]:
    """Return the verdicts on the task's submission that come from real reviews, keyed by principal.

    Leave out the automatic approvals that `swoosh up` gives after the required number of approvals was lowered.
    """
    return {
        who: each
        for who, each in task.verdicts.items()
        if statements.hash_free_text(each.reason) != APPROVALS_LOWERED_REASON_HASH
    }
