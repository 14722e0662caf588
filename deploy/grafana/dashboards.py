"""``make dashboards``: writes the Grafana dashboards of this folder from one list of panels.

A panel is a title, a unit and its expressions, each with the legend of its lines. To change a dashboard, change the
list. Every node counts what it applies, so such counters take the maximum over the nodes, never the sum.
"""

import json
from pathlib import Path
from typing import Any, NamedTuple

from swoosh.outcome import CLUSTER_CONDITION_CODES, Code

FOLDER = Path(__file__).resolve().parent
PANELS_PER_ROW = 2
WIDTH = 12
HEIGHT = 8
_OTHER_CODES = "|".join(sorted({Code.GUARD_REJECTED, Code.STALE_STATE, Code.NOT_FOUND, *CLUSTER_CONDITION_CODES}))


class Panel(NamedTuple):
    """A graph. ``lines`` maps the legend of its lines to the expression that gives them."""

    title: str
    unit: str
    lines: dict[str, str]


def _over(ratio: str) -> dict[str, str]:
    """A promise over the times that its alert looks at."""
    return {"5 min": ratio + "{$job}"} | {each: f"avg_over_time({ratio}{{$job}}[{each}])" for each in ("1h", "6h")}


def _by_project(expression: str, *labels: str) -> str:
    """A figure of boards, which every node has."""
    return f"max by ({', '.join(('project', *labels))}) ({expression})"


