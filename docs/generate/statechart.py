"""Generates the reference of the statechart, from statechart.yaml and the docstrings of guards and regions."""

import inspect
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import swoosh.all_rules  # noqa: F401  (registers what the chart names)
from docs.generate.docstrings import read_summary
from docs.generate.fields import render_fields
from docs.generate.markdown import format_code_list, render_page, render_table
from docs.generate.schemas import build_schemas, to_pascal_case
from swoosh import state
from swoosh.catalog import CHOICES, CONDITIONS, GUARDS
from swoosh.chart import Chart, Statechart, Transition

_INTRODUCTION = """\
# The statechart

The statechart is the set of rules for a project: which steps (*transitions*) exist, who may propose them, and when they
are allowed. This page lists them all, for people who write programs that propose steps, or who need to know why one was
refused. It is generated from [`statechart.yaml`](../../statechart.yaml), which the nodes run. Terms are in the
[glossary](../concepts.md#glossary).

A project's state is divided into *regions*, and each region is in one *phase* at a time. A project begins in BOOT,
where it waits for its license. After that, it can be used in two ways:

- **With a board of tasks**, as `swoosh up` does. That needs only the transitions of the region [tasks](#tasks).
- **With a [council](../councils.md).** Three regions prepare the work in parallel. *Ingestion* fixes one version of the
  project's files, *Council* elects the agents, and *Environment* provides their resources. Once all three are READY for
  the same version, *Execution* cycles through PLAN, WORK, REVIEW and REVERB, the phase in which results are submitted.

Nothing changes without a proposal. If the role `node` may sign a transition, the leader proposes it as soon as it is
allowed. A node checks each proposal in this order, and answers with the first refusal:

1. The idempotency key. A repeated key gets its earlier result.
2. The name of the transition, and its inputs.
3. The hash of the state on which the proposal is based.
4. Its timestamp, a hybrid logical clock (HLC) value.
5. The [gates](#gates), which block a project that is paused, for example.
6. The current phases.
7. The transition's *guards*. These are conditions on the project's state, the inputs and the newest
   [facts](facts.md). The first guard that refuses is the response's `failing_guard`, and `reasons` says what
   it found and what it needs.
"""


def render_statechart_page(chart: Chart) -> str:
    """Render the introduction, the picture, and every transition with its guards."""
    guard_anchors: dict[str, str] = {}
    parts = [
        _INTRODUCTION,
        "## The picture\n",
        "![The statechart](statechart.svg)\n",
        "A solid arrow leads forward, and a dashed one back. ↻ marks a step that stays in its phase. A word in",
        "brackets is a time class: the step is allowed only while a [window](../councils.md#windows) of that",
        "class is open.\n",
        "`swoosh chart --live --project ID` draws the picture with a project's current phases. `--format mermaid`",
        "prints it as text.\n",
        "## Regions\n",
        _render_regions(chart.project),
        "## Gates\n",
        "A gate puts a project on hold. While the condition in the second column is true, the transitions of the",
        "regions in the third column are refused, except for those in the fourth. When the gate opens again, every",
        "region continues from the phase that it was in.\n",
        _render_gates(chart),
        "These transitions pass a gate only under a condition. Roles, guards and the scan for secrets still apply.",
        "[Restrictions](restrictions.md) says who can open a gate again.\n",
        _render_gate_conditions(chart),
        "## Transitions of a project\n",
        "Each entry shows the change of phase, the roles that may sign the transition, its guards and its inputs.",
        "The role `proposer` stands for `proposer:<region>` or `proposer:*`. A guard is explained where it first",
        "appears. A name like `Ingestion.ContentHash` is a field of [the state](types.md), and `Tasks.Entries[task]`",
        "is the entry that the input `task` names. The examples' hashes and signatures are made up.",
        "`swoosh explain NAME --project ID` shows what a step would change.\n",
        "Two guards run before those that an entry lists. The second runs only for steps that need a window:\n",
        *_explain_guard("authorised"),
        *_explain_guard("window_open"),
        "",
        *_render_transitions(chart.project, guard_anchors),
        "## Commands\n",
        "Commands are proposals for the special project `@cluster`. They change what all projects share, such as",
        "registered keys and settings.\n",
        *_render_transitions(chart.cluster, guard_anchors),
    ]
    return render_page(*parts)


def _render_regions(statechart: Statechart) -> str:
    hints = inspect.get_annotations(state.ProjectRegions, eval_str=True)
    rows = [
        (
            f"`{shape.name}`",
            " · ".join(_format_phase(shape.initial, shape.final, phase) for phase in shape.phases),
            _describe_region(hints[name]),
        )
        for name, shape in statechart.regions.items()
    ]
    return render_table(("region", "phases (**initial**, *final*)", "what it holds"), rows)


