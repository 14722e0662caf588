"""Tests that are written first become one task with their code."""

import pytest

from cluster.agents.plans.reading import parse_plan
from cluster.agents.policy.plans.model import PlanError
from cluster.agents.policy.plans.summary import describe_parsed_plan
from cluster.agents.policy.plans.sync import decide_add_only_sync
from swoosh.state import BoardTask

STORIES = """\
## Phase 1: Setup
- [ ] T001 Create the folders
## Phase 2: User Story 1 - Borrow a book (Priority: P1)
Readers take books home.
### Tests for User Story 1
> **NOTE: Write these tests FIRST, ensure they FAIL before implementation**
- [ ] T002 [P] Contract test in tests/test_lend.py
- [ ] T003 [P] Journey test in tests/test_visit.py {acceptance="make visit"}
### Implementation for User Story 1
- [ ] T004 Create the loan in src/loan.py
- [ ] T005 Lend books {acceptance="make a || make b"}
## Phase 3: User Story 2 - Return a book
### Tests for User Story 2
- [ ] T006 Test returns (depends on T004)
### Implementation for User Story 2
- [ ] T007 Take books back
## Phase 4: User Story 3 - Renew
### Implementation for User Story 3
- [ ] T008 Renew loans
### Tests for User Story 3
- [ ] T009 Test renewals
## Phase 5: Polish
- [ ] T010 Write the manual
"""
PHASES = """\
## Phase 3.2: Tests First (TDD)
- [ ] T001 [P] Contract test for loans
- [ ] T002 [P] Contract test for fees
## Phase 3.3: Core Implementation (only after tests are failing)
- [ ] T003 Loans
## Phase 3.4: Integration
- [ ] T004 Connect the database
## Phase 3.5: Polish
- [ ] T005 Write the manual
"""


def added(text, board=None):
    sync = decide_add_only_sync([parse_plan(text, "tasks.md")], board or {})
    return {task["id"]: task for step in sync.steps for task in step.tasks}


def order(text, board=None):
    return {name: " ".join(task.get("after", ())) for name, task in added(text, board).items()}


def test_a_story_is_one_task_with_all_that_its_items_say():
    assert order(STORIES) == {
        "t001": "",
        "t005": "t001",
        "t007": "t005",
        "t008": "t007",
        "t009": "t008",
        "t010": "t009",
    }
    story = added(STORIES)["t005"]
    assert story["title"] == "User Story 1 - Borrow a book (2 items and their tests)"
    assert story["files"] == ["tests/test_lend.py", "tests/test_visit.py", "src/loan.py"]
    assert story["acceptance"] == "(make visit) && (make a || make b)"
    assert story["text"].index("## Journey test") < story["text"].index("## Lend books")
    assert story["text"].count("Readers take books home.") == 1
    told = "\n".join(describe_parsed_plan(parse_plan(STORIES, "tasks.md")))
    assert "6 tasks" in told and "the one task t005 does t002, t003, t004, t005" in told and "not open" not in told


def test_a_phase_of_tests_is_joined_with_the_phases_that_make_it_pass():
    assert order(PHASES) == {"t004": "", "t005": "t004"}


def test_ticking_an_item_keeps_the_id_of_the_task():
    story = added(STORIES.replace("[ ] T005", "[x] T005").replace("[ ] T002", "[x] T002"))["t005"]
    assert "Create the loan" in story["text"] and "Lend books" not in story["text"]


def test_nothing_is_joined_once_the_tests_are_there():
    assert list(order(PHASES.replace("[ ]", "[x]", 2))) == ["t003", "t004", "t005"]
    merged = dict.fromkeys(("t001", "t002"), BoardTask("A test", state="MERGED"))
    assert list(order(PHASES, merged)) == ["t003", "t004", "t005"]


def test_long_items_are_named_by_their_place():
    long = PHASES.replace("Loans\n", f"Loans\n\n  {'a' * 40_000}\n").replace("fees\n", f"fees\n\n  {'b' * 40_000}\n")
    assert "- tasks.md:2: Contract test for loans" in added(long)["t004"]["text"]


@pytest.mark.parametrize(
    ("items", "expected"),
    [
        (["Write a failing test for fees {#a}", "Fees {#b}", "Docs {#c}"], {"b": "", "c": ""}),
        (["[RED] Fees {#a}", "Docs {#b}", "Fees {#c after=a}"], {"b": "", "c": ""}),
        (["[RED] Fees {#a}", "[RED] Fines {#b}", "Both {#c}", "Docs {#d after=c}"], {"c": "", "d": "c"}),
        (["[RED] Fees {#a}", "Model {#b after=a}", "Store {#c after=b}", "Fees {#d after=a,c}"], {"d": ""}),
        (["Fees {#a}", "Write failing tests {#b}"], {"a": "", "b": ""}),
        (["Add a failing test and fix it {#a}", "Docs {#b}"], {"a": "", "b": ""}),
        (["Fix the failing tests {#a}", "Test that a bad login must fail {#b}", "X {#c}"], {"a": "", "b": "", "c": ""}),
    ],
)
def test_any_plan_may_ask_for_failing_tests(items, expected):
    assert order("".join(f"- [ ] {each}\n" for each in items)) == expected


def test_a_group_hides_no_circle():
    with pytest.raises(PlanError, match="cycle"):
        added("- [ ] [RED] Fees {#a after=b}\n- [ ] Fees {#b after=a}\n")
