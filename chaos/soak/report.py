"""Renders the parts of a soak's report that a plan's report lacks: charts, background clients, and the log."""

import html
from collections import defaultdict
from collections.abc import Mapping, Sequence

from chaos.live import usage
from chaos.live.usage import UsageSample
from chaos.soak.background_clients import ServedTimes
from chaos.soak.progress import LogLine
from cluster.chaos.report import WIDTH, render_time_axis, time_to_x
from cluster.chaos.result import ChaosResult, compute_percentiles

HEIGHT = 110
TOP = 12
BOTTOM = 85
POINTS = 200
"""The chart of latencies divides the run into this many equal parts."""
SAMPLES_PER_POINT = 6
"""Each point in the chart of processor time covers this many samples."""
COLOURS = ("#36a", "#2a7", "#e90", "#c33", "#939")
TITLE_BY_RESOURCE = {
    "memory_mib": "memory, MiB",
    "files": "files besides tables",
    "threads": "threads",
    "disk_mib": "disk, MiB",
}

Curves = Mapping[str, Sequence[tuple[float, float]]]
"""Holds each curve by its name, as pairs of a time and a value, ordered by time."""


def render_charts(result: ChaosResult, seen: Sequence[UsageSample]) -> str:
    """Render a chart of the latency, and a chart for each resource, with a curve for each node."""
    pictures = {
        "waiting for a step, ms": compute_latency_curves(result),
        "processor time, ms a step": _compute_cpu_curves(result, seen),
    }
    for name, title in TITLE_BY_RESOURCE.items():
        pictures[title] = {
            node: [(use.at, getattr(use, name)) for use in seen if use.node == node] for node in result.nodes
        }
    return "".join(_render_chart(result, title, curves) for title, curves in pictures.items())


def compute_latency_curves(result: ChaosResult) -> Curves:
    """Return the median and the 99th percentile of the time until a step was accepted, in milliseconds."""
    width = (result.ended - result.started) / POINTS
    parts = defaultdict(list)
    for step in result.steps:
        parts[step.start // width * width].append((step.end - step.start) * 1_000)
    marks = {at: compute_percentiles(parts[at]) for at in sorted(parts)}
    return {f"{share} %": [(at, each[share]) for at, each in marks.items()] for share in (50, 99)}


def _compute_cpu_curves(result: ChaosResult, seen: Sequence[UsageSample]) -> Curves:
    curves: dict[str, list[tuple[float, float]]] = {node: [] for node in result.nodes}
    steps = result.acknowledgement_times
    speed = usage.mean_speed(seen)
    for process in usage.group_by_process(seen):
        for end in range(SAMPLES_PER_POINT, len(process), SAMPLES_PER_POINT):
            part = process[end - SAMPLES_PER_POINT : end + 1]
            curves[part[-1].node].append((part[-1].at, usage.step_ms(part, steps, speed)))
    return curves


def render_served_counts(served: ServedTimes) -> str:
    """Render a table of how often each kind of background client was served."""
    rows = (f"<tr><td>{who}<td class=n>{len(moments)}" for who, moments in served.items())
    return f"<h2>How often others were served</h2><table>{''.join(rows)}</table>"


def render_log(result: ChaosResult, lines: Sequence[LogLine]) -> str:
    """Render the log as a table, with the second of the run for each line."""
    rows = (
        f"<tr><td class=n>{line.at - result.started:.0f} s<td>{'<b>wrong</b>' if line.wrong else ''}"
        f'<td style="white-space:pre-wrap">{html.escape(line.text)}'
        for line in lines
    )
    return f"<h2>Log</h2><table>{''.join(rows)}</table>"


def _render_chart(result: ChaosResult, title: str, curves: Curves) -> str:
    most = max((value for curve in curves.values() for _, value in curve), default=0) or 1
    names = ""
    shapes = f'<text x="0" y="{TOP}">{most:,.1f}</text><text x="0" y="{BOTTOM}">0</text>'
    for (name, curve), colour in zip(curves.items(), COLOURS, strict=False):
        points = " ".join(
            f"{time_to_x(result, at)},{BOTTOM - (BOTTOM - TOP) * value / most:.1f}" for at, value in curve
        )
        shapes += f'<polyline points="{points}" fill="none" stroke="{colour}"/>'
        names += f' &ensp;<span style="color:{colour}">{name}</span>'
    shapes += "".join(render_time_axis(result, HEIGHT))
    return f'<p><b>{title}</b>{names}</p><svg viewBox="0 0 {WIDTH} {HEIGHT}" width="{WIDTH}">{shapes}</svg>'
