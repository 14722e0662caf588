"""Draws the chart: as Graphviz DOT for web pages and printing, and as Mermaid for Markdown.

The picture is made from the same chart that the reducer uses, so it always shows the machine that runs.
Both are drawn from one model: boxes (the nodes of the chart's tree), regions in them, phases in those. These
rules keep it readable:

* edges between the same two phases are one edge with several names;
* a transition that stays in its phase, or that leads to one phase from everywhere, is a line inside that phase, as in
  a UML statechart, and not a loop or a fan of arrows;
* a region's own name is left off its transitions (``FETCHED``, not ``INGESTION_FETCHED``);
* a hold (CONTROL, POLICY) stands apart and lists what it blocks, instead of having an arrow to each of these.

This module only produces text; cluster/ runs Graphviz.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import pairwise
from typing import Any, NamedTuple

from swoosh.chart import Chart, RegionPhases, Statechart, Transition, iter_phase_changes

LIFECYCLE_REGION = "lifecycle"  # the region whose phases are the boxes of the tree
FAN_IN_ARROWS_MAX = 2  # arrows from so many phases to one are still easier to follow than a line of text
CREATION_REGION = "meta"  # the region that knows whether there is a project at all

ActivePhases = Mapping[str, str]
"""Maps each region of one project to its current phase, which the diagram highlights.

The mapping is empty for a diagram that shows no particular project.
"""


class DiagramEdge(NamedTuple):
    """Describes an arrow and the transitions on it.

    ``back`` means that it leads to a phase that the chart lists earlier.
    """

    source: str
    target: str
    names: tuple[str, ...]
    back: bool = False


class DiagramPhase(NamedTuple):
    """Describes one phase in the statechart's diagram.

    ``lines`` lists the transitions that stay in the phase or enter it from any phase. ``holds`` names the diagram's
    boxes that are blocked during the phase. ``lit`` says whether the phase is highlighted.
    """

    name: str
    lines: tuple[str, ...]
    holds: tuple[str, ...]
    lit: bool

    @property
    def text(self) -> tuple[str, ...]:
        """Return the lines of text that are drawn below the phase's name."""
        return (*self.lines, f"holds {', '.join(self.holds)}") if self.holds else self.lines


class DiagramRegion(NamedTuple):
    """Describes one region of the statechart, with its phases and arrows, for the diagram.

    A box of the diagram may contain several regions.
    """

    name: str
    title: str
    initial: str
    phases: tuple[DiagramPhase, ...]
    edges: tuple[DiagramEdge, ...]


class DiagramBox(NamedTuple):
    """Describes one box of the diagram, which stands for a top-level node of the statechart's ``tree``.

    ``beside`` is true for a box whose regions can put a project on hold. Such a box is always active and is drawn
    beside the others, which are the phases of the project's lifecycle.
    """

    name: str
    regions: tuple[DiagramRegion, ...]
    beside: bool
    lit: bool


class Diagram(NamedTuple):
    """Holds everything that the renderers draw. ``entry`` names the transitions that lead into the first box."""

    boxes: tuple[DiagramBox, ...]
    edges: tuple[DiagramEdge, ...]
    entry: tuple[str, ...]


# --- what there is to draw --------------------------------------------------------------------------------------------


def build_diagram(chart: Chart, phases: ActivePhases | None = None) -> Diagram:
    """Build the diagram of a project's statechart, as boxes, regions, phases and arrows."""
    lit = phases or {}
    top = chart.project.regions[LIFECYCLE_REGION]
    boxes = tuple(
        DiagramBox(
            name=name,
            regions=tuple(
                _build_diagram_region(chart, title, body, lit) for title, body in iter_node_regions(name, node)
            ),
            beside=name not in top.phases,
            lit=lit.get(LIFECYCLE_REGION) == name,
        )
        for name, node in chart.tree.items()
    )
    entry = tuple(
        name for name, transition in chart.project.transitions.items() if transition.region == CREATION_REGION
    )
    return Diagram(boxes, tuple(_build_region_edges(chart.project, top)), entry)


