"""Which checks at a forge send work back, which need a person, and which do neither. On virtual time."""

import pytest

from cluster.agents.forges.policy.branch_rules import BranchRules
from cluster.agents.forges.policy.items import ForgeCheck, ForgeCheckState
from cluster.agents.pull_requests.policy import blockers
from cluster.agents.pull_requests.policy.checks import BaselineChecks, classify_unpassed_checks
from swoosh import limits
from swoosh.state import Delivery
from swoosh.status.problem_codes import ProblemCode, get_traits
from tests.helpers.agents.merging import sure
from tests.helpers.agents.virtual_team import on_virtual_time, story
from tests.helpers.standins.forge_servers.github import GitHubServer
from tests.helpers.standins.forge_servers.gitlab import GitLabServer

FineGrained = type("FineGrained", (GitHubServer,), {"is_fine_grained": True})
every_server = pytest.mark.parametrize("server", [GitHubServer, FineGrained, GitLabServer])


async def delivered(team):
    await team.begin("parser")
    team.helper()
    return await team.deliver("parser")


async def stays(team, *warnings):
    """The work is not sent back, and the log comes to have these warnings."""
    await team.clock.sleep(130)
    assert (team.task("parser").is_delivered, team.task("parser").failures) == (True, 0)
    assert team.warnings() == list(warnings)
    assert all(get_traits(code).heading or code == ProblemCode.RULES_UNREAD for code in warnings)


def text_of(team, code):
    (found,) = (each for each in team.queue.warnings if each.code == code)
    return found.text


@pytest.mark.slow
@every_server
def test_a_job_that_may_fail_sends_nothing_back(server):
    """At GitHub, such a job is red in a green workflow run. Source: https://github.com/mmcloughlin/avo/pull/218"""

    async def run(team):
        request = await delivered(team)
        team.forge.set_status(request.head, "failure", "nightly", log="No", may_fail=True, run=1)
        team.forge.set_status(request.head, "pending", "tests", log="", run=1)
        await stays(team)
        team.forge.set_status(request.head, "success", "tests", log="", run=1)
        await stays(team)
        team.forge.set_status(request.head, "failure", "lint", log="Too long")
        await team.until_state("parser", "OPEN")
        assert '"lint"' in team.task("parser").reasons[-1] and "nightly" not in team.task("parser").reasons[-1]

    on_virtual_time(run, server=server)


@story
async def test_only_required_checks_count_and_those_also_if_they_may_fail(team):
    """Source for the latter: https://github.com/VGonPa/xbrain/pull/119"""
    team.forge.require("main", ["tests"])
    request = await delivered(team)
    team.forge.set_status(request.head, "failure", "coverage")
    team.forge.set_status(request.head, "timed_out", "benchmarks", log="")
    await stays(team)
    team.forge.set_status(request.head, "failure", "tests", log="No", may_fail=True)
    await team.until_state("parser", "OPEN")
    assert "coverage" not in team.task("parser").reasons[-1]


@pytest.mark.slow
@every_server
def test_a_job_that_fails_outside_its_own_script_waits_for_a_person(server):
    async def run(team):
        request = await delivered(team)
        team.forge.set_status(request.head, "no_runner", "tests", log="")
        await stays(team, ProblemCode.PULL_REQUEST_BLOCKED)
        assert "for an unknown reason (tests)" in text_of(team, ProblemCode.PULL_REQUEST_BLOCKED)

    on_virtual_time(run, server=server)


@pytest.mark.slow
@pytest.mark.parametrize("step", ["Initialize containers", "Post Run actions/cache@v4"])
def test_a_failure_in_a_step_of_the_runner_waits_for_a_person(step):
    async def run(team):
        team.forge.deciding_step = step
        team.forge.set_status((await delivered(team)).head, "failure", "tests", log="Too many requests")
        await stays(team, ProblemCode.PULL_REQUEST_BLOCKED)

    on_virtual_time(run, server=GitHubServer)


@pytest.mark.slow
@pytest.mark.parametrize("state", ["error", "a_new_state"])
def test_a_status_that_is_no_plain_failure_waits_for_a_person(state):
    async def run(team):
        team.forge.set_status((await delivered(team)).head, state, "tests")
        await stays(team, ProblemCode.PULL_REQUEST_BLOCKED)

    on_virtual_time(run, server=GitHubServer)


