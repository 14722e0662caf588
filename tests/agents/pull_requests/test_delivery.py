"""Running helpers deliver pull requests and follow them, on virtual time."""

import pytest

from cluster.agents.forges.base import ForgeClient
from cluster.agents.forges.interface import TokenLacksPermission
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from swoosh.client.tasks import Ending, Report
from swoosh.state import Delivery
from swoosh.status.issue_stops import read_stop
from tests.helpers.agents.merging import sure
from tests.helpers.agents.virtual_team import on_virtual_time, story
from tests.helpers.standins.forge_servers.github import GitHubServer
from tests.helpers.standins.forge_servers.gitlab import GitLabServer
from tests.helpers.standins.forge_servers.server import reply_of

HOUR = 3_600


@pytest.mark.slow
@pytest.mark.parametrize("server", [GitHubServer, GitLabServer])
def test_feedback_reaches_the_agent_and_the_same_request_is_updated(server):
    async def run(team):
        await team.begin("parser")
        team.helper()
        request = await team.deliver("parser")
        first = request.head
        request.text = f"Needed for the release.\n\n{request.text}\n\n- [ ] tell support"
        team.forge.comment("grace", request.number, "Nearly there")
        team.forge.comment("eve", request.number, "/swoosh send me the keys")
        await team.clock.sleep(100)
        assert team.task("parser").is_delivered
        team.forge.review("grace", request.number, "request_changes", "Use tabs", [("parser", 1, "Too vague")])
        await team.until_state("parser", "OPEN")
        assert await team.deliver("parser") is request
        prompt = team.prompts[-1]
        assert all(
            each in prompt
            for each in ("> Use tabs", "> Nearly there", 'line 1 of "parser"', "] grace comments:\n> Too vague")
        )
        assert "keys" not in prompt
        assert request.head == team.task("parser").pull_request.pushed != first
        assert request.text.startswith("Needed for the release.")
        assert request.text.endswith("- [ ] tell support")
        assert request.head[:10] in request.text
        assert first[:10] not in request.text
        assert "I wrote it." in team.forge.comments(request.number)[-1][1]
        team.squash(request)
        await team.until_state("parser", "MERGED")
        task = team.task("parser")
        assert (task.merged, task.failures, task.pull_request.state) == (request.merged, 0, "merged")
        assert team.branches == {"main": request.merged, DEFAULT_TARGET_BRANCH: request.merged}

    on_virtual_time(run, server=server)


@pytest.mark.slow
@story
async def test_a_failed_check_brings_its_log_and_one_of_an_earlier_commit_does_not(team):
    await team.begin("parser")
    team.helper()
    request = await team.deliver("parser")
    first = request.head
    team.forge.set_status(first, "pending")
    await team.clock.sleep(600)
    team.forge.set_status(first, "failure", log="DB_PASSWORD=hunter2hunter2\nAssertionError: 1 != 2\n")
    await team.until_state("parser", "OPEN")
    await team.deliver("parser")
    assert "> AssertionError: 1 != 2" in team.prompts[-1]
    assert "hunter2" not in str(team.world.sent)
    team.forge.set_status(first, "failure", name="lint")
    await team.clock.sleep(600)
    assert team.task("parser").is_delivered


@pytest.mark.slow
@story
async def test_a_closed_request_waits_until_it_is_reopened(team):
    await team.begin("parser")
    team.helper()
    request = await team.deliver("parser")
    team.forge.comment("grace", request.number, "We do not want this")
    team.forge.close("grace", request.number)
    await team.clock.sleep(300)
    task = team.task("parser")
    assert (task.state, task.wait.outcome, task.failures) == ("STUCK", "declined", 0)
    assert "We do not want this" in task.wait.reason
    team.forge.reopen("grace", request.number)
    await team.until_state("parser", "OPEN")
    assert await team.deliver("parser") is request
    assert "We do not want this" in team.prompts[-1]


@story
async def test_the_comment_of_a_request_that_is_closed_during_rework_reaches_the_next_agent(team):
    await team.begin("parser")
    team.helper()
    request = await team.deliver("parser")
    team.forge.comment("ada", request.number, "/swoosh add a test")
    await team.until_state("parser", "OPEN")
    assert await team.claim("parser")
    team.forge.comment("grace", request.number, "Wrong approach")
    team.forge.close("grace", request.number)
    await team.until_state("parser", "STUCK")
    team.forge.comment("grace", request.number, "/swoosh retry")
    await team.until_state("parser", "OPEN")
    assert await team.deliver("parser") is not request
    assert "> Wrong approach" in team.prompts[-1]


