"""Loads statechart.yaml into a Chart. Checks its shape, then its meaning, and reports all faults at once.

The chart is the only source of regions, phases, transitions and gates; the reducer looks them up here and names none of
them itself. A chart is refused if a project could get stuck in it (a phase that cannot be reached or cannot be left),
or if it is ambiguous (two names that differ only in case, ``-`` or ``_``).

Conditions on the phases of other regions (`asks`) and holds (`gates`) are data in the chart, not guards. That way they
can be drawn, checked for phases that do not exist, and explored by property tests.

A log names charts by their hash, and may name several: each entry is judged by the chart that was in force at its
place. So a build has its own chart and every released one (`Chart.others`).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any, NamedTuple

import yaml

from swoosh.errors import ChartError
from swoosh.hashing import digest
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.settings import WINDOW_CLASSES

_TOP = {"machine", "version", "tree", "gates", "project", "cluster"}
_TRANSITION = {
    "region", "creates", "from", "to", "also", "asks", "guards", "inputs", "entry", "unseen", "effect", "by", "window",
    "logged", "aliases", "erases", "why",
}  # fmt: skip
_DEFAULT_SIGNERS = ("proposer", "operator")
_PARTS_SINCE = 3
"""The first version under which a proposal may name a part of its project in place of HEAD (parts.py)."""
_WHOOSH_DETAILS_SINCE = 6
_OPERATOR_REVIEW_SINCE = 7
_LICENSE_KEPT_SINCE = 4
"""The first version under which the word of the license authority stays on the board of facts until a newer one."""
_FIRST_RELEASED = "sha256-58b61bc8e6f4a696c0df3e24e7f16c7f35d0de7a2edd7c1770116034a9a9b0f7"
"""The hash of the first released chart in stored logs. It also covered `why` and `tree`."""
_FIRST_AS_HASHED_NOW = "sha256-9cedbaa4c6ab19d138ad6e2420b0ab58449a77bec802b1c32129b1c751138631"


class Choice(NamedTuple):
    """A target phase that a registered pure function picks from ``of``."""

    name: str
    of: tuple[str, ...]


class Gate(NamedTuple):
    """A hold that blocks transitions of some regions. It is checked before phases and guards."""

    name: str
    closed_while: dict[str, tuple[str, ...]]
    blocks: frozenset[str]
    exempt: frozenset[str]
    code: Code


class Transition(NamedTuple):
    """One row of the chart. ``targets`` maps each source phase to the phase entered; with a choice it is empty.

    ``entry`` is the region's collection and the input that names what the transition concerns there; without it, that
    is the region. ``unseen``: a caller need not have seen it. ``gates`` are those that may hold it, ``judged_by`` all
    guards in the order they are judged: authorisation, the window, then the chart's own. ``logged`` names the inputs
    that its WAL record shows; ``LIST.MEMBER`` stands for that member of each item of a list. One that ``erases`` may
    replace every region.
    """

    name: str
    region: str
    creates: bool
    sources: tuple[str, ...]
    targets: dict[str, str]
    choice: Choice | None
    also: dict[str, str]
    asks: dict[str, tuple[str, ...]]
    guards: tuple[str, ...]
    inputs: str
    entry: tuple[str, str] | None
    unseen: bool
    effect: str | None
    by: tuple[str, ...]
    window: str | None
    aliases: tuple[str, ...]
    why: str
    gates: tuple[Gate, ...]
    judged_by: tuple[str, ...]
    logged: tuple[str, ...] = ()
    erases: bool = False


class RegionShape(NamedTuple):
    """The phases of one region."""

    name: str
    initial: str
    phases: tuple[str, ...]
    final: tuple[str, ...]


class Statechart(NamedTuple):
    """Regions and transitions of one kind of document."""

    regions: dict[str, RegionShape]
    transitions: dict[str, Transition]
    spellings: dict[str, str]

    def resolve(self, text: str) -> Transition | None:
        """The transition ``text`` spells: canonical name or alias, case folded, ``-`` and ``_`` ignored."""
        name = self.spellings.get(fold(text))
        return None if name is None else self.transitions[name]


class Chart(NamedTuple):
    """The whole statechart document.

    ``hash`` covers everything that decides, and is part of every log entry. ``others`` are the released charts that
    the same build can judge by as well.
    """

    machine: str
    version: str
    tree: dict[str, Any]
    gates: tuple[Gate, ...]
    project: Statechart
    cluster: Statechart
    hash: str
    others: tuple[Chart, ...] = ()

    @property
    def knows_parts(self) -> bool:
        """Whether a proposal may name a part of its project in place of HEAD."""
        return int(self.version) >= _PARTS_SINCE

    @property
    def keeps_license(self) -> bool:
        """Whether facts about licenses are never outdated."""
        return int(self.version) >= _LICENSE_KEPT_SINCE

    @property
    def keeps_whoosh_details(self) -> bool:
        """Whether tasks keep the labels and priority of an issue and the text of any result, and take late results."""
        return int(self.version) >= _WHOOSH_DETAILS_SINCE

    @property
    def lets_operators_review(self) -> bool:
        """Whether an operator may judge any task of a council, and the setting council_review exists."""
        return int(self.version) >= _OPERATOR_REVIEW_SINCE

    def every(self) -> tuple[Chart, ...]:
        """All charts of the build: this one first."""
        return (self, *self.others)

    def find(self, chart_hash: str) -> Chart | None:
        """The chart with this hash, or None if the build lacks it."""
        return next((chart for chart in self.every() if chart.hash == chart_hash), None)

    def of(self, project_id: str) -> Statechart:
        """The statechart that governs a project id."""
        return self.cluster if project_id == CLUSTER else self.project

    def transitions(self) -> Iterator[Transition]:
        """Every transition, projects' first."""
        yield from self.project.transitions.values()
        yield from self.cluster.transitions.values()

    def names(self) -> dict[str, set[str]]:
        """The functions and types the chart names, by kind."""
        every = list(self.transitions())
        return {
            "guard": {"authorised", "window_open"} | {name for t in every for name in t.guards},
            "effect": {t.effect for t in every if t.effect},
            "choice": {t.choice.name for t in every if t.choice},
            "inputs": {t.inputs for t in every},
        }


