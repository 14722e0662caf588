"""Reads a plan from a file, a folder or a text, and detects its format. It is the only reader module that does I/O."""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from msgspec.structs import replace

from cluster.agents.plans import beads, kiro, spec_kit, task_files, task_master
from cluster.agents.plans.brief import list_task_checkboxes
from cluster.agents.plans.markdown import MarkdownDocument, normalize_plan_text
from cluster.agents.plans.notation import read_checklist
from cluster.agents.plans.records import PlanRecord, parse_json_records, split_error_line_number
from cluster.agents.policy.plans.distinct_ids import separate_plans
from cluster.agents.policy.plans.model import Plan, PlanError, PlanFormat, PlanItemState, PlanParserNote
from cluster.runtime.paths import is_dir, is_file
from swoosh.text import decode_text_file, describe_read_error

PLAN_BYTES_MAX = 32 * 1024 * 1024
"""A plan file, or all files of a plan folder together, may have at most this many bytes."""
MARKDOWN_LINES_MAX = 200_000
_TASK_LIST_GLOBS = ("tasks.md", "tasks.json", "issues.jsonl", "tasks/tasks.json", "*/tasks.md")
"""Spec Kit, Kiro, Task Master and beads keep their task lists at these paths within a folder."""
_STATE_BY_BACKLOG_FOLDER = {
    "completed": PlanItemState.DONE,
    "archive/tasks": PlanItemState.CANCELLED,
    "drafts": PlanItemState.DEFERRED,
}
"""Maps each folder to which Backlog.md moves task files to the state of the tasks in that folder."""
_NON_TASK_FILE_PATTERN = re.compile(r"(?:readme|index|_?template)\.\w+", re.IGNORECASE)
_MARKDOWN_SUFFIXES = (".md", ".markdown")
_SUPPORTED_FORMATS_TEXT = "a Markdown checklist, or the tasks of Spec Kit, Kiro, Backlog.md, Task Master or beads"


def read_plan(path: Path, root: Path, tag: str | None = None) -> Plan:
    """Read the plan in a file or folder. File names are relative to ``root``, the top of the repository.

    With ``tag``, only the tasks of that Task Master tag are open.

    Raises:
        PlanError: The plan cannot be read, is too large, has no known format, or breaks the rules of its format.
    """
    plan = _read_plan_file_or_folder(path, root, tag)
    if tag is None or plan.format is PlanFormat.TASK_MASTER:
        return plan
    return replace(
        plan, notes=(PlanParserNote(plan.name, None, "all of it is read: --tag is for Task Master"), *plan.notes)
    )


def read_brief_as_plan(path: Path, root: Path) -> Plan:
    """Read the tasks that a council's brief lists. Raise ``PlanError`` as `read_plan` does."""
    name = derive_plan_name(path, root)
    return parse_plan(_read_plan_text(path, name), name, is_brief=True)


def _read_plan_file_or_folder(path: Path, root: Path, tag: str | None) -> Plan:
    name = derive_plan_name(path, root)
    with _reraise_os_errors_as_plan_errors(name):
        if not is_dir(path):
            return _read_plan_file(path, root, tag)
        files = list_plan_files(path)
        if sum(file.stat().st_size for file in files) > PLAN_BYTES_MAX:
            raise PlanError(
                name, None, f"its files have more than {PLAN_BYTES_MAX >> 20} MB; move finished tasks elsewhere"
            )
        if not _find_task_list_files(path):
            return _read_task_folder(_find_task_folder(path), files, name, root)
        plans = separate_plans([_read_plan_file(file, root, tag) for file in files])
    items = (item for plan in plans for item in plan.items)
    notes = (note for plan in plans for note in plan.notes)
    groups = (group for plan in plans for group in plan.groups)
    return Plan(name, plans[0].format, tuple(items), tuple(notes), tuple(groups))


