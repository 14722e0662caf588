"""The local time zone of this process, for a while."""

import time
from contextlib import contextmanager

import pytest


@contextmanager
def local_zone(name):
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", name)
            time.tzset()
            yield
    finally:
        time.tzset()
