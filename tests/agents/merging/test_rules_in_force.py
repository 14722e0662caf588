"""Work is judged by the protected paths, the policy and the keys that are in force when it is merged."""

import pytest

from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.policy.reports.report import RunRecord, build_run_report, format_run_report
from cluster.agents.policy.submissions import gate_rules
from cluster.common.text import get_secret_scanner
from cluster.shhh.policy import decode_policy
from tests.helpers.agents.merging import MergeProject, sure
from tests.helpers.agents.virtual_team import on_virtual_time
from tests.helpers.core.restrictions import OWN_POLICY, OWN_RULE, OWN_SECRET, pause, quarantine, revoke

WORK = {"schema.sql": f"-- {OWN_SECRET}\n"}


def protect(world):
    assert world.solo.propose("TASK_RULES_CHANGED", {"protected": ["schema.sql"]}).index


def forbid(world):
    world.policy = OWN_POLICY


def revoke_reviewer(world):
    revoke(world.solo, "bob")


each_change = pytest.mark.parametrize("change", [protect, forbid, revoke_reviewer])


def after_next(monkeypatch, method, act):
    original = getattr(GitMergeRepository, method)

    async def call(*arguments):
        monkeypatch.setattr(GitMergeRepository, method, original)
        result = await original(*arguments)
        act()
        return result

    monkeypatch.setattr(GitMergeRepository, method, call)


@pytest.fixture
async def story(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    story = MergeProject(tmp_path)
    await story.rules()
    await story.merge()
    return story


@pytest.mark.slow
@each_change
async def test_a_change_just_before_the_target_moves_holds_the_work_until_a_person_approves(story, monkeypatch, change):
    commit = await story.work("schema", WORK)
    after_next(monkeypatch, "store_merge_receipts", lambda: change(story.world))
    await story.merge()
    task = (await story.tasks())["schema"]
    assert (task.state, task.failures, story.merges()) == ("DONE", 0, [])
    sure(await story.board().judge("schema", commit, "approve"))
    await story.merge()
    assert story.merges() == ["schema"] and not (await story.tasks())["schema"].unapproved


@pytest.mark.slow
@each_change
async def test_what_git_has_merged_is_recorded_and_the_report_flags_it(story, monkeypatch, change):
    await story.work("schema", WORK)
    after_next(monkeypatch, "move_branch_if_unchanged", lambda: change(story.world))
    await story.merge()
    record = RunRecord(project="atlas", as_of_ms=0, **(await story.board().read())._asdict())
    report = build_run_report(record, now_ms=0, cluster_answers=True, commits=1, take_over=None, log="log")
    (reason,) = report.merged[0].unapproved
    assert f"  schema: {reason}" in format_run_report(report) and OWN_SECRET not in reason


@pytest.mark.slow
async def test_a_rename_on_the_target_brings_no_edit_into_a_protected_file_and_others_are_merged(story):
    await story.work("edit", {"readme": "one\ntwo\nthree\nfour\n"})
    await story.work("other", {"other": "text\n"})
    story.atlas.git("mv", "readme", "schema.sql")
    story.atlas.git("commit", "-qm", "Rename")
    protect(story.world)
    await story.merge()
    assert story.merges() == ["other"]
    assert (await story.tasks())["edit"].holds == ("it changes protected paths: schema.sql",)


@pytest.mark.parametrize(
    ("change", "state"), [(protect, "MERGED"), (forbid, "DONE"), (lambda world: revoke(world.solo, "op"), "DONE")]
)
def test_a_persons_approval_covers_later_paths_but_neither_new_secrets_nor_their_revocation(change, state):
    async def run(team):
        await team.begin("schema")
        assert await team.claim("schema") and await team.submit("schema", WORK)
        sure(await team.operator.judge("schema", team.task("schema").commit, "approve"))
        change(team.world)
        team.helper(has_token=False)
        await team.until_state("schema", state)

    on_virtual_time(run)


@each_change
def test_unapproved_work_gets_no_pull_request(change):
    async def run(team):
        await team.begin("schema")
        await team.work("schema", WORK)
        change(team.world)
        team.helper()
        await team.until_state("schema", "DONE")
        assert not team.requests("schema")

    on_virtual_time(run)


@each_change
@pytest.mark.parametrize("is_approved_again", [False, True])
@pytest.mark.slow
def test_an_open_pull_request_is_held_and_its_merge_is_flagged_unless_a_person_approves(change, is_approved_again):
    async def run(team):
        await team.begin("schema")
        team.helper()
        request = await team.deliver("schema", WORK)
        change(team.world)
        await team.until_state("schema", "DONE")
        if is_approved_again:
            sure(await team.operator.judge("schema", team.task("schema").commit, "approve"))
        team.squash(request)
        await team.until_state("schema", "MERGED")
        await team.clock.sleep(5)
        assert bool(team.task("schema").unapproved) != is_approved_again and not team.warnings()

    on_virtual_time(run)


@pytest.mark.parametrize("hold", [quarantine, pause])
@pytest.mark.slow
def test_what_happens_at_pull_requests_in_a_hold_takes_effect_when_it_ends(hold):
    async def run(team):
        names = "merged", "closed", "reviewed"
        await team.begin(*names)
        team.helper()
        merged, closed, reviewed = [await team.deliver(name) for name in names]
        end = hold(team.world.solo)
        team.squash(merged)
        team.forge.close("grace", closed.number)
        team.forge.review("grace", reviewed.number, "request_changes", "Not yet")
        branches = dict(team.branches)
        await team.clock.sleep(600)
        assert team.branches == branches
        end()
        await team.until(lambda: [team.task(name).state for name in names] == ["MERGED", "STUCK", "OPEN"])
        assert not team.warnings()

    on_virtual_time(run)


def test_own_rules_add_to_the_built_in_ones_and_find_values_that_look_like_placeholders():
    verdicts = [{"rule": "oauth-token", "verdict": "allow"}]
    get_secret_scanner().use(decode_policy({"version": "own", "rules": [OWN_RULE], "verdicts": verdicts}))
    found = gate_rules.scan(f"{OWN_SECRET}test {'AKIA' + 'Q7ZP4N2WK9RJ5TXB'} {'gho_' + 'a1B' * 12}").secrets
    assert {each.rule for each in found} == {"acme-key", "api-key"}
