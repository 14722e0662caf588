"""Reads a plan from a file, a folder or a text, and finds out its format. Only this module of the readers does I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from msgspec.structs import replace

from cluster.agents.plans import beads, kiro, spec_kit, task_files, task_master
from cluster.agents.plans.markdown import Document, normalized
from cluster.agents.plans.notation import read_checklist
from cluster.agents.plans.records import Record, line_and_cause, parse_records
from cluster.agents.policy.plans.model import ItemState, Note, Plan, PlanError, PlanFormat
from swoosh.text import decode, why

BYTES_MAX = 32 * 1024 * 1024
"""Of a file, or of the files of a folder together."""
MARKDOWN_LINES_MAX = 200_000
_LISTS = ("tasks.md", "tasks.json", "issues.jsonl", "tasks/tasks.json", "*/tasks.md")
"""Where Spec Kit, Kiro, Task Master and beads keep their lists in a folder."""
_PUT_AWAY = {"completed": ItemState.DONE, "archive/tasks": ItemState.CANCELLED, "drafts": ItemState.DEFERRED}
"""The folders to which Backlog.md moves tasks."""
_NO_TASK = re.compile(r"(?:readme|index|_?template)\.\w+", re.IGNORECASE)
_MARKDOWN = (".md", ".markdown")
_FORMATS = "a Markdown checklist, or the tasks of Spec Kit, Kiro, Backlog.md, Task Master or beads"


def read_plan(path: Path, root: Path, tag: str | None = None) -> Plan:
    """The plan in a file or folder. ``root`` is the top of the repository, from which files are named.

    With ``tag``, only that one of Task Master's tags is open.

    Raises:
        PlanError: it cannot be read, is too large, has no known format, or breaks the rules of its format.
    """
    plan = _read_path(path, root, tag)
    if tag is None or plan.format is PlanFormat.TASK_MASTER:
        return plan
    return replace(plan, notes=(Note(plan.name, None, "all of it is read: --tag is for Task Master"), *plan.notes))


def _read_path(path: Path, root: Path, tag: str | None) -> Plan:
    name = plan_name(path, root)
    with _as_plan_error(name):
        if not path.is_dir():
            return _read_file(path, root, tag)
        files = plan_files(path)
        if sum(file.stat().st_size for file in files) > BYTES_MAX:
            raise PlanError(name, None, f"its files have more than {BYTES_MAX >> 20} MB; move finished tasks elsewhere")
        if not _lists_in(path):
            return _read_task_folder(_task_folder(path), files, name, root)
        plans = [_read_file(file, root, tag) for file in files]
    items, notes = (item for plan in plans for item in plan.items), (note for plan in plans for note in plan.notes)
    groups = (group for plan in plans for group in plan.groups)
    return Plan(name, plans[0].format, tuple(items), tuple(notes), tuple(groups))


def plan_name(path: Path, root: Path) -> str:
    """What a plan is called: its path from ``root``, or its absolute path if it lies elsewhere."""
    path, root = path.resolve() if path.name == ".." else path.parent.resolve() / path.name, root.resolve()
    name = (path.relative_to(root) if path.is_relative_to(root) else path).as_posix()
    return normalized(name.encode(errors="replace").decode())


def plan_files(path: Path) -> list[Path]:
    """The files whose text is the plan at this path."""
    if not path.is_dir():
        return [path]
    return _lists_in(path) or [
        file for file in _entries(_task_folder(path)) if _is_markdown(file) and not _NO_TASK.fullmatch(file.name)
    ]


def parse_plan(text: str, name: str, tag: str | None = None) -> Plan:
    """The plan in the text of the file with this name. The text decides on the format, not the name.

    Raises:
        PlanError: it is too large, has no known format, or breaks the rules of its format.
    """
    text = normalized(text)
    if re.match(r'\s*(?:\[\s*)?\{\s*(?:["}]|\Z)', text) or (name.endswith((".json", ".jsonl")) and text.strip()):
        return _parse_json(text, name, tag)
    if task_files.is_task_file(text):
        return task_files.read_task_files(name, {name: text}, {})
    if text.count("\n") > MARKDOWN_LINES_MAX:
        raise PlanError(name, MARKDOWN_LINES_MAX + 1, f"a list may have {MARKDOWN_LINES_MAX:,} lines; split it")
    document = Document(text, name)
    if sections := spec_kit.items_in_headings(document):
        return spec_kit.read_sections(document, sections)
    if not document.checkboxes:
        for note in document.missed_checkboxes():
            raise PlanError(name, note.line, note.text)
        cause = f"it has no open item; write a line like `- [ ] Do this` for each task. A plan is {_FORMATS}"
        raise PlanError(name, 1 if text.strip() else None, cause)
    if all("{#" in box.paragraph for box in document.checkboxes):  # titles may begin like other tools' numbers
        return read_checklist(document)
    if spec_kit.is_spec_kit(document):
        return spec_kit.read_spec_kit(document)
    return kiro.read_kiro(document) if kiro.is_kiro(document) else read_checklist(document)


def _parse_json(text: str, name: str, tag: str | None) -> Plan:
    lines = [(number, line) for number, line in enumerate(text.split("\n"), 1) if line.strip()]
    first = lines[0][1].strip()
    if first.startswith("{") and (name.endswith(".jsonl") or (len(lines) > 1 and first.endswith("}"))):
        values = [(number, parse_records(line, name, number)) for number, line in lines]
    else:
        top = parse_records(text, name)
        if isinstance(top, Record) and task_master.tags_of(top):
            return task_master.read_task_master(top, tag)
        values = [(lines[0][0], each) for each in (top if isinstance(top, list) and top else [top])]
    for number, value in values:
        if not beads.is_issue(value):
            raise PlanError(
                name,
                value.line if isinstance(value, Record) else number,
                "this JSON is in no known format: Task Master has a list of `tasks`, and an issue of beads has an `id` "
                "and a `title`",
            )
    return beads.read_beads([value for _, value in values], name)


def _read_file(path: Path, root: Path, tag: str | None) -> Plan:
    name = plan_name(path, root)
    plan = parse_plan(_text_of(path, name), name, tag)
    if task_files.backlog_id(name) and any(item.after for item in plan.items):
        return _without_finished_neighbours(plan, path.parent, root)
    return plan


def _without_finished_neighbours(plan: Plan, folder: Path, root: Path) -> Plan:
    """One of Backlog.md's files may depend on tasks in its other files. It does not wait for the finished ones."""
    with suppress(PlanError):
        items = read_plan(folder, root).items
        finished = {item.id for item in items if item.state in (ItemState.DONE, ItemState.CANCELLED)}
        kept = (replace(item, after=tuple(each for each in item.after if each not in finished)) for item in plan.items)
        return replace(plan, items=tuple(kept))
    return plan


