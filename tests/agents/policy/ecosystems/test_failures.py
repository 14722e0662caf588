"""A project's files are blamed only if the package manager blames them."""

import pytest

from cluster.agents.policy.ecosystems.failures import classify_setup_failure
from cluster.agents.policy.runs import CommandEndCause, CommandExit


@pytest.mark.parametrize(
    ("script", "output", "cause"),
    [
        ("npm ci", "npm error code E404", "PROJECT"),
        ("npm ci", "npm error code E429", "NO_NETWORK"),
        ("npm ci", "npm error path /atlas\nnpm error command failed", "PROJECT"),
        ("npm ci", "npm error path /atlas/node_modules/browser\nnpm error command failed", "UNKNOWN"),
        ("pip install .", "the requirement pad==3 (from versions: 1.0, 2.0)", "PROJECT"),
        ("pip install .", "the requirement pad (from versions: none)\nNo matching distribution found", "UNKNOWN"),
        ("uv lock", "pad was not found in the package registry\nhint: (401 Unauthorized)", "UNKNOWN"),
        ("python3 generate.py", "ModuleNotFoundError", "PROJECT"),
        ("make deps", "Could not resolve host", "NO_NETWORK"),
        ("./bootstrap", "npm error code EINTEGRITY", "UNKNOWN"),
    ],
)
def test_the_cause_of_a_failed_setup(script, output, cause):
    assert classify_setup_failure(script, CommandExit(CommandEndCause.EXITED, 1, 0), output).name == cause
