"""Real workers announce their pools, keep to labels and hints, and pass on failed tasks and what they have learnt."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from cluster.agents.policy.runs import AgentUnavailability
from cluster.agents.workers.presence import keep_agents_announced
from cluster.runtime.together import cancel_and_wait
from swoosh.state import AttemptCause
from tests.agents.workers.pools import idle, new_world, running, takers
from tests.helpers.agents.merging import sure
from tests.helpers.agents.scripts import ScriptedTeam, until

WRITE = 'echo x > "$SWOOSH_TASK_ID"'


@pytest.fixture
def story(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return ScriptedTeam(tmp_path)


@asynccontextmanager
async def present(story, signer, kind, script, **options):
    async with story.agent(signer, script, **options) as agent:
        agent.identity = replace(agent.identity, kind=kind)
        agent.pool.launcher.adapter.name = kind
        async with keep_agents_announced([agent]):
            working = asyncio.ensure_future(agent.run())
            try:
                yield agent, working
            finally:
                await cancel_and_wait([working])


def pools(story):
    return {pool.kind: pool for pool in (story.world.regions.tasks.pools or {}).values()}


@pytest.mark.slow
async def test_a_pool_says_when_it_comes_pauses_and_leaves(story):
    async with present(story, "alice", "claude", "echo 'Usage limit reached'; : claude; exit 1", labels=("ui",)):
        await until(lambda: pools(story))
        assert (pools(story)["claude"].labels, pools(story)["claude"].available) == (("ui",), True)
        await story.add("parser")
        await until(lambda: not pools(story)["claude"].available)
    assert not pools(story)
    assert sum(b"AGENTS_PRESENT" in record for record in story.world.solo.source.records["default"]) == 3


async def test_a_pool_that_waits_in_vain_for_a_login_counts_as_gone(story):
    async with present(story, "alice", "claude", WRITE) as (agent, _):
        await until(lambda: pools(story))
        for _ in range(3):
            agent.availability.start_cooldown(AgentUnavailability(AttemptCause.LOGIN, "log in"), 1, 1)
        agent.pool.wake_presence_announcers()
        await until(lambda: not pools(story))


@pytest.mark.slow
async def test_a_failed_task_goes_to_the_other_kind_and_comes_back_when_that_leaves(story):
    await story.add("parser", tries=3)
    sure(await story.board("bob").announce("codex", "work", seconds=900))
    async with present(story, "alice", "claude", "echo 'GIVING UP: too hard'") as (agent, _):
        await until(lambda: story.has_said("gives parser back") and idle(agent.pool))
        assert [each.kind for each in (await story.task("parser")).attempts] == ["claude"]
        sure(await story.board("bob").announce("codex", "work", seconds=0))
        await until(lambda: story.world.regions.tasks.entries["parser"].state == "STUCK")


async def test_until_done_does_not_wait_for_a_label_that_nobody_has(story):
    await story.add("plain", approvals=0)
    sure(await story.board().drop("plain", "only the rules are needed"))
    sure(await story.board().add([{"id": "model", "title": "Train it", "labels": ["gpu"]}]))
    assert await story.run("alice", WRITE, once=False, until_done=True)
    assert (await story.task("model")).claims == 0
    assert await story.run("alice", WRITE, labels=("gpu",))


@pytest.mark.slow
async def test_the_next_agent_reads_the_summary_of_the_task_before(story, tmp_path):
    await story.add("lexer", approvals=0)
    sure(await story.board().add([{"id": "parser", "title": "Parse", "after": ["lexer"]}]))
    assert await story.run("alice", f"{WRITE}; echo 'Tokens come from lex().'")
    commit = (await story.task("lexer")).commit
    sure(await story.board().merged("lexer", commit, commit))
    assert await story.run("bob", f"cat > {tmp_path}/prompt; {WRITE}")
    assert "The task lexer:\n> Write lexer\n> Tokens come from lex().\n" in (tmp_path / "prompt").read_text()


async def test_announcements_wake_no_idle_agent_unless_a_task_depends_on_them():
    (agent,) = takers(1, [], world=new_world(0))
    async with running([agent]):
        await until(lambda: idle(agent.pool))
        agent.pool.shared.handle_transition("AGENTS_PRESENT")
        assert idle(agent.pool) == [agent]
