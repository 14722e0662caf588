"""`--stack` and `--no-stack` set a rule of the project, which later starts keep."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from cluster.agents.local.delivery import apply_delivery_options
from cluster.agents.local.forge_use import ForgeOptions
from cluster.cli.agents.up import up
from swoosh.state import ForgeKind
from tests.helpers.agents.virtual_team import story


async def stacks_after(team, *words):
    """Settle the rule as `swoosh up` does with these words, in a clone that is connected to its forge."""
    given = up.make_context("up", list(words)).params
    use = SimpleNamespace(
        options=ForgeOptions(given["forge"], stacks=given["stack"]),
        connection=SimpleNamespace(address=SimpleNamespace(kind=ForgeKind.GITHUB)),
        home=SimpleNamespace(remote="origin"),
        connect_if_required=AsyncMock(),
        follow_repository_of=lambda *_: None,
    )
    await apply_delivery_options(team.operator, use, print)
    return bool(team.world.regions.tasks.rules.delivery.stacks)


@story
async def test_stacks_are_on_with_a_forge_and_the_last_choice_is_kept(team):
    await team.begin("parser")
    with pytest.raises(ValueError, match="add --forge"):
        await stacks_after(team, "--stack")
    starts = (["--forge"], ["--no-stack"], [], ["--forge"], ["--stack"], [])
    assert [await stacks_after(team, *words) for words in starts] == [True, False, False, False, True, True]
