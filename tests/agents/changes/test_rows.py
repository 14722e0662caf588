"""The rows of a changed file: context, colours, changed words and invisible characters."""

import itertools

import msgspec
import pytest

from cluster.agents.changes import rendering
from cluster.agents.changes.lines import FileDiffSource, LineEdit, map_line_number_through_edits
from cluster.agents.changes.patch import format_patch_for_pipe, format_patch_for_terminal
from cluster.agents.changes.rendering import DiffRenderJob, build_sections_per_file, render_diff_json
from cluster.agents.changes.rows import DiffSection, build_diff_sections, build_diff_sides
from cluster.agents.changes.visible import escape_invisible_characters
from cluster.agents.changes.words import find_changed_words


def rows(old, new, *edits):
    return [row for section in build_diff_sections(*build_diff_sides(old, new), edits) for row in section.rows]


def test_the_rows_cover_both_versions_and_hide_what_is_far_from_a_change():
    old = "".join(f"{number}\n" for number in range(1, 41))
    new = old.replace("\n10\n", "\nten\nTEN\n").replace("\n18\n", "\n")
    found = build_diff_sections(
        *build_diff_sides(old.encode(), new.encode()), [LineEdit(9, 10, 9, 11, "def f"), LineEdit(17, 18, 18, 18)]
    )
    assert [(each.is_hidden, each.rows[0].old, each.rows[-1].old, each.heading) for each in found] == [
        *((True, 1, 6, "def f"), (False, 7, 21, ""), (True, 22, 40, ""))
    ]
    every = [row for each in found for row in each.rows]
    assert [(row.old, row.text) for row in every if row.old] == list(enumerate(old.split(), 1))
    assert [(row.new, row.text) for row in every if row.new] == list(enumerate(new.split(), 1))


def test_line_ends_are_shown_where_they_differ():
    edit = LineEdit(0, 1, 0, 1)
    assert [row.text for row in rows(b"a\r\n", b"b\r\n", edit)] == ["a", "b"]
    assert [row.text for row in rows(b"a\n", b"a\r\n", edit)] == ["a", "a<CR>"]
    assert [row.text for row in rows(b"a\r\n", b"# a\rrun()\r\n", edit)] == ["a", "# a<CR>run()"]
    assert [row.is_unended for row in rows(b"a\n", b"a", edit)] == [False, True]


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("\tgrüß 世界 ❤\ufe0f\u200d🔥 می\u200cخواهم", None),
        ("a\u202eb\u2066c\u2028", "a<U+202E>b<U+2066>c<U+2028>"),
        ("\x1b]0;x\x07\x9b\x7f", "<ESC>]0;x<U+0007><U+009B><U+007F>"),
        ("is\u200dAdmin, \u3164", "is<U+200D>Admin, <U+3164>"),
        ("é\ufe00\ufe01\U000e0041", "é\ufe00<U+FE01><U+E0041>"),
    ],
)
def test_invisible_characters_are_spelled_out(text, shown):
    assert escape_invisible_characters(text) == (shown or text)


def test_no_escape_sequence_of_a_patch_reaches_a_terminal():
    patch = "diff --git a/x b/x\n--- a/x\n@@ -1 +1 @@\n--- a\r\n+\x1b[8m\rb\n"
    assert format_patch_for_pipe(patch).endswith("--- a\r\n+<ESC>[8m<CR>b\n")
    assert format_patch_for_terminal(patch, colour=False).endswith("--- a<CR>\n+<ESC>[8m<CR>b\n")
    coloured = format_patch_for_terminal(patch, colour=True)
    assert "\x1b[1m--- a/x" in coloured and "\x1b[31m--- a" in coloured
    assert "\x1b[8m" not in coloured and "\r" not in coloured


def test_changed_words_are_found_in_the_line_that_resembles_the_old_one():
    found = find_changed_words(["total = price * 2"], ["# something else", "total = net price * 3"])
    assert list(found) == [(0, [(16, 17)], 1, [(7, 11), (20, 21)])]
    assert not list(find_changed_words(["one thing"], ["quite another"]))


def test_a_line_moves_with_the_edits_above_it():
    edits = [LineEdit(1, 1, 1, 3), LineEdit(3, 4, 5, 5)]
    assert [map_line_number_through_edits(line, edits) for line in range(1, 6)] == [1, 4, 5, None, 6]


@pytest.mark.slow
async def test_a_line_inside_a_long_string_is_coloured_as_a_string(tmp_path, monkeypatch):
    (tmp_path / "pygments.py").write_text("raise SystemExit('a module of the project was run')")
    monkeypatch.chdir(tmp_path)
    old = b'text = """\n' + b"more\n" * 20 + b'if x is old\x1b\n"""\n'
    job = DiffRenderJob(
        [FileDiffSource("a.py", old, old.replace(b"old", b"new"), [LineEdit(21, 22, 21, 22)])], colours=True
    )
    ((_, shown),) = msgspec.json.decode(await render_diff_json(job), type=list[list[DiffSection]])
    spans = [(text, set(styles.split())) for text, styles in shown.rows[4].spans]
    assert spans == [("if x is ", {"string"}), ("new", {"string", "changed"}), ("<ESC>", {"string", "invisible"})]


def test_a_lexer_that_never_ends_leaves_the_file_plain(monkeypatch):
    monkeypatch.setattr(rendering, "FILE_SECONDS", 0.02)
    monkeypatch.setattr(rendering, "_add_syntax_styles", lambda *_: [None for each in itertools.count() if each < 0])
    ((section,),) = build_sections_per_file(
        DiffRenderJob([FileDiffSource("a.py", b"", b"pass\n", [LineEdit(0, 0, 0, 1)])], colours=True)
    )
    assert section.rows[0].spans == [("pass", "")]
