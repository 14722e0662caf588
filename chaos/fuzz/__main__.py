"""Implements ``make fuzz``, which gives each parser damaged input for some time.

If a parser fails, the exit code is 1, and the input stays in ``out/fuzz/``. With atheris, fuzzing is guided by
coverage: an input that reaches a new line is damaged further, and is kept for the next run. Without atheris, the inputs
are damaged examples.
"""

import argparse
import hashlib
import importlib
import os
import random
import sys
import time
import traceback
from contextlib import nullcontext
from pathlib import Path
from typing import Any

from chaos.fuzz.damage import damage_randomly
from chaos.output import OUT
from chaos.scratch_user import become_scratch_user

INPUT_SECONDS_MAX = 5
"""No input may keep a parser busy for longer than this."""

atheris: Any
try:
    atheris = importlib.import_module("atheris")
except ImportError:
    atheris = None

with atheris.instrument_imports(include=["swoosh", "cluster"]) if atheris else nullcontext():
    from chaos.fuzz.parsers import PARSERS, Parser, find_unexpected_error


def main() -> None:
    """Fuzz each parser in turn."""
    parser = argparse.ArgumentParser(prog="python -m chaos.fuzz", description=__doc__)
    parser.add_argument("names", nargs="*", help=f"default: all of {', '.join(PARSERS)}")
    parser.add_argument("--seconds", type=int, default=60, help="for each parser")
    options = parser.parse_args()
    if atheris is None:
        print("Inputs are not guided by coverage, because atheris is missing: pip install atheris", flush=True)
    failed = [name for name in options.names or PARSERS if not fuzz_in_child_process(name, options.seconds)]
    sys.exit(f"{len(failed)} parsers failed: {', '.join(failed)}" if failed else 0)


def fuzz_in_child_process(name: str, seconds: int) -> bool:
    """Fuzz one parser, and return whether it has passed.

    This forks, because atheris ends its process when it is done.
    """
    folder = OUT / "fuzz" / name.replace(" ", "-")
    (folder / "learnt").mkdir(parents=True, exist_ok=True)
    log = folder / "log"
    child = os.fork()
    if not child:
        with log.open("wb") as output:
            os.dup2(output.fileno(), sys.stdout.fileno())
            os.dup2(output.fileno(), sys.stderr.fileno())
        try:
            fuzz_parser(PARSERS[name], folder, seconds)
        except BaseException:
            traceback.print_exc()
            sys.stderr.flush()
            os._exit(1)
        os._exit(0)
    held = os.waitpid(child, 0)[1] == 0
    print(f"{name}: {'held' if held else log.read_text(errors='replace')[-3_000:]}", flush=True)
    return held


def fuzz_parser(parser: Parser, folder: Path, seconds: int) -> None:
    """Give a parser damaged input until the time is over or it fails."""
    examples = parser.examples()

    def parse_or_save_failure(data: bytes) -> None:
        found = find_unexpected_error(parser, data)
        if found is not None:
            (folder / f"failed-{_name_input(data)}").write_bytes(data)
            raise found

    if atheris is not None:
        for example in examples:
            (folder / "learnt" / _name_input(example)).write_bytes(example)
        limits = [f"-max_total_time={seconds}", f"-timeout={INPUT_SECONDS_MAX}", f"-artifact_prefix={folder}/failed-"]
        longest = max(4_096, 2 * max(map(len, examples)))
        atheris.Setup([sys.argv[0], *limits, f"-max_len={longest}", str(folder / "learnt")], parse_or_save_failure)
        atheris.Fuzz()
    rng = random.Random()
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        parse_or_save_failure(damage_randomly(examples, rng))


def _name_input(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:16]


if __name__ == "__main__":
    become_scratch_user()
    main()
