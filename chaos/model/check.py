"""Implements `make model`, which checks the protocol for changing members with Spin.

It also checks that the protocol fails without each of its rules. It needs `spin` and a C compiler. Exit status 0 means
that every result is as expected.
"""

import re
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

MODEL = Path(__file__).with_name("member_change.pml")
CHANGES = {
    "one node grows to three": ({0}, {0, 1, 2}),
    "three shrink to one": ({0, 1, 2}, {2}),
    "one is replaced by three others": ({0}, {1, 2, 3}),
    "three are replaced by another one": ({0, 1, 2}, {3}),
    "one of three is replaced": ({0, 1, 2}, {1, 2, 3}),
}


class SearchResult(NamedTuple):
    """Holds how many states Spin has visited, and the assertion that has failed, if one has."""

    states: int
    violated: str | None


def search_states(old: set[int], new: set[int], *switches: str) -> SearchResult:
    """Visit every state of one change, or stop at the first violation."""
    masks = [f"{name}={sum(1 << node for node in nodes)}" for name, nodes in (("OLD", old), ("NEW", new))]
    defines = [f"-D{each}" for each in (f"NODES={len(old | new)}", *masks, *switches)]
    with TemporaryDirectory() as folder:

        def run_in_folder(*command: str) -> str:
            return subprocess.run(command, cwd=folder, check=True, stdout=subprocess.PIPE, text=True).stdout

        run_in_folder("spin", *defines, "-a", str(shutil.copy(MODEL, folder)))
        run_in_folder("cc", "-O1", "-w", "-DSAFETY", "-DNOREDUCE", "-o", "pan", "pan.c")
        report = run_in_folder("./pan", "-n")
    violated = re.search(r"assertion violated +(.*) \(at", report)
    states = re.search(r"(\S+) states, stored", report)
    is_complete = "errors: 0" in report and not re.search("not completed|depth too small", report)
    if states is None or "invalid array index" in report or not (violated or is_complete):
        raise RuntimeError(f"Spin did not finish its search:\n{report}")
    return SearchResult(int(float(states[1])), violated[1] if violated else None)


def main() -> int:
    """Print one line for each change and each rule."""
    if not (shutil.which("spin") and shutil.which("cc")):
        sys.exit("this needs Spin and a C compiler; on Debian: apt install spin gcc")
    surprises = 0
    for name, sets in CHANGES.items():
        states, violated = search_states(*sets)
        surprises += violated is not None
        print(f"{name}: {f'VIOLATES {violated}' if violated else f'holds in all {states:,} states'}", flush=True)
    for rule in sorted(set(re.findall(r"#ifn?def (WITHOUT_\w+)", MODEL.read_text(encoding="utf-8")))):
        failure = next((name for name, sets in CHANGES.items() if search_states(*sets, rule).violated), None)
        surprises += failure is None
        result = f"fails when {failure}" if failure else "NOTHING FAILS"
        print(f"{rule.lower().replace('_', ' ')}: {result}", flush=True)
    return 1 if surprises else 0


if __name__ == "__main__":
    sys.exit(main())
