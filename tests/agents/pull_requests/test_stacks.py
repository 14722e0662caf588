"""Tasks begin on the open pull requests of those that they depend on. Git is real."""

import pytest

from cluster.agents.interfaces import UnusableDependencies
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.revert.reverter import TaskReverter
from cluster.agents.take.outstanding import read_work_missing_from_user_branch
from cluster.agents.workspace.repository import GitRepository
from swoosh.status.problem_codes import ProblemCode
from tests.helpers.agents.forge_team import LINES, plan, read, subjects, team
from tests.helpers.agents.merging import sure
from tests.helpers.agents.worker_world import PROJECT

__all__ = ["team"]


async def claims(team):
    return {name: task.claims for name, task in (await team.tasks()).items()}


async def waiting_warnings(team):
    return [each for each in (await team.queue()).warnings or () if each.code == ProblemCode.DEPENDENCY_UNMERGED]


@pytest.mark.system
async def test_a_task_begins_on_an_open_request_and_its_own_is_a_draft_until_that_is_merged(team):
    await plan(team, docs=["parser"])
    assert (await team.board().read()).ready == ["parser"]
    parser = await team.deliver({"parser": LINES})
    assert (await team.board().read()).ready == ["docs"]
    attempt = await team.attempt("docs")
    assert read(attempt, "parser") == LINES
    commit = await team.hand_in(attempt, {"docs": "text\n"})
    assert (await GitRepository(team.workspaces).read_submission_diff(commit, "", attempt.board.rules)).files == (
        "docs",
    )
    await team.help()
    docs = team.forge.pulls()[-1]
    assert (docs.base, docs.is_draft, subjects(team, docs)) == ("main", True, ["Write the parser", "Write docs"])
    assert f"`parser`: {(await team.task()).pull_request.url}" in docs.text
    assert await team.verified(f"main..{docs.branch}") == ["parser", "docs"]

    await team.merge_at_forge(parser)
    assert (docs.is_draft, subjects(team, docs), "`parser`" in docs.text) == (False, ["Write docs"], False)
    assert (await claims(team), team.forge.comments(docs.number)) == ({"parser": 1, "docs": 1}, [])


@pytest.mark.extended
async def test_requests_follow_rework_and_each_merge_style_without_an_agent(team):
    await plan(team, lexer=[], both=["parser", "lexer"], last=["both"])
    start = team.push("main", {"CHANGELOG.md": "# Changes\n"})
    log = "CHANGELOG.md"
    parser = await team.deliver({"parser": LINES, log: "# Changes\n- parser\n"})
    lexer = await team.deliver({"lexer": "text\n", log: "# Changes\n- lexer\n"}, "lexer")
    changed = LINES.replace("line 9", "by both")
    both = await team.deliver({"parser": changed, log: "# Changes\n- parser\n- lexer\n- both\n"}, "both")
    last = await team.deliver({"last": "text\n"}, "last")
    await team.send_back(parser)
    await team.deliver({"parser": LINES.replace("line 1", "reworked")})
    wanted = changed.replace("line 1", "reworked").strip()
    assert team.atlas.git("show", f"{last.branch}:parser") == wanted
    assert await team.verified(f"main..{last.branch}") == ["parser", "lexer", "both", "last"]

    for request, style in ((parser, "squash"), (lexer, "rebase"), (both, "merge"), (last, "squash")):
        assert (request.is_draft, len(subjects(team, request))) == (False, 1)
        await team.merge_at_forge(request, style, delete_branch=True)
    assert await claims(team) == {"parser": 2, "lexer": 1, "both": 1, "last": 1}
    assert [(x.state, bool(x.pull_request.altered)) for x in (await team.tasks()).values()] == [("MERGED", False)] * 4
    assert team.atlas.git("show", "main:parser") == wanted
    assert team.atlas.git("show", f"main:{log}") == "# Changes\n- parser\n- lexer\n- both"
    assert sorted(await team.verified(f"{start}..main")) == ["both", "last", "lexer", "parser"]


@pytest.mark.extended
async def test_a_conflict_with_a_reworked_dependency_goes_to_an_agent_who_sees_only_that(team):
    await plan(team, docs=["parser"])
    parser = await team.deliver({"parser": LINES, "old": "text\n"})
    docs = await team.deliver({"parser": LINES.replace("line 5", "by docs")}, "docs")
    await team.send_back(parser)
    attempt = await team.attempt()
    (attempt.workspace.folder / "old").unlink()
    await team.hand_in(attempt, {"parser": LINES.replace("line 5", "reworked").replace("line 1", "also")})
    await team.help()
    task = await team.task("docs")
    assert (task.state, task.failures, "newest work on parser" in task.reasons[-1]) == ("OPEN", 0, True)
    attempt = await team.attempt("docs")
    assert (read(attempt, "parser").count("<<<<<<<"), (attempt.workspace.folder / "old").exists()) == (1, False)
    await team.hand_in(attempt, {"parser": LINES.replace("line 5", "reworked, by docs").replace("line 1", "also")})
    await team.help()
    assert (subjects(team, docs), "old" in team.files(docs.branch)) == (["Write the parser", "Write docs"], False)


