"""Compares the versions of SWOOSH's releases, and knows under which statecharts this release serves."""

import re
from collections import Counter
from collections.abc import Collection, Iterable

LAST_RELEASE_VERSION = "0.14.0"
LAST_RELEASE_STATECHART = 12
"""Requests are built for this statechart and for newer ones. Under an older one, they may be refused."""


def parse_version(version: str) -> tuple[int, ...]:
    """Return the numbers by which versions are ordered. A source tree that was never installed has none."""
    numbers = re.match(r"\d+(\.\d+)*", version)
    return tuple(map(int, numbers[0].split("."))) if numbers else ()


def find_majority_version(versions: Iterable[str | None]) -> str:
    """Return the version that most nodes run, or the newest of several such versions. Unknown ones do not count."""
    counts = Counter(filter(None, versions))
    return max(counts, key=lambda version: (counts[version], parse_version(version)), default="")


def note_other_version(problems: str | None, version: str | None, majority_version: str) -> str | None:
    """Return a node's ``problems``, and add its version if that is not the majority's."""
    note = f"runs {version}, not {majority_version}" if version and version != majority_version else None
    return "; ".join(filter(None, (problems, note))) or None


def explain_outdated_statechart(statechart: str) -> str | None:
    """Return what to do if the active statechart has a version that this release does not serve, or else None."""
    if int(statechart) >= LAST_RELEASE_STATECHART:
        return None
    return (
        f"the cluster still runs statechart {statechart}, which is too old for this release; "
        "an admin must upgrade all nodes, and then run `swoosh upgrade activate`"
    )


def explain_missed_activation(versions: Collection[str], statecharts: Collection[str]) -> str | None:
    """Return what to do if the upgrade to the last release was never activated, or else None.

    ``versions`` and ``statecharts`` are the releases and the active statecharts of all members. In any other situation,
    the last release could not activate its statechart, so the way out is to go on with the upgrade.
    """
    releases = {parse_version(version)[:2] for version in versions}
    active = max(map(int, statecharts), default=LAST_RELEASE_STATECHART)
    if releases != {parse_version(LAST_RELEASE_VERSION)[:2]} or active >= LAST_RELEASE_STATECHART:
        return None
    return (
        f"activate first: all nodes run SWOOSH {LAST_RELEASE_VERSION}, but still under statechart {active}, and "
        f"upgraded nodes would refuse requests. With the `swoosh` of {LAST_RELEASE_VERSION}, run "
        "`swoosh upgrade activate`. Then continue with this release"
    )
