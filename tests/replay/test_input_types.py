"""Every statechart gives each current rule only inputs that the rule declares.

A statechart pairs rules and inputs by their names, which mypy cannot see. So these tests write each pair down as a
call, and let mypy check that. `make check` then checks the rule's body against its declaration.
"""

import ast
import subprocess
import sys

import pytest

from chaos.workload.solo import the_chart
from swoosh import catalog
from tests.replay.comparison.logs import released_charts
from tests.replay.rules import CORE

pytestmark = pytest.mark.slow


def list_pairs():
    """List each current rule with each type of inputs that a statechart gives it."""
    pairs = set()
    for chart in (the_chart(), *released_charts().values()):
        version = int(chart.version)
        for transition in chart.iter_transitions():
            conditions = [name for gate in chart.gates for name in gate.exempt_if.get(transition.name, ())]
            rules = [catalog.GUARDS.find(name, version) for name in transition.judged_by]
            rules += [catalog.EFFECTS.find(transition.effect, version)] if transition.effect else []
            rules += [catalog.CHOICES.find(transition.choice.name, version)] if transition.choice else []
            rules += [catalog.CONDITIONS.find(name, version) for name in conditions]
            kind = catalog.find_inputs_type(chart, transition)
            pairs |= {(rule, kind) for rule in rules if ".retired." not in rule.__module__}
    return sorted(pairs, key=repr)


def write_call(rule, kind):
    return (
        f"import {rule.__module__}, {kind.__module__}\n"
        f"def {rule.__name__}_{kind.__module__.replace('.', '_')}_{kind.__name__}"
        f"(c: Context[{kind.__module__}.{kind.__name__}]) -> object:\n"
        f"    return {rule.__module__}.{rule.__name__}(c)"
    )


def test_each_rule_declares_the_inputs_that_it_is_given(tmp_path):
    pairs = list_pairs()
    lines = ["from swoosh.catalog import Context", *(write_call(rule, kind) for rule, kind in pairs)]
    # A rule that reads inputs must reject unknown ones. If it has lost its type, mypy reports the unused comment.
    readers = {rule for rule, _ in pairs if rule.__annotations__["c"] != catalog.Context[object]}
    lines += [f"{write_call(rule, object)}  # type: ignore[arg-type]" for rule in readers]
    program = tmp_path / "pairs.py"
    program.write_text("\n".join(lines), encoding="utf-8")
    options = ["--pretty", "--follow-imports=silent", "--cache-dir", tmp_path / "cache"]
    checked = subprocess.run(
        [sys.executable, "-m", "mypy", *options, program], cwd=CORE.parent, capture_output=True, text=True, check=False
    )
    assert readers
    assert checked.returncode == 0, checked.stdout + checked.stderr


def test_no_current_rule_or_helper_leaves_its_inputs_untyped():
    untyped = []
    for path in {CORE / "guards.py", *CORE.glob("regions/**/*.py")} - {*CORE.glob("regions/retired/*.py")}:
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.arg) and node.annotation:
                names = {getattr(each, "id", None) or getattr(each, "attr", None) for each in ast.walk(node.annotation)}
                if "Context" in names and ("Any" in names or "Context[" not in ast.unparse(node.annotation)):
                    untyped.append(f"{path.relative_to(CORE)}:{node.lineno}")
    assert not untyped, "name the inputs, as in Context[Reason], or write Context[object] if none are read"
