"""Runs a test once on asyncio's event loop and once on uvloop."""

import asyncio

import pytest
import uvloop

on_both_loops = pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
