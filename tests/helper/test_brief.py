"""The plan in a brief: which lines are tasks, their names, and which plans are equal."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster.agents.plans.brief import InvalidBriefPlan, parse_brief_plan
from swoosh.inputs import check_names

TITLES = st.lists(st.text("abc XYZ\u00e9\u65e5,.", min_size=1, max_size=20).map(str.strip), min_size=1, max_size=8)


def test_only_open_items_become_tasks() -> None:
    plan = parse_brief_plan(
        """# A parser

We will - [ ] not take this.

- [ ] Design the tree {#design}
  * [ ] Écrire la grammaire
+ [x] Choose a grammar
- [X] Choose another
- [ ]
- [] Not an item
```text
- [ ] An example
```
~~~
- [ ] Another
```
- [ ] Still code
~~~
Text - [ ] in a line
"""
    )
    assert plan.tasks == {"design": "Design the tree", "ecrire-la-grammaire": "Écrire la grammaire"}


@pytest.mark.parametrize(
    ("text", "tasks"),
    [
        ("1. [ ] First\n2) [ ] Second\n", {"first": "First", "second": "Second"}),
        ("- [ ] Write the parser\n  and its tests {#parser}\n\ntext", {"parser": "Write the parser and its tests"}),
        (
            "- [ ] Write the parser\nand its tests\n- other\nmore",
            {"write-the-parser": "Write the parser and its tests"},
        ),
        ("-\u00a0[\u00a0]\u00a0Typed on a Mac", {"typed-on-a-mac": "Typed on a Mac"}),
        ("\ufeff- [ ] First\r\n- [ ] Second\r\n", {"first": "First", "second": "Second"}),
        ("- [ ] Skip `<!--` in code\n- [ ] Next", {"skip-in-code": "Skip `<!--` in code", "next": "Next"}),
        ("```html\n<!--\n```\n- [ ] Next", {"next": "Next"}),
        ("```make``` builds it:\n- [ ] Next", {"next": "Next"}),
        ("- [ ] Mend it, see\n  #12 and\n  **this** {#mend}\n---", {"mend": "Mend it, see #12 and **this**"}),
        ("<!-- - [ ] an example\n- [ ] another -->\n- [ ] Real <!-- later -->", {"real": "Real"}),
        ("- [ ] Build it\n\nLike this:\n\n    - [ ] An example\n", {"build-it": "Build it"}),
        ("- [ ] Build it\n\n      - [ ] An example\n", {"build-it": "Build it"}),
        ("<pre>\n- [ ] An example\n</pre>\n\n> - [ ] Measure it", {"measure-it": "Measure it"}),
        (
            "- [ ] Build it\n  - [ ] Measure it {#measure after=build-it}",
            {"build-it": "Build it", "measure": "Measure it"},
        ),
    ],
)
def test_a_checklist_is_read_as_people_write_it(text: str, tasks: dict[str, str]) -> None:
    assert parse_brief_plan(text).tasks == tasks


def test_a_task_keeps_its_name_when_others_are_added_or_removed() -> None:
    before = parse_brief_plan("- [ ] One thing\n- [ ] Another thing\n").tasks
    after = parse_brief_plan("- [ ] Something new\n- [ ] Another thing\n- [x] One thing\n").tasks
    assert after.items() & before.items() == {("another-thing", "Another thing")}


def test_text_around_the_list_is_not_part_of_the_plan() -> None:
    assert (
        parse_brief_plan("# One\n\n- [ ] a\n- [ ] b").plan_hash
        == parse_brief_plan("- [x] c\n- [ ] b\n\ntext\n- [ ] a").plan_hash
    )
    assert parse_brief_plan("- [ ] a").plan_hash != parse_brief_plan("- [ ] a thing {#a}").plan_hash


def test_a_task_without_a_usable_name_is_named_by_its_hash() -> None:
    (one,) = parse_brief_plan("- [ ] \u65e5\u672c\u8a9e").tasks
    (other,) = parse_brief_plan("- [ ] \u4e2d\u6587").tasks
    (long,) = parse_brief_plan("- [ ] " + "very " * 30 + "long").tasks
    assert one.startswith("task-") and one != other
    assert len(long) < 80


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("", "no open item"),
        ("- [x] done", "no open item"),
        ("- [ ] Do it\n- [ ] do it!", "two open items are called do-it"),
        ("\n".join(f"- [ ] task {number}" for number in range(10_001)), "at most 10000"),
    ],
)
def test_a_brief_without_a_plan_gives_a_reason(text: str, why: str) -> None:
    with pytest.raises(InvalidBriefPlan, match=why):
        parse_brief_plan(text)


@pytest.mark.slow
@given(TITLES)
def test_task_names_are_valid_in_any_order(titles: list[str]) -> None:
    lines = [f"- [ ] {title}" for title in titles if title]
    try:
        plan = parse_brief_plan("\n".join(lines))
    except InvalidBriefPlan:
        return
    check_names("tasks", *plan.tasks)
    assert parse_brief_plan("\n".join(reversed(lines))) == plan


@pytest.mark.slow
def test_a_very_long_line_takes_linear_time() -> None:
    with pytest.raises(InvalidBriefPlan, match="has 700003 characters; write at most 4096"):
        parse_brief_plan("- [ ] one" + " " * 500_000 + "{#" * 100_000 + "\n- [ ] two {#second}\n- [ ] {#alone}")
    for filler in ("a" + "`" * 200_000 + "x" * 200_000, "-" * 200_000 + " " * 200_000 + "x", "<!--" * 200_000 + "-->"):
        assert "two" in parse_brief_plan(f"- [ ] one\n\n{filler}\n\n- [ ] two").tasks
