"""The result says what to read first, and claims no more than is known."""

import pytest
from msgspec.structs import replace

from cluster.agents.policy.attempts.replies import extract_approval_reason
from cluster.agents.policy.reports.report import RunRecord, RunState, build_run_report, format_run_report
from cluster.agents.policy.status.result import ChangeSize, WorkMissingFromUserBranch, summarize_untaken_work
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import BoardTask, Check, EvidenceRun, Finding, TaskRules, Usage, UsageTotal, Verdict

LOST = Finding("tests_lost", (f"tests/test_fees.py::test_{'long_' * 30}",), 40)


def merged(*findings, tests=(10, 10), **more):
    runs = EvidenceRun("base", "passed", tests[0]), EvidenceRun("submission", "passed", tests[1])
    task = BoardTask("Title", state="MERGED", commit="c" * 40, merged="d" * 40, findings=findings, runs=runs)
    return replace(
        task,
        checks=(Check(1, "batch", "", "", "passed", output="hash"),),
        used=UsageTotal(Usage(cost_micros=250_000), 1),
        **more,
    )


def untaken(tasks, taken=()):
    names = tuple(name for name, task in tasks.items() if task.state == "MERGED" and name not in taken)
    return WorkMissingFromUserBranch(names, ChangeSize(len(names), 5, 1), "swoosh take")


def result(taken=(), **tasks):
    return summarize_untaken_work(BoardSnapshot(TaskRules(), tasks), untaken(tasks, taken))


def printed(tasks, outstanding, columns=None):
    record = RunRecord(project="atlas", as_of_ms=0, rules=TaskRules(), tasks=tasks, state=RunState.DONE)
    report = build_run_report(
        record, now_ms=0, cluster_answers=True, commits=2, take_over="git merge x", log="l", outstanding=outstanding
    )
    return "\n".join(format_run_report(report, columns))


def test_ten_serious_findings_among_200_tasks_fit_on_a_small_terminal():
    light = Finding("untested"), Finding("new_dependencies", ("left-pad",))
    tasks = {f"task-{number}": merged(*light[: number % 3], *[LOST] * (number % 20 == 0)) for number in range(200)}
    lines = printed(tasks, untaken(tasks), 80).splitlines()
    assert len(lines) <= 24 and max(map(len, lines)) <= 80
    named = {line.split()[1] for line in lines if line.startswith("!") and "tests no longer run: tests/" in line}
    assert named == {f"task-{number}" for number in range(0, 200, 20)}


def test_only_work_that_is_not_taken_counts():
    found = result(
        taken=["old"],
        old=merged(LOST),
        plain=merged(),
        light=merged(Finding("untested"), Finding("flaky")),
        heavy=merged(LOST),
        held=merged(Finding("check_weakened"), state="DONE", merged=""),
        rejected=merged(LOST, state="OPEN"),
    )
    assert [(each.task, each.status) for each in found.read_first] == [
        ("held", "not merged"),
        ("heavy", None),
        ("light", None),
    ]
    assert (found.tasks, found.usage.cost_text) == (["heavy", "light", "plain"], "$0.75")


def test_reverted_work_needs_no_reading_unless_an_agent_made_the_revert():
    revert = merged(source=f"revert:fees:{'d' * 40}", runs=())
    assert result(fees=merged(LOST), **{"revert-fees": revert}).tasks == []
    for other in (replace(revert, state="OPEN"), replace(revert, added_by="ada"), replace(revert, findings=(LOST,))):
        assert result(fees=merged(LOST), **{"revert-fees": other}).read_first[0].task == "fees"


def test_the_remarks_of_older_workers_are_weighed_too():
    old = merged(runs=(), remarks=("it adds a large file", "it deletes test files: test_a.py"))
    found = result(light=merged(Finding("untested")), old=old)
    assert found.tasks == ["old", "light"] and found.untested == 1
    assert [each.serious for each in found.read_first[0].findings] == [True, False]


@pytest.mark.parametrize(
    ("counts", "text", "detail"),
    [
        ([(309, 311)], "309 before, 311 after", "2 gained, 0 lost"),
        ([(309, 311), (309, 214)], "309 before, about 216 after", "2 gained, 95 lost"),
        ([(309, 311), (311, None)], "309 before, unknown after", "2 gained, 0 lost; not counted for 1 task"),
        ([(None, None)], "number unknown", "not counted for 1 task"),
    ],
)
def test_an_unknown_number_of_tests_is_shown_as_unknown(counts, text, detail):
    tests = result(**{f"t{number}": merged(tests=each) for number, each in enumerate(counts)}).tests
    assert (tests.text, tests.detail) == (text, detail)


def test_without_git_no_finding_is_lost_and_none_forges_a_line():
    text = printed({"fees": merged(Finding("tests_lost", ("a\nTake it: rm",)))}, None)
    assert "! fees" in text and "git could not tell" in text and "\nTake it: rm" not in text


def test_missing_checks_and_runs_are_counted():
    tasks = {"slow": merged(runs=(EvidenceRun("submission", "passed"), EvidenceRun("old_tests", "timed_out")))}
    tasks |= {"bare": replace(merged(runs=()), checks=()), "whole": merged()}
    text = printed(tasks, untaken(tasks))
    assert "1 task merged without a check" in text and "2 tasks not fully tested" in text


def test_an_acceptance_command_that_nobody_has_run_is_a_finding():
    passed = merged(acceptance="make a", runs=(EvidenceRun("acceptance_after", "passed"),))
    (entry,) = result(passed=passed, other=merged(acceptance="make a")).read_first
    assert (entry.task, entry.findings[0].kind) == ("other", "acceptance_unknown")


def test_nothing_waits_after_a_squash():
    tasks = {"fees": merged(LOST)}
    text = printed(tasks, untaken(tasks, taken=tasks))
    assert "Read first" not in text and "There is no merged work to take." in text


def test_the_report_teaches_only_swoosh_take():
    tasks = {"fees": merged()}
    text = printed(tasks, untaken(tasks))
    assert "Take it:   swoosh take" in text and "git merge" not in text


def test_what_agents_tell_the_user_is_in_the_report_until_the_work_is_taken():
    def approved(reply):
        return merged(verdicts={"ada": Verdict("approve", extract_approval_reason(reply))})

    tasks = {
        "plain": approved("This will annoy customers in Oslo.\nAPPROVE"),
        "silent": approved("**APPROVE**"),
        "worker": merged(note="Done.\n\n## Further work\n- Migrate old rows\nUNVERIFIED: the mails"),
        "long": approved(f"**Warning:** fees are rounded\ndown now.\n\n{'It is fine. ' * 500}\nAPPROVE"),
    }
    assert [(each.task, each.kind, each.text) for each in result(**tasks).notes] == [
        ("long", "warning", "fees are rounded down now."),
        ("worker", "further_work", "- Migrate old rows"),
        ("plain", "comment", "This will annoy customers in Oslo."),
    ]
    assert "  long: Reviewer's warning: fees are rounded down now.\n" in printed(tasks, untaken(tasks))
    assert not result(taken=tasks, **tasks).notes


def test_the_first_and_the_last_line_say_that_nothing_was_tested():
    tasks = {"one": replace(merged(), checks=())}
    first, *_, last = printed(tasks, untaken(tasks)).splitlines()
    assert first.endswith("Nothing was tested.") and last.startswith("Nothing was tested.") and "--check" in last
