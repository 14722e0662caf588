"""``python -m docs.generate``: the pages of docs/ that are generated (``make docs``).

What the code already says (chart, docstrings of guards and inputs, settings, codes, limits, metrics) is not
written again by hand. tests/docs/test_generated_pages.py fails while a page differs from the code. The text above the
tables stands here.

The SVG is drawn by whatever Graphviz is installed, and releases of it draw differently. So the tests compare
docs/statechart.dot, from which it is made.
"""

from __future__ import annotations

import inspect
import json
import re
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, get_type_hints

import msgspec
import yaml
from msgspec import inspect as types
from prometheus_client.parser import text_string_to_metric_families

import swoosh.regions  # noqa: F401  (registers what the chart names)
from cluster.cli import plugins
from cluster.cli.graphviz import NoGraphviz, svg
from cluster.config import Key, packaged_chart, tables
from cluster.http.responses import STATUS
from cluster.telemetry.metrics import EXAMPLE_BOARDS, HELD_BY, Gauges, Metrics
from swoosh import facts, limits, state
from swoosh.catalog import CHOICES, GUARDS, INPUTS
from swoosh.chart import Chart, Statechart, Transition
from swoosh.drawing import to_dot
from swoosh.outcome import ADVICE, Code
from swoosh.settings import SETTINGS, Setting

DOCS = Path(__file__).resolve().parent.parent / "docs"
PICTURE = "statechart.dot"
_GENERATED = "<!-- Written by `make docs`. Change the code it names, not this page. -->\n"

RUNBOOKS = {
    Code.NO_LEADER: "No leader",
    Code.NO_QUORUM: "No leader",
    Code.OUTCOME_UNKNOWN: "No leader",
    Code.STALE_READ: "No leader",
    Code.COLD: "A node does not start",
    Code.INTERNAL: "A node does not start",
    Code.CLOCK: "A clock is wrong",
    Code.HALTED: "Nodes disagree",
    Code.DISK_SLOW: "A disk is slow or full",
    Code.DISK_LOW: "A disk is slow or full",
    Code.HLC_SKEW: "A clock is wrong",
    Code.QUARANTINED: "A project is quarantined",
    Code.NOT_LICENSED: "The license",
    Code.PAUSED: "The license",
}
"""{code: heading in docs/troubleshooting.md}, for the codes an operator has to act on."""


def pages() -> dict[str, str]:
    """{path below docs/: text} of every generated page."""
    chart = packaged_chart()
    return {
        "statechart.md": statechart_page(chart),
        PICTURE: to_dot(chart),
        "configuration.md": configuration_page(),
        "../cluster/http/openapi.json": openapi(),
        "../llms.txt": llms_txt(),
        "reference/settings.md": settings_page(),
        "reference/refusal-codes.md": codes_page(),
        "reference/facts.md": facts_page(),
        "reference/limits.md": limits_page(inspect.getsource(limits)),
        "reference/metrics.md": metrics_page(chart),
    }


def main() -> None:
    """Write them all, or say what is missing and write nothing."""
    written = pages()
    try:
        written["statechart.svg"] = svg(written[PICTURE])
    except NoGraphviz as error:
        sys.exit(f"Nothing was written, because the picture of the statechart cannot be drawn: {error}")
    for name, text in written.items():
        (DOCS / name).write_text(text, encoding="utf-8")


def openapi() -> str:
    """The description of the HTTP interface as a node serves it, which reads no YAML that it did not need to decide."""
    document = yaml.safe_load((DOCS / "openapi.yaml").read_text(encoding="utf-8"))
    return json.dumps(document, indent=1, ensure_ascii=False) + "\n"


_LLMS_HEAD = """\
# SWOOSH

> SWOOSH puts AI coding agents to work on a git repository: one agent does a task, another reviews it, and a merge queue
> runs the tests. Underneath is a deterministic orchestrator, replicated with Raft, which also replaces WHOOSH.

Each page is Markdown. A node serves this list as `/llms.txt`, the pages below `/docs/`, and its HTTP API as
`/openapi.json`. A refusal always says what to do next. After a timeout the outcome is unknown: repeat the request with
the same `idem_key`.
"""


