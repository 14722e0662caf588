"""A run as one HTML page that needs nothing else: verdict, counts, a picture of what happened when, distributions."""

from __future__ import annotations

import html
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, count, pairwise
from textwrap import indent

from cluster.chaos.result import Ending, Result, Sample, percentiles

WIDTH, LABEL, LANE, BAR, CURVE = 960, 90, 34, 10, 90
COLOURS = {"leader": "#2a7", "follower": "#9cb", "candidate": "#fb4", "cold": "#bbb", "silent": "#eee"}
FAULT = "#c33"
NAMED_FAULTS_MAX = 20
"""The names of more faults would cover each other. Pointing at a bar still shows its name."""
MARKS_MAX = 16
ENDINGS = {
    Ending.HELD: ("held", "#2a7", "Nothing that was promised was broken."),
    Ending.VIOLATED: ("violated", "#c33", "A promise was broken:"),
    Ending.INVALID: ("invalid", "#e90", "The run proves nothing:"),
}
STYLE = """
body { font: 15px/1.5 system-ui, sans-serif; max-width: 1000px; margin: 2em auto; padding: 0 1em; color: #222 }
h1 { font-size: 1.4em } h2 { font-size: 1.1em; margin-top: 2em } table { border-collapse: collapse }
td, th { padding: .15em 1em .15em 0; text-align: left; vertical-align: top } td.n { text-align: right }
.verdict { color: #fff; padding: .1em .6em; border-radius: .3em } code { background: #f3f3f3; padding: .1em .3em }
svg text { font: 11px system-ui, sans-serif; fill: #444 } svg { display: block; max-width: 100% }
"""


def lines(result: Result) -> Iterator[str]:
    """The verdict and the main figures, for a terminal."""
    name, _, says = ENDINGS[result.ending]
    yield f"Verdict:  {name}. {says}"
    reasons = (*result.wrong, *result.thin, *(f"skipped: {why}" for why in result.skipped))
    yield from (indent(reason, "  ") for reason in reasons)
    counts = Counter(result.counts)
    yield (
        f"Checked:  {counts['acknowledged']:,} acknowledged writes, {counts['unknown']:,} with an unknown outcome, "
        f"{counts['reads']:,} reads"
    )
    if marks := percentiles([1000 * each for each in result.latencies]):
        yield f"Latency:  median {marks[50]:,.0f} ms, 99th percentile {marks[99]:,.0f} ms, worst {marks[100]:,.0f} ms"
    if gaps := [gap for gap in result.gaps if gap is not None]:
        yield f"Faults:   {len(result.faults)}; after one began, the next write took at most {_seconds(max(gaps))}"


def page(result: Result, pictures: str = "", more: str = "") -> str:
    """The whole document. ``pictures`` is HTML that goes below the first picture, ``more`` at the end."""
    name, colour, says = ENDINGS[result.ending]
    parts = [
        f"<!doctype html><meta charset=utf-8><title>{_e(result.plan.name)}: {name}</title><style>{STYLE}</style>",
        f'<h1>{_e(result.plan.name)} <span class=verdict style="background:{colour}">{name}</span></h1>',
        f"<p>What must hold: {_e(result.plan.why)}</p><p>{says}</p>",
        _items([*result.wrong, *result.thin]),
        "<h2>Timeline</h2>",
        timeline(result),
        pictures,
        "<h2>Faults</h2>",
        _faults(result),
        _items([f"skipped: {reason}" for reason in result.skipped]),
        "<h2>What callers were told</h2>",
        _counts(result.told),
        "<h2>What was checked</h2>",
        _counts(result.counts),
        "<h2>Latency of what was acknowledged</h2>",
        spread([latency * 1000 for latency in result.latencies], "ms"),
        "<h2>From each fault to the next acknowledgement</h2>",
        spread([gap for gap in result.gaps if gap is not None], "s"),
        f"<p>From the last repair to the next acknowledgement: {_seconds(result.recovery)}.</p>",
        more,
        "<h2>To repeat this run</h2>",
        f"<p><code>{_e(result.command)}</code></p>",
        f"<p>{_e(result.date)}, {_e(result.machine)}, {_e(result.network)}</p>",
    ]
    return "\n".join(parts) + "\n"


# --- pictures ---------------------------------------------------------------------------------------------------------


def timeline(result: Result) -> str:
    """Nodes as lanes, faults as bars, rate and latency as curves, new leaders as marks."""
    height = 2 * CURVE + LANE * len(result.nodes) + 30
    return (
        f'<svg viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" height="{height}" role="img">'
        + "".join((*_curves(result), *_lanes(result), *_bars(result), *_new_leaders(result), *axis(result, height)))
        + "</svg>"
        + "<p>"
        + " ".join(f'<span style="background:{colour}">&emsp;</span> {role}' for role, colour in COLOURS.items())
        + f' <span style="background:{FAULT}">&emsp;</span> fault &emsp; ▼ a new leader</p>'
    )


def x_of(result: Result, at: float) -> float:
    """Where a moment of the run is in a picture of it."""
    share = (at - result.started) / max(result.ended - result.started, 0.001)
    return round(LABEL + (WIDTH - LABEL) * min(max(share, 0.0), 1.0), 1)


def _y(result: Result, node: str) -> int:
    return 2 * CURVE + LANE * result.nodes.index(node)


