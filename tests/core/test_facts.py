"""The form of a fact's body, and the limits of the board."""

from typing import Any

import pytest

from chaos.workload.solo import Solo, the_chart
from cluster.config import packaged_chart
from swoosh import canonical, facts, limits
from swoosh.chart import Chart
from swoosh.errors import Malformed
from swoosh.machine import Machine
from swoosh.merkle import LEAF_ENTRIES_MAX
from swoosh.outcome import FactAccepted, Refused

WORD = "x" * limits.NAME_CHARS_MAX
ADDRESS = "x" * limits.ADDRESS_CHARS_MAX
FULL: dict[str, Any] = {
    "name": WORD,
    "capabilities": [WORD] * limits.AGENT_CAPABILITIES_MAX,
    "endpoint": ADDRESS,
    "multiaddrs": [ADDRESS] * limits.AGENT_ADDRESSES_MAX,
    "transport": WORD,
    "certificate_hash": WORD,
    "status": WORD,
}


def agent(body: dict[str, Any]) -> facts.SubmittedFact:
    told = {"kind": "agent", "subject": "whoosh:chorus-7", "observed_at": 1, "seq": 0, "expires_at": 2, "provider": "p"}
    return facts.decode_fact(canonical.encode({**told, "body": body}))


@pytest.mark.parametrize("body", [{"name": "Chorus 7"}, {"name": ""}, FULL])
def test_an_agent_fact_may_leave_out_members(body: dict[str, Any]) -> None:
    assert agent(body).body == body


@pytest.mark.parametrize(
    "body",
    [
        {},
        {"name": "x", "mood": "fine"},
        *({**FULL, name: FULL[name] + FULL[name][-1:]} for name in FULL),
        {**FULL, "capabilities": [WORD + "x"]},
        {**FULL, "multiaddrs": [ADDRESS + "x"]},
        {**FULL, "status": None},
    ],
)
def test_an_agent_fact_beyond_a_limit_is_refused(body: dict[str, Any]) -> None:
    with pytest.raises(Malformed, match="fact of kind agent"):
        agent(body)


def test_outdated_facts_are_removed_when_others_arrive() -> None:
    """Agents that come and go under new names do not fill the board, and every replica removes the same facts."""
    solo = Solo(the_chart())
    day = 24 * 3_600_000
    for number in range(3 * LEAF_ENTRIES_MAX):
        assert isinstance(solo.fact("capacity", f"pool-{number}", {"units_free": 1}), FactAccepted)
    before = {known.subject for known in solo.source.facts()}
    solo.tick(day)
    solo.fact("capacity", "not yet", {"units_free": 1})
    assert before < {known.subject for known in solo.source.facts()}
    solo.tick(3 * day)
    for number in range(10 * LEAF_ENTRIES_MAX):
        solo.fact("capacity", f"new-{number}", {"units_free": 1})
    left = {known.subject for known in solo.source.facts()}
    assert len(left & before) < len(before) / 10
    again = Machine(solo.chart, solo.machine.cluster_id, solo.source)
    assert again.cluster_hash == solo.machine.cluster_hash


@pytest.mark.slow
@pytest.mark.parametrize("chart", packaged_chart().list_all_charts(), ids=lambda chart: chart.version)
def test_a_denied_license_stays_denied_until_the_authority_says_otherwise(chart: Chart) -> None:
    """Under older charts it was outdated like any other fact, and their logs are judged as then."""
    solo = Solo(chart)
    denial = {"license_id": "lic-1", "status": "denied", "valid_until": 0}
    subjects = (solo.machine.cluster_id, "the cluster from which this one was restored")
    for subject in subjects:
        assert isinstance(solo.fact("license", subject, denial), FactAccepted)
    solo.tick(30 * 24 * 3_600_000)
    for number in range(10 * LEAF_ENTRIES_MAX):
        solo.fact("capacity", f"new-{number}", {"units_free": 1})
    for subject in subjects:
        is_known = solo.machine.registry.get_newest_fact("license", subject) is not None
        assert is_known is (int(chart.version) >= 4)


def test_a_full_board_accepts_a_new_fact_only_if_another_is_removed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "FACTS_MAX", 2)
    solo = Solo(the_chart())
    for name in ("a", "b"):
        solo.fact("capacity", name, {"units_free": 1})
    refused = solo.fact("capacity", "c", {"units_free": 1})
    assert isinstance(refused, Refused) and "which is the limit" in refused.reasons[0]
    assert isinstance(solo.fact("capacity", "a", {"units_free": 2}), FactAccepted), "what is known is kept up to date"
    solo.tick(3 * 24 * 3_600_000)
    assert isinstance(solo.fact("capacity", "c", {"units_free": 1}), FactAccepted)


def test_a_blocking_finding_outlasts_a_later_one_that_is_outdated() -> None:
    solo = Solo(the_chart())
    week_ms = 7 * 24 * 3_600_000
    solo.fact("finding", "content", {"rule": "key", "severity": "high"}, expires_at=solo.now_ms + 2 * week_ms)
    solo.fact("finding", "content", {"rule": "tone", "severity": "low"})
    for is_kept in True, False:
        solo.tick(week_ms + 1)
        solo.fact("capacity", "default", {"units_free": 1})
        assert (solo.machine.registry.facts.get("finding", "content") is not None) is is_kept


def test_findings_about_one_content_are_limited() -> None:
    solo = Solo(the_chart())
    bodies = [{"rule": f"rule-{number}", "severity": "high"} for number in range(limits.FINDINGS_MAX + 1)]
    *accepted, last = (solo.fact("finding", "content", body) for body in bodies)
    assert all(isinstance(each, FactAccepted) for each in accepted) and "the limit" in last.reasons[0]
