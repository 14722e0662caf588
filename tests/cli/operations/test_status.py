"""`swoosh status` learns of every member from one node."""

import json
from pathlib import Path

import pytest

from cluster.cli.operations.health_survey import (
    HealthReport,
    fetch_health_of_endpoints,
    fetch_member_reports,
    merge_member_reports,
)
from cluster.raft.interfaces import PeerStatus
from tests.cli.conftest import key_file
from tests.helpers.node.terminal import listening, typed
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode


async def test_one_node_tells_about_all_members() -> None:
    node = UnreplicatedNode()
    node.raft.down = {"n3"}
    async with listening(node) as endpoint:
        assert set((await fetch_member_reports([endpoint], 5.0))[0]) == {"n1", "n2", "n3"}
        found = await fetch_health_of_endpoints([endpoint], 5.0)
    assert list(found.reports) == ["n1"] and found.unreachable_members == ["n3"]


@pytest.mark.parametrize(("match_index", "shown"), [(0, ["-", "-"]), (20, ["20", "6"])])
async def test_the_lag_of_a_silent_node_is_shown_only_if_the_leader_knows_it(
    monkeypatch: pytest.MonkeyPatch, match_index: int, shown: list[str]
) -> None:
    node = UnreplicatedNode()
    node.raft.down = {"n3"}
    silent = PeerStatus("n3", False, match_index, 26 - match_index, 5, False, False, "5c" * 16)
    peers = [node.raft.list_peer_statuses()[0], silent]
    monkeypatch.setattr(node.raft, "list_peer_statuses", lambda: peers)
    async with listening(node) as endpoint:
        status = await typed("status", "--endpoint", endpoint)
    row = next(line.split() for line in status.stdout.splitlines() if line.startswith("n3"))
    assert row[1:6] == ["unreachable", "-", "-", *shown]


async def test_what_members_know_of_each_other_needs_the_token(tmp_path: Path) -> None:
    node = UnreplicatedNode(read_tokens=("sesame",))
    node.raft.down = {"n3"}
    (tmp_path / "token").write_text("sesame")
    async with listening(node) as endpoint:
        refused = await typed("status", "--endpoint", endpoint)
        shown = await typed("status", "--endpoint", endpoint, "--token-file", tmp_path / "token")
    assert "PROBLEM is incomplete" in refused.stderr and "PROBLEM is incomplete" not in shown.stderr
    assert "was not asked" in shown.stdout and "was not asked" not in refused.stdout


async def test_a_refused_key_or_token_is_not_asked_for_again(tmp_path: Path) -> None:
    key = key_file(tmp_path, "operator")
    (tmp_path / "token").write_text("wrong")
    async with listening(UnreplicatedNode(read_tokens=("sesame",))) as endpoint:
        revoke = ("identity", "revoke", KEYS["operator"].principal, "--yes", "--key", key_file(tmp_path, "admin"))
        assert (await typed(*revoke, "--endpoint", endpoint)).exit_code == 0
        without = await typed("status", "--endpoint", endpoint)
        with_key = await typed("status", "--endpoint", endpoint, "--key", key)
        with_token = await typed("status", "--endpoint", endpoint, "--token-file", tmp_path / "token")
    assert "Give --key" in without.stderr
    assert "Give --key" not in with_key.stderr + with_token.stderr
    assert f"In place of {key}, give a key that may read" in with_key.stderr
    assert "Give another token" in with_token.stderr


def test_a_cut_between_two_members_shows_although_others_reach_both() -> None:
    well: HealthReport = {"role": "follower", "trouble": None}
    away: HealthReport = {"role": "unknown", "trouble": "does not answer"}
    found = {"n1": {"n1": well, "n2": well, "n3": well}, "n2": {"n1": well, "n2": well, "n3": away}}
    assert {member: row["trouble"] for member, row in merge_member_reports(found).items()} == {
        "n1": None,
        "n2": None,
        "n3": "n2 cannot reach it (does not answer)",
    }
    assert merge_member_reports({"n2": found["n2"]})["n3"]["trouble"] == "does not answer"
    assert merge_member_reports({}) == {}


async def test_a_member_is_asked_by_name_if_a_load_balancer_has_chosen_a_removed_node(monkeypatch) -> None:
    async def respond(endpoint, timeout, path, token, node=None, **query):
        report = {"cluster_id": "c", "node": node or "n1", "removed": node != "n3"}
        return report | {"consensus": {"peers": [{"id": "n2"}, {"id": "n3"}]}}

    monkeypatch.setattr("cluster.cli.operations.health_survey.get_once_or_error", respond)
    assert list((await fetch_health_of_endpoints(["http://balancer"], 5.0)).reports) == ["n3"]


async def test_a_store_is_not_offered_to_a_cluster_without_a_majority(tmp_path: Path) -> None:
    node = UnreplicatedNode()
    node.raft.down = {"n2", "n3"}
    async with listening(node) as url:
        done = await typed("member", "replace", "n2", "--yes", "--key", key_file(tmp_path, "admin"), "--endpoint", url)
    assert "the cluster has no leader" in done.stderr and "member replace" not in done.stderr


async def test_a_removed_node_among_the_endpoints_is_named_and_not_believed() -> None:
    member = UnreplicatedNode()
    removed = UnreplicatedNode()
    removed.greetings.is_removed, removed.raft.down = True, {"n2", "n3"}
    async with listening(member) as first, listening(removed) as second:
        alone = await typed("status", "--endpoint", second)
        members, _ = await fetch_member_reports([second], 5.0)
        kept = (await fetch_health_of_endpoints([first], 5.0)).exclude_removed_members()
    assert "n1 was removed from the cluster" in alone.stderr and "n2" not in alone.stdout
    assert (members, list(kept.reports), kept.removed) == ({}, ["n1"], ())


@pytest.mark.slow
async def test_a_node_of_another_cluster_is_named_and_not_believed() -> None:
    member = UnreplicatedNode()
    member.begins("default")
    stranger = UnreplicatedNode(insecure=True, unready_reasons=["a stranger's problem"])
    async with listening(stranger) as wrong, listening(member) as first, listening(member) as second:
        for order in ((wrong, first, second), (first, second, wrong)):
            shown = await typed("status", "--output", "json", *(f"--endpoint={each}" for each in order))
            assert "a stranger's problem" not in shown.stdout
            found = json.loads(shown.stdout)
            assert (found["verdict"], found["nodes"]["n1"]["cluster_id"]) == ("degraded", member.cluster_id)
            assert f"leads to the cluster {stranger.cluster_id}, not to {member.cluster_id}" in found["silent"][wrong]


async def test_a_change_of_members_in_progress_is_shown() -> None:
    node = UnreplicatedNode()
    node.member_change.build_status = lambda: {
        "members": ["n1", "n2", "n4"],
        "waiting_for": {"n4": "cannot be reached"},
    }
    async with listening(node) as endpoint:
        shown = await typed("status", "--endpoint", endpoint)
    assert "The members are changing to n1, n2, n4; n4 cannot be reached." in shown.stderr


async def test_a_read_goes_on_to_a_member_after_a_removed_node() -> None:
    member = UnreplicatedNode()
    removed = UnreplicatedNode(has_caught_up=False)
    member.begins("atlas")
    async with listening(removed) as first, listening(member) as second:
        shown = await typed("state", "--project", "atlas", "--endpoint", first, "--endpoint", second)
    assert shown.exit_code == 0, shown.stderr
