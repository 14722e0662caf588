"""On any board, the report, the page, `swoosh review`, the live summary and notifications name the same needs.

Each is read from what it prints or sends. Report and review get their facts from the stored record, as in use.
"""

import io
import re
from collections import Counter
from contextlib import redirect_stderr, redirect_stdout
from types import SimpleNamespace

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from cluster.agents.local import records
from cluster.agents.policy.notices import StoredNotice
from cluster.agents.policy.reports import notifications
from cluster.agents.policy.reports.report import RunRecord, build_run_report, format_run_report
from cluster.agents.policy.views.routes import select_view_builder
from cluster.agents.policy.views.source import AgentActivity, BoardViewInputs, LocalAgent
from cluster.cli.agents import review
from cluster.cli.agents.summary import render_live_summary
from cluster.common.slices import run_without_pauses
from cluster.local_cluster.home import RepositoryHome
from swoosh import state
from swoosh.client.tasks import FullBoardSnapshot
from swoosh.state import (
    AgentInputRequest,
    AgentPool,
    Attempt,
    AttemptCause,
    BoardTask,
    TaskRules,
    Usage,
    UsageTotal,
    Wait,
)
from swoosh.status.problem_codes import ProblemCode

pytestmark = pytest.mark.slow

NOW = 3_600_000
WORK = "1" * 40
TIMES = st.sampled_from([1, NOW])


def task(its_state, **members):
    return BoardTask("Do it", state=its_state, agent="ada", owner="key-ada", claims=1, **members)


def submitted(**members):
    return task("DONE", evidence="a report", **members)


def attempts(role, outcome, cause="", times=1):
    return (Attempt(1, role, "far", "key-far", outcome, 0, NOW, cause, "why"),) * times


ALWAYS = [
    task("STUCK", failures=3),
    *(task("STUCK", wait=Wait(code, "why")) for code in ("question", *state.WaitCause, "of_a_later_release")),
    *(task("CLAIMED", request=AgentInputRequest(1, kind, "May I?")) for kind in state.RequestKind),
    task("OPEN", wait=Wait("blocked", "why", 9)),
    submitted(holds=("a secret",)),
    task("DONE", commit=WORK, holds=("a secret",), unpushed=state.Unpushed("laptop", "withheld", "a secret")),
    submitted(attempts=attempts("review", "question")),
    submitted(goal=state.Goal(proposal=(state.ProposedTask("part", "Do a part"),))),
    task("ACCEPTED", commit=WORK, pull_request=state.PullRequest(1, "https://forge.example/1", WORK)),
]
NEVER = [
    task("OPEN"),
    task("CLAIMED", request=AgentInputRequest(1, "question", "May I?", answer="yes")),
    task("ACCEPTED", commit=WORK, holds=("a secret",)),
    task("MERGED", merged=WORK),
    task("DROPPED", wait=Wait("question", "why")),
]
SOMETIMES = [
    *(task(each, commit=WORK, unpushed=state.Unpushed("laptop", "refused", "why")) for each in ("DONE", "ACCEPTED")),
    submitted(),
    submitted(verdicts={"key-user": state.Verdict("approve")}),
    submitted(used=UsageTotal(Usage(10))),
    task("OPEN", labels=("gpu",)),
    *(
        task("OPEN", wait=Wait("unavailable", "why"), attempts=attempts("work", "unavailable", cause, 10))
        for cause in ("login", "limit")
    ),
    *(
        task("ACCEPTED", commit=WORK, delay="why", delay_cause=code)
        for code in (msgspec.UNSET, ProblemCode.TARGET_CHECKED_OUT)
    ),
]


def maybe(value):
    return st.sampled_from([msgspec.UNSET, value])


def some(kind, *members, key, **more):
    return st.lists(st.builds(kind, *members, **more), max_size=2, unique_by=lambda each: getattr(each, key)).map(tuple)


