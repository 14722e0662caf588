"""Runs ``python -m chaos.simulation``, and reads its output."""

import os
import subprocess

from cluster.runtime.children import build_python_command


def simulate(*arguments: str, hash_seed: str = "0", **environment: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        build_python_command("chaos.simulation", *arguments),
        env=os.environ | {"PYTHONHASHSEED": hash_seed, **environment},
        capture_output=True,
        text=True,
        check=False,
    )


def trace_of(output: str) -> str:
    [line] = [line for line in output.splitlines() if line.startswith("trace ")]
    return line.split(",")[0]
