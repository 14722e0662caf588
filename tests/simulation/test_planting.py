"""A planted bug counts only if a checker finds it, and never because its patch crashes."""

import os
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from chaos.simulation import patching, plant_mutant, variants
from chaos.simulation.checks import CRASH, Checks
from chaos.simulation.plan import Plan
from cluster.raft.journal import Journal
from swoosh import catalog, machine


@pytest.fixture(autouse=True)
def restore_what_is_patched(monkeypatch):
    for owner, name in (
        (machine, "_build_internal_refusal"),
        (Checks, "report_violation"),
        (Journal, "get_term_at_index"),
    ):
        monkeypatch.setattr(owner, name, getattr(owner, name))
    monkeypatch.setitem(catalog.GUARDS, "authorised", catalog.GUARDS["authorised"])
    patching.crashes.clear()


async def read_renamed_attribute(self):
    return self.renamed


async def time_out(self):
    raise TimeoutError


@pytest.mark.parametrize(
    ("patch", "noted"),
    [
        (lambda self: self.renamed, ["AttributeError"]),
        (property(lambda self: self.renamed), ["AttributeError"]),
        (read_renamed_attribute, ["AttributeError"]),
        (lambda self, removed: None, ["TypeError"]),
        (time_out, []),
    ],
)
async def test_an_outdated_patch_is_noted_even_if_its_caller_hides_the_error(patch, noted):
    class Patched:
        async def work(self): ...

    patching.substitute(Patched, "work", patch)
    with suppress(Exception):
        await Patched().work()
    assert [each.partition("(")[0] for each in patching.crashes] == noted


@pytest.mark.system
@pytest.mark.parametrize(
    "plant",
    [
        lambda: patching.wrap_rule("authorised", lambda _: lambda c: True),
        lambda: patching.substitute(Journal, "get_term_at_index", lambda self, index: 1 / 0),
    ],
    ids=["the reducer refuses", "a node stops"],
)
def test_a_run_reports_a_crash_instead_of_its_consequences(plant):
    variants._watch_for_crashes()
    plant()
    result = variants.run_with_planted_bug(variants.NODES.run_plan, Plan(seed=1, nodes=3, seconds=1))
    assert result.kind == CRASH
    assert "Error" in patching.crashes[0]


@pytest.mark.system
@pytest.mark.parametrize(
    ("source", "is_found"),
    [
        ("def test(): assert 1 == 2", True),
        ("def test(): assert None.renamed", False),
        pytest.param("import renamed", False, marks=pytest.mark.extended),
        pytest.param("def test(renamed): pass", False, marks=pytest.mark.extended),
        pytest.param("import time\ndef test(): time.sleep(60)", False, marks=pytest.mark.extended),
        pytest.param("", False, marks=pytest.mark.extended),
    ],
)
def test_a_directed_test_counts_only_if_one_of_its_checks_fails(tmp_path, source, is_found):
    test = tmp_path / "test_directed.py"
    test.write_text(source)
    timeout = 1 if "sleep" in source else 0
    command = [sys.executable, "-m", "pytest", f"--timeout={timeout}", "-p", plant_mutant.__name__, test]
    variables = os.environ | {plant_mutant.VARIABLE: "forget-keys"}
    done = subprocess.run(command, cwd=Path(__file__).parents[2], env=variables, capture_output=True, check=False)
    assert done.returncode != 0
    assert (done.returncode == plant_mutant.FOUND_STATUS) is is_found, done.stdout + done.stderr