@pytest.mark.parametrize("rule", ["workflows", "code_scanning"])
def test_every_check_counts_if_a_rule_may_require_more_than_the_named_ones(rule):
    async def run(team):
        team.forge.require("main", ["tests"])
        team.forge.protections["main"].other_rules = (rule,)
        team.forge.set_status((await delivered(team)).head, "failure", "licences", log="No header")
        await team.until_state("parser", "OPEN")
        assert "No header" in team.task("parser").reasons[-1]

    on_virtual_time(run, server=GitHubServer)


@pytest.mark.slow
@pytest.mark.parametrize("server", [GitHubServer, FineGrained])
def test_a_job_that_sums_up_others_is_judged_by_them(server):
    async def run(team):
        team.forge.require("main", ["all-green"])
        request = await delivered(team)
        team.forge.set_status(request.head, "no_runner", "tests", log="", run=1)
        team.forge.set_status(request.head, "failure", "all-green", log="Some jobs failed", run=1)
        await stays(team, ProblemCode.PULL_REQUEST_BLOCKED)
        team.forge.set_status(request.head, "failure", "tests", log="test_total: 3 is not 4", run=1)
        team.forge.set_status(request.head, "failure", "all-green", log="Some jobs failed", run=1)
        await team.until_state("parser", "OPEN")
        assert "test_total" in team.task("parser").reasons[-1] and team.task("parser").failures == 1

    on_virtual_time(run, server=server)


@story
async def test_if_the_rules_cannot_be_read_that_is_said_once_and_every_check_counts(team):
    team.forge.require("main", ["tests"], is_ruleset=False)
    team.forge.hides_rules = True
    request = await delivered(team)
    await stays(team, ProblemCode.RULES_UNREAD)
    team.forge.set_status(request.head, "failure", "coverage")
    await team.until_state("parser", "OPEN")
    assert sum("does not let the token read the rules of main" in each for each in team.helpers[0].said) == 1


@pytest.mark.slow
@every_server
def test_a_check_that_fails_on_the_base_too_is_a_need_until_it_passes_there(server):
    async def run(team):
        request = await delivered(team)
        team.forge.set_status(team.branches["main"], "failure", "tests", log="No")
        team.forge.set_status(team.push("main", {"news": "one\n"}), "pending", "tests", log="")
        team.forge.set_status(request.head, "failure", "tests", log="No")
        await stays(team, ProblemCode.BASE_CHECK_FAILS)
        assert text_of(team, ProblemCode.BASE_CHECK_FAILS).startswith("a check fails for parser, but also on main")
        team.forge.set_status(team.branches["main"], "success", "tests", log="")
        await team.until_state("parser", "OPEN")
        await team.until(lambda: not team.warnings())

    on_virtual_time(run, server=server)


@story
async def test_a_failure_waits_for_the_first_result_on_the_base(team):
    request = await delivered(team)
    team.forge.set_status(team.branches["main"], "pending")
    team.forge.set_status(request.head, "failure")
    await stays(team)
    team.forge.set_status(team.branches["main"], "success")
    await team.until_state("parser", "OPEN")


def test_a_failure_that_an_included_request_has_too_is_left_to_that_ones_agent():
    failed = ForgeCheck("job-1", "tests", ForgeCheckState.FAILED, 1)
    for state, is_own in (
        (ForgeCheckState.FAILED, False),
        (ForgeCheckState.PENDING, False),
        (ForgeCheckState.PASSED, True),
    ):
        below = BaselineChecks(dependencies=[ForgeCheck("job-2", "tests", state, 1)])
        assert classify_unpassed_checks([failed], BranchRules(), below).failed == ((failed,) if is_own else ())


@pytest.mark.slow
@every_server
@pytest.mark.parametrize(
    ("state", "words"),
    [
        ("timed_out", "has timed out"),
        ("invalid", "could not run"),
        ("waiting", "waits for a person"),
        ("unapproved", "waits for a person"),
    ],
)
def test_a_check_without_a_result_is_a_need_until_it_runs(server, state, words):
    """Sources for GitHub: a job that times out is `cancelled` (https://github.com/fujibee/agmsg/pull/878), one that
    needs approval is `waiting` (https://github.com/styfle/cancel-workflow-action/issues/75), and a workflow that needs
    approval has no check runs (https://github.com/tchivs/gsd-omp/pull/32). For GitLab: `job_execution_timeout` among
    the failure reasons of a commit status in its source."""

    async def run(team):
        team.forge.require("main", ["tests"])
        request = await delivered(team)
        team.forge.set_status(request.head, state, "tests", log="")
        await stays(team, ProblemCode.PULL_REQUEST_BLOCKED)
        text = text_of(team, ProblemCode.PULL_REQUEST_BLOCKED)
        assert words in text and ("tests" in text or "(pipeline)" in text)
        assert sum(words in each for each in team.helpers[0].said) == 1
        team.forge.set_status(request.head, "pending", "tests", log="")
        await stays(team)

    on_virtual_time(run, server=server)


