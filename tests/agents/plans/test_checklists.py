"""Checklists in SWOOSH's own notation are read as people write them, and written so that they read the same."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cluster.agents.plans.notation import format_checklist
from cluster.agents.plans.reading import parse_plan
from cluster.agents.policy.plans.model import PlanError, PlanItem, PlanItemState
from cluster.agents.policy.plans.validation import validate_plans


def items(text, known=()):
    return {item.id: item for item in validate_plans([parse_plan(text, "PLAN.md")], known)}


def waits(text):
    return {name: set(item.after) for name, item in items(text).items() if item.is_open}


def notes(text):
    return [str(note) for note in parse_plan(text, "PLAN.md").notes]


def trimmed(text):
    return "\n".join(line.rstrip() for line in text.strip().split("\n"))


def test_an_item_has_what_is_indented_below_it_except_for_other_items():
    text = (
        "# Next {#next}\n## Reading\n"
        "- [ ] Write the parser {#parser}\n  One file at a time:\n\n      parse FILE\n\n"
        "  * quickly\n  * [x] Find a corpus\n    - [ ] Ask for it\n\n  It never fails.\n"
    )
    parser, _, ask = items(text).values()
    assert (parser.title, parser.line) == ("Write the parser", 3)
    assert parser.text.startswith(
        "This is part of: Next / Reading\n\nOne file at a time:\n\n    parse FILE\n\n* quickly\n\nIt never fails.\n"
    )
    assert ask.text == "This is part of: Next / Reading / Write the parser / Find a corpus"


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("Do it {#a after=b} soon", {"id": "a", "title": "Do it soon", "after": ("b",)}),
        ("Do it {#a}.", {"id": "a", "title": "Do it."}),
        ("Do it {#a} \n  well", {"id": "a", "title": "Do it", "text": "well"}),
        ("{#a} Do it", {"id": "a", "title": "Do it"}),
        ("Do it\n  well {#a}", {"id": "a", "title": "Do it", "text": "well"}),
        ("Do it {after=B, priority=high}", {"id": "do-it", "after": ("b",), "priority": 1}),
        ("Do it {#a priority=0 label=web,db label=go}", {"priority": 0, "labels": ("web", "db", "go")}),
        ('Do it {#a files=src/, "my notes.md"}', {"files": ("src/", "my notes.md")}),
        ("Explain `{#x}` well", {"id": "explain-x-well", "title": "Explain `{#x}` well"}),
        ("Explain {#x} well {#a}", {"id": "a", "title": "Explain {#x} well"}),
        ("Return {} or {x: 1} <!-- {#a} -->", {"id": "return-or-x-1", "title": "Return {} or {x: 1}"}),
    ],
)
def test_a_mark_may_stand_anywhere(line, expected):
    _, item = items(f"- [ ] b\n- [ ] {line}").values()
    assert {name: getattr(item, name) for name in expected} == expected


@pytest.mark.parametrize("mark", ["{#b after=a c}", "{#b", "{#b}\n  more {#c}", "{#b afer=a}", "{#b priority=9}"])
def test_a_mark_that_cannot_be_read_is_refused_unless_its_item_is_done(mark):
    with pytest.raises(PlanError, match=r"^PLAN.md:2: the (mark|priority) .* cannot be read"):
        items(f"- [ ] a\n- [ ] Do it {mark}")
    assert waits(f"- [ ] a\n- [x] Do it {mark}") == {"a": set()}


@pytest.mark.parametrize(
    "text",
    [
        "- [] Lost",
        "-[ ] Lost",
        "- [ ]Lost",
        "- [ x] Lost",
        "- [ ]",
        "[ ] Lost",
        "• [ ] Lost",
        "☐ Lost",
        "- \\[ \\] Lost",
        "- [?] Lost",
        "- [-] Lost",
        "## [ ] Lost",
        "        - [ ] Lost",
        "- [ ] Go {#go afer=a} on",
        "- [ ] Go {afer=a}",
        "- [ ] Go { #go }",
        "- [ ] Go (depends on a)",
        "```\n- [ ] Lost",
        "<!--\n- [ ] Lost",
        "<details>\n- [ ] Lost\n</details>",
    ],
)
def test_what_is_not_understood_is_named_with_its_line(text):
    (note,) = notes(f"- [ ] a\n{text}")
    assert note.startswith(f"PLAN.md:{2 + min(text.count(chr(10)), 1)}: ")


def test_examples_comments_and_links_are_no_items_and_get_no_note():
    text = "- [ ] a\n```\n- [ ] b\n```\n<!--\n- [ ] c\n-->\n- [x](x.md)\n- [1] A source\n"
    assert (waits(text), notes(text)) == ({"a": set()}, [])


def test_a_parent_comes_after_its_parts_and_they_wait_for_what_it_waits_for():
    text = "- [ ] a\n- [ ] p {#p after=a, q}\n  - [ ] q\n  - Plain\n    - [ ] r\n      - [ ] s\n"
    assert waits(text) == {"a": set(), "p": {"a", "q", "r"}, "q": {"a"}, "r": {"a", "s"}, "s": {"a"}}


def test_a_stated_dependency_wins_over_the_nesting():
    text = "- [ ] top\n  - [ ] p\n    - [ ] q {after=x}\n    - [ ] r\n- [ ] x {after=p}\n"
    assert waits(text) == {"top": {"p", "q", "x"}, "p": {"r"}, "q": {"x", "r"}, "r": set(), "x": {"p", "r"}}
    assert notes(text) == [
        "PLAN.md:2: the dependencies of p, q, x contradict their places in the plan; the dependencies take precedence"
    ]


def test_a_part_does_not_wait_for_what_its_ticked_parent_waited_for():
    assert waits("- [x] p {after=gone}\n  - [ ] q\n") == {"q": set()}


def test_a_ticked_item_is_not_confused_with_an_open_one_of_its_name():
    text = "- [ ] a\n  - [x] Test\n- [ ] b {after=a}\n  - [ ] Test\n"
    assert waits(text) == {"a": set(), "b": {"a", "test"}, "test": {"a"}}


def test_phases_come_in_order_also_across_one_that_is_ticked_off():
    text = "## Phase 1\n- [ ] a\n- [ ] b\n## Phase 2\n- [x] c\n## Phase 3: End\n- [ ] d\n## Ideas\n- [ ] e\n"
    assert waits(text) == {"a": set(), "b": set(), "d": {"a", "b"}, "e": set()}
    assert [item.phase for item in items(text).values()] == ["Phase 1", "Phase 1", "Phase 2", "Phase 3: End", ""]


def test_an_item_waits_for_as_many_parts_as_a_task_may_and_says_so():
    text = "- [ ] all\n" + "".join(f"  - [ ] part {number}\n" for number in range(801))
    plan = parse_plan(text, "PLAN.md")
    assert len(validate_plans([plan])[0].after) == 800
    assert "all waits only for the last 800 of the 801 items" in str(*plan.notes)


@pytest.mark.parametrize(
    ("line", "released_id"),
    [
        ("Écrire la grammaire", "ecrire-la-grammaire"),
        ("Write the parser\n  and its tests", "write-the-parser"),
        ("Write it\n  and its tests {#Parser_2}", "parser-2"),
        ("1. Write the parser", "1-write-the-parser"),
        ("T1000 support", "t1000-support"),
        ("Skip `<!--` in code <!-- later -->", "skip-in-code"),
        ("{#alone}", "alone"),
    ],
)
def test_a_released_list_keeps_its_ids(line, released_id):
    assert list(items(f"- [ ] {line}")) == [released_id]


def test_a_board_keeps_the_id_from_when_a_mark_was_lost():
    text = "- [ ] Do it {#a} soon\n- [ ] b {#b after=a}\n- [ ] c {#c after=do-it-a-soon}"
    assert [(each.id, each.after) for each in items(text).values()] == [("a", ()), ("b", ("a",)), ("c", ("a",))]
    old = "do-it-a-soon"
    assert [(each.id, each.after) for each in items(text, {old}).values()] == [(old, ()), ("b", (old,)), ("c", (old,))]


def test_a_written_plan_is_a_plain_checklist():
    plan = [
        PlanItem("parser", "Write the parser", "It reads:\n\n- one file\n- at a time", files=("src/", "a b.py")),
        PlanItem("docs", "Describe it", "- [ ] With examples", ("parser",), 1, ("web",)),
        PlanItem("old", "Choose a grammar", state=PlanItemState.DONE),
    ]
    assert format_checklist(plan) == (
        '- [ ] Write the parser {#parser files=src/,"a b.py"}\n\n  It reads:\n\n  - one file\n  - at a time\n\n'
        "- [ ] Describe it {#docs after=parser priority=1 label=web}\n\n  ```markdown\n  - [ ] With examples\n  ```\n\n"
        "- [x] Choose a grammar {#old}\n"
    )


PIECES = [
    "a",
    " ",
    "{#x}",
    "{",
    "}",
    "`",
    "```",
    "\\",
    "<!--",
    "-->",
    "<",
    '"',
    ",",
    "after=",
    "é",
    "T001 ",
    "1. ",
    "#",
]
BLOCKS = ["\n", "\n\n", "- [ ] ", "    ", "\t", "> ", "---", "```markdown\n", "\n```", "_Requirements: ", "- [ ]* "]
WORDS = st.lists(st.sampled_from(PIECES), min_size=1, max_size=6).map("".join).filter(str.strip)
TEXTS = st.lists(st.sampled_from(PIECES + BLOCKS), max_size=10).map(lambda each: trimmed("".join(each)))
VALUES = st.lists(WORDS, max_size=2, unique=True).map(tuple)


@pytest.mark.slow
@settings(max_examples=60)
@given(st.lists(st.tuples(WORDS, TEXTS, st.integers(0, 4), VALUES, VALUES), min_size=1, max_size=3))
def test_any_written_plan_is_read_back_unchanged(drawn):
    plan = [
        PlanItem(f"t{number}", " ".join(title.split()), text, (f"t{number - 1}",) if number else (), *rest)
        for number, (title, text, *rest) in enumerate(drawn)
    ]

    def said(item):
        return item.id, item.title, item.text, item.after, item.priority, item.labels, item.files

    read = parse_plan(f"<!-- Edit this plan. -->\n\n{format_checklist(plan)}", "plan.md")
    assert ([*map(said, read.items)], read.notes) == ([*map(said, plan)], ())


def test_an_item_that_is_struck_through_is_left_out():
    text = "- [ ] ~~Use Redis~~ (too big)\n- [ ] ~~Cache it~~ {#cache}\n- [ ] ~~Red~~ Blue paint\n"
    assert list(waits(text)) == ["red-blue-paint"]
    assert notes(text)[1] == "PLAN.md:2: cache is left out, because it is struck through"
    assert items(format_checklist([PlanItem("a", "~~a~~")]))["a"].is_open


def test_items_behind_the_last_phase_are_named():
    text = "## Phase 1\n- [ ] a\n## Phase 2\n- [ ] b\n## Final checks\n- [ ] c\n- [ ] d\n"
    assert waits(text)["c"] == set() and notes(text)[1].startswith("PLAN.md:6: items outside of the phases")
