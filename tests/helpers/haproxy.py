"""Runs a test with the machine's HAProxy, and again with HAProxy 3, which the image and Debian 13 have."""

import os
import shutil

import pytest

from tests.helpers.needs import needs


@pytest.fixture(params=[pytest.param(program, marks=needs(program)) for program in ("haproxy", "haproxy3")])
def each_haproxy(request, tmp_path_factory, monkeypatch):
    """Make the command `haproxy` run one version after the other."""
    folder = tmp_path_factory.mktemp("bin")
    (folder / "haproxy").symlink_to(shutil.which(request.param))
    monkeypatch.setenv("PATH", str(folder), prepend=os.pathsep)