def llms_txt() -> str:
    """The contents of the manual for programs: the headings of docs/README.md, and the pages that it lists."""
    contents = (DOCS / "README.md").read_text(encoding="utf-8")
    lines = re.findall(r"^## .+|^- \[.+?\]\(\S+\.md\): .+", contents, re.MULTILINE)
    return _LLMS_HEAD + "".join(
        f"\n{line}\n\n" if line.startswith("#") else line.replace("](", "](docs/", 1) + "\n" for line in lines
    )


# --- the statechart ---------------------------------------------------------------------------------------------------

_EXPLAINER = """\
# The statechart

Every step that a project can take, from [`statechart.yaml`](../statechart.yaml), which the nodes run.

**The picture.** A project begins in BOOT, where it waits for its license. Then three regions work side by side:
*Ingestion* pins one version of the content, *Council* elects who works on it, *Environment* provides what they work
with. Once all three are READY for the same content, EXECUTION goes round: PLAN → WORK → REVIEW → REVERB, in which
results are handed in. A solid arrow leads onward, a dashed one back. ↻ marks a step that stays in its phase. A word in
brackets is a time class: the step needs an open window of that class.

**How a proposal is judged.** In this order, and the first refusal is the answer: idempotency key; transition and
inputs; the state it was decided on; its time (HLC); gates; phases; all guards. Nothing happens without a proposal: if
`node` may sign a transition, the leader proposes it as soon as the facts allow.

**Guards** decide by the project, the inputs and the newest [facts](reference/facts.md). The first that refuses is the
`failing_guard` of the answer, and its reasons say what it saw and what it needs.
"""


def statechart_page(chart: Chart) -> str:
    """The explainer, the picture, and every transition with its guards."""
    places: dict[str, str] = {}
    parts = [
        _EXPLAINER,
        "## The picture\n",
        "![The statechart](statechart.svg)\n",
        "`swoosh chart --live --project ID` draws it with the phases of a project, and `--format mermaid` as text.\n",
        "## Regions\n",
        _regions(chart.project),
        "## Gates\n",
        "While a region is in a phase of the second column, the gate refuses the transitions of the regions in the",
        "third, except those named. Then everything goes on from where it was.\n",
        _gates(chart),
        "## Transitions of a project\n",
        "Each shows its move, who may sign it, its guards and its inputs. `swoosh transitions NAME` explains the",
        "inputs, `swoosh explain NAME --project ID` says what the step would change. A guard is explained where it is",
        "first named. `proposer` stands for `proposer:<region>` or `proposer:*`. Two guards come first, the second",
        "only if a step needs a window:\n",
        *_explained("authorised"),
        *_explained("window_open"),
        "",
        *_transitions(chart.project, places),
        "## Commands\n",
        "Commands are proposals for the project `@cluster`. They change what all projects share.\n",
        *_transitions(chart.cluster, places),
    ]
    return _page(*parts)


def _regions(statechart: Statechart) -> str:
    hints = inspect.get_annotations(state.ProjectRegions, eval_str=True)
    rows = [
        (f"`{shape.name}`", " · ".join(_phase(shape.initial, shape.final, p) for p in shape.phases), _held(hints[name]))
        for name, shape in statechart.regions.items()
    ]
    return _table(("region", "phases (**initial**, *final*)", "what it holds"), rows)


def _held(kind: type[Any]) -> str:
    """The docstring without the section of the brief that it follows."""
    return re.sub(r"Brief §\d+ \w+[.:] | \(Brief §\d+\)", "", _doc(kind))


def _phase(initial: str, final: Sequence[str], phase: str) -> str:
    return f"**{phase}**" if phase == initial else f"*{phase}*" if phase in final else phase