def derive_plan_name(path: Path, root: Path) -> str:
    """Return the name of a plan: its path relative to ``root``, or its absolute path if it lies elsewhere."""
    path = path.resolve() if path.name == ".." else path.parent.resolve() / path.name
    root = root.resolve()
    name = (path.relative_to(root) if path.is_relative_to(root) else path).as_posix()
    return normalize_plan_text(name.encode(errors="replace").decode())


def list_plan_files(path: Path) -> list[Path]:
    """List the files that make up the plan at ``path``, which is a file or a folder."""
    if not is_dir(path):
        return [path]
    return _find_task_list_files(path) or [
        file
        for file in _list_folder_entries(_find_task_folder(path))
        if _is_markdown_file(file) and not _NON_TASK_FILE_PATTERN.fullmatch(file.name)
    ]


def parse_plan(text: str, name: str, tag: str | None = None, *, is_brief: bool = False, is_issue: bool = False) -> Plan:
    """Parse the text of the file ``name`` as a plan. The format is detected from the text, and not from the name.

    In a council's brief, the checkboxes of criteria, constraints and questions are no tasks.

    Raises:
        PlanError: The text is too large, has no known format, or breaks the rules of its format.
    """
    text = normalize_plan_text(text)
    if re.match(r'\s*(?:\[\s*)?\{\s*(?:["}]|\Z)', text) or (name.endswith((".json", ".jsonl")) and text.strip()):
        return _parse_json_plan(text, name, tag)
    if task_files.is_single_task_file(text):
        return task_files.read_task_files(name, {name: text}, {})
    if text.count("\n") > MARKDOWN_LINES_MAX:
        raise PlanError(name, MARKDOWN_LINES_MAX + 1, f"a list may have {MARKDOWN_LINES_MAX:,} lines; split it")
    document = MarkdownDocument(text, name)
    if is_brief:
        document.checkboxes = list_task_checkboxes(document, is_issue=is_issue)
    if sections := spec_kit.find_tasks_written_as_headings(document):
        return spec_kit.read_plan_from_headings(document, sections)
    if not document.checkboxes:
        for note in document.find_malformed_checkboxes():
            raise PlanError(name, note.line, note.text)
        cause = (
            f"it has no open item; write a line like `- [ ] Do this` for each task. A plan is {_SUPPORTED_FORMATS_TEXT}"
        )
        raise PlanError(name, 1 if text.strip() else None, cause)
    if all("{#" in box.paragraph for box in document.checkboxes):  # titles may begin like other tools' numbers
        return read_checklist(document)
    if spec_kit.is_spec_kit_task_list(document):
        return spec_kit.read_spec_kit_plan(document)
    return kiro.read_kiro_plan(document) if kiro.is_kiro_task_list(document) else read_checklist(document)


def _parse_json_plan(text: str, name: str, tag: str | None) -> Plan:
    lines = [(number, line) for number, line in enumerate(text.split("\n"), 1) if line.strip()]
    first = lines[0][1].strip()
    if first.startswith("{") and (name.endswith(".jsonl") or (len(lines) > 1 and first.endswith("}"))):
        values = [(number, parse_json_records(line, name, number)) for number, line in lines]
    else:
        top = parse_json_records(text, name)
        if isinstance(top, PlanRecord) and task_master.find_task_master_tags(top):
            return task_master.read_task_master_plan(top, tag)
        values = [(lines[0][0], each) for each in (top if isinstance(top, list) and top else [top])]
    for number, value in values:
        if not beads.is_beads_issue(value):
            raise PlanError(
                name,
                value.line if isinstance(value, PlanRecord) else number,
                "this JSON is in no known format: Task Master has a list of `tasks`, and an issue of beads has an `id` "
                "and a `title`",
            )
    return beads.read_beads_plan([value for _, value in values], name)


