"""The genesis: one document gives the cluster id, and the same first state on every node."""

from typing import Any

import pytest
from msgspec.structs import replace

from cluster.config import packaged_chart
from swoosh import genesis
from swoosh.canonical import encode
from swoosh.client import Key
from swoosh.errors import Malformed
from swoosh.genesis import Genesis, GenesisIdentity
from swoosh.state import as_cluster_regions, as_project, load_project_from_rows

CHART = packaged_chart()
ADMIN = Key.from_seed(bytes(32)).principal
GENESIS = Genesis(
    nonce="ab" * 32,
    nodes=("n1", "n2", "n3"),
    identities=(GenesisIdentity("admin", ADMIN, ("admin",)),),
    settings={"window_source": "always_open"},
    chart_hash=CHART.hash,
    insecure=False,
    created_ms=1_760_000_000_000,
)


def test_the_cluster_id_is_made_from_the_genesis_hash() -> None:
    identity = genesis.cluster_id(GENESIS)
    assert identity == "swoosh-" + genesis.compute_genesis_hash(GENESIS).removeprefix("sha256-")[:32]
    assert genesis.cluster_id(replace(GENESIS, nonce="cd" * 32)) != identity
    assert identity.encode() not in genesis.encode(GENESIS), "the id follows from the document, so it is not in it"


def test_the_first_state_holds_members_keys_settings_and_chart() -> None:
    cluster, default = genesis.initial_projects(GENESIS, CHART)
    regions = as_cluster_regions(cluster.regions)
    assert list(regions.members.nodes) == ["n1", "n2", "n3"]
    assert regions.identities.entries[ADMIN].roles == ("admin",)
    assert regions.settings.values == {"window_source": "always_open"}
    assert regions.chart.chart_hash == CHART.hash
    assert as_project(default.regions).meta.phase == "CREATED"
    assert as_project(default.regions).boot.phase == "UNINITIALIZED"


def test_the_default_project_of_a_development_cluster_waits_for_a_license() -> None:
    _, default = genesis.initial_projects(replace(GENESIS, insecure=True), CHART)
    assert as_project(default.regions).boot.phase == "LICENSE_CHECK"


def test_the_first_rows_are_those_of_the_first_projects() -> None:
    rows = genesis.build_initial_rows(GENESIS, CHART)
    for project in genesis.initial_projects(GENESIS, CHART):
        mine = [(path, data) for path, data in rows if path[0] == project.id and data is not None]
        assert load_project_from_rows(project.id, mine) == project


def test_a_build_with_another_chart_refuses_the_genesis() -> None:
    with pytest.raises(Malformed, match="this build has"):
        genesis.initial_projects(replace(GENESIS, chart_hash="sha256-" + "0" * 64), CHART)


@pytest.mark.parametrize(
    ("changes", "complaint"),
    [
        ({"nonce": "ab"}, "nonce"),
        ({"nodes": []}, "nodes"),
        ({"nodes": ["n1", "n2"]}, "nodes"),
        ({"nodes": ["n1", "n2", "n3", "n4"]}, "nodes"),
        ({"nodes": ["n1", "n1"]}, "nodes"),
        ({"nodes": ["Node_1"]}, "nodes"),
        ({"identities": [{"name": "x", "principal": "alice", "roles": []}]}, "identities"),
        ({"settings": {"window_source": "sun"}}, "window_source"),
        ({"settings": {"moon": 1}}, "there is no setting"),
        ({"cluster_id": "swoosh-0"}, "unknown field"),
    ],
)
def test_a_document_that_contradicts_itself_is_refused(changes: dict[str, Any], complaint: str) -> None:
    import json

    document = {**json.loads(genesis.encode(GENESIS)), **changes}
    with pytest.raises(Malformed, match=complaint):
        genesis.decode_genesis(encode(document))


def test_a_cluster_that_replaces_whoosh_begins_with_whoosh_answering() -> None:
    begun = replace(GENESIS, routes="legacy")
    assert genesis.decode_genesis(genesis.encode(begun)) == begun
    for each, expected in ((GENESIS, set()), (begun, {"legacy"})):
        cluster, _ = genesis.initial_projects(each, CHART)
        assert {flag.value for flag in as_cluster_regions(cluster.regions).flags.values.values()} == expected