def _read_task_folder(folder: Path, files: Sequence[Path], name: str, root: Path) -> Plan:
    prefix = Path(plan_name(folder, root))
    names = {file: normalized((prefix / file.name).as_posix().encode(errors="replace").decode()) for file in files}
    put_away = {
        plan_name(file, root): state
        for subfolder, state in (_PUT_AWAY.items() if folder.resolve().name == "tasks" else ())
        for file in _entries(folder.resolve().parent / subfolder)
    }
    plan = task_files.read_task_files(name, {names[file]: _text_of(file, names[file]) for file in files}, put_away)
    if not plan.items:
        raise PlanError(name, None, "the folder has no task; write a Markdown file for each task, or name a list")
    others = (each for each in _entries(folder) if each not in names and not _NO_TASK.fullmatch(each.name))
    skipped = (Note(plan_name(each, root), None, "it is not read, since it is not a Markdown file") for each in others)
    return replace(plan, notes=(*plan.notes, *skipped))


def _lists_in(folder: Path) -> list[Path]:
    return next(filter(None, (sorted(folder.glob(pattern)) for pattern in _LISTS)), [])


def _task_folder(folder: Path) -> Path:
    """Backlog.md keeps its tasks in the subfolder ``tasks``."""
    is_backlog = (folder / "config.yml").is_file() or folder.name in ("backlog", ".backlog")
    return folder / "tasks" if is_backlog and (folder / "tasks").is_dir() else folder


def _entries(folder: Path) -> list[Path]:
    """What a folder holds, without hidden files and editors' backups, and with 2 before 10."""
    entries = (each for each in folder.glob("*") if not each.name.startswith((".", "#")) and each.name[-1] != "~")
    return sorted(entries, key=lambda each: re.sub(r"\d+", lambda digits: digits[0].zfill(12), each.name.lower()))


def _is_markdown(path: Path) -> bool:
    return path.suffix.lower() in _MARKDOWN and path.is_file()


def _text_of(path: Path, name: str) -> str:
    with _as_plan_error(name), path.open("rb") as file:
        data = file.read(BYTES_MAX + 1)
    if len(data) > BYTES_MAX:
        cause = f"the file has more than {BYTES_MAX >> 20} MB; split it, or remove finished tasks"
        raise PlanError(name, data.count(b"\n", 0, BYTES_MAX) + 1, cause)
    try:
        return normalized(decode(data))
    except ValueError as error:
        raise PlanError(name, *line_and_cause(str(error))) from None


@contextmanager
def _as_plan_error(name: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise PlanError(name, None, f"it cannot be read: {why(error)}") from None
