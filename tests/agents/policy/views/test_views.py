"""What the page is told about a board."""

import msgspec
import pytest
from msgspec.structs import replace

from cluster.agents.policy.views import graph
from cluster.agents.policy.views.needs import BoardNeedsCollector, build_all_done_notice
from cluster.agents.policy.views.routes import VIEW_NAMES, select_view_builder
from cluster.agents.policy.views.source import AgentActivity, BoardViewInputs, LocalAgent
from cluster.common.slices import run_without_pauses
from swoosh.client.task_index import IndexedTasks
from swoosh.client.tasks import BoardSnapshot, FullBoardSnapshot
from swoosh.state import (
    AgentInputRequest,
    AgentPause,
    AnsweredQuestion,
    Attempt,
    AttemptCause,
    BoardTask,
    Budget,
    Check,
    Choice,
    Finding,
    LineComment,
    MergeQueue,
    MergeWarning,
    PastVerdict,
    ProjectUsage,
    PullRequest,
    RunningCheck,
    TaskMessage,
    TaskRules,
    Usage,
    UsageTotal,
    Verdict,
    Wait,
)
from swoosh.status.problem_codes import GRACE_PERIOD_MS, ProblemCode
from swoosh.status.problems import Problem

NOW = 1_767_268_800_000
TODAY = "2026-01-01"
WORK = "1" * 40
REVIEWER = LocalAgent("bo", AgentActivity.IDLE, NOW, reviews=True)
NO_RULES = TaskRules()
NO_QUEUE = MergeQueue()
NO_USAGE = ProjectUsage()


def task(state="OPEN", **members):
    claimed = {} if state == "OPEN" else {"agent": "ada", "owner": "key-ada", "claims": 1, "expires_ms": NOW + 1}
    work = {"commit": WORK} if state in ("DONE", "ACCEPTED", "MERGED") else {}
    return BoardTask(
        **{"title": "Write it", "state": state, "since_ms": NOW - GRACE_PERIOD_MS, **claimed, **work, **members}
    )


def attempt(outcome="submitted", agent="ada", **members):
    return replace(Attempt(1, "work", agent, f"key-{agent}", outcome, NOW - 9_000, NOW), **members)


def source(tasks, rules=NO_RULES, queue=NO_QUEUE, usage=NO_USAGE, now_ms=NOW, **more):
    numbered = {name: replace(each, number=number) for number, (name, each) in enumerate(tasks.items(), 1)}
    return BoardViewInputs(
        "atlas",
        FullBoardSnapshot(BoardSnapshot(rules, IndexedTasks.from_tasks(numbered)), queue, usage),
        now_ms,
        **more,
    )


def view(name, of, **query):
    return run_without_pauses(select_view_builder(name, query)(of))


def cards(of, **query):
    columns = view("board", of, **query).columns
    return {each.state: (each.total, [card.id for card in each.cards]) for each in columns if each.total}


def kinds(of):
    return [need.kind for need in BoardNeedsCollector(of)]


# --- needs ------------------------------------------------------------------------------------------------------------

TROUBLED = {
    "delayed": task("ACCEPTED", delay="the target is checked out"),
    "dear": task("STUCK", wait=Wait("budget", "the task has used $6.00 of a budget of $5.00")),
    "stopped": task("STUCK", wait=Wait("stopped", "wrong approach")),
    "failed": task("STUCK", failures=3, reasons=("no test",)),
    "review": task("DONE"),
    "asked": task("STUCK", wait=Wait("question", "Which\nformat?")),
    "asks": task("CLAIMED", request=AgentInputRequest(1, "question", "Go on?")),
    "wants": task(
        "CLAIMED", request=AgentInputRequest(1, "permission", "Run it?", "rm -r", (Choice("y", "Yes", True),))
    ),
    "answered": task("CLAIMED", request=AgentInputRequest(1, "question", "Go on?", answer="yes")),
    "login": task(wait=Wait("unavailable", "401"), attempts=(attempt("unavailable", cause="login", reason="401"),)),
}
SPENT = {"rules": TaskRules(day_budget=Budget(10)), "usage": ProjectUsage(days={TODAY: UsageTotal(Usage(10))})}


