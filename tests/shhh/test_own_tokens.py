"""The scanner finds SWOOSH's own read tokens and invitations, and nodes agree with those of 0.14.0 until activation."""

import pytest

from cluster.agents.local.invitation import InvitationToken
from cluster.agents.policy.startup.start import ProjectRights
from cluster.config import packaged_chart
from cluster.shhh.policy import BUILT_IN
from cluster.shhh.scanner import Scanner
from swoosh.client import Key
from swoosh.read_tokens import create_read_token
from tests.helpers.common.secrets import OPENAI
from tests.helpers.raft.group import Group

KEY = Key.from_seed(b"k" * 32)
OFFER = (b"s" * 32, "grace", ProjectRights.COLLEAGUE, "atlas", f"https://git.example/{'a' * 400}", "c", ("http://a",))
TOKEN = create_read_token(KEY, "c")


@pytest.mark.parametrize(
    ("secret", "rule"),
    [
        (TOKEN, "bearer-token"),
        (create_read_token(KEY, "c", 1_800_000_000), "bearer-token"),
        (InvitationToken(*OFFER).to_text(), "private-key"),
        (InvitationToken(*OFFER, is_for_runner=True).to_text(), "private-key"),
    ],
    ids=["lasting token", "expiring token", "invitation", "runner's invitation"],
)
def test_they_are_found_and_removed_whole(secret, rule):
    scanner = Scanner(BUILT_IN)
    assert [each.rule for each in scanner.scan({"text": f"use {secret} now"})] == [rule]
    assert scanner.redact_text(f"use {secret} now") == "use [REDACTED] now"


def test_names_with_the_same_beginning_are_no_secrets():
    names = ["swoosh join swoosh-invite-…", "swoosh-read-only", f"swoosh-invite-{'colleagues-by-mail-' * 5}"]
    assert Scanner(BUILT_IN).scan(names) == ()


def test_a_node_finds_them_only_once_statechart_13_is_active(monkeypatch):
    assert BUILT_IN.hash.startswith("sha256-e3296eff"), "nodes of 0.14.0 would report another policy"
    with Group(1, nodes=1) as group:
        node = group.leading().node

        def scan():
            return [each.rule for each in node.secret_check.scan_request([TOKEN, OPENAI])]

        assert scan() == ["bearer-token", "openai-secret"]
        previous = next(each for each in packaged_chart().others if each.version == "12")
        monkeypatch.setattr(type(node.machine), "chart", previous)
        assert scan() == ["openai-secret"]