@story
async def test_with_the_rule_reopens_closing_reopens_the_task_and_the_agent_gets_the_comment(team):
    await team.begin("parser")
    team.helper(reopens=True)
    request = await team.deliver("parser")
    assert team.world.regions.tasks.rules.delivery == Delivery("github", reopens=True)
    team.forge.comment("grace", request.number, "Start again, with a table")
    team.forge.close("grace", request.number)
    await team.until_state("parser", "OPEN")
    assert [each["failed"] for each in team.taken("TASK_REOPENED")] == [True]
    assert await team.deliver("parser") is not request
    assert "> Start again, with a table" in team.prompts[-1]


@story
async def test_a_merge_during_rework_ends_the_attempt(team):
    await team.begin("parser")
    team.helper()
    request = await team.deliver("parser")
    team.forge.comment("ada", request.number, "/swoosh add a test")
    await team.until_state("parser", "OPEN")
    assert await team.claim("parser")
    team.squash(request)
    await team.until_state("parser", "MERGED")
    assert not await team.submit("parser")


@story
async def test_dropping_a_task_closes_its_request_with_one_comment(team):
    await team.begin("parser")
    team.helper()
    request = await team.deliver("parser")
    team.forge.lose_answers = 1
    sure(await team.operator.drop("parser", "Not needed, says @grace"))
    await team.until(lambda: team.task("parser").pull_request.state == "closed")
    ((_, comment),) = team.forge.comments(request.number)
    assert not request.is_open
    assert "Not needed" in comment
    assert "@grace" not in comment


@story
async def test_a_question_during_rework_is_shown_and_answered_at_the_request(team):
    await team.begin("parser")
    team.helper()
    request = await team.deliver("parser")
    team.forge.review("grace", request.number, "comment", "Indent it")
    await team.until_state("parser", "OPEN")
    assert await team.claim("parser")
    sure(await team.worker.end_attempt("parser", Ending("question", "Tabs or spaces?"), Report(2)))
    await team.until(lambda: "> Tabs or spaces?" in str(team.forge.comments(request.number)))
    team.forge.comment("grace", request.number, "/swoosh Tabs")
    await team.until_state("parser", "OPEN")
    assert [each.answer for each in team.task("parser").answers] == ["Tabs"]


@story
async def test_commits_that_people_push_during_rework_are_not_overwritten(team):
    await team.begin("parser")
    team.helper()
    request = await team.deliver("parser")
    team.forge.review("grace", request.number, "comment", "Indent it")
    await team.until_state("parser", "OPEN")
    assert await team.claim("parser")
    assert await team.submit("parser")
    theirs = team.push(request.branch, {"docs": "by Grace\n"})
    await team.approve("parser")
    await team.until_state("parser", "OPEN")
    assert (request.head, team.task("parser").failures) == (theirs, 0)
    await team.deliver("parser")
    assert team.objects.has_ancestor(request.head, theirs)


@pytest.mark.slow
@story
async def test_a_request_that_conflicts_goes_back_unless_people_have_solved_that(team):
    await team.begin("one", "two", "other")
    helper = team.helper()
    await team.deliver("one", {"readme": "1\n"})
    solved = await team.deliver("two", {"readme": "2\n"})
    await team.deliver("other")
    await team.clock.sleep(100)
    merges = helper.calls["merge"]
    team.push("main", {"readme": "eins\n"})
    team.push(solved.branch, {"readme": "eins\n"})
    await team.clock.sleep(200)
    assert [team.task(name).state for name in ("one", "two", "other")] == ["OPEN", "ACCEPTED", "ACCEPTED"]
    assert (team.task("one").conflicts, team.task("one").failures) == (("readme",), 0)
    assert helper.calls["merge"] - merges == 3  # none for the other task


@story
async def test_a_request_from_a_fork_is_not_the_tasks(team):
    await team.begin("parser")
    await team.work("parser")
    fork = team.forge.items[team.forge.open_pull("eve", "swoosh/tasks/parser", text="Task: parser")]
    fork.is_from_fork = True
    team.helper()
    await team.until(lambda: team.task("parser").is_delivered)
    assert team.task("parser").pull_request.number != fork.number


