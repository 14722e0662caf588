"""The local time zone of this process, for a while."""

import time
from contextlib import contextmanager
from importlib.resources import files

import pytest


@contextmanager
def local_zone(name):
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZDIR", str(files("tzdata") / "zoneinfo"))  # the system may have none
            patch.setenv("TZ", name)
            time.tzset()
            yield
    finally:
        time.tzset()
