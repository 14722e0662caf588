"""Gives the same generated logs to a released commit and to the working tree, and reports each difference."""

import argparse
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

from chaos.live.tools import LAST_RELEASE
from tests.replay.comparison.logs import SAMPLE, Log, Result, first_difference, read_logs, write_logs

ROOT = Path(__file__).parents[3]
_LOGS_PER_FILE = 20
_SAMPLE_SEEDS, _SAMPLE_STEPS = 32, 500
"""The sample has the start of one log for each of the generator's subjects."""


def generated_logs(commit: str, seeds: range, folder: Path) -> Iterator[Log]:
    """Let the commit's code generate a log for each seed. Those that are already in the folder are used again."""
    with TemporaryDirectory() as checkout:
        _check_out(commit, Path(checkout))
        for first in seeds[::_LOGS_PER_FILE]:
            end = min(first + _LOGS_PER_FILE, seeds.stop)
            path = folder.resolve() / f"{commit}-{first}-{end}.msgpack.xz"
            if not path.exists():
                command = [sys.executable, "-m", f"{__package__}.generator", str(path), str(first), str(end)]
                subprocess.run(command, cwd=checkout, check=True)
            yield from read_logs(path)


def _check_out(commit: str, folder: Path) -> None:
    """Put the commit's rules into the folder, together with today's generator."""
    archive = subprocess.run(
        ["git", "archive", commit, "swoosh", "chaos"], cwd=ROOT, stdout=subprocess.PIPE, check=False
    )
    if archive.returncode:
        sys.exit(f"git cannot read the commit {commit}. In a shallow clone, run `git fetch --unshallow` first.")
    subprocess.run(["tar", "-x"], cwd=folder, input=archive.stdout, check=True)
    shutil.copytree(Path(__file__).parent, folder / Path(__file__).parent.relative_to(ROOT))


def compare(logs: Iterator[Log]) -> bool:
    """Replay the logs, and print the first difference of each. Return whether there was none."""
    steps = differences = 0
    for log in logs:
        steps += len(log.entries)
        if difference := first_difference(log):
            differences += 1
            print(difference, flush=True)
    print(f"{steps:,} steps were compared; {differences} logs differ")
    return not differences


def _shortened(log: Log) -> Log:
    results = [Result(each.digest) for each in log.results[:_SAMPLE_STEPS]]
    return Log(log.setup, log.entries[:_SAMPLE_STEPS], results)


def main() -> None:
    """Compare, or record the sample."""
    parser = argparse.ArgumentParser(prog="python -m tests.replay.comparison", description=__doc__)
    parser.add_argument("--commit", default=LAST_RELEASE, help="the commit to compare with")
    parser.add_argument("--from", dest="first", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=1_000, help="the number of logs, each of 1,000 steps")
    parser.add_argument("--keep", type=Path, help="a folder that keeps the generated logs for the next run")
    parser.add_argument("--record", action="store_true", help="replace the fast tests' sample with the commit's logs")
    given = parser.parse_args()
    with TemporaryDirectory() as temporary:
        folder = given.keep or Path(temporary)
        folder.mkdir(parents=True, exist_ok=True)
        if given.record:
            logs = generated_logs(given.commit, range(_SAMPLE_SEEDS), folder)
            write_logs(SAMPLE, [_shortened(log) for log in logs], compression=9)
        elif not compare(generated_logs(given.commit, range(given.first, given.first + given.seeds), folder)):
            sys.exit(1)


if __name__ == "__main__":
    main()