def fold(text: str) -> str:
    """The form in which names are compared: upper case, without ``-`` and ``_``."""
    return text.upper().replace("-", "").replace("_", "")


@lru_cache(maxsize=16)
def load_chart(text: str) -> Chart:
    """The chart of a YAML document. The latest ones are remembered, because a process loads them in many places.

    Raises:
        ChartError: every fault of shape or meaning, in one text.
    """
    document = strict_yaml(text, "statechart")
    if not isinstance(document, dict) or set(document) != _TOP:
        raise ChartError(f"statechart needs exactly {sorted(_TOP)} at the top")
    try:
        gates = tuple(_gate(gate) for gate in document["gates"])
        chart = Chart(
            machine=str(document["machine"]),
            version=str(document["version"]),
            tree=document["tree"],
            gates=gates,
            project=_statechart(document["project"], gates),
            cluster=_statechart(document["cluster"], ()),
            hash=_hash(document),
        )
        faults = [*_faults(chart.project), *_faults(chart.cluster), *_gate_faults(chart), *_tree_faults(chart)]
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        raise ChartError(f"statechart is misshapen: {type(error).__name__} {error}") from None
    if faults:
        raise ChartError("; ".join(faults))
    return chart


def lost_phases(old: Chart, new: Chart) -> list[str]:
    """``region.PHASE`` of all that ``new`` lacks. A project that is in such a phase could never leave it."""
    return [
        f"{name}.{phase}"
        for before, after in ((old.project, new.project), (old.cluster, new.cluster))
        for name, region in before.regions.items()
        for phase in region.phases
        if name not in after.regions or phase not in after.regions[name].phases
    ]


def _hash(document: Mapping[str, Any]) -> str:
    """The hash of everything that decides: not of `why`, which explains, nor of `tree`, which is drawn."""
    deciding = {name: part for name, part in document.items() if name != "tree"}
    for kind in ("project", "cluster"):
        rows = document[kind]["transitions"].items()
        transitions = {name: {key: value for key, value in row.items() if key != "why"} for name, row in rows}
        deciding[kind] = {**document[kind], "transitions": transitions}
    found = digest("chart", deciding)
    return _FIRST_RELEASED if found == _FIRST_AS_HASHED_NOW else found


NODES_MAX = 10_000
"""libyaml ends the process if about ten times as many lie in each other."""


