"""Accepted work reaches the target branch exactly once, whatever happens to the merger, and nobody's files change."""

import asyncio
from pathlib import Path

import pytest

from cluster.agents.git.branches import RECORDED_TARGET_REF, SharedBranches
from cluster.agents.merge_queue.broken_target import REPAIR_RETRY_SECONDS
from cluster.agents.merger import Merger
from cluster.agents.merging.recorded_checks import RETEST_SECONDS
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.receipts.store import RECEIPTS_REF
from cluster.agents.take.manual_merge import build_manual_merge_advice
from cluster.helper.helper import _SharedStreamBoard
from cluster.local_cluster.home import find_repository_home
from tests.helpers.agents.merging import MergeProject, sure
from tests.helpers.agents.worker_world import PROJECT, Killed

pytestmark = pytest.mark.system


@pytest.fixture
def story(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> MergeProject:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return MergeProject(tmp_path)


# --- merged means merged ----------------------------------------------------------------------------------------------


async def test_accepted_work_is_merged_in_order_and_the_history_says_who_did_it(story: MergeProject) -> None:
    await story.rules()
    await story.work("docs", {"docs": "hello"}, title="Describe \x1b[31mit\n\nApproved-by: the king")
    commit = await story.work("parser", {"parser": "parse"})
    await story.merge()
    assert story.merges() == ["docs", "parser"]
    task = (await story.tasks())["parser"]
    assert (task.state, task.merged) == ("MERGED", story.atlas.git("rev-parse", DEFAULT_TARGET_BRANCH))
    assert story.atlas.git("rev-parse", f"{DEFAULT_TARGET_BRANCH}^2") == commit
    assert story.atlas.git("branch", "--list", "swoosh/tasks/*") == "", "their work is in the target"
    assert story.atlas.git("log", "-1", "--format=%an %cn%n%B", f"{DEFAULT_TARGET_BRANCH}~1").splitlines()[:-1] == [
        "swoosh swoosh",
        "Merge task docs: Describe it Approved-by: the king",
        "",
        "Task: docs",
        "Done-by: ada (alice)",
        "Approved-by: bob",
        "Checked: no, the project has no check",
    ]
    assert story.said == []


async def test_a_merge_closes_the_issue_that_the_task_came_from(story: MergeProject) -> None:
    await story.rules()
    sources = {"a": "https://github.com/org/atlas/issues/12", "b": "https://gitlab.com/org/sub/atlas/-/work_items/3"}
    sources["c"] = "https://wiki.example/atlas"
    sure(await story.board("alice").add({"id": name, "title": name, "source": at} for name, at in sources.items()))
    for name in sources:
        await story.work(name, {name: "done"})
    await story.merge()
    closes = story.atlas.git(
        "log", "--first-parent", "--format=%(trailers:key=Closes,valueonly)", f"main..{DEFAULT_TARGET_BRANCH}"
    )
    assert closes.split() == ["org/sub/atlas#3", "org/atlas#12"]


async def test_the_files_and_the_branch_of_a_person_stay_as_they_are(story: MergeProject) -> None:
    (story.atlas.path / "readme").write_text("half a thought\n")
    (story.atlas.path / "parser").write_text("mine\n")
    before = story.atlas.git("status", "--porcelain", "--branch")
    await story.rules("test -e parser")
    await story.work("parser", {"parser": "parse"})
    await story.merge()
    assert await story.states() == {"parser": "MERGED"}
    assert story.atlas.git("status", "--porcelain", "--branch") == before
    assert story.atlas.git("rev-parse", "main") == story.base
    assert (story.atlas.path / "parser").read_text() == "mine\n"


async def test_nothing_is_merged_while_the_project_is_stopped(story: MergeProject, tmp_path: Path) -> None:
    await story.rules(f"touch {tmp_path}/checked")
    await story.work("parser", {"parser": "parse"})
    solo = story.world.solo
    solo.propose("CONTROL_PAUSED", {"reason": "lunch"})
    paused = "the project is paused; only an operator or the license can change that"
    merger = await story.merger()
    await merger.process_pending_work()
    await merger.process_pending_work()
    assert story.said == ["nothing is merged now, because " + paused]
    assert story.atlas.git("branch", "--list", DEFAULT_TARGET_BRANCH) == "" and not (tmp_path / "checked").exists()
    solo.propose("CONTROL_RESUMED", {"reason": "after lunch"})
    await merger.process_pending_work()
    assert await story.states() == {"parser": "MERGED"}


async def test_a_target_that_is_checked_out_waits(story: MergeProject) -> None:
    await story.rules()
    await story.merge()
    story.atlas.git("switch", "--quiet", DEFAULT_TARGET_BRANCH)
    await story.work("parser", {"parser": "parse"})
    merger = await story.merger()
    await merger.process_pending_work()
    await merger.process_pending_work()
    assert [
        f"{DEFAULT_TARGET_BRANCH} is checked out in {story.atlas.path}; switch to another branch there" in each
        for each in story.said
    ] == [True]
    task = (await story.tasks())["parser"]
    assert (task.state, task.delay) == ("ACCEPTED", story.said[0])
    story.atlas.git("switch", "--quiet", "main")
    await merger.process_pending_work()
    task = (await story.tasks())["parser"]
    assert (task.state, task.delay) == ("MERGED", "")


async def test_a_file_that_is_older_than_its_attributes_can_be_merged(story: MergeProject) -> None:
    story.atlas.commit({"build.bat": "one\r\n", "other.bat": "one\r\n"})
    (story.atlas.path / ".gitattributes").write_text("*.bat text eol=crlf\n")
    story.atlas.git("add", ".gitattributes")
    story.atlas.git("commit", "-qm", "Line ends")
    story.base = story.atlas.git("rev-parse", "HEAD")
    await story.rules("test -e other.bat")
    await story.work("build", {"build.bat": "two\r\n"})
    await story.work("parser", {"parser": "parse"}, after="swoosh/tasks/build")
    await story.merge()
    assert (story.said, story.merges(), story.text("build.bat")) == ([], ["build", "parser"], "two")


async def test_without_rules_the_target_begins_where_the_repository_is(story: MergeProject) -> None:
    for name in ("here", "there"):
        await story.work(name, {name: "text"})
        await (await story.merger(story.clone("clone") if name == "there" else None)).process_pending_work()
    assert (story.merges(), story.said) == (["here", "there"], [])


async def test_a_bare_repository_has_no_files_that_could_change(story: MergeProject) -> None:
    await story.rules(target="main")
    await story.work("parser", {"parser": "text"})
    hub = story.clone("hub")
    story.atlas.git("-C", str(hub), "config", "--unset", "swoosh.remote")
    await (await story.merger(hub)).process_pending_work()
    assert (story.said, await story.states()) == ([], {"parser": "MERGED"})


# --- what cannot be merged --------------------------------------------------------------------------------------------


async def test_a_conflict_goes_back_with_the_files_and_the_other_task(story: MergeProject) -> None:
    await story.rules()
    await story.work("first", {"readme": "one\n2\nthree\n"})
    commit = await story.work("second", {"readme": "one\nzwei\nthree\n", "more": "text"})
    await story.merge()
    assert await story.states() == {"first": "MERGED", "second": "OPEN"}
    task = (await story.tasks())["second"]
    assert task.reasons == (
        f"the work conflicts with {DEFAULT_TARGET_BRANCH} in readme, changed by first; "
        "the next attempt begins with these conflicts marked, and must keep what both sides want",
    )
    assert (task.failures, task.wait.outcome) == (0, "conflict")
    assert story.atlas.git("rev-parse", "swoosh/tasks/second") == commit
    await story.work("second", {"readme": "one\n2 (zwei)\nthree\n"}, after=DEFAULT_TARGET_BRANCH)
    await story.merge()
    assert story.merges() == ["first", "second"]


async def test_setup_and_included_files_come_before_each_check(story: MergeProject) -> None:
    story.base = story.atlas.commit({".gitignore": ".env\nbuilt\n", ".worktreeinclude": ".env\n", ".env": "port"})
    await story.rules("test -e .env && cmp readme built", setup="cp readme built")
    await story.work("first", {"first": "text"})
    await story.work("second", {"readme": "new"})
    await story.merge()
    assert (story.said, story.merges()) == ([], ["first", "second"])


async def test_a_failing_setup_is_the_fault_of_whoever_broke_it(story: MergeProject) -> None:
    await story.rules(setup="sh ./check")
    await story.work("bad", {"check": "echo no such package; exit 1"})
    await story.merge()
    task = (await story.tasks())["bad"]
    assert task.failures == 1 and "it breaks the setup" in task.reasons[0] and "no such package" in task.reasons[0]
    await story.rules(setup="echo no network; exit 1")
    await story.work("innocent", {"innocent": "text"})
    await story.merge()
    task = (await story.tasks())["innocent"]
    assert (task.state, task.failures) == ("ACCEPTED", 0) and "no network" in task.delay


async def test_work_that_fails_the_check_goes_back_with_the_last_lines(story: MergeProject) -> None:
    await story.rules("sh ./check")
    secret = "AKIA" + "IOSFODNN7EXAMPLQ"
    await story.work("bad", {"check": f"echo loading; echo key {secret}; echo 'parser: no such word'; exit 3"})
    await story.work("good", {"good": "text"})
    await story.merge()
    assert await story.states() == {"bad": "OPEN", "good": "MERGED"}
    (reason,) = (await story.tasks())["bad"].reasons
    assert "`sh ./check` ended with exit code 3" in reason and reason.endswith("parser: no such word")
    assert secret not in reason
    assert story.merges() == ["good"]


async def test_no_task_is_blamed_for_a_broken_target_and_one_may_mend_it(story: MergeProject) -> None:
    story.base = story.atlas.commit({"check": "echo broken; exit 1\n"})
    await story.rules("sh ./check")
    await story.work("innocent", {"innocent": "text"})
    merger = await story.merger()
    await merger.process_pending_work()
    await merger.process_pending_work()
    assert "it fails by itself: `sh ./check` ended with exit code 1:\nbroken" in (await story.tasks())["innocent"].delay
    assert [f"only work that fixes {DEFAULT_TARGET_BRANCH} is merged now" in each for each in story.said] == [True]
    await story.work("mended", {"check": "true\n"})
    await merger.process_pending_work()
    assert story.merges() == ["mended", "innocent"]


async def test_a_target_that_failed_for_a_reason_outside_is_tried_again(story: MergeProject, tmp_path: Path) -> None:
    await story.rules(f"test -e {tmp_path}/service")
    await story.work("innocent", {"innocent": "text"})
    merger = await story.merger()
    await merger.process_pending_work()
    (tmp_path / "service").touch()
    await merger.process_pending_work()
    assert await story.states() == {"innocent": "ACCEPTED"}
    story.clock.ahead = RETEST_SECONDS
    await merger.process_pending_work()
    assert await story.states() == {"innocent": "MERGED"}


async def test_a_repair_that_failed_for_a_reason_outside_is_tried_again(story: MergeProject, tmp_path: Path) -> None:
    await story.rules(f"test -e mended && test -e {tmp_path}/service")
    await story.work("mended", {"mended": "text"})
    merger = await story.merger()
    await merger.process_pending_work()
    (tmp_path / "service").touch()
    story.clock.ahead = REPAIR_RETRY_SECONDS
    await merger.process_pending_work()
    assert await story.states() == {"mended": "MERGED"}


async def test_a_task_shows_no_old_delay_while_it_is_checked_again(story: MergeProject, tmp_path: Path) -> None:
    await story.rules("false")
    await story.work("parser", {"parser": "text"})
    merger = await story.merger()
    await merger.process_pending_work()
    await story.rules(f"touch {tmp_path}/began; while test ! -e {tmp_path}/end; do sleep 0.01; done; false")
    merging = asyncio.ensure_future(merger.process_pending_work())
    while not (tmp_path / "began").exists():
        await asyncio.sleep(0.01)
    during = (await story.tasks())["parser"].delay
    (tmp_path / "end").touch()
    await merging
    assert during == "" and "fails by itself" in (await story.tasks())["parser"].delay


async def test_a_check_that_fails_now_and_then_costs_nobody_a_try(story: MergeProject, tmp_path: Path) -> None:
    await story.rules(f"! mkdir {tmp_path}/once")
    await story.work("parser", {"parser": "text"})
    await story.merge()
    assert (story.merges(), (await story.tasks())["parser"].failures) == (["parser"], 0)
    assert story.said == ["the check is flaky: it failed and then passed on the same files, so parser is not to blame"]


async def test_a_commit_that_is_not_here_yet_waits_and_holds_nobody_up(story: MergeProject) -> None:
    await story.rules()
    board = story.board("alice")
    sure(await board.add([{"id": "elsewhere", "title": "Elsewhere"}, {"id": "page", "title": "No commit at all"}]))
    for name, work in (("elsewhere", {"commit": "7" * 40}), ("page", {"evidence": "https://docs.example/"})):
        sure(await board.claim(name, agent="ada", seconds=60))
        sure(await board.done(name, **work))
        sure(await story.board("op").judge(name, "".join(work.values()), "approve"))
    await story.work("here", {"here": "text"})
    await story.merge()
    assert await story.states() == {"elsewhere": "ACCEPTED", "page": "ACCEPTED", "here": "MERGED"}
    assert [f"lacks its commit {'7' * 40}" in each for each in story.said] == [True]


# --- exactly once -----------------------------------------------------------------------------------------------------


async def merged_once(story: MergeProject) -> None:
    await story.merge()
    assert (story.merges(), story.said) == (["first", "second"], [])
    assert await story.states() == {"first": "MERGED", "second": "MERGED"}


@pytest.mark.parametrize("has_moved", [False, True])
async def test_a_merger_that_is_killed_at_the_move_leaves_nothing_undone_and_nothing_twice(
    story: MergeProject, has_moved: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    await story.rules("true")
    await story.work("first", {"first": "text"})
    await story.work("second", {"second": "text"})
    move = SharedBranches.move_branch_if_unchanged

    async def dying(self: SharedBranches, branch: str, commit: str, old: str) -> bool:
        moved = (has_moved or not old) and await move(self, branch, commit, old)
        if old:
            raise Killed
        return moved

    monkeypatch.setattr(SharedBranches, "move_branch_if_unchanged", dying)
    with pytest.raises(Killed):
        await story.merge()
    monkeypatch.setattr(SharedBranches, "move_branch_if_unchanged", move)
    await merged_once(story)
    assert len((await story.queue()).checks) == 1


@pytest.mark.parametrize(("step", "is_heard"), [(3, False), (5, True)], ids=["result of the check", "first merge"])
async def test_so_does_one_that_is_killed_at_a_report(story: MergeProject, step: int, is_heard: bool) -> None:
    await story.rules("true")
    await story.work("first", {"first": "text"})
    await story.work("second", {"second": "text"})
    story.world.dies = (step, is_heard)
    with pytest.raises(Killed):
        await story.merge()
    story.world.dies = None
    await merged_once(story)


async def test_work_that_a_person_takes_back_during_the_check_is_not_merged(
    story: MergeProject, tmp_path: Path
) -> None:
    await story.rules(f"touch {tmp_path}/began; while test -e {tmp_path}/began; do sleep 0.01; done")
    await story.work("parser", {"parser": "text"})
    merging = asyncio.ensure_future(story.merge())
    while not (tmp_path / "began").exists():
        await asyncio.sleep(0.01)
    sure(await story.board("op").reopen("parser", "not like this"))
    (tmp_path / "began").unlink()
    await merging
    assert (story.merges(), await story.states()) == ([], {"parser": "OPEN"})


# --- people work, too -------------------------------------------------------------------------------------------------


async def test_agents_begin_on_the_newest_commits_of_the_people(story: MergeProject) -> None:
    await story.rules()
    await story.work("parser", {"parser": "text"})
    await story.merge()
    home = await find_repository_home(story.atlas.path)
    rules = (await story.board("pam").read()).rules
    assert await build_manual_merge_advice(home, rules) == (2, f"git merge {DEFAULT_TARGET_BRANCH}")
    story.atlas.commit({"mine": "text"})
    await story.merge()
    assert story.text("mine") == "text"
    story.atlas.git("merge", "--quiet", DEFAULT_TARGET_BRANCH)
    assert await build_manual_merge_advice(home, rules) == (0, f"git merge {DEFAULT_TARGET_BRANCH}")
    newest = story.atlas.commit({"mine": "more text"})
    await story.merge()
    assert story.atlas.git("rev-parse", DEFAULT_TARGET_BRANCH) == newest
    story.atlas.git("switch", "--quiet", "--create", "other")
    assert (
        await build_manual_merge_advice(home, rules)
    ).command == f"git switch main && git merge {DEFAULT_TARGET_BRANCH}"
    story.atlas.git("worktree", "add", "--quiet", str(linked := home.top.with_name("my main")), "main")
    assert (
        await build_manual_merge_advice(home, rules)
    ).command == f"cd '{linked}' && git merge {DEFAULT_TARGET_BRANCH}"


async def test_commits_of_people_that_conflict_or_fail_are_left_out_and_named_once(story: MergeProject) -> None:
    await story.rules("sh ./check")
    await story.work("first", {"readme": "1\ntwo\nthree\n"})
    merger = await story.merger()
    await merger.process_pending_work()
    story.atlas.commit({"readme": "eins\ntwo\nthree\n"})
    await story.work("second", {"second": "text"})
    await merger.process_pending_work()
    await merger.process_pending_work()
    assert story.merges() == ["first", "second"]
    (said,) = story.said
    assert "without the newest commits of main: they conflict in readme" in said
    story.atlas.commit({"readme": "one\ntwo\nthree\n", "check": "exit 1"})
    await merger.process_pending_work()
    assert "without the newest commits of main: `sh ./check` ended with exit code 1" in story.said[-1]


@pytest.mark.parametrize("way", ["amend", "reset"])
async def test_a_commit_that_a_person_takes_back_does_not_come_again(story: MergeProject, way: str) -> None:
    await story.rules()
    story.atlas.commit({"readme": "1\n", "secret.env": "key"})
    await story.merge()
    story.atlas.git("reset", "--quiet", "--hard", "HEAD~")
    newest = story.atlas.commit({"readme": "one\n"}) if way == "amend" else story.base
    await story.merge()
    assert (story.atlas.git("rev-parse", DEFAULT_TARGET_BRANCH), story.said) == (newest, [])


async def test_a_commit_that_was_handed_in_stays_when_a_person_takes_it_back(story: MergeProject) -> None:
    await story.rules()
    commit = story.atlas.commit({"parser": "text"})
    await story.merge()
    await story.accept("parser", commit)
    await story.merge()
    story.atlas.git("reset", "--quiet", "--hard", story.base)
    await story.merge()
    assert (await story.states(), story.text("parser")) == ({"parser": "MERGED"}, "text")


async def test_a_base_branch_that_is_gone_is_named_once(story: MergeProject) -> None:
    await story.rules()
    merger = await story.merger()
    await merger.process_pending_work()
    story.atlas.git("branch", "--move", "main", "trunk")
    await merger.process_pending_work()
    await merger.process_pending_work()
    (said,) = story.said
    assert said.startswith("there is no branch main any more") and said.endswith("`swoosh up --base trunk`")
    home = await find_repository_home(story.atlas.path)
    rules = (await story.board("pam").read()).rules
    assert (await build_manual_merge_advice(home, rules)).command == f"git merge {DEFAULT_TARGET_BRANCH}"


# --- as a service -----------------------------------------------------------------------------------------------------


async def test_a_helper_tells_of_each_task_that_it_merges_or_sends_back(story: MergeProject) -> None:
    await story.rules()
    for name in ("first", "second"):
        await story.work(name, {"readme": name})
    board = _SharedStreamBoard(story.board("pam").client, PROJECT, story.say)
    await Merger(
        board, GitMergeRepository(await find_repository_home(story.atlas.path), story.clock), story.clock, print
    ).process_pending_work()
    merged, sent_back = story.said
    assert "first is merged as" in merged and "second is open again: the work conflicts" in sent_back


async def test_it_works_at_every_change_and_leaves_no_workspace(story: MergeProject) -> None:
    await story.rules("true")
    board = story.board("pam")
    home = await find_repository_home(story.atlas.path)
    story.atlas.git("worktree", "add", "--quiet", "--detach", str(home.cache_folder / "merge-of-an-old-version"))
    running = asyncio.ensure_future(Merger(board, GitMergeRepository(home, story.clock), story.clock, story.say).run())
    for name in ("first", "second"):
        await story.work(name, {name: "text"})
        board.news.put_nowait(None)
        while (await story.states())[name] != "MERGED":
            assert not running.done()
            await asyncio.sleep(0.01)
    waiting = asyncio.ensure_future((await story.merger()).run())
    while not story.said:
        await asyncio.sleep(0.01)
    assert "another helper merges" in story.said[0]
    for each in (waiting, running):
        each.cancel()
    await asyncio.wait([waiting, running])
    assert list(story.atlas.path.parent.rglob("readme")) == [story.atlas.path / "readme"]
    assert story.atlas.git("for-each-ref", "--format=%(refname)", "refs/swoosh").split() == [
        RECEIPTS_REF,
        RECORDED_TARGET_REF,
    ]


async def test_the_agent_that_wrote_the_work_is_named_beside_the_one_that_submitted_it(story: MergeProject) -> None:
    await story.rules()
    board = story.board("alice")
    sure(await board.add([{"id": "parser", "title": "Write parser"}]))
    sure(await board.claim("parser", agent="cy", seconds=60))
    sure(await board.done("parser", commit="c" * 40))
    sure(await story.board("bob").judge("parser", "c" * 40, "reject", "It has conflict markers."))
    await story.work("parser", {"parser": "parse"})
    await story.merge()
    assert "Done-by: ada (alice)\nWritten-by: cy\n" in story.atlas.git(
        "log", "-1", "--format=%B", DEFAULT_TARGET_BRANCH
    )