def test_needs_come_in_their_order_of_urgency():
    halted = [
        LocalAgent("cy", AgentActivity.STOPPED, NOW, detail="its command fails"),
        LocalAgent("di", AgentActivity.STOPPED, 0),
    ]
    needs = BoardNeedsCollector(
        source(TROUBLED, **SPENT, agents=halted, notices=[Problem("commits", "main fails the check")])
    )
    assert [(need.kind, need.task, need.actions[:1], need.sentence[:42]) for need in needs] == [
        ("permission", "wants", ("answer-request",), "ada asks for permission: Run it?"),
        ("request", "asks", ("answer-request",), "ada asks: Go on?"),
        ("question", "asked", ("answer",), "The agent asks: Which format?"),
        ("review", "review", ("approve",), "The work of ada waits for a review."),
        ("stuck", "failed", ("retry",), "It failed 3 times. No test."),
        ("stopped", "stopped", ("retry",), "It was stopped. Wrong approach."),
        ("task_budget", "dear", ("retry",), "The task has used $6.00 of a budget of $5."),
        ("day_budget", None, ("budgets",), "Today the agents have used 10 tokens of a "),
        ("commits", None, (), "Main fails the check."),
        ("merge", "delayed", (), "The target is checked out."),
        ("login", None, ("resume",), "Log in with the agent's own program, and t"),
        ("agent", None, (), "Its command fails."),
    ]
    assert len(needs) == 12 and [need.kind for need in needs.list_most_urgent_needs(3)] == [
        "permission",
        "request",
        "day_budget",
    ]
    assert [need.command for need in needs][:5:2] == [
        "swoosh task show wants",
        "swoosh task answer asked 'your answer'",
        "swoosh task retry failed",
    ]
    assert needs.list_most_urgent_needs(1)[0].kind == "permission"


def test_a_key_stays_while_the_event_lasts_and_changes_with_the_next():
    def keys(tasks, now_ms=NOW):
        return {need.key for need in BoardNeedsCollector(source(tasks, now_ms=now_ms)) if need.kind != "login"}

    heartbeats = {name: replace(each, expires_ms=NOW + 9, note="busy") for name, each in TROUBLED.items()}
    assert keys(TROUBLED) == keys(heartbeats, NOW + 5_000) and len(keys(TROUBLED)) == 8
    again = {name: replace(each, claims=2, since_ms=each.since_ms - 1) for name, each in TROUBLED.items()}
    again["asks"] = replace(TROUBLED["asks"], request=AgentInputRequest(2, "question", "Go on?"))
    assert keys(TROUBLED).isdisjoint(keys(again))


@pytest.mark.parametrize(
    ("members", "agents", "needs_person"),
    [
        ({}, [], True),
        ({}, [REVIEWER], False),
        ({}, [LocalAgent("bo", AgentActivity.PAUSED, NOW, reviews=True, cause=AttemptCause.LIMIT)], False),
        ({}, [LocalAgent("bo", AgentActivity.PAUSED, NOW, reviews=True, cause=AttemptCause.LOGIN)], True),
        ({}, [LocalAgent("bo", AgentActivity.STOPPED, NOW, reviews=True)], True),
        ({}, [LocalAgent("bo", AgentActivity.IDLE, NOW)], True),
        ({"holds": ("a secret",)}, [REVIEWER], True),
        ({"attempts": (attempt("question", "bo", role="review"),)}, [REVIEWER], True),
        ({"attempts": (attempt("failed", "bo"),), "authors": {"key-bo": 1}}, [REVIEWER], True),
        (
            {"attempts": (attempt(agent="bo", role="review"),), "verdicts": {"key-bo": Verdict("approve")}},
            [REVIEWER],
            True,
        ),
    ],
)
def test_a_submission_needs_a_person_unless_an_agent_will_review_it(members, agents, needs_person):
    assert ("review" in kinds(source({"parser": task("DONE", **members)}, agents=agents))) is needs_person


def test_a_delay_needs_a_person_once_it_lasts_and_a_broken_target_is_told_once():
    delayed = dict.fromkeys("ab", TROUBLED["delayed"])
    assert kinds(source(delayed, now_ms=NOW - 1)) == []
    assert [need.title for need in BoardNeedsCollector(source(delayed))] == ["2 tasks cannot be merged"]
    assert kinds(source(delayed, queue=MergeQueue(target_failure="1 failed"))) == ["target"]


