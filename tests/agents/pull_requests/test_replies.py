"""The title, the description and the replies of a pull request, and what a review costs. On virtual time."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
from msgspec.structs import replace as replace_fields

from cluster.agents.forges.policy.items import ForgePull
from cluster.agents.policy.attempts.remark_replies import SHORTENED_NOTICE, AttemptReplies, list_unanswered_remarks
from cluster.agents.policy.attempts.replies import parse_commit_subject, split_pull_request_message
from cluster.agents.policy.submissions.findings import build_finding
from cluster.agents.policy_board import PolicyAdoptingBoard
from cluster.agents.pull_requests.policy import agent_texts, description, reply_comments
from cluster.agents.pull_requests.policy.feedback import PullDiscussion
from cluster.agents.workers.pull_request_prompt import format_worker_paragraphs, read_template
from swoosh.limits import TEXT_CHARS_MAX
from swoosh.state import BoardTask, Delivery, PullRequest, PullState, TaskRules, TaskState
from swoosh.state.board.evidence import FindingKind
from tests.helpers.agents.merging import sure
from tests.helpers.agents.virtual_team import on_virtual_time
from tests.helpers.standins.forge_servers.github import GitHubServer
from tests.helpers.standins.forge_servers.gitlab import GitLabServer
from tests.helpers.standins.forge_servers.server import reply_of

both = pytest.mark.parametrize("server", [GitHubServer, GitLabServer])
TASK = BoardTask("The map is missing", subject="Draw the map", note="Draws it.")
PULL = ForgePull(1, "https://forge.example/1", PullState.OPEN, "b", "main", "c", TASK.title, "", "bot", 1)


async def delivered(team):
    await team.begin("parser")
    team.helper()
    return await team.deliver("parser")


async def answer(team, message, *, changes=False):
    """A worker ends with `message`, in which {0} and {1} are the ids of the remarks."""
    await team.until_state("parser", "OPEN")
    assert await team.claim("parser")
    task = team.task("parser")
    message = message.format(*list_unanswered_remarks(task))
    replies, note = AttemptReplies().take_from_message(task, message, task.earlier_summary or "")
    commit = task.commit
    if changes:
        base = team.branches["main"]
        files = {**team.objects.read_files(base), "parser": f"attempt {task.claims}\n"}
        commit = team.branches["swoosh/rework"] = team.objects.write_commit(
            files, [base], "claude", "Again", dated=True
        )
    board = PolicyAdoptingBoard(team.worker.client, team.worker.project)
    texts = {"subject": parse_commit_subject(message) or "", "replies": replies.list_for_submission(task)}
    sure(await board.done("parser", commit=commit, branch="swoosh/rework", note=note, **texts))
    if changes:
        await team.approve("parser")
    await team.until(lambda: team.task("parser").is_delivered or team.task("parser").is_finished)
    await team.clock.sleep(20)


def comments(team, request):
    return [text for _, text in team.forge.comments(request.number)]


def thread_replies(request):
    """The text of each comment on a line that has a reply, and that reply."""
    lines = {each.id: each for review in request.reviews for each in review.lines}
    return {lines[each.first].text: each.text for each in lines.values() if each.first}


@both
def test_each_remark_is_noticed_and_gets_one_reply_where_it_was_made(server):
    async def run(team):
        request = await delivered(team)
        lines = [("parser", 1, "Why a list?"), ("parser", 2, "Use tabs")]
        team.forge.review("grace", request.number, "request_changes", "Is it fast?", lines)
        await team.until(lambda: "noticed the feedback from grace" in str(comments(team, request)), seconds=70)
        team.helper()
        await answer(team, "Tabs it is.\nREPLY {0}: Yes, @eve.\nREPLY {1}: It keeps the order.", changes=True)
        replies = thread_replies(request)
        assert "It keeps the order." in replies["Why a list?"] and request.head[:7] in replies["Why a list?"]
        assert "has not replied" in replies["Use tabs"] and "> Tabs it is." in replies["Use tabs"]
        *_, said = comments(team, request)
        assert "Yes, @\N{ZERO WIDTH SPACE}eve" in said and ("> Is it fast?" in said) is (server is GitHubServer)
        assert "I wrote it." in request.text and "order" not in request.text and "Tabs" not in request.text
        assert "order" not in team.objects.commits[request.head].message
        visible = request.text.partition("<summary>Receipt")[0] + str(comments(team, request))
        assert team.task("parser").commit[:7] not in visible, "the forge cannot show that commit"

        team.forge.reply_on("grace", request.number, "Why a list?", "Thanks!")
        team.helper()
        await team.clock.sleep(130)
        task = team.task("parser")
        assert task.is_delivered and task.failures == 0 and not list_unanswered_remarks(task)
        assert len(comments(team, request)) == 2 and sum(len(each.lines) for each in request.reviews) == 5

    on_virtual_time(run, server=server)


@pytest.mark.slow
@both
def test_a_new_title_needs_no_check_review_or_push_and_a_check_that_does_not_run_again_is_named(server):
    async def run(team):
        request = await delivered(team)
        head = request.head
        team.forge.set_status(head, "failure", "title")
        await team.until_state("parser", "OPEN")
        await team.helpers[0].stop()
        team.forge.set_status(head, "failure", "title")  # a second run, for the old title
        assert await team.claim("parser")
        task = team.task("parser")
        texts = {"subject": "fix: parse", "replies": AttemptReplies().list_for_submission(task)}
        sure(await team.worker.done("parser", commit=task.commit, note="It parses.", **texts))
        team.helper()
        await team.until(lambda: request.title == "fix: parse")
        assert "It parses." in request.text and "I wrote it." not in request.text and "approved" in request.text
        await team.clock.sleep(60)
        assert "not run again" not in str(comments(team, request))
        await team.clock.sleep(400)
        assert sum("CI has not run again" in each for each in comments(team, request)) == 1
        assert (request.head, team.task("parser").failures) == (head, 1)
        assert len(team.taken("CHECK_FINISHED")) == len(team.taken("TASK_JUDGED")) == 1
        team.forge.set_status(head, "failure", "title")
        await team.until(lambda: team.task("parser").failures == 2)

    on_virtual_time(run, server=server)


@both
@pytest.mark.parametrize("when", ["at the push", "at the push, and comments are refused", "after the reply"])
def test_a_merge_neither_loses_nor_repeats_a_reply(server, when):
    async def run(team):
        request = await delivered(team)
        first_head = request.head
        team.forge.review("grace", request.number, "request_changes", "", [("parser", 1, "Why a list?")])
        await team.until(lambda: "noticed the feedback" in str(comments(team, request)), seconds=70)
        is_refused = when.endswith("refused")

        def merge_new_work(asked):
            if request.head != first_head and team.forge.is_open(request.number):
                team.squash(request)
            if is_refused and asked.method == "POST" and "graphql" not in asked.url:
                return reply_of(422, {"message": "The conversation is locked"})
            return None

        if when != "after the reply":
            team.forge.interfere = merge_new_work
        await answer(team, "REPLY {0}: It keeps the order.", changes=True)
        team.forge.interfere = merge_new_work
        await team.until_state("parser", "MERGED")
        texts = [*comments(team, request), *(line.text for each in request.reviews for line in each.lines)]
        assert sum("It keeps the order." in each for each in texts) == (0 if is_refused else 1)
        assert ("replies may be missing" in str(team.helpers[0].said)) is is_refused

    on_virtual_time(run, server=server)


def test_an_update_is_not_announced_again_when_the_review_that_asked_for_it_is_dismissed():
    async def run(team):
        request = await delivered(team)
        team.forge.review("grace", request.number, "request_changes", "Nearly there.", [("parser", 1, "Use tabs")])
        await answer(team, "Tabs it is.\nREPLY {1}: Done.", changes=True)
        said = comments(team, request)
        assert str(said).count("Tabs it is.") == 1

        request.reviews[0].what = "dismissed"  # Gitea does so when the reviewer approves
        team.forge.review("grace", request.number, "approve", "")
        await team.clock.sleep(130)
        assert comments(team, request) == said

    on_virtual_time(run)


@pytest.mark.slow
def test_after_ten_rounds_of_reviews_the_task_waits_for_a_retry():
    async def run(team):
        request = await delivered(team)
        for number in range(10):
            team.forge.comment("grace", request.number, f"/swoosh Question {number}?")
            await answer(team, "REPLY {0}: Because.")
        team.forge.comment("grace", request.number, "/swoosh One more?")
        await team.until(lambda: "10 rounds of reviews" in comments(team, request)[-1])
        assert (team.task("parser").state, team.task("parser").failures) == ("STUCK", 0)
        team.forge.comment("grace", request.number, "/swoosh retry")
        await answer(team, "REPLY {0}: The last answer.")
        assert "> /\N{ZERO WIDTH SPACE}" not in request.text and "The last answer." in comments(team, request)[-1]
        assert len(team.taken("TASK_JUDGED")) == 1

    on_virtual_time(run)


@pytest.mark.parametrize(
    ("now", "expected"),
    [
        ("Draw the map", "fix: map"),
        ("WIP: Draw the map", "WIP: fix: map"),
        ("Grace's title", "Grace's title"),
        (TASK.title, TASK.title),
    ],
)
def test_a_title_that_a_person_has_edited_stays(now, expected):
    pull = replace(PULL, title=now, text=f"Mine\n\n{agent_texts.build_summary_part(TASK)}")
    later = BoardTask(TASK.title, subject="fix: map", note="Draws all.")
    title, text = description.replace_agent_texts("map", later, pull)
    assert title == expected and text.startswith("Mine") and "Draws all." in text and "Draws it." not in text
    assert agent_texts.has_current_texts(later, replace(pull, text=text))


@pytest.mark.parametrize(
    "text",
    [
        "<!-- swoosh:task map - x -->\n\n### Summary\n\n> Old\n>\n> words\n\n### Task `map`\n\n<!-- swoosh:end -->",
        "<!-- swoosh:task map - x -->\n<!-- swoosh:end -->",
        "",
    ],
)
def test_a_description_without_the_markers_gets_the_new_texts(text):
    title, new = description.replace_agent_texts("map", TASK, replace(PULL, text=text))
    assert title == "Draw the map" and "Draws it." in new and "Old" not in new
    assert description.replace_description_section(new, "all") == "all"


def test_a_summary_cannot_swallow_or_imitate_the_rest_of_the_description():
    assert agent_texts.format_agent_markdown("## Why\n\n- a\n\n```\nb\n```").startswith("## Why")
    for opening in ("```", "~~~~\n~~~", ">>>", "$$"):
        assert agent_texts.format_agent_markdown(f"a\n\n{opening}").startswith("> a")
    part = agent_texts.build_summary_part(BoardTask("a", note="<!-- Say\nwhy -->\n### Merge these first\nFixes #1"))
    assert "Say" not in part and "Fixes #1" not in part and not description.has_dependencies_section(part)


def test_the_parts_of_a_last_message():
    parts = split_pull_request_message(
        "Done.\n\n**REPLY [line-1]:** One\n\n```\nREPLY line-9: code\n```\nREPLY to `review-2`: `two`\nSUBJECT: s\n"
        "## DESCRIPTION\nAll of it.\nUNVERIFIED: Windows\nPUSH AGAIN\nCOMPLETE"
    )
    assert parts.replies == {"line-1": "One\n\n```\nREPLY line-9: code\n```", "review-2": "`two`"}
    assert (parts.rest, parts.description, parts.notes) == ("Done.", "All of it.", ("UNVERIFIED: Windows",))
    assert parts.asks_for_push


def test_only_a_labelled_text_replaces_the_description_and_a_printed_prompt_has_no_label():
    task = BoardTask("a", pull_request=PullRequest(1, PULL.url, "c"))
    assert AttemptReplies().take_from_message(task, "Yes, it is.\nCOMPLETE", "Draws it.")[1] == "Draws it."
    assert AttemptReplies().take_from_message(task, "DESCRIPTION: Draws all.", "Draws it.")[1] == "Draws all."
    prompt = "\n\n".join(format_worker_paragraphs(task, TaskRules(delivery=Delivery("github")), "SUBJECT: x", None))
    parts = split_pull_request_message(prompt)
    assert not (parts.replies or parts.description or parts.asks_for_push or parse_commit_subject(prompt))


def test_a_text_that_is_too_long_keeps_its_beginning_and_its_notes_and_says_that_it_was_cut():
    task = BoardTask("a", pull_request=PullRequest(1, PULL.url, "c"))
    long = "First.\n\n" + "More words.\n\n" * 400
    _, text = AttemptReplies().take_from_message(task, f"DESCRIPTION: {long}UNVERIFIED: Windows", "Draws it.")
    assert text.startswith("First.") and text.endswith(f"{SHORTENED_NOTICE}\n\nUNVERIFIED: Windows")
    (reply,) = AttemptReplies({"": long}).list_for_submission(task)
    assert reply.text.startswith("First.") and reply.text.endswith(SHORTENED_NOTICE)
    assert len(text) == len(reply.text) == TEXT_CHARS_MAX


@pytest.mark.parametrize("state", [TaskState.OPEN, TaskState.DONE])
def test_an_acknowledgement_stays_true_while_the_new_work_waits_for_a_person(state):
    remark = SimpleNamespace(parts=(), is_shortened=False, id="review-1", by="grace")
    comment = reply_comments.build_acknowledgement(replace_fields(TASK, state=state), [remark], PullDiscussion())
    assert comment.marker == "noticed review-1"
    assert "may wait for a person, in which case `swoosh tasks` says so" in comment.text
    assert ("An agent will work on it" in comment.text) is (state is TaskState.OPEN)


def test_the_prompt_has_the_template_of_the_projects_forge():
    files = {".github/pull_request_template.md": b"## Why", ".gitlab/merge_request_templates/Default.md": b"x" * 9_000}
    workspace = SimpleNamespace(read=lambda name, most: files.get(name, b"")[:most])

    def prompt(forge):
        rules = TaskRules(delivery=Delivery(forge))
        return "\n".join(format_worker_paragraphs(TASK, rules, "", read_template(workspace, rules)))

    assert "> ## Why" in prompt("github") and "> ## Why" in prompt("gitea")
    assert "Default.md" in prompt("gitlab") and "Read that file" in prompt("gitlab") and "Why" not in prompt("gitlab")
    assert read_template(workspace, TaskRules()) is None


def test_the_prompt_says_that_it_lacks_the_attachments_of_a_review():
    task = replace_fields(TASK, pull_request=PullRequest(1, PULL.url, "c"))
    prompt = "\n".join(format_worker_paragraphs(task, TaskRules(delivery=Delivery("gitea")), "Draws it.", None))
    assert "attached at the pull request were not downloaded" in prompt


@pytest.mark.parametrize("note", ["Draws it.\n\nUNVERIFIED: The colours on paper.", "Draws it."])
def test_the_description_says_once_what_is_unverified_and_calls_nothing_merged(note):
    task = replace_fields(TASK, note=note, findings=(build_finding(FindingKind.UNVERIFIED, ["The colours on paper."]),))
    evidence = description.ReviewAndCheckSummary({}, "b" * 40, "make test", "")
    text = description.build_description_section("map", task, evidence, {}, None, "c" * 40)
    assert text.count("The colours on paper.") == 1
    assert "It has passed this check on top of bbbbbbbbbb" in text


def test_a_new_description_keeps_the_boxes_that_a_person_has_changed():
    def rewrite(text, note):
        return description.replace_agent_texts("map", replace_fields(TASK, note=note), replace(PULL, text=text)).text

    first = rewrite("", "- [x] Tests\n- [x] Docs\n- [x] Fast\n- [ ] Tried on **staging**")
    edited = first.replace("[ ] Tried", "[x] Tried").replace("[x] Fast", "[ ] Fast")
    note = "More.\n\n- [x] Tests\n- [ ] Docs\n- [x] Fast\n- [ ] Tried on staging"
    expected = "- [x] Tests\n- [ ] Docs\n- [ ] Fast\n- [x] Tried on staging"
    assert expected in rewrite(rewrite(edited, note), note)
    assert expected in description.replace_description_section(edited, rewrite("", note))