def _gates(chart: Chart) -> str:
    rows = [
        (
            gate.name,
            _asked(gate.closed_while),
            _listed(sorted(gate.blocks)),
            _listed(sorted(gate.exempt)),
            _code(gate.code),
        )
        for gate in chart.gates
    ]
    return _table(("gate", "closed while", "holds", "except", "code"), rows)


def _transitions(statechart: Statechart, places: dict[str, str]) -> Iterator[str]:
    """Every transition by region. `places` has the one that explained a guard already."""
    for region in statechart.regions:
        rows = [t for t in statechart.transitions.values() if t.region == region]
        if rows:
            yield f"### {region}\n"
        for transition in rows:
            aliases = f" Also spelled {_listed(transition.aliases)}." if transition.aliases else ""
            yield f"#### `{transition.name}`\n\n{transition.why}{aliases}\n"
            yield from _facts_of(transition, places)
            yield ""


def _facts_of(transition: Transition, places: dict[str, str]) -> Iterator[str]:
    moves = list(_moves(transition))
    if transition.asks:
        moves.append(f"only with {_asked(transition.asks)}")
    if transition.window:
        moves.append(f"in a `{transition.window}` window")
    yield f"- {'; '.join([*moves, f'signed by {_listed(transition.by)}'])}"
    for name in transition.guards:
        if name in places:
            yield f"- [`{name}`](#{places[name]})"
        else:
            yield from _explained(name)
    kind = INPUTS[transition.inputs]
    fields = msgspec.structs.fields(kind)
    if fields:
        needed = ", ".join(f"`{field.encode_name}`" for field in fields if field.required)
        optional = ", ".join(f"`{field.encode_name}`" for field in fields if not field.required)
        names = "; ".join(filter(None, (needed, optional and f"optional {optional}")))
        yield f"- Inputs {names}"
    for guard in transition.guards:
        places.setdefault(guard, transition.name.lower())


def _explained(name: str) -> Iterator[str]:
    """What a guard reads and refuses, followed by the guards that its docstring names."""
    text = _doc(GUARDS[name])
    if not re.fullmatch(r"Reads .+?; refuses .+\.", text):
        raise ValueError(f"guard {name}: its docstring must begin `Reads …; refuses ….`, as the manual shows it")
    yield f"- `{name}` {text[0].lower()}{text[1:]}"
    for other in re.findall(r"`(\w+)`", text):
        yield from _explained(other)


def _moves(transition: Transition) -> Iterator[str]:
    """Where it leads; nothing in a region that has one phase only."""
    by_target: dict[str, list[str]] = {}
    for source, target in transition.targets.items():
        by_target.setdefault(target, []).append(source)
    for target, sources in by_target.items():
        if sources != ["OPEN"]:
            yield f"{', '.join(sources)} → {target}"
    if transition.choice:
        between = f"{', '.join(transition.sources)} → {' or '.join(transition.choice.of)}"
        yield f"{between} ({_doc(CHOICES[transition.choice.name]).rstrip('.')})"
    for region, phase in transition.also.items():
        yield f"{region} → {phase}"


# --- configuration ----------------------------------------------------------------------------------------------------