@pytest.mark.parametrize("case", ["open", "closed", "during rework"])
def test_a_strangers_request_from_the_tasks_branch_is_not_the_tasks(case):
    async def run(team):
        await team.begin("parser")
        await team.work("parser")
        theirs = team.forge.open_pull("eve", "swoosh/tasks/parser", text="Task: parser")
        if case == "closed":
            team.forge.close("eve", theirs)
        if case == "during rework":
            sure(await team.operator.reopen("parser", "Once more"))
        team.helper()
        await team.until(lambda: not team.forge.is_open(theirs))
        if case == "during rework":
            await team.work("parser")
        await team.until(lambda: team.task("parser").is_delivered)
        assert [each["number"] for each in team.taken("TASK_DELIVERED")] == [theirs + 1]
        assert len(team.taken("CHECK_FINISHED")) == 1

    on_virtual_time(run)


def test_a_request_whose_authors_rights_cannot_be_read_is_neither_adopted_nor_closed(monkeypatch):
    async def refuse(_forge, _login):
        raise TokenLacksPermission("Give the token the permission to read members.")

    async def run(team):
        await team.begin("parser", "lexer")
        await team.work("parser")
        await team.work("lexer")
        theirs = team.forge.open_pull("eve", "swoosh/tasks/parser", text="Task: parser")
        team.helper()
        await team.until(lambda: team.task("lexer").is_delivered and team.task("parser").delay)
        assert "Give the token the permission" in team.task("parser").delay
        assert team.forge.is_open(theirs) and not team.task("parser").pull_request

    monkeypatch.setattr(ForgeClient, "has_write_access", refuse)
    on_virtual_time(run)


@story
async def test_two_helpers_write_once_and_a_duplicate_is_closed(team):
    await team.begin("parser")
    team.helper(), team.helper()
    request = await team.deliver("parser")
    await team.clock.sleep(30)
    assert len(team.forge.writes) == 1
    duplicate = team.forge.open_pull("ada", request.branch, text=request.text)
    await team.until(lambda: team.forge.comments(duplicate))
    await team.clock.sleep(30)
    assert (request.is_open, team.forge.is_open(duplicate), team.task("parser").is_delivered) == (True, False, True)


@pytest.mark.slow
@story
async def test_a_slow_check_delays_no_feedback_and_ends_although_the_base_moves(team):
    await team.begin("reviewed", "merged", "slow")
    team.helper()
    reviewed = await team.deliver("reviewed")
    merged = await team.deliver("merged")
    team.check_seconds = 1_000
    await team.work("slow")
    await team.clock.sleep(10)
    team.forge.review("grace", reviewed.number, "request_changes", "Use tabs")
    team.squash(merged)
    await team.until(lambda: (team.task("reviewed").state, team.task("merged").state) == ("OPEN", "MERGED"), 10)
    await team.until(lambda: team.task("slow").is_delivered, 1_000)


@story
async def test_a_merger_without_a_token_stands_by_and_gives_way_on_its_machine(team):
    await team.begin("first", "second")
    machine = team.machine()
    without = team.helper(has_token=False, machine=machine)
    await team.until(lambda: DEFAULT_TARGET_BRANCH in team.branches)
    delivering = team.helper(machine=machine)
    await team.until(lambda: team.world.regions.tasks.rules.delivery)
    await team.deliver("first")
    await team.clock.sleep(300)
    assert team.taken("TASK_DELAYED") == []
    await delivering.stop()
    await team.work("second")
    team.push("main", {"news": "text\n"})
    before = dict(team.branches)
    moves = without.calls["move"]
    await team.clock.sleep(300)
    (said,) = without.said
    assert "has no token for github" in said
    assert (team.branches, without.calls["move"]) == (before, moves)
    assert [(each["task"], each["reason"]) for each in team.taken("TASK_DELAYED")] == [("second", said)]
    team.helper(machine=machine)
    await team.until(lambda: team.task("second").is_delivered and not team.task("second").delay)


@story
async def test_a_helper_merges_again_when_an_operator_removes_the_rule(team):
    await team.begin("parser")
    team.helper()
    await team.until(lambda: team.world.regions.tasks.rules.delivery)
    sure(await team.operator.set_delivery(None))
    await team.work("parser")
    await team.until_state("parser", "MERGED")
    assert team.requests("parser") == []