def strict_yaml(text: str, what: str) -> Any:
    """Parse a YAML document strictly. ``what`` names the document in the error text.

    Raises:
        ChartError: it is empty, does not parse, or has a duplicate key; the text names the line.
    """
    if sum(map(text.count, ("[", "{", "- ", "? "))) > NODES_MAX:
        raise ChartError(f"{what} has more than {NODES_MAX} lists and mappings")
    try:
        found = _StrictLoader(text).get_single_data()
    except yaml.YAMLError as error:
        raise ChartError(f"{what} does not parse: {_fault(text, error)}") from None
    except RecursionError:
        raise ChartError(f"{what} does not parse: it is nested too deeply") from None
    if found is None:
        raise ChartError(f"{what} is empty")
    return found


def _fault(text: str, error: yaml.YAMLError) -> str:
    """What is wrong, and in which line."""
    if isinstance(error, yaml.reader.ReaderError):
        return f"line {text.count(chr(10), 0, error.position) + 1}: {error.reason}"
    if not isinstance(error, yaml.MarkedYAMLError) or error.problem_mark is None:
        return str(error)
    mark, lines = error.problem_mark, text.splitlines()
    is_tab = mark.line < len(lines) and lines[mark.line][mark.column :].startswith("\t")
    return f"line {mark.line + 1}: {'indent with spaces, not with a tab' if is_tab else error.problem}"


class _StrictLoader(yaml.CSafeLoader):
    """Refuses duplicate keys. Uses libyaml's parser, which is ten times as fast: every start waits for it."""

    def construct_object(self, node: yaml.Node, deep: bool = False) -> Any:
        try:
            return super().construct_object(node, deep=deep)
        except ValueError:
            problem = f"{str(node.value)[:40]!r} looks like a date or a number, but is none; text needs quotes"
            raise yaml.MarkedYAMLError(problem=problem, problem_mark=node.start_mark) from None

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Any, Any]:
        keys = [self.construct_object(key, deep=deep) for key, _ in node.value]
        twice = [place for place, key in enumerate(keys) if key in keys[:place]]
        if twice:
            mark = node.value[twice[0]][0].start_mark
            raise yaml.MarkedYAMLError(problem=f"duplicate keys {[keys[at] for at in twice]}", problem_mark=mark)
        return super().construct_mapping(node, deep=deep)


def _statechart(document: Mapping[str, Any], gates: tuple[Gate, ...]) -> Statechart:
    regions = {
        name: RegionShape(name, body["initial"], tuple(body["phases"]), tuple(body.get("final", ())))
        for name, body in document["regions"].items()
    }
    transitions = {name: _transition(name, body, gates) for name, body in document["transitions"].items()}
    spellings: dict[str, str] = {}
    for transition in transitions.values():
        for spelling in (transition.name, *transition.aliases):
            other = spellings.setdefault(fold(spelling), transition.name)
            if other != transition.name:
                raise ChartError(f"{spelling} spells both {other} and {transition.name}")
    return Statechart(regions, transitions, spellings)


def _transition(name: str, body: Mapping[str, Any], gates: tuple[Gate, ...]) -> Transition:
    if set(body) - _TRANSITION:
        raise ChartError(f"{name}: unknown members {sorted(set(body) - _TRANSITION)}")
    to, sources = body["to"], tuple(body["from"])
    choice = Choice(to["choice"], tuple(to["of"])) if isinstance(to, dict) and "choice" in to else None
    targets = {} if choice else dict(to) if isinstance(to, dict) else dict.fromkeys(sources, to)
    window, guards = body.get("window"), tuple(body.get("guards", ()))
    entry = None
    if "entry" in body:
        collection, member = body["entry"].split(".")
        entry = (collection, member)
    return Transition(
        name=name,
        region=body["region"],
        creates=body.get("creates", False),
        sources=sources,
        targets=targets,
        choice=choice,
        also=dict(body.get("also", {})),
        asks={region: tuple(phases) for region, phases in body.get("asks", {}).items()},
        guards=guards,
        inputs=body["inputs"],
        entry=entry,
        unseen=body.get("unseen", False),
        effect=body.get("effect"),
        by=tuple(body.get("by", _DEFAULT_SIGNERS)),
        window=window,
        aliases=tuple(body.get("aliases", ())),
        why=body["why"],
        gates=tuple(gate for gate in gates if body["region"] in gate.blocks and name not in gate.exempt),
        judged_by=("authorised", *(("window_open",) if window else ()), *guards),
        logged=tuple(body.get("logged", ())),
        erases=body.get("erases", False),
    )