_CONFIGURATION = """\
# Configuration

`swoosh serve --config FILE` reads the configuration of one node, usually the `swoosh.toml` that `swoosh init` wrote.
Restart the node after a change, except where *no restart* stands: it takes up these keys and tables within seconds, and
what is in the files that they name. The same holds for a new signing key or certificate.

- Each key is shown with its default, or is empty by default. If no type is given, it takes a string.
- Paths are relative to the directory of the file.
- The node does not start with a wrong value or an unknown key. The message lists every fault.
- A variable overrides a text or number of the file: `SWOOSH_HTTP_LISTEN` is `http.listen`. The node ignores an
  unknown or empty `SWOOSH_` variable and logs a notice.
- The file holds no secret. It names [sealed files](operations.md#secrets) that hold keys and tokens.
- Numbers that decisions depend on must be the same on every node. They are replicated
  [settings](reference/settings.md), not keys of this file.

## Variables without a key

| variable | meaning |
| --- | --- |
| `SWOOSH_LISTEN_ADDR` | Same as `SWOOSH_HTTP_LISTEN`. |
| `SWOOSH_WAL_DIR` | Same as `SWOOSH_DATA`. |
| `SWOOSH_SNAPSHOT_DIR` | Same as `SWOOSH_SNAPSHOTS`. Without `--config`, these three start a cluster of one node. |
| `SWOOSH_INSECURE_SIGNERS` | `1` lets that cluster of one accept unsigned proposals; read at its first start only. |
| `SWOOSH_DATABASE_DB_*` | Accepted and ignored; SWOOSH needs no database. |
| `SWOOSH_ENDPOINTS` | For commands that ask a running node: URLs of nodes, separated by spaces or commas. |
| `SWOOSH_TOKEN` | For the same commands: the token that reads need. |
| `SWOOSH_FAILPOINT` | For tests: `name:nth` kills the process when it reaches that failpoint for the nth time. |
| `SWOOSH_CLOCK_OFFSET_FILE` | For tests: a file with the milliseconds by which the node's clock is shifted. |

## Keys
"""


def configuration_page() -> str:
    """Every key of `swoosh.toml`, by table."""
    parts = [_CONFIGURATION]
    shown: dict[tuple[str, ...], str] = {}
    for table in tables():
        parts.append(f"### {f'`[{table.name}]`' if table.name else 'Top level'}\n")
        sentences, all_live = _sentences(table.section), all(key.is_live for key in table.keys)
        if table.name:
            parts.append(f"{_doc(table.section)}{' *No restart.*' if all_live else ''}\n")
        first = shown.setdefault(tuple(sentences.values()), table.name)
        if first != table.name:
            parts.append(f"- The same keys as `[{first}]`.\n")
            continue
        for key in table.keys:
            noted = "*no restart*" if key.is_live and not all_live else ""
            parts.append(_key(key, sentences[key.name.rpartition(".")[2]], noted))
        parts.append("")
    return _page(*parts)


def _key(key: Key, sentence: str, live: str) -> str:
    """As in the file with its default, which shows the type, or with the type; then the bounds and the meaning."""
    kind = " ".join(filter(None, ("" if key.default else "required", "" if key.type == "string" else key.type)))
    shown, noted = f"`{key.name} = {key.default}`", [key.bounds, live]
    if key.default in ("", '""', "[]", "{}"):
        shown, noted = f"`{key.name}`", [kind, key.bounds, live]
    notes = ", ".join(filter(None, noted))
    fixed = "" if key.variable or " of " in key.type else " No variable overrides it."
    return f"- {shown}{notes and f' ({notes})'}: {sentence}{fixed}"


# --- reference --------------------------------------------------------------------------------------------------------


def settings_page() -> str:
    """Every setting with its default."""
    return _page(
        "# Settings\n",
        "Decisions depend on these values, so they are replicated. An admin changes one for all nodes with",
        "[`SETTING_SET`](../statechart.md#setting_set). What a single node reads from its own file is on the",
        "[configuration page](../configuration.md). Each is shown with its default and what it takes.\n",
        *(_setting(name, setting) for name, setting in SETTINGS.items()),
    )


def _setting(name: str, setting: Setting) -> str:
    takes = re.sub(r"an integer from (\d+) to (\d+)", r"\1–\2", setting.check(None) or "")
    notes = " ".join(filter(None, (takes, setting.unit)))
    return f"- `{name} = {json.dumps(setting.default)}` ({notes}): {setting.meaning}"


def codes_page() -> str:
    """Every code with its status and what to do."""
    return _page(
        "# Refusal codes\n",
        "Every answer that is not a success has a `code`. With 4xx this attempt was refused. With 503 it was not",
        "decided, and `admitted` says whether it may still be applied. After `OUTCOME_UNKNOWN`, and whenever in",
        "doubt, repeat the request with the same `idem_key`.\n",
        "## Retryable: the same proposal may succeed later\n",
        *(_advice(code) for code in Code if ADVICE[code].retryable),
        "\n## Not retryable\n",
        *(_advice(code) for code in Code if not ADVICE[code].retryable),
    )


