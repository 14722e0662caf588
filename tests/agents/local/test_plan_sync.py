"""The driver that follows plan files: real files and git, and the real statechart without a network."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from chaos.workload.steer import drive
from cluster.agents.local.dry_run import preview_plan_changes
from cluster.agents.local.plan_checkout import GitPlanFiles
from cluster.agents.local.plan_sync import POLL_INTERVAL_SECONDS, RETRY_DELAY_SECONDS, PlanSync
from cluster.agents.policy.views.needs import BoardNeedsCollector
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.local_cluster.home import find_repository_home
from cluster.runtime.clock import ManualClock
from swoosh.client import Accepted, Board, Unavailable
from swoosh.client.transport import SystemClientEntropy
from tests.helpers.agents.worker_world import PROJECT, World, sdk
from tests.helpers.common.gits import Repository
from tests.helpers.core.restrictions import quarantine

PLAN = "- [ ] Paint it red {#paint}\n- [ ] Feed the walrus {#walrus}\n- [ ] Watch the heron {#heron}\n"
SHORTER = PLAN.replace("- [ ] Feed the walrus {#walrus}\n", "")
ALL = ["paint", "walrus", "heron"]


class Run:
    """A repository with a committed plan, and what `swoosh up` does about it."""

    def __init__(self, folder):
        self.repository = Repository(folder / "atlas")
        self.clock = ManualClock()
        self.said = []
        self.repository.commit({"PLAN.md": PLAN})
        self.file = self.repository.path / "PLAN.md"
        self.git = self.repository.git
        world = World()
        self.solo = world.solo
        drive(world.solo, lambda regions: regions.lifecycle.phase == "PROJECT_LIFECYCLE")
        world.busy = False
        self.board, self.agent = (Board(sdk(world, who, SystemClientEntropy()), PROJECT) for who in ("op", "alice"))

    async def start(self, base=None, path=None, **how):
        home = await find_repository_home(self.repository.path)
        home.folder.mkdir(exist_ok=True)
        self.plans = await PlanSync.read(await GitPlanFiles.from_home(home), [path or self.file], base, self.clock)
        await self.plans.start(self.board, self.said.append, **how)

    async def look(self, seconds=POLL_INTERVAL_SECONDS):
        """What is said after the files have been at rest for so long."""
        self.said.clear()
        await self.plans.sync_if_changed(self.board, self.said.append)
        self.clock.advance(seconds)
        await self.plans.sync_if_changed(self.board, self.said.append)
        return "\n".join(self.said)

    async def unfinished(self):
        return (await self.board.read()).unfinished


@pytest.fixture
async def run(tmp_path):
    run = Run(tmp_path)
    await run.start()
    return run


@pytest.mark.slow
async def test_a_file_is_followed_once_it_is_at_rest_and_also_after_a_stop(run):
    run.file.write_text(SHORTER)
    assert not await run.look(POLL_INTERVAL_SECONDS / 2) and await run.unfinished() == ALL
    assert await run.look() == "The board follows PLAN.md: dropped walrus."
    run.file.write_text(PLAN.replace("red", "blue"))
    await run.start()
    assert run.said[-1] == "The board follows PLAN.md: reopened walrus; changed paint."


@pytest.mark.slow
@pytest.mark.parametrize(
    ("content", "why"),
    [
        (None, "PLAN.md"),
        ("", "PLAN.md"),
        (PLAN[:-14], "seems to be cut off"),
        (PLAN.splitlines(keepends=True)[0], "may be cut off"),
        (f"{SHORTER}\n<<<<<<< HEAD\nred\n\n=======\nblue\n>>>>>>> other\n", "conflict"),
        (f"{SHORTER}- [ ] Again {{#paint}}\n", "PLAN.md:3: two open items are called paint"),
        (f"{SHORTER}- [ ] Dry {{#dry after=sun}}\n", "PLAN.md:3: dry waits for sun"),
    ],
)
async def test_a_broken_file_changes_nothing_and_is_reported_once(run, content, why):
    before = (await run.board.read()).tasks
    run.file.unlink()
    if content is not None:
        run.file.write_text(content)
    assert why in await run.look()
    assert not await run.look(RETRY_DELAY_SECONDS) and (await run.board.read()).tasks == before
    (need,) = BoardNeedsCollector(BoardViewInputs(PROJECT, await run.board.snapshot(), 0, notices=run.plans.notices))
    assert need.kind == "plan_file" and why in need.sentence
    run.file.write_text(SHORTER)
    assert "dropped walrus" in await run.look() and not run.plans.notices


def save_during_the_next_read(monkeypatch):
    def read_while_an_editor_saves(checkout, path):
        monkeypatch.undo()
        path.write_text(SHORTER)
        half_saved = checkout.read(path)
        path.write_text(f"{PLAN}- [ ] Otter\n")
        return half_saved

    monkeypatch.setattr(GitPlanFiles, "read", read_while_an_editor_saves)


@pytest.mark.slow
async def test_a_plan_that_changes_while_the_start_reads_it_is_read_again(run, monkeypatch):
    save_during_the_next_read(monkeypatch)
    run.clock = SimpleNamespace(sleep=AsyncMock())
    await run.start()
    assert await run.unfinished() == [*ALL, "otter"]


async def test_a_plan_that_changes_while_it_is_read_is_not_followed(run, monkeypatch):
    run.file.write_text(f"{PLAN}\n")
    save_during_the_next_read(monkeypatch)
    assert not await run.look() and await run.unfinished() == ALL
    assert await run.look() == "The board follows PLAN.md: added otter."


async def test_a_change_is_followed_once_the_cluster_is_back(run, monkeypatch):
    run.file.write_text(SHORTER)
    with monkeypatch.context() as patch:
        patch.setattr(Board, "read", AsyncMock(side_effect=Unavailable("no node answers")))
        assert not await run.look()
    assert await run.look() == "The board follows PLAN.md: dropped walrus."


async def test_a_commit_confirms_that_the_last_items_are_gone(run):
    run.file.write_text(PLAN.splitlines(keepends=True)[0])
    await run.look()
    run.repository.commit({})
    assert "dropped walrus, heron" in await run.look()


@pytest.mark.slow
async def test_another_branch_drops_nothing_unless_it_becomes_the_base(run):
    run.git("switch", "--create", "other")
    assert not await run.look()
    run.repository.commit({"PLAN.md": f"{SHORTER}- [ ] Otter\n"})
    assert "on the branch main, which is not checked out" in await run.look()
    assert await run.unfinished() == ALL
    await run.start()
    run.git("switch", "main")
    await run.look()
    assert await run.unfinished() == [*ALL, "otter"], "a start adds the items of any branch"
    run.git("switch", "other")
    await run.start(base="other")
    assert await run.unfinished() == ["paint", "heron", "otter"]


@pytest.mark.slow
async def test_a_plan_that_git_does_not_track_is_followed_on_every_branch(run):
    notes = run.repository.path / "notes.md"
    notes.write_text("- [ ] Otter\n")
    await run.start(path=notes)
    run.git("switch", "--create", "other")
    notes.write_text("- [ ] Seal\n")
    await run.look()
    assert await run.unfinished() == [*ALL, "seal"], "and the plan that was left out drops nothing"


@pytest.mark.slow
async def test_in_a_folder_a_deleted_task_is_dropped_but_an_emptied_one_is_not(run):
    run.repository.commit({"tasks/otter.md": "# Feed the otter\n", "tasks/seal.md": "# Feed the seal\n"})
    await run.start(path=run.repository.path / "tasks")
    before = await run.unfinished()
    file = run.repository.path / "tasks/otter.md"
    file.write_text("")
    assert "otter.md" in await run.look() and await run.unfinished() == before
    file.unlink()
    assert "dropped" in await run.look() and len(await run.unfinished()) == len(before) - 1


@pytest.mark.slow
async def test_a_list_in_a_folder_drops_nothing_while_it_is_missing(run):
    run.repository.commit({"specs/a/tasks.md": "- [ ] Otter\n- [ ] Seal\n", "specs/b/tasks.md": "- [ ] Crab\n"})
    await run.start(path=run.repository.path / "specs")
    (run.repository.path / "specs/a/tasks.md").unlink()
    assert "a/tasks.md is missing" in await run.look() and "otter" in await run.unfinished()


@pytest.mark.slow
async def test_a_stash_drops_nothing(run):
    run.file.write_text(f"- [ ] Otter\n{PLAN}")
    await run.look()
    run.git("stash")
    assert "stashed" in await run.look() and "otter" in await run.unfinished()
    run.git("stash", "pop")
    assert not await run.look()
    run.file.write_text(PLAN)
    assert "dropped otter" in await run.look()


@pytest.mark.slow
async def test_a_rebase_drops_nothing(run):
    run.repository.commit({"PLAN.md": f"- [ ] Otter\n{PLAN}"})
    await run.look()
    run.git("-c", "sequence.editor=sed -i.old 1s/pick/edit/", "rebase", "--interactive", "--root")
    assert "a rebase is in progress" in await run.look()
    run.git("rebase", "--continue")
    assert not await run.look() and "otter" in await run.unfinished()


@pytest.mark.slow
@pytest.mark.parametrize("is_claimed_at_once", [False, True])
async def test_no_further_attempt_goes_on_with_the_old_text(run, is_claimed_at_once):
    assert isinstance(await run.agent.claim("paint", agent="a", seconds=60), Accepted)
    run.file.write_text(PLAN.replace("red", "blue"))
    assert "paint has changed in PLAN.md (its title), but an agent works on it" in await run.look()
    assert not await run.look() and (await run.board.read()).tasks["paint"].state == "CLAIMED"
    await run.agent.give_back("paint", "no")
    if is_claimed_at_once:
        await run.agent.claim("paint", agent="a", seconds=60)
    await run.look()
    paint = (await run.board.read()).tasks["paint"]
    assert (paint.state, paint.title) == ("OPEN", "Paint it blue")


async def claim_again_with_the_old_text(run):
    await run.agent.claim("paint", agent="a", seconds=60)
    run.file.write_text(PLAN.replace("red", "blue"))
    await run.look()
    await run.agent.give_back("paint", "no")
    await run.agent.claim("paint", agent="a", seconds=60)


@pytest.mark.slow
async def test_a_task_that_was_stopped_for_its_change_is_opened_after_a_restart(run, monkeypatch):
    async def away(*_):
        raise Unavailable("no node answers")

    await claim_again_with_the_old_text(run)
    with monkeypatch.context() as patch:
        patch.setattr(Board, "reopen", away)
        await run.look()
    assert (await run.board.read()).tasks["paint"].state == "STUCK"
    await run.start()
    assert (await run.board.read()).tasks["paint"].state == "OPEN"
    await run.board.stop("paint", "not today")
    await run.start()
    assert (await run.board.read()).tasks["paint"].state == "STUCK"


async def test_a_task_that_a_person_stops_at_the_same_moment_stays_stopped(run, monkeypatch):
    async def stop_second(board, task, reason):
        monkeypatch.undo()
        await board.stop(task, "not today")
        return await board.stop(task, reason)

    await claim_again_with_the_old_text(run)
    monkeypatch.setattr(Board, "stop", stop_second)
    await run.look()
    assert (await run.board.read()).tasks["paint"].wait.reason == "not today"


async def test_a_dry_run_shows_the_plan_and_makes_nothing(tmp_path):
    repository = Repository(tmp_path / "atlas")
    repository.commit({"PLAN.md": "- [ ] Describe it {#docs after=parser}\n- [ ] Write it {#parser}\n"})
    before = set(tmp_path.rglob("*"))
    assert await preview_plan_changes(repository.path, [repository.path / "PLAN.md"], None, ManualClock()) == [
        "PLAN.md was read as a checklist: 2 tasks, 1 of which can begin first.",
        "  docs: Describe it",
        "      after: parser",
        "  parser: Write it",
        "It would add 2 tasks.",
    ]
    assert set(tmp_path.rglob("*")) == before


@pytest.mark.slow
async def test_a_plan_without_open_items_is_refused_only_at_the_first_start(run):
    run.file.write_text(PLAN.replace("[ ]", "[x]"))
    with pytest.raises(ValueError, match="has no open item"):
        await run.start()
    run.plans.checkout.home.cluster_file.touch()
    await run.start()
    assert not await run.unfinished()


@pytest.mark.slow
async def test_a_run_that_ends_by_itself_does_not_start_without_the_new_items(run):
    run.git("bisect", "start")
    await run.start(can_wait=False)
    run.file.write_text(f"{PLAN}- [ ] Otter\n")
    with pytest.raises(ValueError, match=r"a bisection is in progress\. .* leave out --until-done"):
        await run.start(can_wait=False)


@pytest.mark.slow
async def test_a_run_starts_in_a_quarantine_and_follows_the_plan_afterwards(run):
    end = quarantine(run.solo)
    run.file.write_text(f"{PLAN}- [ ] Otter {{#otter}}\n")
    await run.start()
    assert [need.kind for need in BoardNeedsCollector(BoardViewInputs(PROJECT, await run.board.snapshot(), 0))] == [
        "quarantine"
    ]
    end()
    assert "added otter" in await run.look(RETRY_DELAY_SECONDS)
