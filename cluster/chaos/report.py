"""Renders the result of a chaos run as one self-contained HTML page, with the verdict, counts, a timeline and
distributions.
"""

import html
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, count, pairwise
from textwrap import indent

from cluster.chaos.result import AGENT_REQUESTS, ISSUE_EVENTS, ChaosResult, RoleSample, RunVerdict, compute_percentiles
from swoosh.text import replace_unprintable

WIDTH = 960
LABEL = 90
LANE = 34
BAR = 10
CURVE = 90
ROLE_COLOURS = {"leader": "#2a7", "follower": "#9cb", "candidate": "#fb4", "cold": "#bbb", "silent": "#eee"}
FAULT_COLOUR = "#c33"
MAX_LABELLED_FAULTS = 20
"""Is the largest number of faults whose bars in the timeline get text labels.

With more faults, the labels would overlap. Hovering over a bar always shows the fault's name.
"""
MAX_AXIS_TICKS = 16
VERDICT_STYLES = {
    RunVerdict.HELD: ("held", "#2a7", "No guarantee was violated."),
    RunVerdict.VIOLATED: ("violated", "#c33", "A guarantee was violated:"),
    RunVerdict.INVALID: ("invalid", "#e90", "The run is inconclusive:"),
}
REPORT_CSS = """
body { font: 15px/1.5 system-ui, sans-serif; max-width: 1000px; margin: 2em auto; padding: 0 1em; color: #222 }
h1 { font-size: 1.4em } h2 { font-size: 1.1em; margin-top: 2em } table { border-collapse: collapse }
td, th { padding: .15em 1em .15em 0; text-align: left; vertical-align: top } td.n { text-align: right }
.verdict { color: #fff; padding: .1em .6em; border-radius: .3em } code { background: #f3f3f3; padding: .1em .3em }
svg text { font: 11px system-ui, sans-serif; fill: #444 } svg { display: block; max-width: 100% }
"""


def format_terminal_summary(result: ChaosResult) -> Iterator[str]:
    """Yield the verdict and the main figures as lines for a terminal."""
    name, _, _ = VERDICT_STYLES[result.ending]
    yield f"Verdict:  {name}. {_explain_verdict(result)}"
    reasons = (*result.wrong, *result.thin, *(f"skipped: {why}" for why in result.skipped))
    yield from (indent(reason, "  ") for reason in reasons)
    counts = Counter(result.counts)
    yield (
        f"Checked:  {counts['acknowledged']:,} acknowledged writes, {counts['unknown']:,} with an unknown outcome, "
        f"{counts['reads']:,} reads"
    )
    if AGENT_REQUESTS in counts:
        yield f"          {counts[AGENT_REQUESTS]:,} requests of WHOOSH's agents, {counts[ISSUE_EVENTS]:,} webhooks"
    yield from (f"Left out: {part}" for part in result.left_out)
    if disturbed := result.count_message_faults():
        actions = Counter(fault.split()[0] for fault in disturbed.elements())
        yield f"Messages: {', '.join(f'{number:,} {action}' for action, number in sorted(actions.items()))}"
    if marks := compute_percentiles([1000 * each for each in result.latencies]):
        yield f"Latency:  median {marks[50]:,.0f} ms, 99th percentile {marks[99]:,.0f} ms, worst {marks[100]:,.0f} ms"
    if result.faults and (pause := result.longest_pause):
        seconds = _format_seconds(pause.seconds)
        yield f"Faults:   {len(result.faults)}; while a majority was healthy, writes paused for at most {seconds}"
    shown: set[str] = set()
    for fault in result.faults[:MAX_LABELLED_FAULTS]:
        lines = [line for line in dict.fromkeys(fault.reported) if line not in shown]
        shown.update(lines)
        yield f"  At {fault.do} of {', '.join(fault.nodes)}, the cluster reported:"
        absence = "nothing new" if fault.reported else "nothing"
        yield from (f"    {replace_unprintable(line)}" for line in lines or [absence])
    if len(result.faults) > MAX_LABELLED_FAULTS:
        yield "  The report has the other faults."
    if result.ending is not RunVerdict.HELD:
        yield f"Release:  {_describe_releases(result)}"
        yield f"Repeat:   {result.command}"


def _explain_verdict(result: ChaosResult) -> str:
    _, _, explanation = VERDICT_STYLES[result.ending]
    if (pause := result.unlimited_long_pause) is None:
        return explanation
    return (
        f"No write succeeded for {pause.seconds:.0f} s although a majority was healthy, but the plan has no "
        f"available_within. {explanation}"
    )


def _describe_releases(result: ChaosResult) -> str:
    nodes = ", ".join(sorted(set(result.node_releases.values()))) or "unknown"
    return f"swoosh {result.release}, against nodes of {nodes}"


