"""Runs a part of a test in its own network, or skips the test where that is impossible."""

from functools import partial

import pytest

from chaos.live import UnsupportedOnMachine
from chaos.network_faults.isolation import run_isolated


async def run_isolated_or_skip(function, *arguments):
    try:
        return await run_isolated(partial(function, *arguments))
    except UnsupportedOnMachine as reason:
        pytest.skip(str(reason))