@pytest.mark.extended
async def test_commits_of_people_outlast_rework_and_the_squash_of_a_dependency(team):
    await plan(team, docs=["parser"])
    parser = await team.deliver({"parser": LINES})
    docs = await team.deliver({"docs": "text\n"}, "docs")
    theirs = team.push(docs.branch, {"first": "by Grace\n"})
    await team.send_back(docs)
    await team.deliver({"docs": "reworked\n"}, "docs")
    assert team.atlas.git("rev-parse", f"{docs.branch}^") == theirs
    team.push(docs.branch, {"second": "by Grace\n"})
    team.push(parser.branch, {"parser": "by Grace\n"})
    await team.merge_at_forge(parser)
    assert team.log(f"main..{docs.branch}", "%an") == ["Pat", "Ada", "Pat", "Ada"]
    assert team.atlas.git("diff", "--name-only", "main", docs.branch).split() == ["docs", "first", "second"]
    await team.send_back(docs)
    attempt = await team.attempt("docs")
    assert [read(attempt, each) for each in ("parser", "second", "docs")] == ["by Grace\n", "by Grace\n", "reworked\n"]


@pytest.mark.extended
@pytest.mark.parametrize("how", ["closed", "deleted"])
async def test_a_closed_request_in_a_chain_costs_the_later_ones_no_work(team, how):
    await plan(team, middle=["parser"], needs=["middle"], apart=["middle"])
    await team.deliver({"parser": "text\n"})
    middle = await team.deliver({"middle": LINES}, "middle")
    needs = await team.deliver({"middle": LINES + "more\n"}, "needs")
    apart = await team.deliver({"apart": "text\n"}, "apart")
    before = needs.head
    if how == "closed":
        team.forge.close("grace", middle.number)
    else:
        team.forge.delete_branch(middle.branch)
    await team.help()
    assert await team.states() == {"parser": "ACCEPTED", "middle": "STUCK", "needs": "ACCEPTED", "apart": "ACCEPTED"}
    assert (subjects(team, apart), apart.is_draft) == (["Write the parser", "Write apart"], True)
    (warning,) = await waiting_warnings(team)
    assert (warning.task, "needs the work on middle" in warning.text) == ("needs", True)
    assert (team.forge.tip(needs.branch), needs.is_draft) == (before, True)

    sure(await team.board().reopen("middle", "We want it after all"))
    await team.deliver({}, "middle")
    assert subjects(team, apart) == ["Write the parser", "Write middle", "Write apart"]
    assert (await claims(team), await waiting_warnings(team)) == (
        {"parser": 1, "middle": 2, "needs": 1, "apart": 1},
        [],
    )


@pytest.mark.extended
async def test_a_dropped_dependency_leaves_the_request_of_a_later_task(team):
    await plan(team, apart=["parser"], needs=["parser"])
    await team.deliver({"parser": LINES})
    apart = await team.deliver({"apart": "text\n"}, "apart")
    await team.deliver({"parser": LINES + "more\n"}, "needs")
    sure(await team.board().drop("parser", "Not wanted"))
    await team.help()
    assert (subjects(team, apart), apart.is_draft) == (["Write apart"], False)
    assert ((await team.task("needs")).state, (await team.task("needs")).failures) == ("OPEN", 0)


@pytest.mark.extended
@pytest.mark.parametrize("style", ["squash", "rebase", "merge"])
async def test_the_merge_of_the_last_request_finishes_a_chain_whose_tasks_change_the_same_line(team, style):
    await plan(team, middle=["parser"], last=["middle"])
    requests = [await team.deliver({"parser": f"by {name}\n"}, name) for name in ("parser", "middle", "last")]
    merged = await team.merge_at_forge(requests[-1], style)
    await team.help()
    assert [(x.state, x.merged, x.claims) for x in (await team.tasks()).values()] == [("MERGED", merged, 1)] * 3
    assert [(each.is_open, team.forge.tip(each.branch)) for each in requests] == [(False, None)] * 3


@pytest.mark.extended
@pytest.mark.parametrize(("name", "other"), [("parser", "docs"), ("docs", "parser")])
async def test_of_two_tasks_that_one_request_has_brought_each_is_reverted_alone(team, name, other):
    await plan(team, docs=["parser"])
    await team.deliver({"parser": "text\n"})
    await team.merge_at_forge(await team.deliver({"docs": "text\n"}, "docs"), "merge")
    board = team.board("op")
    repository = GitMergeRepository(team.home, team.clock)
    assert sorted((await read_work_missing_from_user_branch(team.home, *await board.read_with_queue())).tasks) == [
        "docs",
        "parser",
    ]

    async def one_by_one(drafts):  # this board takes no batches
        return [await board.client.propose(each.transition, project=PROJECT, inputs=each.inputs) for each in drafts]

    board.client.batch = one_by_one
    await TaskReverter(board, board.client.principal, repository, team.workspaces).revert_merged_task(name, "", print)
    assert {name, other} & set(team.files((await team.task(f"revert-{name}")).commit)) == {other}


@pytest.mark.extended
async def test_a_task_whose_dependencies_conflict_waits_for_a_merge(team):
    await plan(team, lexer=[], both=["parser", "lexer"])
    await team.deliver({"readme": "parser\n"})
    await team.deliver({"readme": "lexer\n"}, "lexer")
    with pytest.raises(UnusableDependencies, match=r"work on lexer conflicts .* in readme"):
        await team.attempt("both")


@pytest.mark.extended
async def test_a_file_that_a_task_deletes_does_not_return_with_the_squash_of_its_dependency(team):
    """Merging the base into a stacked branch does that silently: https://github.com/spiceai/spiceai/pull/12951"""
    await plan(team, tidy=["parser"])
    parser = await team.deliver({"parser": LINES, "old": "text\n"})
    attempt = await team.attempt("tidy")
    (attempt.workspace.folder / "old").unlink()
    await team.hand_in(attempt, {})
    await team.help()
    await team.merge_at_forge(parser)
    await team.merge_at_forge(team.forge.pulls()[-1])
    assert ((await team.task("tidy")).state, "old" in team.files("main")) == ("MERGED", False)
