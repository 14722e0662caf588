"""What tests/scenarios/merges.txt cannot tell: bad inputs, bounds, races, holds, storage and large boards."""

from functools import cache

import msgspec
import pytest

from chaos.workload.solo import key_of, the_chart
from cluster.shhh.policy import BUILT_IN
from cluster.shhh.scanner import Scanner
from swoosh import canonical, diff, invariants, limits, state, statements
from swoosh.errors import InvariantBroken
from swoosh.hashing import compute_hex_digest, digest, hash_collection_entries
from swoosh.outcome import Accepted, Code
from tests.helpers.core.charts import released_chart
from tests.helpers.core.solo_board import SoloBoard

WORK, TREE, TIP, BASE = (digit * 40 for digit in "1234")
SIGNATURE = "ab" * 64
PARSER = {"task": "parser", "commit": WORK}
VALID = {
    "CHECK_STARTED": {"purpose": "batch", "timeout_ms": 1_000, "tasks": ["parser"]},
    "CHECK_FINISHED": {"purpose": "batch", "tree": TREE, "outcome": "passed", "submissions": [PARSER]},
    "TARGET_MOVED": {"branch": "merged", "commit": TIP},
    "TARGET_RESET": {"branch": "merged", "commit": BASE, "discarded": TIP, "reason": "why", "tasks": ["parser"]},
}
"""The steps of the merge queue, with inputs that are accepted on the board of ``accepted``."""
OF_TASKS = {
    "TASK_DONE": PARSER,
    "TASK_JUDGED": {**PARSER, "verdict": "approve"},
    "TASK_MERGED": {**PARSER, "merged": TIP},
    "TASK_REOPENED": {**PARSER, "reason": "why"},
    "TASK_RULES_CHANGED": {},
}


def accept(story, *names, commit=WORK):
    for name in names:
        story.does("alice", "TASK_CLAIMED", task=name, agent="ada", lease_ms=60_000)
        story.does("alice", "TASK_DONE", task=name, commit=commit)
        story.does("bob", "TASK_JUDGED", task=name, commit=commit, verdict="approve")


@cache
def accepted():
    story = SoloBoard(the_chart(), ("parser", "lexer"))
    accept(story, "parser", "lexer")
    return story


@pytest.fixture
def story():
    """A board on which `parser` and `lexer` are accepted."""
    return accepted().fork()


def tries(story, transition, **changes):
    return story.solo.propose(transition, {**(VALID | OF_TASKS).get(transition, {}), **changes}, signer="op")


def does(story, transition, **changes):
    outcome = tries(story, transition, **changes)
    assert isinstance(outcome, Accepted), outcome


def queue(story):
    return story.solo.regions().tasks.queue


def object_id(number):
    return compute_hex_digest("test", str(number).encode())


# --- inputs -----------------------------------------------------------------------------------------------------------

TOO_MANY = [f"t{number}" for number in range(limits.MERGE_BATCH_MAX + 1)]
TOO_LONG = "x" * (limits.TEXT_CHARS_MAX + 1)


@pytest.mark.parametrize(
    ("transition", "member", "value"),
    [
        ("CHECK_STARTED", "purpose", "fun"),
        ("CHECK_STARTED", "timeout_ms", -1),
        ("CHECK_STARTED", "tasks", ["Not an id"]),
        ("CHECK_STARTED", "tasks", TOO_MANY),
        ("CHECK_FINISHED", "purpose", "fun"),
        ("CHECK_FINISHED", "outcome", "green"),
        ("CHECK_FINISHED", "tree", "HEAD"),
        ("CHECK_FINISHED", "output", "all tests passed"),
        ("CHECK_FINISHED", "failure", TOO_LONG),
        ("CHECK_FINISHED", "machine", TOO_LONG),
        ("CHECK_FINISHED", "duration_ms", limits.DURATION_MS_MAX + 1),
        ("CHECK_FINISHED", "submissions", [PARSER, PARSER]),
        ("CHECK_FINISHED", "submissions", [{"task": "parser", "commit": "main"}]),
        ("CHECK_FINISHED", "submissions", [{"task": name, "commit": WORK} for name in TOO_MANY]),
        ("TARGET_MOVED", "branch", ""),
        ("TARGET_MOVED", "commit", "main"),
        ("TARGET_MOVED", "foreign", ["main"]),
        ("TARGET_MOVED", "foreign", [TIP] * (limits.TARGET_COMMITS_KEPT + 1)),
        ("TARGET_RESET", "branch", ""),
        ("TARGET_RESET", "commit", ""),
        ("TARGET_RESET", "discarded", ""),
        ("TARGET_RESET", "reason", ""),
        ("TARGET_RESET", "foreign", ["main"]),
        ("TARGET_RESET", "tasks", ["Not an id"]),
        ("TASK_DONE", "signature", SIGNATURE + "\n"),
        ("TASK_DONE", "commit", "main"),
        ("TASK_JUDGED", "signature", SIGNATURE.upper()),
        ("TASK_JUDGED", "verdict", "maybe"),
        ("TASK_MERGED", "check", -1),
        ("TASK_MERGED", "merged", "main"),
        ("TASK_REOPENED", "files", ["without-a-conflict.py"]),
        ("TASK_REOPENED", "fails_with", "without-a-failure"),
        *(("TASK_RULES_CHANGED", "caches", [path]) for path in ("/tmp", "../up", "a/.GIT/b", ".", "a//b")),
        ("TASK_RULES_CHANGED", "caches", [".cache"] * (limits.CACHES_MAX + 1)),
    ],
    ids=lambda value: str(value)[:20],
)
def test_a_bad_input_is_refused_by_name(story, transition, member, value):
    refused = tries(story, transition, **{member: value})
    assert refused.code is Code.INPUTS_INVALID
    assert member in refused.reasons[0]


