"""Faults that need no real processes alarm: nodes on virtual time suffer them, and Prometheus judges their metrics."""

import json
import math
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from cluster.http.health import collect_node_gauges
from cluster.network.outbound import OutboundCall, OutboundRules, Reply, UnreachableError
from cluster.node.parts import NodeIntervals
from cluster.providers.bubble import BubbleSettings
from cluster.providers.policy import PolicyFactProvider
from cluster.providers.provider import Provider
from cluster.providers.system import ProviderContext
from cluster.runtime.randomness import SeededEntropy
from cluster.shhh.policy import BUILT_IN, decode_policy
from cluster.shhh.scanner import Scanner
from cluster.storage.store import Store
from cluster.telemetry.metrics import Metrics
from swoosh import entry as log_entry
from swoosh.entry import LogEntry
from swoosh.hashing import digest
from swoosh.machine import ProjectHeadHashes
from tests.helpers.common.secrets import nothing_redacted
from tests.helpers.needs import needs
from tests.helpers.raft.group import Group, NodeHost, accepted

ALERTS = Path(__file__).resolve().parents[2] / "deploy" / "prometheus" / "alerts.yml"

pytestmark = needs("promtool")


def scraped(host: NodeHost) -> Iterator[dict[str, str]]:
    """What this node shows of the metrics in the rules, as series that stay so for ten minutes."""
    metrics = Metrics(host.node.chart)
    metrics.set_gauge_source(lambda: collect_node_gauges(host.node, watchers=0))
    for family in text_string_to_metric_families(metrics.render_prometheus_text().decode()):
        for name, labels, value, *_ in family.samples:
            if name in ALERTS.read_text() and math.isfinite(value):
                at = ", ".join(
                    f'{key}="{text}"' for key, text in {**labels, "job": "swoosh", "instance": host.name}.items()
                )
                yield {"series": f"{name}{{{at}}}", "values": f"{value:f}x10"}


def assert_alerts(hosts: Iterable[NodeHost], folder: Path, *wanted: str) -> None:
    """Prometheus fires exactly these alerts if the metrics of these nodes stay as they are."""
    asked = {
        "expr": 'group by (alertname) (ALERTS{alertstate="firing"})',
        "eval_time": "10m",
        "exp_samples": [{"labels": f'{{alertname="Swoosh{name}"}}', "value": 1} for name in wanted],
    }
    series = [each for host in hosts for each in scraped(host)]
    tests = [{"interval": "1m", "input_series": series, "promql_expr_test": [asked]}]
    file = folder / "test.yml"
    file.write_text(json.dumps({"rule_files": [str(ALERTS)], "evaluation_interval": "1m", "tests": tests}))
    done = subprocess.run(["promtool", "test", "rules", file], capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr


class DeadSink:
    """An outside system that nobody reaches."""

    async def send_request(self, call: OutboundCall) -> Reply:
        raise UnreachableError("connection refused")

    def raise_if_blocked(self, system: str, url: str, project: str | None = None) -> None:
        raise AssertionError("an outbox asks by sending")


def providers(host: NodeHost, rules: OutboundRules, store: Store) -> Iterator[Provider]:
    """The policy in force, and an outbox whose sink is dead."""
    yield PolicyFactProvider(Scanner(BUILT_IN))
    node = ProviderContext("n1", "c", DeadSink(), SeededEntropy(1), store, nothing_redacted)
    yield from BubbleSettings(url="http://sink.test/records").create_providers(node)


@pytest.mark.extended
def test_neglect_alarms(tmp_path: Path) -> None:
    """Three days without a backup, with a dead sink, another policy on one node, and a nearly full disk."""
    with Group(1, providers=providers) as group:
        leader = group.leading()
        accepted(group.propose(leader.name, group.create("atlas")))
        accepted(group.propose(leader.name, group.command(leader.name, "BACKUP_FINISHED", {"index": 1})))
        group.run_until(lambda: leader.node.machine.registry.get_newest_fact("policy", "policy") is not None)
        group.converge()
        for host in group.live():
            host.latest.freeze()
        group.run(3 * 86_400.0)
        for host in group.live():
            host.latest.thaw()
        leader = group.leading()
        odd = next(host for host in group.live() if host is not leader)
        odd.node.secret_check.scanner.policy = decode_policy({"version": "other"})
        odd.free_bytes = 500 << 20
        group.run_until(lambda: odd.node.disk.free_bytes == odd.free_bytes)
        group.run_until(lambda: any(each.problem for each in leader.node.providers))
        wanted = ("BackupOld", "RecordsNotDelivered", "OutsideSystem", "PolicyDiffers", "DiskLow")
        assert_alerts(group.live(), tmp_path, *wanted, "LicenseEnds", "LicenseNotActive")


def append(leader: NodeHost, entries: int) -> None:
    """Write this many empty entries into the leader's log."""
    stamp_us = leader.node.machine.position.stamp_us + 1
    data = log_entry.encode(LogEntry(leader.node.chart.hash, leader.name, leader.raft.term, stamp_us, ()))
    for _ in range(entries):
        leader.run(lambda: leader.raft._core.append_entry(data, lambda result, reason: None))
    leader.raft.request_tick()


@pytest.mark.extended
def test_nodes_that_differ_lag_and_wait_for_their_disks_alarm(tmp_path: Path) -> None:
    with Group(2, pace=NodeIntervals(checkpoint_entries=5)) as group:
        leader = group.leading()
        slow = next(host for host in group.live() if host is not leader)
        for host in group.live():  # as a memory fault would
            machine = host.node.machine
            machine._heads = machine._heads.set("ghost", ProjectHeadHashes(digest("solo", host.name), "", ""))
        for number in range(5):
            group.propose(leader.name, group.create(f"p{number}"))
        group.run_until(lambda: all(host.node.store.halt is not None for host in group.live()))
        slow.get_sync_seconds = lambda: 60.0
        append(leader, 1)
        group.run_until(lambda: (slow.raft.disk_stall_seconds or 0.0) > 8.0)
        append(leader, 10_001)
        assert_alerts(
            group.live(),
            tmp_path,
            "NodesDisagree",
            "NodeBehind",
            "DiskSlow",
            "NodeNotReady",
            "LicenseEnds",
        )


def test_a_slow_link_alarms(tmp_path):
    with Group(1) as group:
        group.leading()
        group.network.slow_down("n0", "n1", 0.3)
        group.run(5.0)
        series = [each["series"] for each in scraped(group.host("n0"))]
        assert 'swoosh_slow_part_seconds{part="link", peer="n1", job="swoosh", instance="n0"}' in series
        assert_alerts(group.live(), tmp_path, "NodeSlow", "LicenseEnds", "LicenseNotActive")
