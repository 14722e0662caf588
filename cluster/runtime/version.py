"""Reads the version of the installed SWOOSH."""

from importlib.metadata import PackageNotFoundError, version

try:
    VERSION = version("swoosh")
except PackageNotFoundError:  # run from a source tree that was never installed
    VERSION = "source"
