"""Releases store or send these sentences, and code decides by them. New decisions use a type or a code instead."""

import pytest

from cluster.agents.issues.policy import closing, issue_tasks
from cluster.agents.policy import rules
from cluster.agents.policy.attempts import replies
from cluster.agents.policy.plans import model, proposals
from cluster.agents.policy.submissions.secret_requirements import SecretApprovalRequirement
from cluster.agents.policy.tasks import revert
from cluster.http.whoosh import ingest
from swoosh.status import wait_reasons


@pytest.mark.parametrize(
    ("today", "stored"),
    [
        (issue_tasks.CLOSED, "its issue was closed"),
        (issue_tasks.REOPENED, "its issue was opened again"),
        (closing.ISSUE_GONE_REASON, "its issue was deleted or moved"),
        (rules.APPROVALS_LOWERED_REASON, "fewer approvals are needed now"),
        (replies.UNCHANGED_EVIDENCE_PREFIX, "unchanged:"),
        (model.PHASE_INTRODUCTION_PREFIX, "About its phase:\n\n"),
        (proposals._ACCEPTANCE_CRITERIA_PREFIX, "Acceptance criteria:\n- "),
        (revert._REVERT_REASON_PREFIX, "\n\nThe reason for the revert: "),
        (ingest.MORE_SOURCES_REASON, "more sources were named"),
        (wait_reasons.UNUSED_PROJECT_WAIT_TEXT, "tasks, or a council"),
    ],
)
def test_a_stored_text_is_not_reworded(today, stored):
    assert today == stored


def test_a_hold_for_a_secret_is_written_and_read_as_released():
    stored = "it adds what looks like a secret (jwt, token) to a (1).txt"
    hold = SecretApprovalRequirement(["jwt", "token"], "a (1).txt")
    assert (str(hold), SecretApprovalRequirement.parse(stored)) == (stored, hold)
    assert SecretApprovalRequirement.parse(f"it changes protected paths: {stored}") is None