def test_delays_are_grouped_by_their_code_and_left_out_if_a_warning_explains_them():
    delayed = {name: task("ACCEPTED", delay=f"{name} waits", delay_cause=ProblemCode.REPOSITORY_ERROR) for name in "ab"}
    assert [need.tasks for need in BoardNeedsCollector(source(delayed))] == [["a", "b"]]
    assert kinds(source(delayed, queue=MergeQueue(target_failure="1 failed"))) == ["target", "merge"]
    warned = MergeQueue(warnings=(MergeWarning(ProblemCode.REPOSITORY_ERROR, "the disk is full"),))
    assert kinds(source(delayed, queue=warned)) == ["repository_error"]


def test_outcomes_that_cost_no_try_reach_a_person_in_the_end():
    def limited(times):
        return task(wait=Wait("unavailable", "429"), attempts=(attempt("unavailable", cause="limit"),) * times)

    assert kinds(source({"a": limited(1)})) == []
    stuck, outage = BoardNeedsCollector(
        source({"a": limited(10), "b": task("STUCK", wait=Wait("no_progress", "it conflicts"))})
    )
    assert stuck.sentence == "Too many attempts have made no progress. The last one: It conflicts."
    assert (outage.kind, outage.command) == ("outage", "swoosh task show a")


def test_a_local_agent_knows_better_than_the_board_whether_it_is_logged_in():
    assert kinds(source({"login": TROUBLED["login"]}, agents=[LocalAgent("ada", AgentActivity.WORKING, NOW)])) == []


def test_all_is_done_only_if_every_task_is_finished():
    finished = {"a": task("MERGED"), "b": task("DROPPED")}
    assert build_all_done_notice(source({})) is None and build_all_done_notice(source(finished | {"c": task()})) is None
    first, later = (
        build_all_done_notice(source(tasks)) for tasks in (finished, finished | {"c": task("MERGED", since_ms=NOW)})
    )
    assert first.sentence == "1 merged, 1 dropped." and first.key != later.key
    assert kinds(source(finished, **SPENT)) == []


# --- the board --------------------------------------------------------------------------------------------------------


def test_columns_are_ordered_limited_searched_and_filtered():
    tasks = {"late": task(after=("lexer",)), "lexer": task(text="Split the STRASSE"), "docs": task()}
    tasks |= {"new": task("MERGED", since_ms=2), "old": task("MERGED", since_ms=1, attempts=(attempt(agent="bo"),))}
    board = source(tasks)
    assert cards(board) == {"OPEN": (3, ["lexer", "docs", "late"]), "MERGED": (2, ["new", "old"])}
    assert cards(board, limit="1", more="OPEN:2", offset="1") == {"OPEN": (3, ["docs", "late"]), "MERGED": (2, ["old"])}
    assert cards(board, q="straße write") == {"OPEN": (1, ["lexer"])}
    assert cards(board, q="BO") == cards(board, agent="bo") == {"MERGED": (1, ["old"])}
    assert cards(board, state="merged", q="e", agent="ada") == {"MERGED": (2, ["new", "old"])}
    assert view("board", board, q="nothing").progress.total == 5


def test_a_card_is_blocked_only_while_it_waits():
    tasks = {name: task(wait=Wait("blocked", "no lexer", until)) for name, until in (("waits", 1), ("woke", 0))}
    assert [len(card.badges) for card in view("board", source(tasks)).columns[0].cards] == [1, 0]


def test_agents_come_from_claims_and_from_this_process():
    tasks = {"a": task("CLAIMED", agent="w-10", note="old"), "b": task("CLAIMED", agent="far", expires_ms=NOW)}
    tasks |= {"c": TROUBLED["asks"], "d": task("DONE")}
    agents = [
        LocalAgent("w-10", AgentActivity.WORKING, NOW, "a", "edits a.py"),
        LocalAgent("w-2", AgentActivity.IDLE, NOW),
    ]
    agents.append(LocalAgent("bo", AgentActivity.REVIEWING, NOW, "d", reviews=True))
    board = view("board", source(tasks, TaskRules(paused=AgentPause(NOW, now=True)), agents=agents))
    assert [(each.name, each.status.text, each.task and each.task.id, each.detail) for each in board.agents] == [
        ("ada", "Waits for you", "c", "Go on?"),
        ("bo", "Reviewing", "d", None),
        ("far", "No heartbeat", "b", None),
        ("w-2", "Paused", None, "The agents are paused"),
        ("w-10", "Working", "a", "edits a.py"),
    ]
    assert board.pause.sentence == "The agents are paused." and "resume" in board.actions