@pytest.mark.slow
def test_the_largest_steps_fit_into_a_request_and_look_like_no_secret():
    names = [f"{number:064}" for number in range(limits.MEMBERS_MAX)]
    batch = {name: object_id(name) for name in names[: limits.MERGE_BATCH_MAX]}
    story = SoloBoard(the_chart(), batch)
    text = "\N{COLLISION SYMBOL}" * limits.TEXT_CHARS_MAX
    does(story, "TASKS_CONFIGURED", check=text, approvals=0)
    does(story, "TASK_RULES_CHANGED", setup=text)
    sent = []
    for name, commit in batch.items():
        signature = statements.sign_statement_as_hex(
            key_of("alice"), statements.build_submission_statement("default", name, commit)
        )
        sent.append({"task": name, "commit": commit, "signature": signature})
        story.does("alice", "TASK_CLAIMED", task=name, agent="ada", lease_ms=60_000)
        story.does("alice", "TASK_DONE", **sent[-1])
    submissions = [{"task": name, "commit": commit} for name, commit in batch.items()]
    check = {"submissions": submissions, "command": text, "setup": text, "failure": text, "output": digest("test", 1)}
    for transition, changes in ("CHECK_FINISHED", check), ("TARGET_RESET", {"tasks": names, "reason": text}):
        sent.append(story.solo.document(transition, VALID[transition] | changes))
        assert len(canonical.encode(sent[-1])) < limits.BODY_BYTES_MAX // 2
        assert all(task.state == "ACCEPTED" for task in story.tasks.values())
        does(story, transition, **changes)
    assert queue(story).checks[0].tasks == limits.MERGE_BATCH_MAX
    assert Scanner(BUILT_IN).scan(sent) == ()


def test_a_submission_and_its_approvals_keep_their_signatures_until_the_next_submission():
    story = SoloBoard(the_chart())
    story.claims("alice")
    story.does("alice", "TASK_DONE", commit=WORK, signature=SIGNATURE)
    story.does("bob", "TASK_JUDGED", commit=WORK, verdict="approve", signature=SIGNATURE[::-1])
    task = story.tasks["parser"]
    assert (task.signature, [each.signature for each in task.verdicts.values()]) == (SIGNATURE, [SIGNATURE[::-1]])
    does(story, "TASK_REOPENED")
    accept(story, "parser")
    task = story.tasks["parser"]
    assert (task.signature, [each.signature for each in task.verdicts.values()]) == (msgspec.UNSET, [msgspec.UNSET])


# --- checks -----------------------------------------------------------------------------------------------------------


def test_a_check_of_an_earlier_submission_does_not_count_for_a_later_one(story):
    does(story, "CHECK_FINISHED")
    does(story, "TASK_REOPENED")
    does(story, "CHECK_FINISHED")
    accept(story, "parser", commit=BASE)
    does(story, "CHECK_FINISHED")
    assert story.tasks["parser"].checks is msgspec.UNSET
    for number in (1, 2, 3):
        assert tries(story, "TASK_MERGED", commit=BASE, check=number).failing_guard == "check_passed"


