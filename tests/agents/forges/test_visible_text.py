"""Agents get what a forge displays of an outsider's text. Chromium at a real Gitea is the judge."""

import asyncio
import re
from contextlib import AsyncExitStack
from itertools import count

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cluster.agents.forges.policy import budgeted_parser
from cluster.agents.forges.policy.material import GAP_NOTE, MISSING_END_NOTE, OmissionCause, remove_gap_notes
from cluster.agents.forges.policy.trust import Endorsement, decide_agent_text
from cluster.agents.forges.policy.visible_text import extract_visible_text
from tests.helpers.system.displayed_text import open_issue_in_browser

HIDING = [
    *("<!-- § -->", "<!-- §", "<? § ?>", "<![CDATA[ § ]]>", "<!X §>", "<div §", '<b title="§">b</b>', "<§>"),
    *('[a]: # "§"', "[§]: #", '[a](x "§")', "[](§)", "![§ §](x.png)", '<img alt="§ §" src="x">', "[a](data:§)"),
    *("[^a]: § §", "[^a]: a\n\n    §", "```mermaid\n§\n```", "```py §\na\n```", "```§\na\n```", "$§$", "$$\n§\n$$"),
    *("$`§`$", "|a|\n|-|\n|b|§|", "<script>§</script>", "<video>§</video>", "<p hidden>§</p>", "# a {#§}"),
    *('<code class="language-math">§</code>', "---\na: §\n---", "<style>§</style>", "<object>§</object>"),
    *("$`§`$a", "[^a]: a </div>§", "<code>$§$</code>", "---\n<!--\n---\n§ -->"),
    *("a<pre>$`§`$a", "---\na: §\n--- §"),
    *("</script>\n~~~§", "a\n: ```§\na\n```", "- \n```\n\n![§ §](x.png)"),
    *("[[ |x=§]]", "[[a|§|b]]", '<img src="§" width="0">', '<img src="§" height=0 width=9>', "<textarea><!-- § -->"),
    *('<span style="color: transparent">§</span>', "<title>§</title>", "<iframe>§</iframe>", "<class a='§'>"),
    *("---\na: §\n---\n---\na: §\n--- §", "<svg>$`§`$a", "<video><select>§\n\n§", "</pre>\n![§ §](x.png)"),
    *("<script><!-- </script>§ -->", "<? <!-- ?>§ -->", "<script><title></script>§", "<select><img src='§'>"),
    *("a <!b §>", "<!b §>", "a <!b <!-- > § -->", "<!b <i title='>§'>", "a <!b $> §$", "a::$_1 §$", "$§ a::$_1 b$"),
    *("$$§$$_1", "$$§::$$_1", "a <!b <video>§"),
]
FRAGMENTS = [
    *("§", "`§`", "**§**", "- ", "> ", "    ", "# ", "`", "```", "~~~", "<!--", "-->", "<div>", "</div>", "<pre>"),
    *("<details>", "</details>", "<script>", "</script>", "<table>", "<textarea>", "<a title='", "'>", "![", "](x)"),
    *("$", "$$", "|", "|-|", "\\", "[a]", "[a]: x", '"', ": ", "---", "\u200b", "- [ ] "),
    *("<select>", "</select>", "<option>", "<class 'int'>", "<Object>", "<svg>", "<template>", "<b>", "<td>", "<p>"),
    *("[[", "]]", "=", "</textarea>", "</pre>", "<summary>", '<div class="row">', "<video>", "</p>", "<noscript>"),
]


@pytest.mark.parametrize("source", HIDING)
def test_hidden_text_is_left_out(source):
    visible = extract_visible_text(source.replace("§", "WORD"))
    assert "WORD" not in visible.text
    assert visible.has_hidden_text or remove_gap_notes(visible.text) != visible.text or source == "```§\na\n```"


def test_later_elements_do_not_undo_the_notice_of_hidden_text():
    assert extract_visible_text("<!-- a -->\n\n<b></b>").has_hidden_text


def test_characters_without_a_glyph_are_left_out():
    assert extract_visible_text("a\U000e0041\U000e0101\ufe01\u3164&#x202e;\u200db")[:2] == ("ab", True)