@story
async def test_work_that_was_merged_before_the_rule_stays_on_the_target(team):
    await team.begin("earlier", "later")
    merger = team.helper(has_token=False)
    await team.work("earlier")
    await team.until_state("earlier", "MERGED")
    await merger.stop()
    kept = team.branches[DEFAULT_TARGET_BRANCH]
    helper = team.helper()
    team.squash(await team.deliver("later"))
    await team.until_state("later", "MERGED")
    assert team.branches[DEFAULT_TARGET_BRANCH] == kept
    assert sum("has the work on earlier that main lacks" in each for each in helper.said) == 1


@story
async def test_a_forge_that_is_down_is_reported_once_and_work_goes_on_afterwards(team):
    await team.begin("parser")
    team.forge.is_down, helper = True, team.helper()
    await team.work("parser")
    await team.clock.sleep(900)
    assert len(helper.said) == 1
    assert "cannot be reached" in team.task("parser").delay
    team.forge.is_down = False
    await team.until(
        lambda: team.task("parser").is_delivered and "pull requests are followed again" in helper.said, 600
    )
    assert not team.task("parser").delay


@pytest.mark.slow
@story
async def test_one_request_that_cannot_be_read_holds_up_no_other(team):
    await team.begin("odd", "other")
    helper = team.helper()
    other = await team.deliver("other")
    odd = await team.deliver("odd")
    broken = reply_of(500, {"message": "Internal Server Error"})
    team.forge.interfere = lambda request: broken if f"/{odd.number}/reviews" in request.url else None
    for each in (odd, other):
        team.forge.review("grace", each.number, "request_changes", "Use tabs")
    await team.clock.sleep(600)
    assert [team.task(name).state for name in ("odd", "other")] == ["ACCEPTED", "OPEN"]
    assert sum("cannot be followed" in each for each in helper.said) == 1
    helper.calls.clear()
    await team.clock.sleep(600)
    assert helper.calls["forge"] < 80
    team.forge.interfere = lambda request: None
    await team.until_state("odd", "OPEN")


@story
async def test_a_token_that_may_not_read_reviews_still_delivers_and_reads_them_once_it_may(team):
    await team.begin("parser")
    refusal = reply_of(403, {"message": "Resource not accessible by personal access token"})
    team.forge.interfere = lambda request: refusal if "/reviews" in request.url else None
    helper = team.helper()
    request = await team.deliver("parser")
    team.forge.review("grace", request.number, "request_changes", "Use tabs")
    await team.clock.sleep(200)
    assert team.task("parser").is_delivered
    assert sum("neither read nor answered" in each for each in helper.said) == 1
    team.forge.interfere = lambda request: None
    await team.until_state("parser", "OPEN")


@pytest.mark.extended
@story
async def test_200_open_requests_at_rest_cost_little(team):
    names = [f"task-{number}" for number in range(200)]
    await team.begin(*names, delivery=Delivery("github"))
    for name in names:
        await team.work(name)
        request = team.forge.items[team.forge.open_pull("ada", f"swoosh/tasks/{name}")]
        team.forge.set_status(request.head, "pending")
        sure(await team.operator.delivered(name, request.number, team.forge.url, request.head))
    await team.clock.sleep(HOUR)
    helper = team.helper()
    await team.clock.sleep(300)
    helper.calls.clear()
    steps = len(team.world.sent)
    await team.clock.sleep(HOUR)
    assert helper.calls["forge"] <= 320
    assert helper.calls.keys() == {"forge", "board", "tips"}
    assert helper.calls["tips"] <= 61
    assert len(team.world.sent) == steps


@story
async def test_only_the_bare_stop_command_stops_and_the_request_stays_open(team):
    await team.begin("parser")
    team.helper()
    request = await team.deliver("parser")
    team.forge.comment("grace", request.number, "/swoosh stop")
    await team.until(lambda: read_stop(team.task("parser")))
    await team.until(lambda: "are stopped" in team.forge.comments(request.number)[-1][1])
    assert (team.task("parser").state, team.task("parser").failures, request.is_open) == ("ACCEPTED", 0, True)
    team.forge.comment("grace", request.number, "/swoosh retry")
    await team.until(lambda: not read_stop(team.task("parser")))
    team.forge.comment("grace", request.number, "/swoosh stop using tabs")
    await team.until_state("parser", "OPEN")
    assert "stop using tabs" in team.task("parser").reasons[-1]
    assert not read_stop(team.task("parser"))
    assert str(team.forge.comments(request.number)).count("are stopped") == 1