@story
async def test_a_run_that_a_later_one_has_replaced_means_nothing(team):
    request = await delivered(team)
    for run, state in enumerate(("cancelled", "failure", "success"), 1):
        team.forge.set_status(request.head, state, "tests", log="", run=run)
    await stays(team)


@pytest.mark.slow
@pytest.mark.parametrize("server", [GitHubServer, GitLabServer])
def test_removal_from_the_merge_queue_is_a_need_until_it_is_back_or_has_new_work(server):
    """Sources: `RemovedFromMergeQueueEvent` in GitHub's GraphQL schema, GitLab's `SystemNotes::MergeTrainService`."""

    async def run(team):
        request = await delivered(team)
        for _ in range(2):
            team.forge.enqueue("grace", request.number)
            await stays(team)
            team.forge.dequeue("grace", request.number, "the pipeline did not succeed")
            await stays(team, ProblemCode.PULL_REQUEST_BLOCKED)
        why = ", because the pipeline did not succeed" if server is GitLabServer else " by grace"
        assert text_of(team, ProblemCode.PULL_REQUEST_BLOCKED).endswith(f"removed from the merge queue{why}")
        team.forge.comment("grace", request.number, "/swoosh It breaks with the new lexer")
        await team.until_state("parser", "OPEN")
        await team.deliver("parser")
        await team.clock.sleep(130)
        assert team.warnings() == []

    on_virtual_time(run, server=server)


@story
async def test_a_need_outlives_neither_a_merge_nor_its_helper(team):
    request = await delivered(team)
    team.forge.set_status(request.head, "cancelled", log="")
    await stays(team, ProblemCode.PULL_REQUEST_BLOCKED)
    await team.helpers[0].stop()
    team.squash(request)
    team.helper()
    await team.until(lambda: team.task("parser").state == "MERGED" and not team.warnings())


async def open_requests(team, count, check):
    """So many delivered tasks. ``check`` gives a commit its checks."""
    names = [f"task-{number}" for number in range(count)]
    await team.begin(*names, delivery=Delivery(team.forge.kind.value))
    for name in names:
        await team.work(name)
        request = team.forge.items[team.forge.open_pull("ada", f"swoosh/tasks/{name}")]
        check(request.head)
        sure(await team.operator.delivered(name, request.number, team.forge.url, request.head))


@pytest.mark.slow
@story
async def test_many_blocked_requests_leave_room_for_other_warnings(team):
    await open_requests(team, limits.WARNINGS_KEPT, lambda head: team.forge.set_status(head, "waiting", log=""))
    team.helper()
    await team.clock.sleep(10)
    assert team.warnings() == [ProblemCode.PULL_REQUEST_BLOCKED] * (blockers.SEPARATE_WARNINGS_MAX + 1)
    assert team.queue.warnings[-1].text.endswith("task-8, task-9, task-10 and 13 more")


@pytest.mark.extended
@pytest.mark.parametrize("server", [GitHubServer, GitLabServer])
@pytest.mark.parametrize("state", ["success", "failure"])
def test_200_requests_at_rest_cost_little_also_while_the_base_is_broken(server, state):
    async def run(team):
        team.forge.set_status(team.branches["main"], state, log="")
        await open_requests(team, 200, lambda head: team.forge.set_status(head, state, log=""))
        await team.clock.sleep(3_600)
        helper = team.helper()
        await team.clock.sleep(300)
        at_start = helper.calls.pop("forge")
        steps = len(team.world.sent)
        await team.clock.sleep(3_600)
        print(f"{server.kind}, {state}: {at_start} requests at the start, then {helper.calls['forge']} an hour")
        assert helper.calls["forge"] < 400
        assert len(team.world.sent) == steps

    on_virtual_time(run, server=server)
