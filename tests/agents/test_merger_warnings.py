"""What a merger warns of is in the log for as long as its cause lasts. On virtual time."""

from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.steps import FORBIDDEN_TEXT_PLACEHOLDER
from swoosh.state import Delivery
from swoosh.status.problem_codes import ProblemCode
from tests.helpers.agents.merging import sure
from tests.helpers.agents.virtual_team import story
from tests.helpers.standins.forge_servers.server import reply_of


async def break_main(team):
    """Returns the helper that leaves out the user's newest commit."""
    await team.begin("parser")
    helper = team.helper(has_token=False)
    await team.until(lambda: DEFAULT_TARGET_BRANCH in team.branches)
    team.fails = lambda files, _: files.get("state") == "broken\n"
    team.push("main", {"state": "broken\n"})
    await team.until(team.warnings)
    return helper


@story
async def test_a_warning_outlasts_its_merger_keeps_its_time_and_is_cleared_by_another(team):
    await (await break_main(team)).stop()
    (warning,) = team.queue.warnings
    assert (warning.code, warning.commit) == (ProblemCode.COMMITS_LEFT_OUT, team.branches["main"])
    assert warning.detail == "a test fails"
    second = team.helper(has_token=False)
    await team.clock.sleep(300)
    await second.stop()
    assert team.queue.warnings == (warning,)
    team.push("main", {"state": "mended\n"})
    team.helper(has_token=False)
    await team.until(lambda: not team.warnings())


@story
async def test_a_warning_about_merging_ends_when_a_forge_takes_over(team):
    await break_main(team)
    sure(await team.operator.set_delivery(Delivery("github")))
    team.helper()
    await team.until(lambda: not team.warnings())


@story
async def test_a_warning_with_forbidden_text_is_recorded_without_it(team):
    team.world.forbidden = "a test fails"
    await break_main(team)
    assert [(each.text, each.detail) for each in team.queue.warnings] == [(FORBIDDEN_TEXT_PLACEHOLDER, "")]


@story
async def test_mergers_that_disagree_do_not_take_turns_at_the_log(team):
    await team.begin("parser")
    offline = team.machine()
    offline.is_remote_away = True
    team.helper(has_token=False, machine=offline)
    await team.work("parser")
    await team.until(lambda: team.task("parser").delay)
    assert team.warnings() == [team.task("parser").delay_cause] == [ProblemCode.REPOSITORY_ERROR]
    team.helper(has_token=False)
    await team.clock.sleep(600)
    assert (team.task("parser").state, team.warnings()) == ("MERGED", [])
    assert len(team.taken("MERGE_WARNING_CLEARED")) == 1


@story
async def test_what_has_happened_to_the_branches_is_recorded(team):
    await team.begin("parser")
    team.helper(has_token=False)
    await team.work("parser")
    await team.until_state("parser", "MERGED")
    team.branches[DEFAULT_TARGET_BRANCH] = team.branches["main"]
    await team.until(lambda: team.warnings() == [ProblemCode.WORK_RESTORED])
    del team.branches[DEFAULT_TARGET_BRANCH]
    await team.until(lambda: ProblemCode.WORK_LOST in team.warnings())
    main = team.branches.pop("main")
    await team.until(lambda: ProblemCode.BASE_MISSING in team.warnings())
    team.branches["main"] = main
    await team.until(lambda: team.warnings() == [ProblemCode.WORK_RESTORED, ProblemCode.WORK_LOST])


@story
async def test_errors_of_a_forge_are_warnings_until_it_answers_again(team):
    await team.begin("parser")
    team.helper()
    request = await team.deliver("parser")
    for status, path, code in (
        (503, "/", ProblemCode.FORGE_UNAVAILABLE),
        (422, "/reviews", ProblemCode.PULL_REQUEST_ERROR),
    ):
        team.forge.interfere = lambda sent, status=status, path=path: reply_of(status, {}) if path in sent.url else None
        team.forge.review("grace", request.number, "approve", "")
        await team.until(lambda code=code: team.warnings() == [code], 600)
        team.forge.interfere = lambda _: None
        await team.until(lambda: not team.warnings(), 600)