def iter_node_regions(name: str, node: Mapping[str, Any]) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Yield the title and the definition of every region in a node of the chart's tree."""
    if "region" in node:
        yield name, node
    for child, body in node.get("children", {}).items():
        yield from iter_node_regions(child, body)


def list_drawn_phases(shape: RegionPhases, body: Mapping[str, Any]) -> tuple[str, ...]:
    """List the phases of a region to draw.

    Leave out the idle phase that the region has while its box in the diagram is not active.
    """
    outside = shape.initial if body.get("initial", shape.initial) != shape.initial else None
    return tuple(phase for phase in shape.phases if phase != outside)


def _build_diagram_region(chart: Chart, title: str, body: Mapping[str, Any], lit: ActivePhases) -> DiagramRegion:
    shape = chart.project.regions[body["region"]]
    drawn = list_drawn_phases(shape, body)
    arrows = [edge for edge in _build_region_edges(chart.project, shape) if edge.source in drawn]
    phases = tuple(
        DiagramPhase(
            name=phase,
            lines=tuple(_iter_phase_captions(chart, shape, phase, arrows)),
            holds=_list_blocked_boxes(chart, shape.name, phase),
            lit=lit.get(shape.name) == phase,
        )
        for phase in drawn
    )
    initial = body.get("initial", shape.initial)
    return DiagramRegion(
        shape.name, title, initial, phases, tuple(edge for edge in arrows if edge.source != edge.target)
    )


def _iter_phase_captions(chart: Chart, shape: RegionPhases, phase: str, arrows: Iterable[DiagramEdge]) -> Iterator[str]:
    yield from (f"↻ {name}" for edge in arrows if edge.source == phase == edge.target for name in edge.names)
    for transition in chart.project.transitions.values():
        if _should_draw_as_from_any_phase(transition, shape) and phase in transition.targets.values():
            yield f"from any phase: {_format_transition_label(transition, shape)}"


def _should_draw_as_from_any_phase(transition: Transition, shape: RegionPhases) -> bool:
    """Return whether to draw ``transition`` as a line of text, "from any phase", instead of as arrows.

    That is so if it leads from every phase of the region to the same phase, and so many arrows would clutter the
    diagram.
    """
    everywhere = transition.region == shape.name and len(transition.sources) == len(shape.phases) > FAN_IN_ARROWS_MAX
    return everywhere and len(set(transition.targets.values())) == 1


def _build_region_edges(statechart: Statechart, shape: RegionPhases) -> Iterator[DiagramEdge]:
    """Yield the arrows of one region in the order of its phases, with one arrow for all transitions between the
    same two phases.
    """
    names: dict[tuple[str, str], list[str]] = {}
    for transition in statechart.transitions.values():
        if not _should_draw_as_from_any_phase(transition, shape):
            for pair in iter_phase_changes(transition, shape):
                names.setdefault(pair, []).append(_format_transition_label(transition, shape))
    order = shape.phases.index
    for source, target in sorted(names, key=lambda pair: (order(pair[0]), order(pair[1]))):
        yield DiagramEdge(source, target, tuple(names[source, target]), order(target) < order(source))


def _format_transition_label(transition: Transition, shape: RegionPhases) -> str:
    name = (
        transition.name.removeprefix(f"{shape.name.upper()}_") if transition.region == shape.name else transition.name
    )
    return f"{name} [{transition.window}]" if transition.window else name


def _list_blocked_boxes(chart: Chart, region: str, phase: str) -> tuple[str, ...]:
    """List the names of the diagram's boxes whose transitions a gate blocks while ``region`` is in ``phase``."""
    blocked = {held for gate in chart.gates if phase in gate.closed_while.get(region, ()) for held in gate.blocks}
    return tuple(
        name
        for name, node in chart.tree.items()
        if name in chart.project.regions[LIFECYCLE_REGION].phases
        and any(body["region"] in blocked for _, body in iter_node_regions(name, node))
    )


# --- Graphviz ---------------------------------------------------------------------------------------------------------