def test_the_queue_has_the_running_batch_and_the_latest_checks():
    checks = (Check(1, "batch", WORK, "", "failed", 2, output="h"), Check(2, "target", WORK, "", "passed", output="h"))
    queue = MergeQueue(checks=checks, running=RunningCheck("batch", ("a", "b"), NOW - 5, NOW + 1))
    tasks = {**dict.fromkeys("abc", task("ACCEPTED")), "report": task("ACCEPTED", commit="", evidence="https://a.org")}
    found = view("board", source(tasks, queue=queue)).queue
    assert (found.length, [each.id for each in found.running.tasks]) == (3, ["a", "b"])
    assert [(each.task.id, each.why) for each in found.waiting] == [("c", "Waits for the running check")]
    assert [(each.subject, each.status.text) for each in found.checks] == [
        ("the target by itself", "Passed"),
        ("2 tasks", "Failed"),
    ]
    assert view("board", source(tasks, queue=queue, now_ms=NOW + 1)).queue.running is None


def test_the_answers_about_a_large_board_stay_small():
    states = ("OPEN", "CLAIMED", "DONE", "ACCEPTED", "MERGED", "STUCK", "DROPPED")
    some = [task(state, used=UsageTotal(Usage(1), 1), attempts=(attempt(),), after=("root",)) for state in states]
    board = source({"root": task(), **{f"t{number}": some[number % 7] for number in range(3_000)}})
    for name in VIEW_NAMES:
        assert len(msgspec.json.encode(view(name, board, task="root"))) < 150_000, name


# --- one task ---------------------------------------------------------------------------------------------------------


def test_a_task_shows_its_history_and_the_running_attempt():
    parser = task(
        "CLAIMED",
        claims=2,
        after=("lexer",),
        commit=WORK,
        attempts=(attempt("failed", usage=Usage(90, 10)), attempt(agent="bo", role="review")),
        so_far=Usage(50),
        used=UsageTotal(Usage(240, 10), 3, without_tokens=1, without_cost=3),
        budget_start=Usage(100, 0),
        messages=(TaskMessage(1, "Be brief", "key-me", NOW), TaskMessage(2, "Hurry", "stranger", NOW)),
        messages_read=1,
        past_verdicts=(PastVerdict(1, WORK, "key-me", "reject", NOW, "No", (LineComment("a.py", 3, "Why?", "x"),)),),
    )
    tasks = {"lexer": task("MERGED"), "parser": parser, "docs": task(after=("parser",)), "next": task("DONE")}
    found = view("task", source(tasks, TaskRules(task_budget=Budget(1_000)), names={"key-me": "me"}), task="parser")
    assert [(each.title, each.status.text, each.used.tokens_text) for each in found.attempts] == [
        ("Attempt 1", "Failed", "100"),
        ("Review of attempt 1", "Verdict given", "unknown"),
        ("Attempt 2", "Running", "50"),
    ]
    assert (found.earlier_attempts, found.used.tokens_text, found.budget.percent) == (1, "at least 250", 15)
    assert [(each.by, each.read) for each in found.messages] == [("me", True), ("stranger", False)]
    assert [(each.by, each.current, each.comments[0].line) for each in found.verdicts] == [("me", True, 3)]
    assert ([each.id for each in (*found.after, *found.dependents)], found.to_review) == (["lexer", "docs"], ["next"])
    assert found.actions == ["message", "stop", "drop"]
    assert view("task", source(tasks, **SPENT), task="docs").cause.endswith("at 00:00 UTC. After parser.")


def test_questions_and_notes_are_markdown_but_a_permission_is_not():
    board = source(TROUBLED | {"noted": task("DONE", note="*Done*")})
    found = {name: view("task", board, task=name) for name in ("asked", "asks", "wants", "noted")}
    assert [len(each.question_body) for each in found.values()] == [1, 1, 0, 0]
    assert found["noted"].note_body[0].children[0].tag == "em"


def test_a_task_of_an_older_statechart_has_its_verdicts_and_an_unknown_usage():
    found = view("task", source({"old": task("MERGED", verdicts={"key": Verdict("approve", "Fine")})}), task="old")
    assert [(each.reason, each.given_ms) for each in found.verdicts] == [("Fine", None)]
    assert (found.used.text, found.check_status) == ("usage unknown", "unchecked")


