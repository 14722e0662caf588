"""A checklist becomes tasks with their texts and what they wait for."""

from __future__ import annotations

import pytest

from cluster.agents.plans.checklist import Entry, in_steps, left_out, new_tasks, open_items
from swoosh import canonical
from swoosh.state import BoardTask

LIST = """\
# Next
## Reading

- [ ] Write the parser {#parser}

  It reads one file at a time:

      parse FILE

  * quickly
  * [ ] Measure it
    1. [x] Find a corpus {#corpus}
       - [ ] Ask for it

  It never fails.

- [x] Choose a grammar

## Telling {#telling}
- [ ] Describe it, {#docs after=parser, measure-it,corpus}
  with examples
"""
READING = "This is part of: Next / Reading"
PARSER = "It reads one file at a time:\n\n    parse FILE\n\n* quickly\n\nIt never fails."


def test_an_item_has_its_text_and_what_comes_first() -> None:
    assert list(open_items(LIST)) == [
        Entry("parser", "Write the parser", f"{READING}\n\n{PARSER}"),
        Entry("Measure it", "Measure it", f"{READING} / Write the parser"),
        Entry("Ask for it", "Ask for it", f"{READING} / Write the parser / Measure it / Find a corpus"),
        Entry("docs", "Describe it, with examples", "This is part of: Next / Telling", ("parser", "measure-it")),
    ]


@pytest.mark.parametrize("mark", ["{#b after=a c}", "{#b", "{#b}\n  more {#c}"])
def test_a_mark_that_cannot_be_read_is_refused(mark: str) -> None:
    with pytest.raises(ValueError, match=r"the item 'Do it .*cannot be read"):
        list(open_items(f"- [ ] Do it {mark}"))


def test_all_names_that_are_used_twice_are_told_at_once() -> None:
    with pytest.raises(ValueError, match="called a, b; mark each"):
        new_tasks(open_items("# A\n- [ ] a\n- [ ] b\n# B\n- [ ] a\n- [ ] b"), ())


def test_a_new_list_says_what_it_does_not_add() -> None:
    board = {
        "over": BoardTask("Over", 1, state="MERGED"),
        "open": BoardTask("Open", 2),  # added when no headings were told
        "other": BoardTask("Other", 3, "Once"),
    }
    again = "# Plan\n- [ ] Over\n- [ ] Open\n"
    assert not [*left_out(open_items(again), board)], "it is given at each start"
    over, other = left_out(open_items(f"{again}- [ ] New\n- [ ] Other\n\n  Now"), board)
    assert over.startswith("already on the board: over (MERGED);")
    assert other.startswith("on the board with another text: other;")
    assert [*left_out(open_items("- [ ] Over"), board)] == [over]


def test_a_corrected_item_names_the_task_that_it_may_replace() -> None:
    board = {
        "add-a-licence": BoardTask("Add a licence", 1),
        "add-a-licens": BoardTask("Add a licens", 2, state="MERGED"),
    }
    (said,) = left_out(open_items("- [ ] Add a license\n- [ ] Write the parser"), board)
    assert said.startswith(
        "add-a-license looks like add-a-licence, which is still on the board; `swoosh task drop add-a-"
    )
    assert not [*left_out(open_items("- [ ] Add a licence\n- [ ] Add a license"), board)], "both are wanted"


def test_only_line_feeds_end_a_line() -> None:
    odd = "Write\u2028the\x0cparser\x85"
    items = [(each.title, each.text) for each in open_items(f"{odd}\r\n\r\n- [ ] Measure it\r\n\r\n  All of it\r\n")]
    assert items == [("Measure it", "All of it")]


def test_a_long_list_comes_in_steps_behind_what_it_waits_for() -> None:
    entries = [Entry(f"t{number}", "Do it", "x" * 3_000, (f"t{number + 1}",)) for number in range(500)]
    tasks = new_tasks([*entries, Entry("t500", "Begin")], ())
    steps = in_steps(tasks, ())
    assert [task["id"] for step in steps for task in step] == [f"t{number}" for number in range(500, -1, -1)]
    for step in steps:
        canonical.check({"inputs": {"tasks": step}})
    lost = {**tasks[7], "after": ["nowhere"]}
    assert lost in in_steps([*tasks[:7], lost, *tasks[8:]], ())[0], "what is refused comes before anything is added"
