"""The alerts and dashboards of deploy/: valid, tested, and only about metrics that a node has."""

import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from cluster.config import packaged_chart
from cluster.telemetry.metrics import EXAMPLE_BOARDS, Gauges, Metrics
from tests.helpers.needs import needs

ROOT = Path(__file__).resolve().parents[2]
RULE_TESTS = [Path(__file__).with_name(name) for name in ("alerts.yml", "promises.yml")]
ALERTS = ROOT / "deploy" / "prometheus" / "alerts.yml"
GRAFANA = ROOT / "deploy" / "grafana"


def rules(kind: str = "alert") -> list[dict[str, object]]:
    return [rule for group in yaml.safe_load(ALERTS.read_text())["groups"] for rule in group["rules"] if kind in rule]


def promtool(*arguments: str | Path) -> None:
    done = subprocess.run(["promtool", *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@needs("promtool")
@pytest.mark.extended
def test_each_alert_fires_for_its_fault_only() -> None:
    promtool("check", "config", ALERTS.with_name("prometheus.yml"))
    promtool("test", "rules", *RULE_TESTS)


def test_each_alert_has_a_test():
    tested = "".join(file.read_text() for file in RULE_TESTS)
    assert [rule["alert"] for rule in rules() if f'alertname="{rule["alert"]}"' not in tested] == []


def test_each_alert_names_a_section_that_exists() -> None:
    for rule in rules():
        page, _, anchor = str(rule["annotations"]["runbook"]).partition("#")  # type: ignore[index]
        headings = re.findall(r"^## (.+)$", (ROOT / page).read_text(), re.MULTILINE)
        assert anchor in {"", *(heading.lower().replace(" ", "-") for heading in headings)}, rule["alert"]


def test_expressions_use_metrics_that_a_node_has() -> None:
    known = set(re.findall(r"^- `(\w+)", (ROOT / "docs" / "reference" / "metrics.md").read_text(), re.MULTILINE))
    panels = [panel for file in GRAFANA.glob("*.json") for panel in json.loads(file.read_text())["panels"]]
    texts = [str(rule["expr"]) for rule in rules() + rules("record")] + [
        each["expr"] for panel in panels for each in panel["targets"]
    ]
    named = {name.removesuffix("_bucket") for text in texts for name in re.findall(r"\bswoosh_\w+", text)}
    assert len(named) > 20 and named <= known, named - known


@needs("promtool")
def test_names_and_types_of_metrics_are_as_prometheus_expects() -> None:
    exposed = Metrics(packaged_chart())
    values: dict[str, Any] = {
        name: {} if "Mapping" in str(kind) else 1 for name, kind in Gauges.__annotations__.items()
    }
    exposed.set_gauge_source(lambda: Gauges(**values))
    done = subprocess.run(
        ["promtool", "check", "metrics"],
        input=exposed.render_prometheus_text(EXAMPLE_BOARDS),
        capture_output=True,
        check=False,
    )
    assert (done.returncode, done.stdout + done.stderr) == (0, b"")


def test_the_dashboards_are_those_of_the_list() -> None:
    """`make dashboards` writes them."""
    code = "import dashboards, json; print(json.dumps(dashboards.documents()))"
    done = subprocess.run([sys.executable, "-c", code], cwd=GRAFANA, capture_output=True, text=True, check=True)
    assert {file.name: file.read_text() for file in GRAFANA.glob("*.json")} == json.loads(done.stdout)
