"""Marks for tests that need more than the README names."""

import platform

import pytest

needs_linux = pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs Linux with GNU tools")


def needs(*programs: str) -> pytest.MarkDecorator:
    """Move a test that starts these programs to the slow suite, and skip it where one is missing."""
    return pytest.mark.needs(*programs)