def test_a_check_is_flaky_only_if_it_has_failed_on_the_same_machine(story):
    for machine, outcome in ("laptop", "failed"), ("server", "passed"), ("laptop", "passed"):
        does(story, "CHECK_FINISHED", machine=machine, outcome=outcome)
    found = [(each.machine, each.flaky) for each in queue(story).checks]
    assert found == [("laptop", False), ("server", False), ("laptop", True)]


def test_the_output_of_a_passed_check_is_no_failure(story):
    does(story, "CHECK_FINISHED", failure="12 passed")
    does(story, "CHECK_FINISHED", purpose="target", submissions=[], failure="12 passed")
    assert (story.tasks["parser"].check_failure, queue(story).target_failure) == (msgspec.UNSET, "")


@pytest.mark.parametrize(
    ("transition", "rule", "sent"),
    [("TASKS_CONFIGURED", "check", "command"), ("TASK_RULES_CHANGED", "setup", "setup")],
)
def test_checks_of_other_commands_no_longer_count(story, transition, rule, sent):
    does(story, "CHECK_FINISHED", purpose="target", outcome="failed", submissions=[], failure="1 failed")
    does(story, "CHECK_STARTED")
    before = queue(story)
    does(story, "TASKS_CONFIGURED", tries=5)
    does(story, "TASK_RULES_CHANGED", caches=[".cache"])
    assert queue(story) == before and before.running and before.target_failure
    does(story, transition, **{rule: "make"})
    assert (queue(story).running, queue(story).target_failure) == (None, "")
    assert tries(story, "CHECK_FINISHED").failing_guard == "check_current"
    does(story, "CHECK_FINISHED", **{sent: "make"})
    assert queue(story).flaky == 0, "other commands have failed on this tree"


def test_only_the_latest_checks_and_commits_are_kept(story):
    for _ in range(limits.CHECKS_KEPT + 2):
        does(story, "CHECK_FINISHED")
    assert [each.number for each in queue(story).checks] == list(range(3, limits.CHECKS_KEPT + 3))
    assert story.tasks["parser"].checks == queue(story).checks[-limits.TASK_CHECKS_KEPT :]
    commits = [object_id(number) for number in range(limits.TARGET_COMMITS_KEPT + 2)]
    for commit in (*commits, commits[5]):
        does(story, "TARGET_MOVED", previous=queue(story).commit, resets=queue(story).resets, foreign=[commit])
        does(story, "TARGET_RESET", previous=TIP, discarded=commit)
    assert queue(story).foreign == queue(story).discarded == (*commits[2:5], *commits[6:], commits[5])


def test_tasks_that_fail_together_are_named_although_the_other_one_has_changed(story):
    seen = {name: hash_collection_entries({name: task}) for name, task in story.tasks.items()}
    does(story, "TASK_MERGED", task="lexer")
    merged = hash_collection_entries({"lexer": story.tasks["lexer"]})
    inputs = {**PARSER, "reason": "why", "failed": True, "fails_with": "lexer"}
    assert isinstance(story.solo.propose("TASK_REOPENED", inputs, head=seen["parser"]), Accepted)
    assert (story.tasks["parser"].fails_with, story.tasks["lexer"].fails_with) == (("lexer",), ("parser",))
    late = story.solo.propose("TASK_REOPENED", {"task": "lexer", "reason": "why"}, head=merged)
    assert late.code is Code.STALE_STATE


@pytest.mark.parametrize("other", ["parser", "unknown"])
def test_a_task_does_not_fail_with_itself_or_an_unknown_one(story, other):
    does(story, "TASK_REOPENED", failed=True, fails_with=other)
    assert (story.tasks["parser"].state, story.tasks["parser"].fails_with) == ("OPEN", msgspec.UNSET)


def test_a_merge_ends_a_conflict(story):
    does(story, "TASK_REOPENED", conflict=True, files=["parser.py"])
    accept(story, "parser")
    assert story.tasks["parser"].conflicts == ("parser.py",)
    does(story, "TASK_MERGED")
    assert story.tasks["parser"].conflicts is msgspec.UNSET


# --- the target -------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("drop", "after"), [(False, "OPEN"), (True, "DROPPED")])
def test_a_merge_that_is_reported_after_a_reset_is_refused(story, drop, after):
    """The merger has moved the branch for both tasks, and reported only one."""
    does(story, "CHECK_FINISHED", submissions=[PARSER, {"task": "lexer", "commit": WORK}])
    does(story, "TASK_MERGED", task="lexer", check=1)
    does(story, "TARGET_RESET", tasks=["parser", "lexer"], drop=drop)
    assert tries(story, "TASK_MERGED", check=1).failing_guard == "task_accepted"
    for task in story.tasks.values():
        assert (task.state, task.merged, task.checks, task.failures) == (after, "", msgspec.UNSET, 0)