def render_html_report(result: ChaosResult, pictures: str = "", more: str = "") -> str:
    """Render the HTML report of a chaos run.

    ``pictures`` is extra HTML that goes below the timeline, and ``more`` is extra HTML that goes at the end.
    """
    name, colour, _ = VERDICT_STYLES[result.ending]
    pause = result.longest_pause
    parts = [
        f"<!doctype html><meta charset=utf-8><title>{_escape(result.plan.name)}: "
        f"{name}</title><style>{REPORT_CSS}</style>",
        f'<h1>{_escape(result.plan.name)} <span class=verdict style="background:{colour}">{name}</span></h1>',
        f"<p>What must hold: {_escape(result.plan.why)}</p><p>{_explain_verdict(result)}</p>",
        _render_bullet_list([*result.wrong, *result.thin]),
        "<h2>Timeline</h2>",
        render_timeline(result),
        pictures,
        "<h2>Faults</h2>",
        _render_fault_table(result),
        _render_bullet_list([f"skipped: {reason}" for reason in result.skipped]),
        _render_count_table(result.count_message_faults()),
        "<h2>Responses to callers</h2>",
        _render_count_table(result.told),
        "<h2>What was checked</h2>",
        _render_count_table(result.counts),
        _render_bullet_list([f"left out: {part}" for part in result.left_out]),
        "<h2>Latency of acknowledged writes</h2>",
        render_percentiles([latency * 1000 for latency in result.latencies], "ms"),
        "<h2>From each fault to the next acknowledgement</h2>",
        render_percentiles([gap for gap in result.gaps if gap is not None], "s"),
        f"<p>From the last repair to the next acknowledgement: {_format_seconds(result.recovery)}.</p>",
        f"<p>The longest pause while a majority was healthy: {_format_seconds(pause.seconds if pause else None)}.</p>",
        more,
        "<h2>To repeat this run</h2>",
        f"<p><code>{_escape(result.command)}</code></p>",
        f"<p>Seed {result.seed}, {_escape(_describe_releases(result))}</p>",
        f"<p>{_escape(result.date)}, {_escape(result.machine)}, {_escape(result.network)}</p>",
    ]
    return "\n".join(parts) + "\n"


# --- pictures ---------------------------------------------------------------------------------------------------------


def render_timeline(result: ChaosResult) -> str:
    """Render the timeline, with nodes as lanes, faults as bars, rate and latency as curves, and new leaders as
    marks.
    """
    height = 2 * CURVE + LANE * len(result.nodes) + 30
    return (
        f'<svg viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" height="{height}" role="img">'
        + "".join(
            (
                *_render_traffic_curves(result),
                *_render_node_lanes(result),
                *_render_fault_bars(result),
                *_render_leader_marks(result),
                *render_time_axis(result, height),
            )
        )
        + "</svg>"
        + "<p>"
        + " ".join(f'<span style="background:{colour}">&emsp;</span> {role}' for role, colour in ROLE_COLOURS.items())
        + f' <span style="background:{FAULT_COLOUR}">&emsp;</span> fault &emsp; ▼ a new leader</p>'
    )


def time_to_x(result: ChaosResult, at: float) -> float:
    """Convert a time during the run to an x coordinate in a chart."""
    share = (at - result.started) / max(result.ended - result.started, 0.001)
    return round(LABEL + (WIDTH - LABEL) * min(max(share, 0.0), 1.0), 1)


def _get_lane_y(result: ChaosResult, node: str) -> int:
    return 2 * CURVE + LANE * result.nodes.index(node)


def _render_node_lanes(result: ChaosResult) -> Iterator[str]:
    for node in result.nodes:
        y = _get_lane_y(result, node)
        yield f'<text x="0" y="{y + 15}">{_escape(node)}</text>'
        for start, end, role in _iter_role_intervals(result.samples, node, result.ended):
            yield _render_rectangle(
                time_to_x(result, start),
                y,
                time_to_x(result, end),
                20,
                ROLE_COLOURS.get(role, "#eee"),
                role,
            )


def _iter_role_intervals(samples: Sequence[RoleSample], node: str, ended: float) -> Iterator[tuple[float, float, str]]:
    """Yield (start, end, role) for each interval in which the node kept the same role."""
    if not samples:
        return
    start = samples[0].at
    role = samples[0].roles[node]
    for sample in samples[1:]:
        if sample.roles[node] != role:
            yield start, sample.at, role
            start = sample.at
            role = sample.roles[node]
    yield start, ended, role


def _render_fault_bars(result: ChaosResult) -> Iterator[str]:
    for fault in result.faults:
        for node in fault.nodes:
            y = _get_lane_y(result, node) + 20 - BAR // 2
            title = f"{fault.do} {fault.said} {fault.exits.get(node, '')}"
            yield _render_rectangle(
                time_to_x(result, fault.start),
                y,
                time_to_x(result, fault.end),
                BAR,
                FAULT_COLOUR,
                title,
            )
            if len(result.faults) <= MAX_LABELLED_FAULTS:
                yield f'<text x="{time_to_x(result, fault.start)}" y="{y - 2}">{_escape(fault.do)}</text>'