def _lanes(result: Result) -> Iterator[str]:
    for node in result.nodes:
        y = _y(result, node)
        yield f'<text x="0" y="{y + 15}">{_e(node)}</text>'
        for start, end, role in _stretches(result.samples, node, result.ended):
            yield _rectangle(x_of(result, start), y, x_of(result, end), 20, COLOURS.get(role, "#eee"), role)


def _stretches(samples: Sequence[Sample], node: str, ended: float) -> Iterator[tuple[float, float, str]]:
    """(from, to, role) for each stretch in which a node was the same."""
    if not samples:
        return
    start, role = samples[0].at, samples[0].roles[node]
    for sample in samples[1:]:
        if sample.roles[node] != role:
            yield start, sample.at, role
            start, role = sample.at, sample.roles[node]
    yield start, ended, role


def _bars(result: Result) -> Iterator[str]:
    for fault in result.faults:
        for node in fault.nodes:
            y = _y(result, node) + 20 - BAR // 2
            title = f"{fault.do} {fault.said} {fault.exits.get(node, '')}"
            yield _rectangle(x_of(result, fault.start), y, x_of(result, fault.end), BAR, FAULT, title)
            if len(result.faults) <= NAMED_FAULTS_MAX:
                yield f'<text x="{x_of(result, fault.start)}" y="{y - 2}">{_e(fault.do)}</text>'


def _new_leaders(result: Result) -> Iterator[str]:
    """One mark for each term. A leader that answers again after a pause is not a new one."""
    term = next((sample.term for sample in result.samples[:1] if "leader" in sample.roles.values()), 0)
    for before, after in pairwise(result.samples):
        for node, role in after.roles.items():
            if role == "leader" and before.roles[node] != "leader" and after.term > term:
                term = after.term
                yield f'<text x="{x_of(result, after.at) - 4}" y="{_y(result, node) - 1}">▼</text>'


def _curves(result: Result) -> Iterator[str]:
    """Above the lanes: how many writes were acknowledged, and how long the slowest of them took."""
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
        top, most = number * CURVE + 14, max(filter(None, values), default=1)
        bottom = top + CURVE - 36
        points = " ".join(
            f"{x_of(result, result.started + (slot + 0.5) * width)},{bottom - (bottom - top) * value / most:.1f}"
            for slot, value in enumerate(values)
            if value is not None
        )
        yield f'<path d="M{LABEL} {top}V{bottom}H{WIDTH}" fill="none" stroke="#ddd"/>'
        yield f'<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="1.5"/>'
        yield f'<text x="0" y="{top + 4}">{most:,.0f}{unit}</text><text x="0" y="{bottom + 4}">0</text>'
        yield f'<text x="0" y="{(top + bottom) // 2 + 4}" style="fill:{colour}">{name}</text>'


def axis(result: Result, height: int) -> Iterator[str]:
    """The time of the run, along the bottom of a picture."""
    seconds = result.ended - result.started
    steps = chain((5, 10, 30, 60, 120, 300, 600, 1_800), count(3_600, 3_600))
    step = next(step for step in steps if seconds / step <= MARKS_MAX)
    size, unit = next(each for each in ((3_600, "h"), (60, "min"), (1, "s")) if step >= each[0])
    for second in range(0, int(seconds - step / 2) + 1, step):
        yield f'<text x="{x_of(result, result.started + second)}" y="{height - 8}">{second // size} {unit}</text>'


def _rectangle(start: float, y: float, end: float, height: float, colour: str, title: str) -> str:
    width = max(2.0, round(end - start, 1))
    return (
        f'<rect x="{start}" y="{y}" width="{width}" height="{height}" fill="{colour}">'
        f"<title>{_e(title.strip())}</title></rect>"
    )


def spread(values: Sequence[float], unit: str) -> str:
    """How many values there are, and their percentiles."""
    marks = (f"{'max' if at == 100 else f'p{at}'} {value:.4g} {unit}" for at, value in percentiles(values).items())
    return f"<p>{len(values)} values: {', '.join(marks) or 'none'}</p>"


# --- tables -----------------------------------------------------------------------------------------------------------


def _faults(result: Result) -> str:
    rows = (
        f"<tr><td class=n>{fault.start - result.started:.1f} s<td>{_e(fault.do)}<td>{_e(', '.join(fault.nodes))}"
        f"<td>{_e(fault.said)}<td>{_e(', '.join(f'{node} {code}' for node, code in fault.exits.items()))}"
        f"<td class=n>{_seconds(gap)}"
        for fault, gap in zip(result.faults, result.gaps, strict=True)
    )
    head = "<tr><th>at<th>fault<th>nodes<th>details<th>ended by itself<th>next acknowledgement after"
    return f"<table>{head}{''.join(rows)}</table>"


def _counts(counts: Mapping[str, int]) -> str:
    rows = (f"<tr><td>{_e(name)}<td class=n>{number}" for name, number in counts.items())
    return f"<table>{''.join(rows)}</table>"


def _items(texts: Sequence[str]) -> str:
    return f"<ul>{''.join(f'<li>{_e(text)}' for text in texts)}</ul>" if texts else ""


def _seconds(value: float | None) -> str:
    return "never" if value is None else f"{value:.2f} s"


def _e(text: str) -> str:
    return html.escape(str(text))
