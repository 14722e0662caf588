"""Skips a test where a program that it starts is missing."""

import pytest

from chaos.live.tools import lacks


def needs(*programs: str) -> pytest.MarkDecorator:
    """For tests that start these programs."""
    reasons = list(filter(None, map(lacks, programs)))
    return pytest.mark.skipif(bool(reasons), reason="; ".join(reasons))