def _gate(body: Mapping[str, Any]) -> Gate:
    return Gate(
        name=body["name"],
        closed_while={region: tuple(phases) for region, phases in body["closed_while"].items()},
        blocks=frozenset(body["blocks"]),
        exempt=frozenset(body.get("except", ())),
        code=Code(body["code"]),
    )


def _faults(chart: Statechart) -> Iterator[str]:
    for transition in chart.transitions.values():
        yield from _transition_faults(transition, chart.regions)
    for region in chart.regions.values():
        yield from _phase_faults(region, chart.transitions)


def _transition_faults(transition: Transition, regions: Mapping[str, RegionShape]) -> Iterator[str]:
    named = [(transition.region, (*transition.sources, *transition.targets, *transition.targets.values()))]
    named += [(region, (phase,)) for region, phase in transition.also.items()]
    named += list(transition.asks.items())
    if transition.choice:
        named.append((transition.region, transition.choice.of))
    for region, phases in named:
        if region not in regions:
            yield f"{transition.name}: unknown region {region}"
        elif set(phases) - set(regions[region].phases):
            yield f"{transition.name}: {region} has no phase {sorted(set(phases) - set(regions[region].phases))}"
    if not transition.choice and set(transition.targets) != set(transition.sources):
        yield f"{transition.name}: `to` must name a target for every phase in `from`"
    if transition.window is not None and transition.window not in WINDOW_CLASSES:
        yield f"{transition.name}: unknown time class {transition.window}; known: {', '.join(WINDOW_CLASSES)}"
    if len(set(transition.guards)) != len(transition.guards):
        yield f"{transition.name}: a guard is listed twice"


def _phase_faults(region: RegionShape, transitions: Mapping[str, Transition]) -> Iterator[str]:
    edges = [edge for transition in transitions.values() for edge in moves(transition, region)]
    reached, frontier = {region.initial}, [region.initial]
    while frontier:
        phase = frontier.pop()
        for source, target in edges:
            if source == phase and target not in reached:
                reached.add(target)
                frontier.append(target)
    for phase in region.phases:
        if phase not in reached:
            yield f"{region.name}: phase {phase} cannot be reached"
        leaves = any(source == phase and target != phase for source, target in edges)
        if not leaves and phase not in region.final and len(region.phases) > 1:
            yield f"{region.name}: phase {phase} cannot be left and is not final"


def moves(transition: Transition, region: RegionShape) -> Iterator[tuple[str, str]]:
    """(source, target) of every move of ``region`` that a transition can make."""
    if transition.region == region.name:
        yield from transition.targets.items()
        if transition.choice:
            yield from ((source, target) for source in transition.sources for target in transition.choice.of)
    if region.name in transition.also:
        yield region.initial, transition.also[region.name]


def _gate_faults(chart: Chart) -> Iterator[str]:
    regions, transitions = chart.project.regions, chart.project.transitions
    for gate in chart.gates:
        for region, phases in gate.closed_while.items():
            if region not in regions or set(phases) - set(regions[region].phases):
                yield f"gate {gate.name}: unknown phase in {region}: {phases}"
        if gate.blocks - set(regions):
            yield f"gate {gate.name}: unknown regions {sorted(gate.blocks - set(regions))}"
        if gate.exempt - set(transitions):
            yield f"gate {gate.name}: unknown transitions {sorted(gate.exempt - set(transitions))}"


def _tree_faults(chart: Chart) -> Iterator[str]:
    named = dict(_tree_regions(chart.tree))
    for node, region in named.items():
        if region not in chart.project.regions:
            yield f"tree node {node}: unknown region {region}"
    top_level = set(chart.project.regions["lifecycle"].phases) if "lifecycle" in chart.project.regions else set()
    if not top_level <= set(chart.tree):
        yield f"the tree lacks {sorted(top_level - set(chart.tree))}, which the lifecycle region rests in"


def _tree_regions(tree: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    for node, body in tree.items():
        if "region" in body:
            yield node, body["region"]
        yield from _tree_regions(body.get("children", {}))