def _describe_region(kind: type[Any]) -> str:
    """Return the summary of a region, without its reference to the design brief."""
    return re.sub(r"Brief §\d+ \w+[.:] | \(Brief §[^)]+\)", "", read_summary(kind))


def _format_phase(initial: str, final: Sequence[str], phase: str) -> str:
    if phase == initial:
        return f"**{phase}**"
    return f"*{phase}*" if phase in final else phase


def _render_gates(chart: Chart) -> str:
    rows = [
        (
            gate.name,
            _describe_phases(gate.closed_while),
            format_code_list(sorted(gate.blocks)),
            format_code_list(sorted(gate.exempt)),
            f"`{gate.code.value}`",
        )
        for gate in chart.gates
    ]
    return render_table(("gate", "closed while", "blocks the regions", "except", "refusal code"), rows)


def _render_gate_conditions(chart: Chart) -> str:
    passing: dict[str, list[tuple[str, str]]] = {}
    for gate in chart.gates:
        for transition, conditions in gate.exempt_if.items():
            for name in conditions:
                passing.setdefault(name, []).append((gate.name, transition))
    rows = [
        (
            format_code_list(sorted({transition for _, transition in pairs})),
            ", ".join(dict.fromkeys(gate for gate, _ in pairs)),
            read_summary(CONDITIONS[name]),
        )
        for name, pairs in passing.items()
    ]
    return render_table(("transitions", "gates", "condition"), rows)


def _render_transitions(statechart: Statechart, guard_anchors: dict[str, str]) -> Iterator[str]:
    """Render the transitions by region. ``guard_anchors`` collects where each guard is first explained."""
    for region in statechart.regions:
        rows = [t for t in statechart.transitions.values() if t.region == region]
        if rows:
            yield f"### {region}\n"
        for transition in rows:
            aliases = f" Also spelled {format_code_list(transition.aliases)}." if transition.aliases else ""
            yield f"#### `{transition.name}`\n\n{transition.why}{aliases}\n"
            yield from _render_transition_details(transition, guard_anchors)
            yield ""


def _render_transition_details(transition: Transition, guard_anchors: dict[str, str]) -> Iterator[str]:
    moves = list(_describe_phase_changes(transition))
    if transition.asks:
        moves.append(f"only with {_describe_phases(transition.asks)}")
    if transition.window:
        moves.append(f"in a `{transition.window}` window")
    yield f"- {'; '.join([*moves, f'signed by {format_code_list(transition.by)}'])}"
    for name in transition.guards:
        if name in guard_anchors:
            yield f"- [`{name}`](#{guard_anchors[name]})"
        else:
            yield from _explain_guard(name)
    if (inputs := build_schemas()[f"{to_pascal_case(transition.name)}Inputs"])["properties"]:
        yield f"- Inputs, such as `{json.dumps(inputs['examples'][0], ensure_ascii=False)}`"
        yield from (f"  {line}" for line in render_fields(inputs))
    else:
        yield "- No inputs: `{}`"
    if transition.entry:
        collection, input_name = transition.entry
        path = f"{transition.region}.{collection}".title()
        yield f"- Concerns only the entries of `{path}` that `{input_name}` names"
    if transition.unseen:
        yield "- Accepts `genesis` as the state hash"
    for guard in transition.guards:
        guard_anchors.setdefault(guard, transition.name.lower())


def _explain_guard(name: str) -> Iterator[str]:
    """Explain what a guard reads and refuses, followed by the guards that its docstring names."""
    text = read_summary(GUARDS[name])
    if not re.fullmatch(r"Reads .+?; refuses .+\.", text):
        raise ValueError(f"guard {name}: its docstring must begin `Reads …; refuses ….`, as the manual shows it")
    yield f"- `{name}` {text[0].lower()}{text[1:]}"
    for other in re.findall(r"`(\w+)`", text):
        yield from _explain_guard(other)


def _describe_phase_changes(transition: Transition) -> Iterator[str]:
    """Say where a transition leads. Yield nothing for a region that has only one phase."""
    by_target: dict[str, list[str]] = {}
    for source, target in transition.targets.items():
        by_target.setdefault(target, []).append(source)
    for target, sources in by_target.items():
        if sources != ["OPEN"]:
            yield f"{', '.join(sources)} → {target}"
    if transition.choice:
        between = f"{', '.join(transition.sources)} → {' or '.join(transition.choice.of)}"
        yield f"{between} ({read_summary(CHOICES[transition.choice.name]).rstrip('.')})"
    for region, phase in transition.also.items():
        yield f"{region} → {phase}"


def _describe_phases(phases: Mapping[str, Sequence[str]]) -> str:
    return "; ".join(f"{region} in {' or '.join(names)}" for region, names in phases.items())
