"""Health for monitors, probes for load balancers, and refusals by a node that is still starting."""

from types import SimpleNamespace

import pytest

from cluster.network.circuit_breaker import FAILURE_THRESHOLD
from cluster.node.disk_space import DiskSpaceForecaster
from cluster.raft.driver import Role
from cluster.runtime.clock import ManualClock
from cluster.storage.disk_usage import DiskCategory, DiskUsage
from tests.helpers.common.caller_tls import Authority, certificate_of
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.http.conftest import Caller

PROBES = ("/health/live", "/health/ready", "/health/standalone", "/leader", "/follower")


async def test_health_has_the_fields_of_the_brief_and_of_v1(node: UnreplicatedNode, ask: Caller) -> None:
    body = (await ask.get("/health")).body
    assert {"status", "consensus", "lastSnapshotHLC", "walLag"} <= set(body), "Brief §5"
    assert {"licensed", "quarantined", "degraded", "recovering", "hlc_last", "state_hash"} <= set(body), "v1.0.0"
    assert body["status"] == "healthy" and body["walLag"] == 0
    assert body["consensus"]["faults_left"] == 1 and len(body["consensus"]["peers"]) == 2
    assert body["cluster_hash"] == node.machine.cluster_hash and body["insecure"] is False


async def test_health_shows_the_license_and_problems_of_outside_systems(node: UnreplicatedNode, ask: Caller) -> None:
    node.outbound_rules.closed, node.outbound_rules.seconds_left = (
        (lambda project: "license lic is denied"),
        (lambda: 7.5),
    )
    node.providers = (SimpleNamespace(name="kaching", problem="no word"), SimpleNamespace(name="mcp", problem=None))
    for _ in range(FAILURE_THRESHOLD):
        node.outbound_rules.get_breaker("kaching", "https://authority.example").record_failure()
    body = (await ask.get("/health")).body
    assert body["outbound"] == "license lic is denied"
    assert body["providers"] == {"kaching": "no word", "mcp": None}
    assert list(body["breakers"]) == ["kaching at authority.example:443"]
    assert "failed 5 times in a row" in body["breakers"]["kaching at authority.example:443"]
    shown = (await ask.get("/metrics")).text.splitlines()
    for sample in ("swoosh_outbound_open 0.0", "swoosh_outbound_left_seconds 7.5", "swoosh_outbound_breakers_open 1.0"):
        assert sample in shown
    assert 'swoosh_provider_ok{provider="kaching"} 0.0' in shown
    node.outbound_rules.closed = lambda project: None
    assert (await ask.get("/health")).body["outbound"] == "open"


@pytest.mark.parametrize(
    ("down", "leader", "status", "faults_left"),
    [
        ((), "n1", "healthy", 1),
        (("n2",), "n1", "degraded", 0),
        (("n2", "n3"), "n1", "no_leader", 0),
        ((), None, "no_leader", 1),
    ],
)
async def test_the_status_depends_on_the_members_that_answer(
    node: UnreplicatedNode, ask: Caller, down: tuple[str, ...], leader: str | None, status: str, faults_left: int
) -> None:
    node.raft.down = set(down)
    node.raft.leader = leader
    body = (await ask.get("/health")).body
    assert (body["status"], body["consensus"]["faults_left"]) == (status, faults_left)


async def test_the_health_of_a_missing_project_is_null(ask: Caller) -> None:
    body = (await ask.get("/health?project=nowhere")).body
    assert body["state_hash"] is None and body["licensed"] is None and body["status"] == "healthy"


async def test_a_cold_node_is_alive_and_says_what_is_missing(node: UnreplicatedNode, ask: Caller) -> None:
    node.has_caught_up = False
    node.unready_reasons = ["catching up with the leader's commit index"]
    health = await ask.get("/health")
    assert health.status == 200 and health.body["status"] == "cold" and health.body["state_hash"] is None
    assert (await ask.get("/health/live")).status == 200
    assert (await ask.get("/metrics")).status == 200
    for path in ("/state", "/projects", "/wal", "/rejections", "/transitions/k"):
        reply = await ask.get(path)
        assert reply.status == 503 and reply.headers["Retry-After"], path
        assert (reply.body["status"], reply.body["missing"]) == ("cold", node.unready_reasons), path
        assert (reply.body["code"], reply.body["admitted"]) == ("COLD", False), path
        assert reply.headers["X-Swoosh-State-Hash"] == "", path
    written = await ask.post("/transition", node.created("apollo"))
    assert (written.status, written.body["code"]) == (503, "COLD")
    for path in ("/health/ready", "/leader", "/follower"):
        assert (await ask.get(path)).status == 503, path


async def test_probes_depend_on_the_role_of_the_node(node: UnreplicatedNode, ask: Caller) -> None:
    assert (await ask.get("/leader")).status == 200
    assert (await ask.get("/follower")).status == 503
    node.raft.role = Role.FOLLOWER
    node.raft.leader = "n2"
    assert (await ask.get("/leader")).status == 503
    assert (await ask.get("/follower")).status == 200


async def test_the_ready_probe_can_limit_the_lag(node: UnreplicatedNode, ask: Caller) -> None:
    node.raft.behind = 7
    assert (await ask.get("/health/ready")).status == 200
    assert (await ask.get("/health/ready?max_lag=7")).status == 200
    lagging = await ask.get("/health/ready?max_lag=6")
    assert lagging.status == 503 and lagging.text == "7 entries behind\n"