_DOT_FONT_ATTRIBUTE = 'fontname="Helvetica,Arial,sans-serif"'
_INK = "#1f2937"
_QUIET = "#64748b"
_LIT, _STOP = "#047857", "#b91c1c"  # a phase the project is in; one that holds it up
_BOX_FILL_COLOURS = {False: "#eef4fb", True: "#fdf3e0"}  # a box of the lifecycle; a hold
_BOX_BORDER_COLOURS = {False: "#7a9cc6", True: "#d3a04d"}
_LEGEND_TEXT = (
    "dashed: back to an earlier phase    ↻ accepted without leaving the phase    [work]: only in that time class"
)


def render_dot(chart: Chart, phases: ActivePhases | None = None) -> str:
    """Render the statechart as Graphviz DOT, with ``phases`` highlighted.

    The lifecycle runs from top to bottom, and the regions that can put a project on hold are in a column beside it.
    """
    shown = build_diagram(chart, phases)
    lines = [
        f"digraph {chart.machine} {{",
        "compound=true; rankdir=TB; newrank=true; nodesep=0.35; ranksep=0.3; bgcolor=white; pad=0.3;",
        f'graph [{_DOT_FONT_ATTRIBUTE}, fontsize=13, fontcolor="{_INK}"];',
        f'node [{_DOT_FONT_ATTRIBUTE}, fontsize=12, fontcolor="{_INK}", shape=box, style="rounded,filled", '
        f'fillcolor=white, color="{_QUIET}", margin="0.14,0.07"];',
        f'edge [{_DOT_FONT_ATTRIBUTE}, fontsize=10, fontcolor="{_INK}", color="{_QUIET}", arrowsize=0.7];',
    ]
    for box in shown.boxes:
        lines += _render_dot_box(box)
    lines += _render_dot_edges_between_boxes(shown)
    lines += _render_dot_invisible_layout_edges(shown.boxes)
    lines.append(f'label="{_LEGEND_TEXT}"; labelloc=b;')  # last, or every box would inherit it
    return "\n".join((*lines, "}", ""))


def _render_dot_box(box: DiagramBox) -> Iterator[str]:
    line, width = (_LIT, 3) if box.lit else (_BOX_BORDER_COLOURS[box.beside], 1)
    if not box.regions:
        yield f'{box.name} [shape=doubleoctagon, label=<<b>{box.name}</b>>, color="{line}", penwidth={width}];'
        return
    yield f"subgraph cluster_{box.name} {{"
    yield f'label=<<b>{box.name}{" (holds)" if box.beside else ""}</b>>; style="rounded,filled"; margin=14;'
    yield f'fillcolor="{_BOX_FILL_COLOURS[box.beside]}"; color="{line}"; penwidth={width};'
    for region in box.regions:
        if len(box.regions) > 1:
            yield f'subgraph cluster_{region.name} {{ label="{region.title}"; style="rounded,dashed,filled";'
            yield f'fillcolor="#ffffff80"; color="{_BOX_BORDER_COLOURS[box.beside]}"; penwidth=1;'
        yield from _render_dot_region(region)
        if len(box.regions) > 1:
            yield "}"
    yield "}"


def _render_dot_region(region: DiagramRegion) -> Iterator[str]:
    yield f'{region.name} [shape=circle, fillcolor="{_INK}", label="", width=0.12, fixedsize=true];'
    yield f"{region.name} -> {region.name}_{region.initial};"
    for phase in region.phases:
        small = "".join(f'<br/><font point-size="9.5">{line}</font>' for line in phase.text)
        yield f"{region.name}_{phase.name} [label=<<b>{phase.name}</b>{small}>{_format_highlight_style(phase)}];"
    for edge in region.edges:
        # Drawn from the upper phase in either case, so that ranks follow the order of the phases.
        upper, lower = (edge.target, edge.source) if edge.back else (edge.source, edge.target)
        back = ', dir=back, style=dashed, color="#94a3b8", fontcolor="#475569"' if edge.back else ""
        yield f"{region.name}_{upper} -> {region.name}_{lower} [label={_format_dot_label(edge.names)}{back}];"


def _format_highlight_style(phase: DiagramPhase) -> str:
    colour = _STOP if phase.holds else _LIT
    return f', fillcolor="{colour}", fontcolor=white, color="{colour}"' if phase.lit else ""