def test_a_move_that_was_decided_before_a_reset_does_not_undo_it(story):
    """The branch was ahead of its recorded commit, so the reset leaves that commit as it is."""
    does(story, "TARGET_MOVED", commit=BASE)
    does(story, "TARGET_RESET", previous=BASE)
    assert tries(story, "TARGET_MOVED", previous=BASE).failing_guard == "target_unchanged"
    does(story, "TARGET_MOVED", commit=BASE, previous=BASE, resets=1)
    assert tries(story, "TARGET_MOVED", previous=BASE).failing_guard == "target_unchanged"


def test_a_reset_forgets_the_foreign_commits_that_the_target_loses(story):
    does(story, "TARGET_MOVED", foreign=[BASE, TIP])
    does(story, "TARGET_RESET", previous=TIP, foreign=[TIP])
    assert queue(story).foreign == (BASE,)


def test_who_wrote_discarded_work_before_the_upgrade_stays_its_author():
    story = SoloBoard(released_chart(4))
    accept(story, "parser")
    story.does("op", "TASK_MERGED", commit=WORK, merged=TIP)
    assert {tries(story, transition).code for transition in VALID} == {Code.UNKNOWN_TRANSITION}
    story.upgrade()
    does(story, "TARGET_RESET")
    story.claims("bob")
    story.does("bob", "TASK_DONE", commit=WORK)
    assert story.tries("alice", "TASK_JUDGED", commit=WORK, verdict="approve").failing_guard == "judged_by_no_author"


BREACH = {"rationale": "a key", "findings": [{"rule": "secret", "severity": "quarantine"}]}


@pytest.mark.parametrize(
    ("hold", "inputs", "code"),
    [("CONTROL_PAUSED", {"reason": "audit"}, Code.PAUSED), ("POLICY_BREACHED", BREACH, Code.QUARANTINED)],
)
def test_a_hold_stops_the_queue(story, hold, inputs, code):
    assert isinstance(story.solo.propose(hold, inputs), Accepted)
    assert {tries(story, transition).code for transition in VALID} == {code}


def test_the_queue_is_stored_served_and_shown_in_a_diff(story):
    paths = []
    for transition in ("CHECK_STARTED", "CHECK_FINISHED", "TARGET_MOVED"):
        before = story.solo.regions()
        does(story, transition)
        paths.append({change.path for change in diff.diff_regions(before, story.solo.regions())})
        project = story.solo.machine.project("default")
        assert state.load_project_from_rows("default", state.iter_changed_rows(None, project)) == project
        assert story.solo.source.project("default") == project
        served = msgspec.json.decode(b"".join(state.iter_region_json_chunks(project.regions, "Tasks")))
        assert msgspec.convert(served["Queue"], state.MergeQueue) == queue(story)
    assert "Tasks.Queue" in paths[0] and "Tasks.Entries[parser].Checks" in paths[1] and "Tasks.Queue.Commit" in paths[2]


# --- large boards -----------------------------------------------------------------------------------------------------


def add(story, *names):
    return tries(story, "TASKS_ADDED", tasks=[{"id": name, "title": name} for name in names])


def test_only_unfinished_tasks_count_against_the_limit(story, monkeypatch):
    monkeypatch.setattr(limits, "TASKS_MAX", 2)
    assert "has 2 unfinished tasks and may have 2" in add(story, "a").reasons[0]
    does(story, "TASK_MERGED")
    story.does("op", "TASK_DROPPED", task="lexer", reason="why")
    assert add(story, "a", "b", "c").failing_guard == "tasks_fit"
    assert isinstance(add(story, "a", "b"), Accepted)
    does(story, "TARGET_RESET")
    story.does("op", "TASK_REOPENED", task="lexer", reason="again")
    assert [name for name, _ in sorted(story.solo.regions().tasks.iter_unfinished_tasks())] == [
        "a",
        "b",
        "lexer",
        "parser",
    ]


def test_a_law_stops_a_guard_that_lets_too_many_tasks_in(story, monkeypatch):
    before = story.solo.regions()
    assert isinstance(add(story, "a"), Accepted)
    monkeypatch.setattr(limits, "TASKS_MAX", 2)
    with pytest.raises(InvariantBroken, match="3 unfinished tasks"):
        invariants.check(the_chart().project.transitions["TASKS_ADDED"], before, story.solo.regions())
