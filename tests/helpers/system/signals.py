"""Whether a process is ready for a signal. One that is still loading its modules dies of it."""

import signal
from pathlib import Path

import pytest


def handles(process: int, number: signal.Signals) -> bool:
    if not Path("/proc/self/status").exists():
        pytest.skip("only Linux tells which signals a process handles")
    facts = dict(line.split(":\t") for line in Path(f"/proc/{process}/status").read_text().splitlines())
    return bool(int(facts["SigCgt"], 16) >> (number - 1) & 1)
