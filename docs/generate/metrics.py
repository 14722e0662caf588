"""Generates the reference of metrics, from what the collectors of an example node export."""

from typing import Any, get_type_hints

from prometheus_client.parser import text_string_to_metric_families

from cluster.cli import plugins
from cluster.telemetry.metrics import EXAMPLE_BOARDS, OUTBOX_HOLD_REASONS, Gauges, Metrics
from docs.generate.markdown import render_page
from swoosh.chart import Chart

_OBJECTIVES = """
## Service level objectives

Four of [the alerts](../operations.md#get-alerts) watch service level objectives. Each objective allows a certain number
of failures in a month. Its alert fires when failures are so frequent that they would reach that number within five
days.

| objective | alert |
|---|---|
| The cluster accepts work 99.9 % of the time. | `SwooshOutages` |
| 99.9 % of proposals are accepted or refused, and do not end in a timeout or an outage. | `SwooshUnavailable` |
| 99 % of accepted proposals take at most 250 ms. | `SwooshSlow` |
| 99.9 % of accepted proposals take at most a second. | `SwooshVerySlow` |"""


def render_metrics_page(chart: Chart) -> str:
    """List every metric with its type and labels, as a leader with peers, providers and outboxes shows it."""
    values: dict[str, Any] = {
        name: {} if "Mapping" in str(kind) else 1 for name, kind in get_type_hints(Gauges).items()
    }
    sink = dict.fromkeys(("backlog", "oldest_s", "delivered", "failed", *OUTBOX_HOLD_REASONS), 0)
    values |= {"role": "leader", "peers_reachable": {"peer": True}, "outboxes": {"bubble": sink}}
    values |= {"providers_well": {"name": True}, "providers_counts": {"name": {"what": 1}}}
    values |= {"disk_used_bytes": {"records": 1}, "broken_links": {("member", "peer"): True}}
    values |= {"project_waits": {"agents": 1}}
    metrics = Metrics(chart)
    metrics.set_gauge_source(lambda: Gauges(**values))
    for plugin in plugins.import_plugin_modules():
        metrics.register_collector(plugin.example_metrics)
    rows: dict[str, str] = {}
    for family in text_string_to_metric_families(metrics.render_prometheus_text(EXAMPLE_BOARDS).decode()):
        name = family.name + ("_total" if any(sample.name.endswith("_total") for sample in family.samples) else "")
        labels = ", ".join(sorted({label for sample in family.samples for label in sample.labels} - {"le"}))
        kind = " (histogram)" if family.type == "histogram" else ""
        rows[name] = f"- `{name}{labels and f'{{{labels}}}'}`: {family.documentation}{kind}"
    return render_page(
        "# Metrics\n",
        "Each node serves these metrics at `GET /metrics`, in the text format of Prometheus.",
        "On Linux, it also serves the usual `process_` metrics of CPU time, memory and open files.",
        "**The list is complete**, because it is generated from the code: what is not here has no metric.",
        "[Get alerts](../operations.md#get-alerts) names the most important ones, with their alerts.\n",
        "Names that end in `_total` are counters. The others are gauges, unless they are marked as histograms.",
        "Labels are shown in braces. Every node applies every transition and counts it. So for metrics about",
        "transitions, tasks and agents, take the maximum over the nodes, never the sum.\n",
        *(rows[name] for name in sorted(rows)),
        _OBJECTIVES,
    )
