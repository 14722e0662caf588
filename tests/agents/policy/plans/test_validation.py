"""A wrong plan is refused as a whole, with file, line and cause."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cluster.agents.plans import reading
from cluster.agents.plans.reading import parse_plan, read_plan
from cluster.agents.policy.plans.model import Plan, PlanError, PlanFormat, PlanItem
from cluster.agents.policy.plans.validation import validate_plans

TASK = "---\nid: a\ntitle: One\nstatus: To Do\n"
ISSUE = '{"id": "a", "title": "One"}\n'
PARENT = '{"id": "%s", "title": "x", "dependencies": [{"depends_on_id": "%s", "type": "parent-child"}]}\n'


def plan_of(*items):
    return Plan("plan", PlanFormat.CHECKLIST, items)


@pytest.mark.parametrize(
    ("text", "line", "cause"),
    [
        ("- [ ] z {after=a}\n- [ ] a {after=b}\n- [ ] b {after=a}", 2, "in a cycle: a -> b -> a; remove"),
        ("- [ ] a {after=a}", 1, "a waits for itself"),
        ("- [ ] T001 a (depends on T002)\n- [ ] T002 b (depends on T001)", 1, "in a cycle"),
        (PARENT % ("a", "b") + PARENT % ("b", "a"), 1, "the parents of a form a cycle"),
        ("# A\n- [ ] Test\n# B\n- [ ] test!", 4, "two open items are called test (the other is at plan:2)"),
        ("- [ ] a\n- [ ] b\n- [ ] a\n- [ ] b", 3, "The same holds for b"),
        ("- [ ] T001 a\n- [ ] T001 b", 2, "two open items are called plan-t001"),
        (ISSUE + '{"id": "a", "title": "Two", "status": "closed"}', 2, "the id a is also used at plan:1"),
        ("- [ ] a\n- [ ] b {after=c}", 2, "b waits for c, which is neither in the plan nor on the board"),
        ("- [ ] T001 a\n- [ ] T002 b (depends on T007)", 2, "depends on T007, which is not in this list"),
        ('- [ ]* 1. a\n```json\n{"waves": [\n{"tasks": ["2"]}]}\n```', 4, "this wave names '2'"),
        ("", None, "it has no open item"),
        ("id,title\n1,One\n", 1, "A plan is a Markdown checklist, or"),
        ("# Plan\n-[ ] One", 2, "'-[ ] One' is not read as an item"),
        ('\n{"name": "app"}', 2, "this JSON is in no known format"),
        ('{"tasks": [\n{"id": 1, "title": "a"},\n]}', 2, "not valid JSON: remove the comma before ]"),
        ('{"tasks": [\n{"id": 1,\n"ti', 3, "not valid JSON"),
        (f'{ISSUE}\n{{"id": "b", "ti', 3, "not valid JSON"),
        (f"{ISSUE}<<<<<<< HEAD\n", 2, "not valid JSON"),
        ('{"tasks": [\n{"id": 1, "title": "a", "id": 2}]}', 2, "the field 'id' is there twice"),
        ('{"tasks": [\n{"id": 1, "title": "}"},\n{"id": 2}]}', 3, "this task has no title"),
        ('{"tasks": [\n{"id": 1, "title": {}}]}', 2, "title must be text"),
        ('{"tasks": [1]}', 1, "tasks must be a list of objects"),
        ('{"tasks": ' + "[" * 5_000, 1, "JSON"),  # too deep, or cut off: Pythons give up at different depths
        (f"{TASK}priority: high: very\n---\n", 5, "not valid YAML"),
        (f"{TASK}title: Two\n---\n", 5, "the field 'title' is there twice"),
        (TASK, 1, "the front matter has no end"),
        (f"{TASK}a: {'[' * 200_000}\n---\n", 1, "the front matter has more than 10,000 characters"),
        (f"- [ ] {'x' * 4_097} {{#a}}", 1, "a has 4,097 characters in its title"),
        (f"- [ ] a\n\n  {'x' * 65_537}", 1, "a has 65,537 characters of text"),
        (f"- [ ] a\n\n  {'🎯' * 60_000}", 1, "bytes, and a task may have 196,608"),
        ("- [ ] a {label=1,2,3,4,5,6,7,8,9}", 1, "a has 9 labels"),
        ("- [ ] a" + "\n" * 200_001, 200_001, "a list may have 200,000 lines"),
    ],
    ids=lambda value: repr(value)[:30],
)
def test_a_wrong_plan_is_refused_with_line_and_cause(text, line, cause):
    with pytest.raises(PlanError) as refusal:
        validate_plans([parse_plan(text, "plan")])
    assert (refusal.value.file, refusal.value.line) == ("plan", line)
    assert cause in refusal.value.cause


def test_a_file_that_cannot_be_read_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(reading, "PLAN_BYTES_MAX", 1 << 20)
    for folder in ("empty", "cut", "many"):
        (tmp_path / folder).mkdir()
    (tmp_path / "cut" / "a.md").touch()
    (tmp_path / "latin.md").write_bytes("- [ ] a\n- [ ] é".encode("latin-1"))
    for name, size in (("large.md", 1 << 21), ("many/a.md", 600_000), ("many/b.md", 600_000)):
        (tmp_path / name).write_text("- [ ] a\n" + "x" * size)
    for name, message in {
        "gone.md": "gone.md: it cannot be read: No such file",
        "latin.md": "latin.md:2: this line is not UTF-8",
        "large.md": "large.md:2: the file has more than 1 MB",
        "many": "many: its files have more than 1 MB",
        "empty": "empty: the folder has no task",
        "cut": "cut/a.md: the file is empty",
    }.items():
        with pytest.raises(PlanError, match=f"^{message}"):
            read_plan(tmp_path / name, tmp_path)


def test_plans_may_depend_on_each_other_and_on_the_board():
    first, second = parse_plan("- [ ] a {after=b,c,d,old}", "one"), parse_plan("- [ ] b\n- [x] c\n- [x] d", "two")
    assert validate_plans([first, second], {"old", "d"})[0].after == ("b", "d", "old")
    with pytest.raises(PlanError, match=r"^three:1: two open items are called b \(the other is at two:1\)"):
        validate_plans([second, parse_plan("- [ ] b", "three")])


def test_only_new_tasks_need_room_on_the_board():
    plan = parse_plan("- [ ] a\n- [ ] b\n- [x] c\n- [ ] d", "plan")
    assert len(validate_plans([plan], {"a"}, 9_998)) == 4
    with pytest.raises(
        PlanError, match=r"^plan:4: there are 2 tasks to add, .* 10,000 unfinished tasks, and has 9,999"
    ):
        validate_plans([plan], {"a"}, 9_999)


def test_a_chain_and_a_circle_may_be_longer_than_python_can_recurse():
    chain = [PlanItem(f"t{number}", "Do it", after=(f"t{number + 1}",)) for number in range(2_000)]
    assert len(validate_plans([plan_of(*chain, PlanItem("t2000", "Begin"))])) == 2_001
    with pytest.raises(PlanError, match=r"t0 -> t1 .* t6 -> \(1993 more\) -> t2000 -> t0; remove one"):
        validate_plans([plan_of(*chain, PlanItem("t2000", "Begin", after=("t0",)))])


@settings(max_examples=40)
@given(st.permutations(range(7)), st.lists(st.tuples(st.integers(0, 2), st.booleans(), st.integers(0, 6)), min_size=7))
def test_the_implied_order_never_makes_a_circle_or_loses_a_dependency(ranks, drawn):
    stated = {number: other for number, (_, _, other) in enumerate(drawn[:7]) if ranks[other] < ranks[number]}
    text = "".join(
        f"{'  ' * depth}- [{' x'[done]}] T00{number} a{f' (depends on T00{other})' if number in stated else ''}\n"
        for number, (depth, done, other) in enumerate([(0, *drawn[0][1:]), *drawn[1:7]])
    )
    items = {item.id: item for item in validate_plans([parse_plan(text, "tasks.md")]) if item.is_open}
    for number, other in stated.items():
        if {f"t00{number}", f"t00{other}"} <= items.keys():
            assert f"t00{other}" in items[f"t00{number}"].after
