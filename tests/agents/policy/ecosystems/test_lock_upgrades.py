"""Whether a regenerated lock file has lost an upgrade. merging/test_lock_conflicts.py uses a real tool."""

import json

import pytest

from cluster.agents.policy.ecosystems.lock_upgrades import is_package_upgrade_lost


def lock(packages):
    """In the form of npm, from words such as `a1` for version 1 of a. Its hash changes with the names."""
    entries = {
        name: {"version": f"{number}.0", "resolved": f"{name}-{number}.tgz"} for name, number in packages.split()
    }
    return json.dumps({"content-hash": "".join(entries), "packages": entries}, indent=2)


@pytest.mark.parametrize(
    ("start", "other", "result", "is_lost"),
    [
        ("a1 b1 x1", "a1 b1 y1", "a1 b1 x1 y2", False),
        ("a1 b1 x1", "a2 b1 y1", "a1 b1 x1 y1", True),
        ("a2 b1 y1", "a1 b1 x1", "a2 b1 x1 y1", False),
        ("a2 b1 x1", "a2 b1 y1", "a2 b1 x1 y1", False),
        ("a2 b1 x1", "a3 b1 y1", "a2 b1 x1 y1", True),
        ("a2 b1 x1", "a1 b2 y1", "a2 b1 x1 y1", True),
        ("a1 b1 x1", "a1", "a1 x1", False),
    ],
)
def test_only_a_missing_upgrade_counts(start, other, result, is_lost):
    assert is_package_upgrade_lost(*map(lock, ("a1 b1", start, other, result))) is is_lost