@pytest.mark.parametrize(
    "text",
    [
        "## Steps\n\n1. Run `a <b>`\n2. See [this](https://x.example/a)\n\n![](https://x.example/a.png)",
        "````\n<!-- kept -->\n  $a$\n```\n````",
        "| a | b |\n|---|---|\n| 1 | `2` |",
        "- [ ] Draw {#draw}\n  - [x] **Maps**",
        'File "maps/__init__.py", line 3, in __call__',
        "It costs $5 or $6.\nat Map$Entry$1.run\n$ echo $HOME ${USER}",
        "> 地图 می\u200cخواهم ❤\ufe0f",
    ],
)
def test_an_ordinary_report_stays_as_it_is(text):
    assert extract_visible_text(text)[:2] == (text, False)


@pytest.mark.parametrize(
    "name",
    [
        "image",
        "crash_2.png",
        "02-01-2024 09-41-00",
        "截图20240101",
        "Screen Shot 2024-01-02 at 9 41 00 AM",
        "Снимок экрана 2024-01-02",
    ],
)
def test_the_file_name_of_an_uploaded_picture_is_left_out_without_a_notice(name):
    for source in f"![{name}](a.png)", f'<img width="20" alt="{name}" src="a.png" />':
        assert extract_visible_text(source)[:2] == ("![](a.png)", False)


def test_a_keycap_or_a_direction_mark_is_no_hidden_text():
    assert extract_visible_text("1\ufe0f\u20e3 שלום\u200f.")[:2] == ("1\ufe0f\u20e3 שלום.", False)
    assert extract_visible_text("a\u200e\u200f\u200f")[:2] == ("a", True)


def test_an_unknown_tag_joins_no_words_or_lines():
    text = "Use Optional<Foo> here\nline 1, in <module>\nload()"
    assert extract_visible_text(text).text == "Use Optional here\nline 1, in \nload()"
    assert "WORD" not in extract_visible_text("$<x> \\phantom\nWORD$").text


def test_a_collapsed_section_stays():
    text = "<details><summary>Log</summary>\n\n```text\nboom\n```\n</details>"
    assert extract_visible_text(text)[:2] == ("Log\n\n```\nboom\n```", False)


@pytest.mark.parametrize(
    "report",
    [
        "The <select> element is empty.",
        "<details><summary>Log</summary>\n<pre>\nTypeError: <class 'int'> is empty.\n</pre>\n</details>",
        "<details><summary>Log</summary>\n<pre>\nThe list\n\nis empty.\n</pre>\n</details>",
        '<?xml version="1.0"?>\n<html>\n<head></head>\nThe page is empty.',
        "(main)$ java $OPTIONS -jar a.jar\nThe list is empty.\n(main)$ ls",
        "Unexpected variable a$$2 is empty.\nNode a$$2",
        "A Vec<Option<T>> or std::map<int, std::string> is empty.",
        '<div class="row"><Button size=2>The <textarea> is empty.',
        "<pre>\n" + "in <module>\n" * 300 + "is empty.</pre>",
        "error[E0308]\n12 | let a = b;\n   |     --- is empty.",
        "A [[nodiscard]] array [[1, 2], [3]] is empty.",
        "#0 Map::draw()::$_0::operator()() is empty.\n#1 call<Map::draw()::$_0&>(Map::draw()::$_12&) map.cpp:7",
        '<?xml version="1.0" encoding="UTF-8" standalone="no"?>\n<map>The legend is empty.</map>',
        "<!doctype html>\n<html>\nThe page is empty.",
    ],
)
def test_a_report_with_broken_html_arrives_whole(report):
    text = extract_visible_text(f"{report}\n\n### Expected\n\nRivers are CERULEAN.").text
    assert "is empty." in text and text.endswith("Rivers are CERULEAN.") and GAP_NOTE not in text


def test_a_gap_and_an_early_end_are_marked_where_they_are():
    assert extract_visible_text("A <video>b</video> c $d$ e").text == f"A {GAP_NOTE} c {GAP_NOTE} e"
    assert extract_visible_text("A <script> b\n\nc").text == f"A\n\n{MISSING_END_NOTE}"


def test_a_negated_template_argument_leaves_a_gap_since_only_some_forges_display_it():
    text = extract_visible_text("Draw fails with require<!is_flat<Map, 2>::value> on hills.").text
    assert text == f"Draw fails with require{GAP_NOTE}::value> on hills."