def test_no_view_passes_on_control_characters():
    bad = "a\x1b[2J\x07\u202e\rb"
    members = dict.fromkeys(("title", "text", "source", "agent", "note", "branch", "delay"), bad)
    members |= dict.fromkeys(("reasons", "holds", "remarks", "conflicts"), (bad,))
    members |= {
        "commit": WORK,
        "check_failure": bad,
        "wait": Wait("question", bad),
        "answers": (AnsweredQuestion(bad, bad),),
        "messages": (TaskMessage(1, bad, "key", NOW),),
        "attempts": (attempt("unavailable", bad, cause="login", reason=bad),),
        "used": UsageTotal(attempts=1),
        "past_verdicts": (PastVerdict(1, bad, "key", "reject", NOW, bad, (LineComment(bad, 1, bad, bad),)),),
    }
    tasks = {state.lower(): task(state, **members) for state in ("OPEN", "DONE", "STUCK", "DROPPED")}
    tasks["claimed"] = task(
        "CLAIMED", **members, request=AgentInputRequest(1, "question", bad, bad, (Choice("y", bad),))
    )
    tasks["accepted"] = task("ACCEPTED", **members, after=("open",))
    more = {
        "names": {"key": bad},
        "agents": [LocalAgent(bad, AgentActivity.STOPPED, NOW, detail=bad)],
        "notices": [Problem(ProblemCode.PLAN_FILE, bad, about=bad, detail=bad, command=bad)],
    }
    board = source(tasks, TaskRules(target=bad, check=bad), MergeQueue(target_failure=bad), **more)
    sent = msgspec.json.encode([view(name, board, task=each) for name in VIEW_NAMES for each in tasks]).decode()
    assert [each for each in ("\\u001b", "\\u0007", "\u202e", "\\r") if each in sent] == []


# --- usage ------------------------------------------------------------------------------------------------------------


def test_usage_is_added_up_by_agent_and_what_is_no_longer_kept_is_shown_apart():
    dear = task("MERGED", attempts=(attempt(usage=Usage(9, 1, None, 3_000_000)), attempt(agent="bo", role="review")))
    tasks = {
        "new": task(),
        "running": task("CLAIMED", agent="cy", so_far=Usage(500), used=UsageTotal(Usage(500))),
        "dear": replace(dear, used=UsageTotal(Usage(99, 1, None, 3_000_000), 3, 20_000, 1, 2)),
    }
    days = {"2025-12-31": UsageTotal(Usage(100), 3), TODAY: UsageTotal(Usage(500))}
    found = view("usage", source(tasks, usage=ProjectUsage(days=days)))
    assert [(each.agent, each.used.text) for each in found.agents] == [
        ("ada", "10 tokens, $3.00"),
        ("cy", "500 tokens, cost unknown"),
        ("bo", "usage unknown"),
    ]
    assert (found.earlier.text, found.earlier.duration_ms) == ("90 tokens, cost unknown", 2_000)
    assert [each.task.id for each in found.tasks] == ["dear", "running"]
    assert [(each.day, each.used.tokens) for each in found.days] == [(TODAY, 500), ("2025-12-31", 100)]


# --- the graph --------------------------------------------------------------------------------------------------------


def places(found):
    at = {node.id: (node.layer, node.row) for node in found.nodes}
    assert len(set(at.values())) == len(at) and all(at[edge.source][0] < at[edge.to][0] for edge in found.edges)
    return at


def test_each_task_lies_behind_those_that_come_first():
    after = {"d": "bce", "a": "", "b": "a", "c": "a", "e": "", "x": "", "y": "x", "alone": ""}
    found = view("graph", source({name: task(after=tuple(firsts)) for name, firsts in after.items()}))
    assert places(found) == {"a": (0, 0), "b": (1, 0), "c": (1, 1), "e": (1, 2), "d": (2, 1), "x": (0, 3), "y": (1, 3)}
    assert (found.layers, found.rows, found.note) == (3, 4, "Not shown: 1 task without dependencies.")