def _advice(code: Code) -> str:
    """What a caller does, and the section for operators."""
    runbook = f" [{RUNBOOKS[code]}](../troubleshooting.md#{anchor(RUNBOOKS[code])})" if code in RUNBOOKS else ""
    return f"- {_code(code)} ({int(STATUS[code])}): {ADVICE[code].do}{runbook}"


def facts_page() -> str:
    """Every kind of fact and its body."""
    parts = [
        "# Facts\n",
        "A fact is a signed observation of the outside world; guards know nothing else about it. `POST",
        "/admin/facts` takes facts from identities with the role `provider:<kind>` or `provider:*`. The newest of",
        "each kind and subject counts. Times are milliseconds since 1970 UTC. The [settings](settings.md) hold an",
        "age limit for each kind. A range counts characters or entries, or bounds a number. KACHING is a license",
        "authority; BACKBEAT sends the beats that open windows.\n",
        "## The envelope\n",
        _doc(facts.Fact) + "\n",
        *_commented(facts.Fact),
        "",
    ]
    for kind, body in facts.KINDS.items():
        parts += [f"## `{kind}`\n", _doc(body) + "\n", *_commented(body), ""]
    return _page(*parts)


def _commented(kind: type[Any]) -> Iterator[str]:
    """Each field with its type and its sentence."""
    sentences = _sentences(kind)
    for path, text in _fields(kind):
        yield f"- `{path}` {text}" + (f": {sentences[path]}" if path in sentences else "")


def limits_page(source: str) -> str:
    """Every bound, in the groups and with the comments of its module."""
    parts = [
        "# Limits\n",
        "These bounds are fixed in each version. A request beyond one is refused, and the reason names the bound.",
    ]
    for line in source.partition("import annotations\n")[2].splitlines():
        heading = re.fullmatch(r"# (.+?)\.?", line)
        bound = re.fullmatch(r"([A-Z_]+) = [^#]+(?:# (.+))?", line)
        if heading:
            parts.append(f"\n## {heading[1]}\n")
        elif bound:
            parts.append(f"- `{bound[1]}` {getattr(limits, bound[1]):,}" + (f": {bound[2]}" if bound[2] else ""))
    return _page(*parts)


def metrics_page(chart: Chart) -> str:
    """Every metric with its type and labels, as a leader with peers, providers and outboxes shows it."""
    values: dict[str, Any] = {
        name: {} if "Mapping" in str(kind) else 1 for name, kind in get_type_hints(Gauges).items()
    }
    sink = dict.fromkeys(("backlog", "oldest_s", "delivered", "failed", *HELD_BY), 0)
    values |= {"role": "leader", "peers_reachable": {"peer": True}, "outboxes": {"bubble": sink}}
    values |= {"providers_well": {"name": True}, "providers_counts": {"name": {"what": 1}}}
    metrics = Metrics(chart)
    metrics.observe(lambda: Gauges(**values))
    for plugin in plugins.modules():
        metrics.add(plugin.example_metrics)
    rows: dict[str, str] = {}
    for family in text_string_to_metric_families(metrics.exposition(EXAMPLE_BOARDS).decode()):
        name = family.name + ("_total" if any(sample.name.endswith("_total") for sample in family.samples) else "")
        labels = ", ".join(sorted({label for sample in family.samples for label in sample.labels} - {"le"}))
        kind = " (histogram)" if family.type == "histogram" else ""
        rows[name] = f"- `{name}{labels and f'{{{labels}}}'}`: {family.documentation}{kind}"
    return _page(
        "# Metrics\n",
        "`GET /metrics` of each node serves these in the format of Prometheus. Every node counts what it applies,",
        "so take the maximum over the nodes, never the sum. [Monitoring](../operations.md#monitoring) says which",
        "need an alert. Names that end in `_total` are counters; the others are gauges, if nothing else is said.\n",
        *(rows[name] for name in sorted(rows)),
    )