async def test_probes_fail_for_a_load_balancer_of_another_cluster(node: UnreplicatedNode, ask: Caller) -> None:
    assert (await ask.get("/health/live")).headers["X-Swoosh-Cluster"] == node.cluster_id
    for path in ("/health/ready", "/leader"):
        for ours in (node.cluster_id, ""):
            assert (await ask.get(path, headers={"X-Swoosh-Cluster": ours})).status == 200
        refused = await ask.get(path, headers={"X-Swoosh-Cluster": "other"})
        assert refused.status == 503 and f"belongs to another cluster, {node.cluster_id}" in refused.text


async def test_health_says_in_words_what_is_wrong(node: UnreplicatedNode, ask: Caller) -> None:
    well = (await ask.get("/health")).body
    assert (well["status"], well["reason"]) == ("healthy", None)
    node.disk.problem, node.raft.disk_stall_seconds = "stalled: disk; a sync has taken 0.3 s so far", 0.3
    stalled = (await ask.get("/health")).body
    assert (stalled["status"], stalled["reason"]) == ("degraded", node.disk.problem)
    assert "swoosh_disk_stalled_seconds 0.3" in (await ask.get("/metrics")).text


async def test_a_stopping_node_closes_connections_after_its_answers(node: UnreplicatedNode, ask: Caller) -> None:
    assert "Connection" not in (await ask.get("/state")).headers
    node.stopping = True
    assert (await ask.get("/state")).headers["Connection"] == "close"


async def test_a_stopping_node_is_not_ready(node: UnreplicatedNode, ask: Caller) -> None:
    node.unready_reasons = ["shutting down"]
    assert (await ask.get("/health/ready")).text == "shutting down\n"
    assert (await ask.get("/leader")).status == 503
    assert (await ask.get("/health")).body["status"] == "degraded"


@pytest.mark.parametrize("path", PROBES)
async def test_probes_take_head_and_options(ask: Caller, path: str) -> None:
    asked = await ask("GET", path)
    head = await ask("HEAD", path)
    assert (head.status, head.text) == (asked.status, "")
    options = await ask("OPTIONS", path)
    assert options.status == 200 and options.headers["Allow"] == "GET, HEAD, OPTIONS"


async def test_refusals_are_counted_by_code_and_found_by_key(node: UnreplicatedNode, ask: Caller) -> None:
    refused = await ask.post("/transition", node.created("apollo", current_state_hash="sha256-" + "0" * 64))
    assert refused.body["code"] == "STALE_STATE"
    assert (await ask.get("/decisions/" + "0" * 64)).status == 404
    shown = (await ask.get("/metrics")).text.splitlines()
    assert 'swoosh_refusals_total{code="STALE_STATE"} 1.0' in shown
    assert 'swoosh_refusals_total{code="NOT_FOUND"} 1.0' in shown
    key = (await ask.get("/rejections")).body["rejections"][0]["idem_key"]
    assert len((await ask.get(f"/rejections?idem_key={key}")).body["rejections"]) == 1
    assert (await ask.get("/rejections?idem_key=another")).body["rejections"] == []


async def test_the_metrics_show_how_long_a_snapshot_check_has_run(node, ask):
    node.snapshots.seconds_in_current_check = 1_900.0
    assert "swoosh_snapshot_check_running_seconds 1900.0" in (await ask.get("/metrics")).text


async def test_health_and_metrics_show_what_takes_the_disk(node: UnreplicatedNode, ask: Caller) -> None:
    assert (await ask.get("/health")).body["disk"] == {
        **dict.fromkeys(("used_bytes", "live_bytes", "bytes_per_day", "full_in_s")),
        "free_bytes": 1 << 40,
        "trend": "unknown",
    }
    assert "swoosh_disk_left_seconds NaN" in (await ask.get("/metrics")).text

    clock = ManualClock()
    space = node.disk_space = DiskSpaceForecaster(clock, min_free_bytes=0)
    space.usage = DiskUsage({DiskCategory.RECORDS: 700, DiskCategory.LOG: 30}, live_bytes=500)
    for free in range(7_200, 5_999, -60):
        clock.advance(60)
        space.record_free_space(free)
    disk = (await ask.get("/health")).body["disk"]
    assert (disk["used_bytes"], disk["live_bytes"]) == ({"records": 700, "log": 30}, 500)
    assert (disk["trend"], disk["bytes_per_day"], disk["full_in_s"]) == ("growing", 86_400, 6_000)
    assert {
        'swoosh_disk_used_bytes{part="records"} 700.0',
        "swoosh_store_live_bytes 500.0",
        "swoosh_disk_left_seconds 6000.0",
    } <= set((await ask.get("/metrics")).text.splitlines())


async def test_the_metrics_say_which_certificate_the_node_warns_about(node, ask, tmp_path):
    assert "certificate_expiring" not in (await ask.get("/metrics")).text
    node.certificate = SimpleNamespace(expires_at=7, is_expiring=True)
    authority = Authority(tmp_path)
    for begins, ends, expected in ((-2, 4, 0.0), (-345, 20, 1.0)):
        authority.issue(begins=begins, ends=ends)
        node.caller_certificate = certificate_of(authority)
        shown = (await ask.get("/metrics")).text.splitlines()
        assert f"swoosh_caller_certificate_expiring {expected}" in shown
        assert "swoosh_certificate_expiring 1.0" in shown