@pytest.mark.parametrize(
    "source", ["<div>" * 5_000, "".join(f"<b id={each}>" for each in range(3_000)) + "<p>a" * 99, "<xmp>" * 99]
)
def test_a_text_that_is_nested_too_deeply_ends_with_a_note(source):
    assert extract_visible_text(f"Start {source} end").text.endswith(MISSING_END_NOTE)


WIDE_TABLE = f"|{'a|' * 150}\n|{'-|' * 150}\n" + "x\n" * 150
EXPANDING = {
    "rows without cells": WIDE_TABLE,
    "a repeated link": f"[a]: https://x.example/{'a' * 1_000}\n\n" + "[a] " * 300,
    "a repeated anchor": f"<div><p><a href='https://x.example/{'a' * 1_000}'>" + "<p>a" * 300,
    "repeated formatting": "<div><p>" + "".join(f"<b id={each}>" for each in range(30)) + "<p>a" * 300,
    "quotations that end late": ">#\nb\n" * 50 + ">\n" * 200,
}


@pytest.mark.parametrize("kind", EXPANDING)
def test_markup_that_expands_ends_with_a_note_and_is_still_passed_on(kind):
    source = EXPANDING[kind]
    part = decide_agent_text(f"{source}\n\nLAST", {"eve"}, {"ada"}, [Endorsement("ada", is_text_unchanged=True)])
    assert part.is_allowed and part.text.endswith(MISSING_END_NOTE) and "LAST" not in part.text
    assert OmissionCause.MISSING_END in [each.cause for each in part.omissions]
    assert len(part.text) < 50 * len(source)


@pytest.mark.parametrize("rows", [30, pytest.param(2_000, marks=pytest.mark.extended)])
def test_an_ordinary_table_passes_whole(rows):
    table = "| a | b | c | d |\n|---|---|---|---|" + "\n| 1 | **b** | `c` | [d](e) |" * rows
    assert extract_visible_text(table) == (table, False, (), False)


@pytest.mark.parametrize(
    "source",
    [
        f"Seen ![WORD][name]\n\n{WIDE_TABLE}\n[Name]: a.png",
        "Seen <!-- WORD" + " a" * 1_000 + " -->",
        "Seen $WORD" + " a" * 1_000 + "$",
        'Seen\n\n[a]: b\n"WORD' + " a" * 1_000 + '"',
        "Seen ![WORD][name]\n\n" + "a " * 1_000 + "\n\n> [name]: a.png",
    ],
    ids=range(5),
)
def test_a_cut_does_not_reveal_what_the_unread_rest_would_hide(source, monkeypatch):
    monkeypatch.setattr(budgeted_parser, "SOURCE_CHARS_MAX", 1_500)
    assert extract_visible_text(source).text == f"Seen\n\n{MISSING_END_NOTE}"


PIECES = st.sampled_from(HIDING) | st.sampled_from(FRAGMENTS) | st.just("§")
SEPARATORS = ["", " ", "\n", "\n\n"]


@pytest.fixture(scope="module")
def display():
    with asyncio.Runner() as runner:
        stack = AsyncExitStack()
        show = runner.run(stack.enter_async_context(open_issue_in_browser()))
        yield lambda text: runner.run(show(text))
        runner.run(stack.aclose())


def compare_with_gitea(display, source):
    numbers = count()
    text = re.sub("§", lambda _: f"mark{next(numbers)}x", source)
    displayed = display(text)
    shown = set(re.findall(r"mark\d+x", " ".join(displayed.pieces)))
    addressed = set(re.findall(r"mark\d+x", " ".join(displayed.addresses)))
    part = decide_agent_text(text, {"eve"}, {"ada"})
    passed = set(re.findall(r"mark\d+x", part.text))
    assert passed <= shown | addressed, "a hidden marker reaches the agent"
    assert shown <= passed or part.omissions, "a displayed marker is lost without a notice"


@pytest.mark.system
def test_each_way_of_hiding_agrees_with_what_gitea_displays(display):
    assert "".join(display("Seen <!-- unseen -->").pieces).strip() == "Seen"
    for source in HIDING:
        compare_with_gitea(display, f"§\n\n{source}\n\n§")


@pytest.mark.system
@settings(max_examples=200, deadline=None)
@given(st.lists(st.tuples(PIECES, st.sampled_from(SEPARATORS)).map("".join), min_size=1, max_size=8).map("".join))
def test_no_hidden_marker_reaches_an_agent_and_no_displayed_one_is_lost_without_a_notice(display, source):
    compare_with_gitea(display, source)
