"""Each test runs once for each real agent, with a home and a model of its own."""

import os
import tempfile
from pathlib import Path

import pytest

from cluster.agents.adapters.registry import KNOWN_AGENT_NAMES
from tests.helpers.standins.model import serving
from tests.real_agents.programs import furnish, has_only_loopback


@pytest.fixture(params=KNOWN_AGENT_NAMES)
def name(request):
    if not has_only_loopback():
        pytest.skip("real agents run only in a network without a way out; use `make test-agents`")
    return request.param


@pytest.fixture
def root():
    """A temporary folder. Codex does not work with its home in the usual one, and a strict sandbox hides that."""
    with tempfile.TemporaryDirectory(dir="/var/tmp", prefix="swoosh-agents-", ignore_cleanup_errors=True) as folder:
        yield Path(folder)


@pytest.fixture
async def model(name, root, monkeypatch):
    """The stand-in. Nothing is left of the environment in which the tests were started."""
    async with serving() as model:
        environment = furnish(root / "home", name, model)
        for variable in set(os.environ) - {"PYTEST_CURRENT_TEST"}:
            monkeypatch.delenv(variable)
        for variable, value in {**environment, "TMPDIR": str(root / "home")}.items():
            monkeypatch.setenv(variable, value)
        yield model
        assert model.strays == []