def _read_plan_file(path: Path, root: Path, tag: str | None) -> Plan:
    name = derive_plan_name(path, root)
    plan = parse_plan(_read_plan_text(path, name), name, tag)
    if task_files.parse_backlog_task_id(name) and any(item.after for item in plan.items):
        return _drop_finished_dependencies(plan, path.parent, root)
    return plan


def _drop_finished_dependencies(plan: Plan, folder: Path, root: Path) -> Plan:
    """Remove the dependencies on finished tasks in ``folder`` from ``plan``, which holds one Backlog.md task.

    The task would otherwise wait for tasks that are already finished.
    """
    with suppress(PlanError):
        items = read_plan(folder, root).items
        finished = {item.id for item in items if item.state in (PlanItemState.DONE, PlanItemState.CANCELLED)}
        kept = (replace(item, after=tuple(each for each in item.after if each not in finished)) for item in plan.items)
        return replace(plan, items=tuple(kept))
    return plan


def _read_task_folder(folder: Path, files: Sequence[Path], name: str, root: Path) -> Plan:
    prefix = Path(derive_plan_name(folder, root))
    names = {
        file: normalize_plan_text((prefix / file.name).as_posix().encode(errors="replace").decode()) for file in files
    }
    put_away = {
        derive_plan_name(file, root): state
        for subfolder, state in (_STATE_BY_BACKLOG_FOLDER.items() if folder.resolve().name == "tasks" else ())
        for file in _list_folder_entries(folder.resolve().parent / subfolder)
    }
    plan = task_files.read_task_files(
        name, {names[file]: _read_plan_text(file, names[file]) for file in files}, put_away
    )
    if not plan.items:
        raise PlanError(name, None, "the folder has no task; write a Markdown file for each task, or name a list")
    others = (
        each
        for each in _list_folder_entries(folder)
        if each not in names and not _NON_TASK_FILE_PATTERN.fullmatch(each.name)
    )
    skipped = (
        PlanParserNote(derive_plan_name(each, root), None, "it is not read, since it is not a Markdown file")
        for each in others
    )
    return replace(plan, notes=(*plan.notes, *skipped))


def _find_task_list_files(folder: Path) -> list[Path]:
    return next(filter(None, (sorted(folder.glob(pattern)) for pattern in _TASK_LIST_GLOBS)), [])


def _find_task_folder(folder: Path) -> Path:
    """Return the subfolder ``tasks`` of a Backlog.md folder. Return any other folder unchanged."""
    is_backlog = is_file(folder / "config.yml") or folder.name in ("backlog", ".backlog")
    return folder / "tasks" if is_backlog and is_dir(folder / "tasks") else folder


def _list_folder_entries(folder: Path) -> list[Path]:
    """List a folder's entries in natural order (2 before 10), without hidden files and editors' backups."""
    entries = (each for each in folder.glob("*") if not each.name.startswith((".", "#")) and each.name[-1] != "~")
    return sorted(entries, key=lambda each: re.sub(r"\d+", lambda digits: digits[0].zfill(12), each.name.lower()))


def _is_markdown_file(path: Path) -> bool:
    return path.suffix.lower() in _MARKDOWN_SUFFIXES and is_file(path)


def _read_plan_text(path: Path, name: str) -> str:
    with _reraise_os_errors_as_plan_errors(name), path.open("rb") as file:
        data = file.read(PLAN_BYTES_MAX + 1)
    if len(data) > PLAN_BYTES_MAX:
        cause = f"the file has more than {PLAN_BYTES_MAX >> 20} MB; split it, or remove finished tasks"
        raise PlanError(name, data.count(b"\n", 0, PLAN_BYTES_MAX) + 1, cause)
    try:
        return normalize_plan_text(decode_text_file(data))
    except ValueError as error:
        raise PlanError(name, *split_error_line_number(str(error))) from None


@contextmanager
def _reraise_os_errors_as_plan_errors(name: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise PlanError(name, None, f"it cannot be read: {describe_read_error(error)}") from None