# --- types in words ---------------------------------------------------------------------------------------------------


def _fields(kind: type[Any], prefix: str = "") -> Iterator[tuple[str, str]]:
    """(path, type in words) of every member; a Struct inside a list or map follows with its own members."""
    shape = types.type_info(kind)
    assert isinstance(shape, types.StructType)
    for field in shape.fields:
        path = prefix + field.encode_name
        yield path, _words(field.type) + _default(field)
        yield from _inner(field.type, path)


def _inner(shape: types.Type, path: str) -> Iterator[tuple[str, str]]:
    match shape:
        case types.StructType(cls=cls):
            yield from _fields(cls, f"{path}.")
        case types.VarTupleType(item_type=item):
            yield from _inner(item, f"{path}[]")
        case types.DictType(value_type=value):
            yield from _inner(value, f"{path}{{}}")
        case _:
            pass


def _default(field: types.Field) -> str:
    if field.required:
        return ""
    default = field.default_factory() if field.default is msgspec.NODEFAULT else field.default
    return f", default `{json.dumps(default)}`"


def _words(shape: types.Type) -> str:
    match shape:
        case types.StrType(min_length=low, max_length=high):
            return "text" + _range(low, high)
        case types.IntType(ge=low, le=high):
            return "integer" + _range(low, high)
        case types.BoolType():
            return "boolean"
        case types.VarTupleType(item_type=item, min_length=low, max_length=high):
            return f"list{_range(low, high)} of {_words(item)}"
        case types.DictType(value_type=value, min_length=low, max_length=high):
            return f"object{_range(low, high)} of {_words(value)}"
        case types.StructType():
            return "object"
        case types.LiteralType(values=values):
            return " or ".join(f"`{json.dumps(value)}`" for value in values)
        case types.UnionType(types=several):
            return " or ".join(_words(one) for one in several)
        case types.NoneType():
            return "null"
        case types.AnyType():
            return "any JSON value"
        case _:
            raise TypeError(f"no words for {shape}")


def _range(low: int | None, high: int | None) -> str:
    """The bounds of a number, or of how many characters or entries there may be."""
    if high is None:
        return "" if low is None else f" (at least {low})"
    return f" ({low or 0}–{high})"


# --- Markdown ---------------------------------------------------------------------------------------------------------


def _page(*parts: str) -> str:
    return _GENERATED + "\n" + "\n".join(parts).rstrip("\n") + "\n"


def _table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [head, ["---"] * len(head), *([cell.replace("|", "\\|") for cell in row] for row in rows)]
    return "".join(f"| {' | '.join(cells)} |\n" for cells in lines)


def anchor(heading: str) -> str:
    """What GitHub makes of a heading: lower case, punctuation dropped."""
    return re.sub(r"[^\w -]", "", heading).strip().replace(" ", "-").lower()


def _doc(thing: Any) -> str:
    """The first paragraph of a docstring, on one line, in Markdown's quotes."""
    return " ".join((inspect.getdoc(thing) or "").partition("\n\n")[0].split()).replace("``", "`")


def _sentences(kind: type[Any]) -> dict[str, str]:
    """{field: what its class says about it in the source}, in a comment behind it or a text below it."""
    declaring = [each for each in kind.__mro__ if "__annotations__" in vars(each) and each.__module__ != "msgspec"]
    source = "".join(map(inspect.getsource, declaring))
    found = re.findall(r'^    (\w+): .+?(?:  # (.+)|\n    """((?:.|\n)+?)""")$', source, re.MULTILINE)
    return {name: " ".join((behind or below).split()) for name, behind, below in found}


def _asked(phases: Mapping[str, Sequence[str]]) -> str:
    return "; ".join(f"{region} in {' or '.join(names)}" for region, names in phases.items())


def _listed(words: Iterable[str]) -> str:
    return ", ".join(f"`{word}`" for word in words)


def _code(code: Code) -> str:
    return f"`{code.value}`"


if __name__ == "__main__":
    main()