def _render_leader_marks(result: ChaosResult) -> Iterator[str]:
    """Render a mark in the timeline for the new leader of each Raft term.

    A leader that responds again after a pause does not count as new.
    """
    term = next((sample.term for sample in result.samples[:1] if "leader" in sample.roles.values()), 0)
    for before, after in pairwise(result.samples):
        for node, role in after.roles.items():
            if role == "leader" and before.roles[node] != "leader" and after.term > term:
                term = after.term
                yield f'<text x="{time_to_x(result, after.at) - 4}" y="{_get_lane_y(result, node) - 1}">▼</text>'


def _render_traffic_curves(result: ChaosResult) -> Iterator[str]:
    """Render two curves at the top of the timeline: the rate of acknowledged writes, and the latency of the slowest
    write in each interval.
    """
    seconds = max(1.0, result.ended - result.started)
    slots: list[list[float]] = [[] for _ in range(min(int(seconds), WIDTH))]
    width = seconds / len(slots)
    for step in result.steps:
        slots[min(len(slots) - 1, max(0, int((step.end - result.started) / width)))].append(step.end - step.start)
    curves: Sequence[tuple[str, str, str, Sequence[float | None]]] = (
        ("writes", "/s", "#36a", [len(slot) / width for slot in slots]),
        ("worst latency", " ms", "#a5c", [1000 * max(slot) if slot else None for slot in slots]),
    )
    for number, (name, unit, colour, values) in enumerate(curves):
        top = number * CURVE + 14
        most = max(filter(None, values), default=1)
        bottom = top + CURVE - 36
        points = " ".join(
            f"{time_to_x(result, result.started + (slot + 0.5) * width)},{bottom - (bottom - top) * value / most:.1f}"
            for slot, value in enumerate(values)
            if value is not None
        )
        yield f'<path d="M{LABEL} {top}V{bottom}H{WIDTH}" fill="none" stroke="#ddd"/>'
        yield f'<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="1.5"/>'
        yield f'<text x="0" y="{top + 4}">{most:,.0f}{unit}</text><text x="0" y="{bottom + 4}">0</text>'
        yield f'<text x="0" y="{(top + bottom) // 2 + 4}" style="fill:{colour}">{name}</text>'


def render_time_axis(result: ChaosResult, height: int) -> Iterator[str]:
    """Render the time axis along the bottom of a chart."""
    seconds = result.ended - result.started
    steps = chain((5, 10, 30, 60, 120, 300, 600, 1_800), count(3_600, 3_600))
    step = next(step for step in steps if seconds / step <= MAX_AXIS_TICKS)
    size, unit = next(each for each in ((3_600, "h"), (60, "min"), (1, "s")) if step >= each[0])
    for second in range(0, int(seconds - step / 2) + 1, step):
        yield f'<text x="{time_to_x(result, result.started + second)}" y="{height - 8}">{second // size} {unit}</text>'


def _render_rectangle(start: float, y: float, end: float, height: float, colour: str, title: str) -> str:
    width = max(2.0, round(end - start, 1))
    return (
        f'<rect x="{start}" y="{y}" width="{width}" height="{height}" fill="{colour}">'
        f"<title>{_escape(title.strip())}</title></rect>"
    )


def render_percentiles(values: Sequence[float], unit: str) -> str:
    """Render the number of values and their percentiles as an HTML paragraph."""
    marks = (
        f"{'max' if at == 100 else f'p{at}'} {value:.4g} {unit}" for at, value in compute_percentiles(values).items()
    )
    return f"<p>{len(values)} values: {', '.join(marks) or 'none'}</p>"


# --- tables -----------------------------------------------------------------------------------------------------------


def _render_fault_table(result: ChaosResult) -> str:
    rows = (
        f"<tr><td class=n>{fault.start - result.started:.1f} "
        f"s<td>{_escape(fault.do)}<td>{_escape(', '.join(fault.nodes))}"
        f"<td>{_escape(fault.said)}<td>{_escape(', '.join(f'{node} {code}' for node, code in fault.exits.items()))}"
        f"<td class=n>{_format_seconds(gap)}<td>{'<br>'.join(map(_escape, fault.reported)) or 'nothing'}"
        for fault, gap in zip(result.faults, result.gaps, strict=True)
    )
    head = "<tr><th>at<th>fault<th>nodes<th>details<th>exit codes<th>next acknowledgement after<th>the cluster reported"
    return f"<table>{head}{''.join(rows)}</table>"


def _render_count_table(counts: Mapping[str, int]) -> str:
    rows = (f"<tr><td>{_escape(name)}<td class=n>{number}" for name, number in counts.items())
    return f"<table>{''.join(rows)}</table>"


def _render_bullet_list(texts: Sequence[str]) -> str:
    return f"<ul>{''.join(f'<li>{_escape(text)}' for text in texts)}</ul>" if texts else ""


def _format_seconds(value: float | None) -> str:
    return "never" if value is None else f"{value:.2f} s"


def _escape(text: str) -> str:
    return html.escape(str(text))
