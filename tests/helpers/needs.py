"""Skips a test where a program that it starts is missing, or on another system than it was written for."""

import platform

import pytest

from chaos.live.tools import lacks

needs_linux = pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs Linux with GNU tools")


def needs(*programs: str) -> pytest.MarkDecorator:
    """For tests that start these programs."""
    reasons = list(filter(None, map(lacks, programs)))
    return pytest.mark.skipif(bool(reasons), reason="; ".join(reasons))