def test_of_a_long_chain_the_part_around_the_present_work_is_shown():
    states = ["MERGED"] * 1_000 + ["CLAIMED"] + ["OPEN"] * 999
    board = source({f"t{at}": task(state, after=(f"t{at - 1}",) * bool(at)) for at, state in enumerate(states)})
    found = view("graph", board)
    assert {"t999", "t1000", "t1001"} <= places(found).keys() and found.layers < 2 * graph.GRAPH_DISTANCE_MAX
    assert found.left_out == 2_000 - len(found.nodes) and sum(node.hidden for node in found.nodes) == 2
    assert {"t4", "t5", "t6", "t1000"} <= places(view("graph", board, task="t5")).keys()


def test_of_finished_chains_the_newest_part_is_shown():
    chain = {f"t{at}": task("MERGED", after=(f"t{at - 1}",) * bool(at)) for at in range(400)}
    shown = places(view("graph", source(chain | {"alone": task()})))
    assert "t399" in shown and "t0" not in shown


def test_reasons_read_as_sentences_without_what_the_badge_says():
    failed = task("STUCK", failures=2, reasons=("nothing was changed; the last output was: no qrcode; sorry",))
    held = task("DONE", agent="ada", holds=("it changes protected paths: a.sql",))
    board = view("board", source({"failed": failed, "held": held, "asked": TROUBLED["asked"]}))
    assert {card.id: card.line for column in board.columns for card in column.cards} == {
        "failed": "Nothing was changed; the last output was: no qrcode; sorry.",
        "held": "It changes protected paths: a.sql.",
        "asked": "Which format?",
    }
    assert board.needs[1].sentence == "The work of ada waits for your approval. It changes protected paths: a.sql."


@pytest.mark.parametrize(
    ("total", "told"),
    [
        (UsageTotal(), "Today usage unknown"),
        (UsageTotal(Usage(500, cost_micros=2_000_000), 1), "Today so far 500 tokens, $2.00"),
        (UsageTotal(Usage(500, cost_micros=2_000_000), 2, without_cost=1), "Today 500 tokens, at least $2.00"),
    ],
)
def test_the_top_bar_says_at_least_only_for_attempts_that_have_ended_without_a_figure(total, told):
    summary = view("board", source({"a": task("CLAIMED")}, usage=ProjectUsage(days={TODAY: total}))).day_summary
    assert f"{summary.label} {summary.text}" == told and "Running attempts" in summary.hint


# --- pull requests ----------------------------------------------------------------------------------------------------

PULL = PullRequest(4, "https://forge.example/team/atlas/pulls/4", WORK)


def test_open_pull_requests_are_one_need_and_a_declined_task_is_one_of_its_own():
    declined = task("STUCK", wait=Wait("declined", "grace closed it: no"), pull_request=replace(PULL, state="closed"))
    of = source({"a": task("ACCEPTED", pull_request=PULL), "b": task("ACCEPTED", pull_request=PULL), "c": declined})
    assert [(need.kind, need.title) for need in BoardNeedsCollector(of)] == [
        ("declined", "Write it"),
        ("pull_requests", "2 pull requests are open"),
    ]
    shown = view("task", of, task="a")
    assert (shown.card.status.text, shown.pull_request.url) == ("Pull request", PULL.url)
    assert shown.cause == f"Waits to be merged at {PULL.url}"


def test_what_the_forge_has_merged_is_not_called_unchecked():
    of = source({"a": task("MERGED", pull_request=replace(PULL, state="merged"))}, TaskRules(check="make test"))
    assert [(each.text, each.tone) for each in view("task", of, task="a").card.badges] == [
        ("Merged at the forge", "neutral")
    ]


def test_merged_work_that_the_check_does_not_cover_has_a_badge():
    of = source({"a": task("MERGED", findings=(Finding("not_covered", ("web/a.js",)),))}, TaskRules(check="make test"))
    badges = [(each.text, each.tone) for each in view("task", of, task="a").card.badges]
    assert ("Not covered by the check", "warning") in badges


@pytest.mark.parametrize("keeps_failing", [True, False])
def test_a_paused_agent_needs_a_person_only_if_its_command_keeps_failing(keeps_failing):
    why = {"detail": "any text", "cause": AttemptCause.UNKNOWN, "keeps_failing": keeps_failing}
    agents = [LocalAgent("cy", AgentActivity.PAUSED, NOW, **why)]
    assert ("agent" in [need.kind for need in BoardNeedsCollector(source({}, agents=agents))]) is keeps_failing