@st.composite
def running_records(draw):
    pick = st.sampled_from
    why = st.just("why")
    budget = maybe(state.Budget(10))
    tasks = draw(st.lists(pick(ALWAYS) | pick(NEVER) | pick(SOMETIMES), max_size=5))
    pools = st.builds(AgentPool, st.just("claude"), pick(state.AttemptRole), pick([NOW + 1, NOW]))
    warnings = some(
        state.MergeWarning,
        pick([code for code in ProblemCode if not code.traits.is_notice]),
        why,
        since_ms=TIMES,
        key="code",
    )
    agent = {"detail": why, "reviews": st.booleans(), "cause": st.none() | pick(AttemptCause)}
    return RunRecord(
        project="atlas",
        as_of_ms=NOW,
        rules=TaskRules(paused=draw(maybe(state.AgentPause(1))), day_budget=draw(budget), task_budget=draw(budget)),
        tasks={f"t{number}": replace(each, since_ms=draw(TIMES)) for number, each in enumerate(tasks)},
        queue=state.MergeQueue(target_failure=draw(pick(["", "1 failed"])), warnings=draw(warnings)),
        usage=state.ProjectUsage(days={"1970-01-01": UsageTotal(Usage(10))}),
        pools=draw(st.dictionaries(pick(["key-bo", "key-far"]), pools)),
        names={"key-bo": "bo", "key-far": "far"},
        agents=draw(some(LocalAgent, pick(["ada", "bo"]), pick(AgentActivity), TIMES, **agent, key="name")),
        notices=draw(
            some(
                StoredNotice,
                pick([code for code in ProblemCode if code.traits.is_notice]),
                why,
                since_ms=TIMES,
                key="kind",
            )
        ),
    )


def subjects_in(output):
    """What the entries below "Needs you:" begin with."""
    section = output.partition("Needs you:\n")[2].partition("\n\n")[0]
    return re.findall(r"^  (\S.*?): ", section, re.MULTILINE)


def review_output(home, snapshot):
    """What `swoosh review` prints for a user who skips everything."""
    output = io.StringIO()
    with pytest.MonkeyPatch.context() as patch, redirect_stdout(output), redirect_stderr(output):
        patch.setattr(RepositoryHome, "is_swoosh_up_running", True)
        patch.setattr(review.ReviewSession, "fetch_full_board_snapshot", lambda _: snapshot)
        patch.setattr(review, "get_unix_time_ms", lambda: NOW)
        patch.setattr("cluster.cli.agents.plan_review.print_paged", print)
        patch.setattr("click.prompt", lambda *_: "s")
        review.ReviewSession(None, "atlas", SimpleNamespace(principal="key-user"), home).review_waiting_tasks()
    return output.getvalue()


def notified(source):
    """The heading of the message for each event that is no good news."""
    events = run_without_pauses(notifications.collect_notification_events(source))
    assert len({each.key for each in events}) == len(events), "two events with one key are sent only once"
    messages = [notifications.build_notification_message("atlas", [each], None, str) for each in events]
    return [each.title.removeprefix("atlas: ") for each in messages if each.tone != "success"]


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    folder = tmp_path_factory.mktemp("atlas")
    return RepositoryHome(folder, folder)


@given(running_records())
def test_all_views_agree_about_what_needs_a_person(home, record):
    snapshot = FullBoardSnapshot(record.board, record.queue, record.usage, record.pools)
    source = BoardViewInputs(
        "atlas", snapshot, NOW, record.agents, record.names, [each.to_problem() for each in record.notices]
    )
    page = msgspec.to_builtins(run_without_pauses(select_view_builder("board", {})(source)))["needs"]
    entries = [
        (need["kind"], each) for need in page for each in ([need["subject"]] if need["subject"] else need["tasks"])
    ]
    subjects = [subject for _, subject in entries]

    for name, each in record.tasks.items():
        if (plain := replace(each, since_ms=0)) not in SOMETIMES:
            assert subjects.count(name) == (plain in ALWAYS)

    records.RunRecordFile(home).write_record(record)
    report = build_run_report(
        records.load_run_record(home), now_ms=NOW, cluster_answers=True, commits=0, take_over=None, log=""
    )
    assert [(each["kind"], each["subject"]) for each in msgspec.to_builtins(report)["needs_you"]] == entries
    assert subjects_in("\n".join(format_run_report(report))) == subjects

    output = review_output(home, snapshot)
    decisions = [need["task"] for need in page if need["task"] and need["actions"]]
    offered = re.findall(r"^(t\d): Do it \(\d more waiting\)", output, re.MULTILINE)
    assert offered == [name for name in decisions if "key-user" not in record.tasks[name].verdicts]
    assert subjects_in(output) == subjects

    assert notified(source) == [need["label"] + (f" ({need['task']})" if need["task"] else "") for need in page]

    live = "\n".join(line.plain for line in render_live_summary(record, [], 0, 24, NOW).renderables[1:])
    shown = re.findall(r"Needs you: (.*?): ", live)
    more = re.findall(r"shows (\d+) more", live)
    assert Counter(shown) <= Counter(subjects) and len(shown) + sum(map(int, more)) == len(page)
