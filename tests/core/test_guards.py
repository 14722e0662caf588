"""What the stories of tests/scenarios cannot tell of guards: rules of older charts, and keys that no command admits."""

import pytest

from chaos.workload.solo import Solo, the_chart
from cluster.config import packaged_chart
from cluster.shhh.policy import FindingAction, SecretSeverity, decode_policy
from swoosh.catalog import GUARDS
from swoosh.guards import explain_missing_permission, is_blocking_severity


def test_every_guard_says_what_it_reads_and_refuses() -> None:
    for guard in (*GUARDS.values(), *(guard for each in GUARDS.retired.values() for guard in each.values())):
        text = " ".join((guard.__doc__ or "").split())
        assert text.startswith("Reads ") and "; refuses " in text, guard.__name__


@pytest.mark.parametrize("other", ["node", "provider:tool"])
def test_a_policy_key_that_also_serves_a_program_releases_nothing(other: str) -> None:
    """Only a genesis could give it both roles."""
    release = the_chart().project.transitions["POLICY_QUARANTINE_RELEASED"]
    assert explain_missing_permission(release, ("policy",), on_behalf=False) is None
    assert explain_missing_permission(release, ("policy", other), on_behalf=False) is not None


def test_severities_mean_what_they_mean_in_a_policy() -> None:
    for severity in SecretSeverity:
        rule = {"name": "r", "severity": severity, "tags": ["secret"], "patterns": ["acme_[a-z]{8}"]}
        verdict = decode_policy({"version": "1", "rules": [rule]}).verdicts["r"]
        assert is_blocking_severity(severity) is (verdict is FindingAction.QUARANTINE)


def test_the_first_chart_knows_no_grave_word_but_quarantine() -> None:
    solo = Solo(next(chart for chart in packaged_chart().list_all_charts() if chart.version == "1"))
    for severity, refused_by in (("critical", "finding_named"), ("quarantine", None)):
        found = {"rationale": "a key", "findings": [{"rule": "secret", "severity": severity}]}
        assert getattr(solo.propose("POLICY_BREACHED", found), "failing_guard", None) == refused_by