DASHBOARDS = {
    "Agents": (
        Panel(
            "Cost today (UTC), as far as agents report it",
            "currencyUSD",
            {
                "{{project}}": _by_project("swoosh_today_cost_dollars{$job}"),
                "{{project}}: budget": _by_project('swoosh_budget_dollars{$job, scope="day"}'),
            },
        ),
        Panel(
            "Tokens today (UTC)",
            "short",
            {
                "{{project}}": _by_project("swoosh_today_tokens{$job}"),
                "{{project}}: budget": _by_project('swoosh_budget_tokens{$job, scope="day"}'),
            },
        ),
        Panel(
            "Tokens in an hour",
            "short",
            {"{{project}} {{kind}}": _by_project("increase(swoosh_agent_tokens_total{$job}[1h])", "kind")},
        ),
        Panel(
            "Attempts in an hour",
            "short",
            {
                "{{project}}": _by_project("increase(swoosh_agent_attempts_total{$job}[1h])"),
                "{{project}}: no {{figure}} reported": _by_project(
                    "delta(swoosh_agent_attempts_unreported{$job}[1h])", "figure"
                ),
            },
        ),
        Panel(
            "Tasks that are not merged or dropped",
            "short",
            {"{{project}} {{state}}": _by_project('swoosh_tasks{$job, state!~"MERGED|DROPPED"}', "state")},
        ),
        Panel(
            "Merge queue",
            "short",
            {
                "{{project}}": _by_project("swoosh_merge_queue_length{$job}"),
                "{{project}}: a check runs": _by_project("swoosh_check_running{$job}"),
            },
        ),
        Panel(
            "What holds up the work",
            "short",
            {
                "{{project}}: paused": _by_project("swoosh_agents_paused{$job}"),
                "{{project}}: budget spent": _by_project("swoosh_day_budget_spent{$job}"),
                "{{project}}: broken target": _by_project("swoosh_target_broken{$job}"),
            },
        ),
    ),
    "Promises": (
        Panel("Proposals left undecided; 0.1 % are allowed", "percentunit", _over("swoosh:unavailable:ratio5m")),
        Panel("Proposals slower than 250 ms; 1 % are allowed", "percentunit", _over("swoosh:slow:ratio5m")),
        Panel("Proposals slower than 1 s; 0.1 % are allowed", "percentunit", _over("swoosh:very_slow:ratio5m")),
        Panel(
            "Time until writes resume; 10 s are allowed",
            "s",
            {"longest in 5 min": "max_over_time(swoosh:outage:seconds{$job}[5m])"},
        ),
        Panel("Nodes disagree", "short", {"halted": "max(swoosh_halted{$job})"}),
        Panel("Oldest record not delivered", "s", {"oldest": "max(swoosh_outbox_oldest_seconds{$job}) or vector(0)"}),
    ),
    "Consensus": (
        Panel("Fault tolerance", "short", {"nodes": "max(swoosh_raft_faults_left{$job})"}),
        Panel("Leader", "short", {"{{instance}}": 'swoosh_raft_role{$job, role="leader"}'}),
        Panel("Ready", "short", {"{{instance}}": "swoosh_ready{$job}"}),
        Panel(
            "Elections in ten minutes", "short", {"elections": "max(increase(swoosh_raft_elections_total{$job}[10m]))"}
        ),
        Panel("Log entries per second", "short", {"{{instance}}": "rate(swoosh_applied_entries_total{$job}[1m])"}),
        # A new leader knows nothing of a node that is down, and reports its whole log as the lag.
        Panel(
            "Replication lag of the reachable nodes, in entries",
            "short",
            {
                "{{peer}}": "max by (peer) (swoosh_raft_peer_lag{$job} and swoosh_raft_peer_reachable == 1 "
                'and on (job, instance) swoosh_raft_role{role="leader"} == 1)'
            },
        ),
        Panel("Waiting for a sync", "s", {"{{instance}}": "swoosh_disk_stalled_seconds{$job}"}),
        Panel("Free disk", "bytes", {"{{instance}}": "swoosh_disk_free_bytes{$job}"}),
        Panel(
            "Disk usage by kind of data, on the fullest node",
            "bytes",
            {
                "{{part}}": "max by (part) (swoosh_disk_used_bytes{$job})",
                "live data of the store": "max(swoosh_store_live_bytes{$job})",
            },
        ),
        Panel(
            "Until the disk is full, up to a year",
            "s",
            {"{{instance}}": "clamp_max(swoosh_disk_left_seconds{$job}, 31536000)"},
        ),
        Panel("Running snapshot check", "s", {"{{instance}}": "swoosh_snapshot_check_running_seconds{$job}"}),
        Panel("Clock is right", "short", {"{{instance}}": "swoosh_clock_ok{$job}"}),
        Panel("Since the last backup", "s", {"backup": "min(swoosh_backup_age_seconds{$job})"}),
        Panel("Last start until ready", "s", {"{{instance}}": "swoosh_recovery_time_seconds{$job}"}),
    ),
    "Transitions": (
        Panel(
            "Transitions per second",
            "short",
            {"{{transition}}": "max by (transition) (rate(swoosh_transition_total{$job}[1m])) > 0"},
        ),
        Panel(
            "Latency, 99th percentile",
            "s",
            {
                "{{region}}": "histogram_quantile(0.99, sum by (region, le) "
                "(rate(swoosh_state_advance_latency_seconds_bucket{$job}[5m])))"
            },
        ),
        Panel(
            "Refusals per second, by guard or code",
            "short",
            {
                "{{guard}}": "sum by (guard) (rate(swoosh_guard_fail_total{$job}[5m])) > 0",
                # Most STALE_STATE refusals are a client's first guess. The cluster's own failures are in Promises.
                "{{code}}": f'sum by (code) (rate(swoosh_refusals_total{{$job, code!~"{_OTHER_CODES}"}}[5m])) > 0',
            },
        ),
        Panel(
            "Repeated requests per second",
            "short",
            {"{{transition}}": "sum by (transition) (rate(swoosh_retry_count{$job}[5m])) > 0"},
        ),
    ),
    "Gates": (
        Panel("Outside traffic is allowed", "short", {"{{instance}}": "swoosh_outbound_open{$job}"}),
        Panel("Until the license's grace ends", "s", {"license": "max(swoosh_outbound_left_seconds{$job})"}),
        Panel("Quarantines in an hour", "short", {"quarantines": "max(increase(swoosh_quarantine_total{$job}[1h]))"}),
        Panel(
            "Findings of the policy per second",
            "short",
            {"{{verdict}}": "sum by (verdict) (rate(swoosh_policy_findings_total{$job}[5m]))"},
        ),
        Panel("Providers without a problem", "short", {"{{provider}}": "min by (provider) (swoosh_provider_ok{$job})"}),
        Panel(
            "Calls to outside systems per second",
            "short",
            {"{{system}} {{result}}": "sum by (system, result) (rate(swoosh_outbound_calls_total{$job}[5m]))"},
        ),
    ),
    "Determinism": (
        Panel("Newest index at which a majority agreed", "short", {"checkpoint": "max(swoosh_checkpoint_index{$job})"}),
        Panel("Applied index", "short", {"{{instance}}": "swoosh_raft_applied_index{$job}"}),
        Panel("Halted: no majority agrees", "short", {"{{instance}}": "swoosh_halted{$job}"}),
        Panel("The node's policy is the active one", "short", {"{{instance}}": "swoosh_policy_agrees{$job}"}),
        Panel("Completed scrubs of stored data", "short", {"{{instance}}": "swoosh_scrub_passes{$job}"}),
    ),
    "Rollout": (
        Panel(
            "Who answers WHOOSH's callers",
            "short",
            {"{{part}}: {{route}}": "max by (part, route) (swoosh_rollout_route{$job}) == 1"},
        ),
        Panel("Halted by a stop condition", "short", {"halted": "max(swoosh_rollout_halted{$job})"}),
        Panel(
            "Events compared per second",
            "short",
            {"{{part}}": "max by (part) (rate(swoosh_rollout_compared_total{$job}[5m]))"},
        ),
        Panel(
            "Differences in an hour",
            "short",
            {"{{part}}": "max by (part) (increase(swoosh_rollout_differences_total{$job}[1h]))"},
        ),
        Panel(
            "Calls of WHOOSH's routes per second",
            "short",
            {"{{result}}": "sum by (result) (rate(swoosh_whoosh_calls_total{$job}[5m]))"},
        ),
    ),
}
"""{title: panels}. ``$job`` stands for the selector of the cluster."""