def _format_dot_label(names: Iterable[str]) -> str:
    return '"' + "".join(f" {name} \\l" for name in names) + '"'


def _render_dot_edges_between_boxes(shown: Diagram) -> Iterator[str]:
    """Yield the DOT lines for the arrows between the diagram's boxes.

    Graphviz clips these arrows at the borders of the boxes, so any node inside a box can serve as an arrow's end.
    """
    boxes = {box.name: box for box in shown.boxes}
    yield f'project [shape=circle, fillcolor="{_INK}", label="", width=0.16, fixedsize=true];'
    yield (
        f"project -> {_get_incoming_arrow_node(shown.boxes[0])} [label={_format_dot_label(shown.entry)}, "
        f"lhead=cluster_{shown.boxes[0].name}];"
    )
    for edge in shown.edges:
        source, target = boxes[edge.source], boxes[edge.target]
        ends = "".join(
            f", {end}=cluster_{box.name}" for end, box in (("ltail", source), ("lhead", target)) if box.regions
        )
        yield (
            f"{_get_outgoing_arrow_node(source)} -> {_get_incoming_arrow_node(target)} "
            f"[label={_format_dot_label(edge.names)}, "
            f"penwidth=1.6{ends}];"
        )


def _render_dot_invisible_layout_edges(boxes: Iterable[DiagramBox]) -> Iterator[str]:
    """Yield invisible DOT edges that make Graphviz arrange the diagram's boxes in two columns.

    One column has the boxes of the project's lifecycle. The other has the boxes that can put a project on hold.
    """
    main = [box for box in boxes if not box.beside]
    for upper, lower in pairwise(main):
        for one in upper.regions:
            for other in lower.regions:
                yield f"{one.name}_{one.phases[-1].name} -> {other.name} [style=invis];"
    for above, below in pairwise(region for box in boxes if box.beside for region in box.regions):
        yield f"{above.name}_{above.phases[-1].name} -> {below.name} [style=invis];"


def _get_incoming_arrow_node(box: DiagramBox) -> str:
    return _get_middle_region(box).name if box.regions else box.name


def _get_outgoing_arrow_node(box: DiagramBox) -> str:
    return f"{_get_middle_region(box).name}_{_get_middle_region(box).phases[-1].name}" if box.regions else box.name


def _get_middle_region(box: DiagramBox) -> DiagramRegion:
    return box.regions[len(box.regions) // 2]


# --- Mermaid ----------------------------------------------------------------------------------------------------------


def render_mermaid(chart: Chart, phases: ActivePhases | None = None) -> str:
    """Render the chart as a Mermaid ``stateDiagram-v2``."""
    shown = build_diagram(chart, phases)
    lines = ["stateDiagram-v2", "direction TB", f"[*] --> {shown.boxes[0].name}: {_format_mermaid_label(shown.entry)}"]
    for box in shown.boxes:
        lines += _render_mermaid_box(box)
    for edge in shown.edges:
        lines.append(f"{edge.source} --> {edge.target}: {_format_mermaid_label(edge.names)}")
    lines += [f"{box.name} --> [*]" for box in shown.boxes if not box.regions]
    lines += [f"classDef lit fill:{_LIT},color:#fff", f"classDef stop fill:{_STOP},color:#fff"]
    for box in shown.boxes:
        for region in box.regions:
            for phase in region.phases:
                if phase.lit:
                    style = "stop" if phase.holds else "lit"
                    lines.append(f"class {region.name}_{phase.name} {style}")
    return "\n".join((*lines, ""))


def _render_mermaid_box(box: DiagramBox) -> Iterator[str]:
    if not box.regions:
        return
    yield f"state {box.name} {{"
    for position, region in enumerate(box.regions):
        if position:
            yield "--"
        for phase in region.phases:
            yield f'state "{"<br/>".join((phase.name, *phase.text))}" as {region.name}_{phase.name}'
        yield f"[*] --> {region.name}_{region.initial}"
        for edge in region.edges:
            yield f"{region.name}_{edge.source} --> {region.name}_{edge.target}: {_format_mermaid_label(edge.names)}"
    yield "}"


def _format_mermaid_label(names: Iterable[str]) -> str:
    return "<br/>".join(names)
