"""Reads a plan from a file, a folder or a text, and finds out its format."""

from __future__ import annotations

from pathlib import Path

from cluster.agents.plans.checklist import open_items
from cluster.agents.policy.plan import Plan, PlanFormat, PlanItem
from swoosh.task_ids import task_id
from swoosh.text import decode


def read_plan(path: Path, root: Path) -> Plan:
    """The plan in a file or folder."""
    return parse_plan(decode(path.read_bytes()), plan_name(path, root))


def plan_name(path: Path, root: Path) -> str:
    """What a plan is called: its path from ``root``, the top of the repository, or its absolute path."""
    path, root = path.parent.resolve() / path.name, root.resolve()
    return (path.relative_to(root) if path.is_relative_to(root) else path).as_posix()


def plan_files(path: Path) -> list[Path]:
    """The files that ``read_plan`` reads."""
    return [path]


def parse_plan(text: str, name: str) -> Plan:
    """The plan in the text of the file with this name."""
    items = (
        PlanItem(task_id(each.name), each.title, each.text, tuple(map(task_id, each.after)), file=name)
        for each in open_items(text)
    )
    return Plan(name, PlanFormat.CHECKLIST, tuple(items))
