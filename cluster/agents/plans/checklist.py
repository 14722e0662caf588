"""The open items of the checklists in a Markdown file.

    - [ ] Write the parser {#parser}        item ``parser``, titled "Write the parser"
    - [ ] Describe it {#docs after=parser}  comes after it
    - [ ] Measure it on a real corpus       item ``measure-it-on-a-real-corpus``
    - [x] Choose a grammar                  done, no item

A name comes from the mark or the text, not from the position. So items can be moved, added and ticked off without
renaming the others. What belongs to an item, such as further paragraphs and plain lists, is its text, and so are the
headings and items above it. Two of one name are refused below different headings, too: if a name came from the heading
only when needed, another item could change it, and the work would be done twice.
This module has no side effects.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from difflib import get_close_matches
from textwrap import dedent
from typing import Any, NamedTuple

import msgspec
from markdown_it import MarkdownIt
from markdown_it.token import Token

from cluster.agents.policy.text import listed
from swoosh import limits
from swoosh.state import BoardTask
from swoosh.task_ids import task_id

_BOX, _DONE = re.compile(r"\[[ \t]\]\s+(?=\S)"), re.compile(r"\A\[[xX]\]\s+")
_BOXES = re.compile(r"^[>\s]*(?:[-+*]|\d+[.)])\s+\[[ \txX]\]\s", re.MULTILINE)
_NAME = r"[^\s,{}]+"
_MARK = re.compile(
    rf"(?<=\S)\s*\{{#(?P<name>[^\s{{}}]+)(?:\s+after=(?P<after>{_NAME}(?:\s*,[\s,]*{_NAME})*)[\s,]*)?\}}$", re.MULTILINE
)
_LIKE_A_MARK = re.compile(r"(?<=\S)\s*\{#(?:[^{}`]*\}|[^\s{}`]+)$", re.MULTILINE)
_PART_OF = "This is part of: "
_CONTEXT = re.compile(rf"\A{_PART_OF}.*\n*")
_HEADINGS = 7
"""One more than there are levels of headings."""
_ALIKE, _COMPARED = 0.8, 20
"""How similar titles are if one is a correction of the other, and how many new ones are compared: that takes time."""
_STEP_BYTES = limits.BODY_BYTES_MAX * 3 // 4
_CODE_OR_COMMENT = re.compile(r"(?P<code>(?<!`)(?P<ticks>`++)[^`]++(?P=ticks))|<!--.*?-->", re.DOTALL)


class Entry(NamedTuple):
    """One open item. ``after`` names the items that come first, ``text`` is the Markdown below the title."""

    name: str
    title: str
    text: str = ""
    after: tuple[str, ...] = ()


def open_items(markdown: str) -> Iterator[Entry]:
    """Every open item that a reader sees as one, also in quotations, but not in code or comments. It does not wait for
    what is ticked off.

    Raises:
        ValueError: an item has a mark that cannot be read.
    """
    text = unicodedata.normalize("NFC", markdown).removeprefix("\ufeff").replace("\u00a0", " ")
    text = text.replace("\r\n", "\n").replace("\r", "\n")
    lines, tokens = text.split("\n"), MarkdownIt("commonmark", {"maxNesting": 100}).parse(text)
    above: dict[int, str] = {}
    items, done = list[Entry](), set[str]()
    for position, token in enumerate(tokens):
        level = _level(tokens, position)
        if level is None:
            continue
        box = _BOX.match(token.content)
        said = _CODE_OR_COMMENT.sub(lambda found: found["code"] or "", token.content[box.end() if box else 0 :]).strip()
        above = {each: title for each, title in above.items() if each < level}
        entry = _entry(_DONE.sub("", said))
        if box and said and level > 0:
            _check_marks(said)
            parts = [f"{_PART_OF}{' / '.join(above.values())}"] if above else []
            body = dedent("\n".join(_below(lines, tokens, position))).strip("\n")
            items.append(entry._replace(text="\n\n".join([*parts, body]).strip()))
        elif _DONE.match(said):
            done.add(task_id(entry.name))
        above[level] = _MARK.sub("", _DONE.sub("", said)).partition("\n")[0]
    done.difference_update(task_id(each.name) for each in items)
    for each in items:
        yield each._replace(after=tuple(name for name in each.after if task_id(name) not in done))


def has_items(markdown: str) -> bool:
    """Whether a text has items at all, open or ticked off."""
    return bool(_BOXES.search(markdown))


def new_tasks(entries: Iterable[Entry], known: Collection[str]) -> list[dict[str, Any]]:
    """What to add to a board for these items. Those that it has are left out.

    Raises:
        ValueError: several items have the same name.
    """
    tasks, again = dict[str, dict[str, Any]](), dict[str, None]()
    for entry in entries:
        name = task_id(entry.name)
        if name in tasks:
            again[name] = None
        tasks[name] = {"id": name, "title": entry.title, "text": entry.text, "after": [*map(task_id, entry.after)]}
    if again:
        raise ValueError(f"several open items are called {', '.join(again)}; mark each with another {{#name}}")
    return [task for name, task in tasks.items() if name not in known]


def left_out(entries: Iterable[Entry], board: Mapping[str, BoardTask]) -> Iterator[str]:
    """What a person may not expect of a list: the work on an item is over, the board has it with another text, or as
    another task from before a correction.

    A list that is given again at each start has finished items, too. They are named only if it also has new ones, or
    none that is still to do.
    """
    items = {task_id(each.name): each for each in entries}
    held = {name: board[name] for name in items if name in board}
    over = [f"{name} ({task.state})" for name, task in held.items() if task.is_finished]
    if over and (len(held) < len(items) or len(over) == len(held)):
        yield f"already on the board: {listed(over)}; `swoosh task retry` it, or give it another {{#name}}"
    unbegun = (name for name, task in held.items() if task.state in ("OPEN", "STUCK"))
    others = [name for name in unbegun if _said(board[name]) != _said(items[name])]
    if others:
        yield f"on the board with another text: {listed(others)}; `swoosh task drop` it, and give it another {{#name}}"
    gone = {task.title: name for name, task in board.items() if name not in items and not task.is_finished}
    for name in [name for name in items if name not in board][:_COMPARED]:
        for title in get_close_matches(items[name].title, gone, n=1, cutoff=_ALIKE):
            yield (
                f"{name} looks like {gone[title]}, which is still on the board; `swoosh task drop {gone[title]}` if it "
                "replaces that"
            )


def _said(task: BoardTask | Entry) -> tuple[str, str]:
    """What a person has written about a task."""
    return task.title, _CONTEXT.sub("", task.text)


def in_steps(tasks: Sequence[dict[str, Any]], known: Collection[str]) -> list[list[dict[str, Any]]]:
    """The new tasks in as many steps as a long list needs, each behind those that it waits for.

    What can never begin comes first: the board refuses it before anything was added.
    """
    steps = _cut(tasks)
    if len(steps) > 1:
        order, placed, waiting = list[dict[str, Any]](), set(known), {task["id"]: task for task in tasks}
        while free := [name for name, task in waiting.items() if placed.issuperset(task["after"])]:
            order += map(waiting.pop, free)
            placed.update(free)
        steps = _cut([*waiting.values(), *order])
    return steps


def _cut(tasks: Iterable[dict[str, Any]]) -> list[list[dict[str, Any]]]:
    """The same tasks in lists that each fit into one request."""
    steps, members, size = list[list[dict[str, Any]]](), 0, 0
    for task in tasks:
        more, bytes_ = 1 + len(task) + len(task["after"]), len(msgspec.json.encode(task))
        if not steps or members + more > limits.MEMBERS_MAX * 3 // 4 or size + bytes_ > _STEP_BYTES:
            steps.append([])
            members, size = 0, 0
        steps[-1].append(task)
        members, size = members + more, size + bytes_
    return steps


def _level(tokens: list[Token], position: int) -> int | None:
    """How deep the title of an item is; headings are above all items. None for other texts."""
    if tokens[position].type != "inline":
        return None
    if position > 1 and tokens[position - 2].type == "list_item_open":
        return tokens[position].level
    before = tokens[position - 1]
    return int(before.tag[1:]) - _HEADINGS if before.type == "heading_open" and not before.level else None


def _entry(said: str) -> Entry:
    """An item without its text. Its mark may end any line."""
    mark = _MARK.search(said)
    lines = [line.strip() for line in _MARK.sub("", said, count=1).split("\n")]
    if mark is None:
        return Entry(lines[0], " ".join(lines))
    return Entry(mark["name"], " ".join(lines), after=tuple(re.findall(_NAME, mark["after"] or "")))


def _check_marks(said: str) -> None:
    """Refuse a mark that would otherwise be lost in the title, with the order that it asks for.

    Raises:
        ValueError: naming the item.
    """
    if wrong := _LIKE_A_MARK.search(_MARK.sub(".", said, count=1)):
        raise ValueError(
            f"the item {said.splitlines()[0][:80]!r} has the mark {wrong[0].strip()[:80]}, which cannot be read; write "
            "one, such as {#name after=first,second}, or put text that is no mark into `backticks`"
        )


def _below(lines: list[str], tokens: list[Token], position: int) -> Iterator[str]:
    """The lines of an item's further blocks. Of lists, only what belongs to no other item."""
    level = tokens[position - 2].level
    for number in range(position + 2, len(tokens)):
        token = tokens[number]
        if token.level <= level:
            return
        block = lines[slice(*token.map)] if token.map else []
        if token.level == level + 1 and block:
            yield from ("", *block) if not token.type.endswith("_list_open") else ("",)
        elif token.level == level + 2 and token.type == "list_item_open" and not _BOXES.search("\n".join(block)):
            yield from block
