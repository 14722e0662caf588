"""What the report of a soak has beside that of a plan: pictures of what the nodes used, and the log."""

from __future__ import annotations

import html
from collections.abc import Sequence

from chaos.live.report import WIDTH, x_of
from chaos.live.result import Result
from chaos.live.usage import Use
from chaos.soak.progress import Said

HEIGHT = 80
COLOURS = ("#36a", "#2a7", "#e90", "#c33", "#939")
DRAWN = {"memory_mib": "memory, MiB", "files": "files besides tables", "threads": "threads", "disk_mib": "disk, MiB"}


def uses(result: Result, seen: Sequence[Use]) -> str:
    """One curve for each node, and one picture for each use."""
    pictures = "".join(f"<h3>{title}</h3>{_drawn(result, seen, name)}" for name, title in DRAWN.items())
    colours = " ".join(
        f'<span style="color:{colour}">{node}</span>' for node, colour in zip(result.nodes, COLOURS, strict=False)
    )
    return f"<h2>What the nodes used</h2><p>{colours}</p>{pictures}"


def log(result: Result, lines: Sequence[Said]) -> str:
    """Everything that was said, with its second of the run."""
    rows = (
        f"<tr><td class=n>{said.at - result.started:.0f} s<td>{'<b>wrong</b>' if said.wrong else ''}"
        f'<td style="white-space:pre-wrap">{html.escape(said.text)}'
        for said in lines
    )
    return f"<h2>Log</h2><table>{''.join(rows)}</table>"


def _drawn(result: Result, seen: Sequence[Use], name: str) -> str:
    most = max((getattr(use, name) for use in seen), default=0) or 1
    lines = []
    for node, colour in zip(result.nodes, COLOURS, strict=False):
        points = " ".join(
            f"{x_of(result, use.at)},{HEIGHT - 5 - (HEIGHT - 20) * getattr(use, name) / most:.1f}"
            for use in seen
            if use.node == node
        )
        lines.append(f'<polyline points="{points}" fill="none" stroke="{colour}"/>')
    texts = f'<text x="0" y="16">{most:.0f}</text><text x="0" y="{HEIGHT - 4}">0</text>'
    return f'<svg viewBox="0 0 {WIDTH} {HEIGHT}" width="{WIDTH}" height="{HEIGHT}">{texts}{"".join(lines)}</svg>'
