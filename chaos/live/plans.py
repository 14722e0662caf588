"""Finds the plans in chaos/plans by name."""

from pathlib import Path

from cluster.chaos.plan import InvalidChaosPlan, Plan, read_chaos_plan

FOLDER = Path(__file__).parents[1] / "plans"


def load(name: str, folder: Path = FOLDER) -> Plan:
    """Read the plan with this name.

    Raises:
        InvalidChaosPlan: there is no such plan, or it is not valid.
    """
    if name not in names(folder):
        raise InvalidChaosPlan(f"no plan {name!r}; there are {', '.join(names(folder))}")
    return read_chaos_plan(folder / f"{name}.yaml")


def names(folder: Path = FOLDER) -> list[str]:
    """Return the names of all plans."""
    return sorted(path.stem for path in folder.glob("*.yaml"))
