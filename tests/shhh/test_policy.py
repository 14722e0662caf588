"""A policy must decide about every rule. Its hash identifies it."""

from typing import Any

import pytest

from cluster.shhh.policy import BUILT_IN, BUILT_IN_RULES, FindingAction, decode_policy
from cluster.shhh.scanner import Scanner
from swoosh.errors import Malformed
from tests.helpers.common.secrets import A20

ACME = {"name": "acme-key", "severity": "medium", "patterns": ["acme_[A-Za-z0-9]{8,64}"], "tags": ["internal"]}
SECRET = {**ACME, "tags": ["secret"]}


def policy(*rules: dict[str, Any], verdicts: tuple[dict[str, Any], ...] = (), version: str = "1") -> dict[str, Any]:
    return {"version": version, "rules": list(rules), "verdicts": list(verdicts)}


def test_the_built_in_policy_quarantines_the_five_families() -> None:
    names = {"bearer-token", "api-key", "oauth-token", "private-key", "openai-secret"}
    assert {rule.name for rule in BUILT_IN_RULES} == names
    assert BUILT_IN.verdicts == dict.fromkeys(names, FindingAction.QUARANTINE)
    assert set(BUILT_IN.quarantining_rules) == names


@pytest.mark.parametrize(
    "verdicts, verdict",
    [
        (({"tag": "internal", "verdict": "allow"},), FindingAction.ALLOW),
        (({"tag": "internal", "severity": "high", "verdict": "quarantine"}, {"rule": "acme-key", "verdict": "redact"}),
         FindingAction.REDACT),
        (({"tag": "internal", "severity": "medium", "verdict": "quarantine"}, {"rule": "acme-key", "verdict": "allow"}),
         FindingAction.QUARANTINE),
        (({"rule": "acme-key", "severity": "low", "verdict": "quarantine"},), FindingAction.QUARANTINE),
    ],
)  # fmt: skip
def test_the_first_matching_line_decides(verdicts: tuple[dict[str, Any], ...], verdict: FindingAction) -> None:
    found = decode_policy(policy(ACME, verdicts=verdicts))
    assert found.verdicts["acme-key"] is verdict
    assert found.verdicts["api-key"] is FindingAction.QUARANTINE


@pytest.mark.parametrize("severity, verdict", [("low", "redact"), ("medium", "redact"), ("high", "quarantine")])
def test_the_built_in_rules_apply_after_the_lines_of_the_file(severity: str, verdict: str) -> None:
    assert decode_policy(policy({**SECRET, "severity": severity})).verdicts["acme-key"] == verdict


def test_a_policy_can_change_the_verdict_on_a_family_but_not_remove_it() -> None:
    found = decode_policy(policy(verdicts=({"rule": "bearer-token", "verdict": "redact"},)))
    assert found.verdicts["bearer-token"] is FindingAction.REDACT
    assert "bearer-token" not in found.quarantining_rules and len(found.quarantining_rules) == 4


def test_allowed_text_gives_no_finding() -> None:
    text = {"note": f"Bearer {A20}"}
    assert Scanner(BUILT_IN).scan(text)
    assert not Scanner(decode_policy(policy(verdicts=({"rule": "bearer-token", "verdict": "allow"},)))).scan(text)


@pytest.mark.parametrize(
    "document, said",
    [
        (policy(ACME), "no verdict for rule acme-key"),
        (policy(SECRET, SECRET), "there twice"),
        (policy({**SECRET, "name": "api-key"}), "there twice"),
        (policy({**SECRET, "patterns": []}), "neither patterns nor names"),
        (policy({**SECRET, "patterns": ["(a+)+"]}), "pattern"),
        (policy({**SECRET, "name": "with space"}), "printable"),
        (policy({**SECRET, "severity": "terrible"}), "severity"),
        (policy({**SECRET, "regex": "x"}), "regex"),
        (policy(verdicts=({"rule": "nobody", "verdict": "allow"},)), "not there"),
        (policy(verdicts=({"verdict": "allow"},)), "a rule or a tag"),
        (policy(verdicts=({"tag": "secrets", "verdict": "allow"},)), "the tag secrets, which no rule has"),
        (policy(verdicts=({"rule": "api-key", "tag": "secret", "verdict": "allow"},)), "a rule or a tag"),
        (policy(verdicts=({"rule": "api-key", "verdict": "forget"},)), "verdict"),
        (policy(version=""), "version"),
        ({}, "version"),
        ([], "policy"),
        (policy(*({**SECRET, "name": f"r{number}"} for number in range(252))), "at most 256"),
    ],
)
def test_an_invalid_policy_is_refused(document: Any, said: str) -> None:
    with pytest.raises(Malformed, match=said):
        decode_policy(document)


def test_only_policies_with_different_rules_have_different_hashes() -> None:
    one = decode_policy(policy(SECRET))
    assert one.hash == decode_policy(policy(SECRET)).hash
    others = (policy(SECRET, version="2"), policy({**SECRET, "severity": "low"}), policy())
    assert len({one.hash, BUILT_IN.hash, *(decode_policy(other).hash for other in others)}) == 5
