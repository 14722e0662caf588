"""Released guards and effects stay as they are, because old log entries are judged by them again."""

import ast
import json
import re

import pytest

from chaos.workload.solo import the_chart
from swoosh.catalog import TABLES
from tests.replay import rules

ADVICE = """\
These rules, or helpers that they use, have changed since a release: {changed}.
Old log entries are judged by them again, and by nodes of two releases at the same time. If one could now decide
otherwise or pass with other words, restore it, and follow "Change a released rule" in docs/recipes.md.
If all decide as before, which `make compare-rules` checks, run `make rules`."""


def test_no_released_rule_is_changed_in_place() -> None:
    now = rules.compute_released_digests(rules.read_sources())
    recorded = json.loads(rules.RECORDED.read_text(encoding="utf-8"))
    changed = sorted({key for key, _ in now.items() ^ recorded.items()})
    if changed:
        pytest.fail(ADVICE.format(changed=", ".join(changed)), pytrace=False)


@pytest.mark.slow
def test_a_new_name_in_an_enum_of_the_state_changes_the_rules_that_use_it():
    sources = rules.read_sources()
    edited = {name: text.replace('GITEA = "gitea"', 'GITEA = "gitea"; NEW = "new"') for name, text in sources.items()}
    before = rules.compute_released_digests(sources)
    changed = rules.compute_released_digests(edited).items() - before.items()
    assert 0 < len(changed) < len(before) / 10


@pytest.mark.parametrize("kind", TABLES)
def test_a_rule_is_retired_exactly_if_the_current_chart_does_not_name_it(kind: str) -> None:
    table = TABLES[kind]
    assert set(table) == the_chart().collect_rule_names()[kind], 'follow "Change a released rule" in docs/recipes.md'
    assert not [name for name, rule in table.items() if ".retired." in rule.__module__]
    assert all(".retired." in rule.__module__ for each in table.retired.values() for rule in each.values())


def test_no_rule_of_the_current_chart_has_a_version_in_its_name():
    names = {name for each in the_chart().collect_rule_names().values() for name in each}
    assert not [name for name in names if re.search(r"(_v|V)\d+$", name)]


def test_no_rule_uses_a_private_name_of_another_file() -> None:
    found = []
    for path in sorted(rules.CORE.glob("regions/**/*.py")):
        nodes = list(ast.walk(ast.parse(path.read_text(encoding="utf-8"))))
        imports = [each for node in nodes if isinstance(node, ast.ImportFrom) for each in node.names]
        names = {each.asname or each.name for each in imports}
        members = [node.attr for node in nodes if isinstance(node, ast.Attribute) and ast.unparse(node.value) in names]
        used = (*(each.name for each in imports), *members)
        found += [f"{path.name}: {name}" for name in used if name.startswith("_") and not name.startswith("__")]
    assert not found


HELPERS = """
WIDTH, HEIGHT = 1, 2

def fits(door: Door) -> bool:
    return door.width > WIDTH and door.lock.is_open
"""
STATE = """
class Bolt(StrEnum):
    OPEN = "unlocked"

class Lock:
    @property
    def is_open(self):
        return self.read_bolt() in Bolt

    def read_bolt(self):
        return self[0]

    def __getitem__(self, place):
        return self.bolts[place]

    def describe(self):
        return "a lock"
"""
RULES = """
from doors import helpers

@inputs
class Door(Inputs):
    width: Count

@guard
def open(c: Context) -> Verdict:
    \"\"\"Refuses a closed door.\"\"\"
    return passed("open") if helpers.fits(c.door) else refused("the door is closed")
"""
BEFORE = {"doors.state": STATE, "doors.helpers": HELPERS, "doors.rules": RULES}


@pytest.mark.parametrize(
    ("old", "new", "same"),
    [
        ("the door is closed", "open the door first", True),
        ("Refuses a closed door.", "Is the door open?", True),
        (" -> Verdict", "", True),
        ("fits", "is_wide", True),
        ("if helpers", "if not helpers", False),
        ('passed("open")', 'passed("it is open")', False),
        ("@guard\n", "", False),
        ("> WIDTH", ">= WIDTH", False),
        ("> WIDTH", "> HEIGHT", False),
        ("= 1, 2", "= 3, 2", False),
        ('"a lock"', '"no rule calls this"', True),
        (" in Bolt", " not in Bolt", False),
        ("self[0]", "self[1]", False),
        ("bolts[place]", "bolts[-place]", False),
        ('"unlocked"', '"unlocked"; BROKEN = "broken"', False),
        ("width: Count", "width: int", False),
    ],
)
def test_what_counts_as_changed(old: str, new: str, same: bool) -> None:
    after = {module: text.replace(old, new) for module, text in BEFORE.items()}
    assert after != BEFORE
    assert (rules.Rules(after).digests() == rules.Rules(BEFORE).digests()) is same


def test_a_rule_that_is_copied_with_its_helpers_is_unchanged() -> None:
    copied = RULES.replace("from doors import helpers", HELPERS).replace("helpers.fits", "fits")
    edited = HELPERS.replace("> WIDTH", ">= WIDTH")
    copied = copied.replace("@guard", '@retired("guard", until=3)').replace("@inputs", '@retired("inputs", until=3)')
    after = rules.Rules({"doors.state": STATE, "doors.helpers": edited, "retired.doors": copied}).digests()
    assert list(after.values()) == list(rules.Rules(BEFORE).digests().values())
