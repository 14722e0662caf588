"""The plans in chaos/plans, by name."""

from __future__ import annotations

from pathlib import Path

from cluster.chaos.plan import InvalidChaosPlan, Plan, read_chaos_plan

FOLDER = Path(__file__).parents[1] / "plans"


def load(name: str, folder: Path = FOLDER) -> Plan:
    """The plan of this name.

    Raises:
        InvalidChaosPlan: no such plan, or not of this form.
    """
    if name not in names(folder):
        raise InvalidChaosPlan(f"no plan {name!r}; there are {', '.join(names(folder))}")
    return read_chaos_plan(folder / f"{name}.yaml")


def names(folder: Path = FOLDER) -> list[str]:
    """The names of all plans."""
    return sorted(path.stem for path in folder.glob("*.yaml"))