def dashboard(title: str, panels: tuple[Panel, ...]) -> dict[str, Any]:
    """Grafana's document for one dashboard."""
    return {
        "uid": f"swoosh-{title.lower()}",
        "title": f"SWOOSH: {title}",
        "tags": ["swoosh"],
        "schemaVersion": 39,
        "refresh": "10s",
        "time": {"from": "now-1h", "to": "now"},
        "templating": {"list": [_variable("source", "datasource", "prometheus"), _job()]},
        "panels": [_graph(number, panel) for number, panel in enumerate(panels)],
    }


def _graph(number: int, panel: Panel) -> dict[str, Any]:
    row, column = divmod(number, PANELS_PER_ROW)
    return {
        "id": number + 1,
        "type": "timeseries",
        "title": panel.title,
        "datasource": {"type": "prometheus", "uid": "${source}"},
        "gridPos": {"x": column * WIDTH, "y": row * HEIGHT, "w": WIDTH, "h": HEIGHT},
        "fieldConfig": {"defaults": {"unit": panel.unit, "min": 0}, "overrides": []},
        "targets": [
            {"refId": chr(ord("A") + place), "expr": expression.replace("$job", 'job="$job"'), "legendFormat": legend}
            for place, (legend, expression) in enumerate(panel.lines.items())
        ],
    }


def _variable(name: str, kind: str, query: str) -> dict[str, Any]:
    return {"name": name, "type": kind, "query": query, "hide": 0}


def _job() -> dict[str, Any]:
    source = {"type": "prometheus", "uid": "${source}"}
    return _variable("job", "query", "label_values(swoosh_raft_term, job)") | {"datasource": source, "refresh": 2}


def documents() -> dict[str, str]:
    """{file name: text} of every dashboard."""
    return {
        f"{title.lower()}.json": json.dumps(dashboard(title, panels), indent=1) + "\n"
        for title, panels in DASHBOARDS.items()
    }


if __name__ == "__main__":
    for name, text in documents().items():
        (FOLDER / name).write_text(text, encoding="utf-8")
