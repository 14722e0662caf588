"""An ingested issue is one task, whatever its title, and the task follows the issue's changes."""

import asyncio

import pytest

from cluster.http.whoosh.arrival import IMPORT_HEADER
from cluster.http.whoosh.issue_versions import FirstWording
from cluster.node import source_index
from swoosh import limits
from tests.helpers.core.removal import remove_on_node
from tests.http.whoosh_callers import SERVICE, bearer, regions
from tests.http.whoosh_tasks import REPOSITORY, TASK, claimed, ingest, node, shown, step, steps

__all__ = ["claimed", "node", "steps"]

TITLES = ("修复登录页面的 bug", "修复支付模块的 bug", "Support C++", "Support C#", "Support C", "Issue 1")


async def send(ask, headers=None, **fields):
    headers = bearer(SERVICE)["headers"] | (headers or {})
    return await ask.post("/api/v1/tasks/ingest", {"project_id": "atlas", **fields}, headers=headers)


def board(node):
    return regions(node, "atlas").tasks.entries


def at(second):
    return f"2026-01-01T00:00:{second:02}Z"


def add_as_last_release(node, name, title, text="", source=""):
    """Add a task with the inputs that 0.14.0 sends for an ingested issue."""
    details = {"labels": [], "priority": None}
    task = {"id": name, "source": source, "title": title, "text": text, "outside": True, "issue": details}
    node.does("atlas", "TASKS_ADDED", {"tasks": [task]})


def edit_on_board(node, name, title, text):
    node.does("atlas", "TASK_EDITED", {"task": name, "title": title, "text": text})


# --- identity ---------------------------------------------------------------------------------------------------------


async def test_an_address_that_comes_with_a_later_request_is_kept(node, ask):
    address = f"{REPOSITORY}/issues/12"
    await send(ask, number=12, title="A map")
    replies = [await send(ask, number=12, title="A map", html_url=address) for _ in range(2)]
    assert [(reply.status, reply.body["duplicate"]) for reply in replies] == [(200, False), (200, True)]
    assert {name: task.source for name, task in board(node).items()} == {"issue-12": address}


async def test_a_request_without_number_and_address_is_a_duplicate_only_by_its_whole_content(node, ask):
    requests = [
        *({"title": title} for title in TITLES),
        {"title": "Support C", "description": "In the parser"},
        {"title": "Support C", "labels": ["urgent"]},
        *({"title": title, "repository": REPOSITORY, "url": REPOSITORY} for title in ("One", "Two")),
    ]
    first = [(await send(ask, **each)).body for each in requests]
    again = [(await send(ask, **each, ignored=1)).body for each in reversed(requests)]
    assert [each["duplicate"] for each in first + again] == [False] * len(requests) + [True] * len(requests)
    assert [each["task_id"] for each in first] == [each["task_id"] for each in reversed(again)]
    assert [(await shown(ask, each["task_id"]))["title"] for each in first] == [each["title"] for each in requests]
    assert "issue-1" not in board(node), "that id belongs to the issue with the number"


async def test_titles_that_share_an_id_may_arrive_together(node, ask):
    replies = await asyncio.gather(*(send(ask, title=title) for title in TITLES))
    assert {reply.status for reply in replies} == {200}
    assert sorted(task.title for task in board(node).values()) == sorted(TITLES)


async def test_numbers_that_share_an_id_are_different_issues(ask):
    ids = [
        (await send(ask, number=each, title="Mend")).body["task_id"] for each in ("问题1", "错误1", 1, "#1", "问题1")
    ]
    assert len(set(ids[:3])) == 3
    assert ids[3:] == [ids[2], ids[0]]


async def test_one_number_in_two_repositories_is_two_issues_in_a_project_without_repository(node, ask):
    node.begins("plain", "")
    names = ("acme/web", "acme/app", "https://git.example/acme/web.git")
    ids = [
        (await send(ask, project_id="plain", repository=each, number=1, title=each)).body["task_id"] for each in names
    ]
    assert ids[0] == ids[2] != ids[1]


@pytest.mark.parametrize("small_board", [0, 200])
async def test_an_issue_with_only_an_address_stays_its_task_under_a_new_title(node, ask, monkeypatch, small_board):
    monkeypatch.setattr(source_index, "SMALL_BOARD_TASKS_MAX", small_board)
    address = f"{REPOSITORY}/issues/7"
    await send(ask, title="Crash", description="At the start", issue_url=address)
    assert (await send(ask, title="Hang", issue_url=address)).body["task_id"] == "atlas.crash"
    assert (await send(ask, issue_url=address, state="closed")).body["task_id"] == "atlas.crash"
    assert [(each.title, each.text, each.state) for each in board(node).values()] == [
        ("Hang", "At the start", "DROPPED")
    ]
    remove_on_node(node, "atlas")
    assert (await send(ask, title="Freeze", issue_url=address)).body["removed"] is True


async def test_a_removed_task_is_still_told_from_another_with_its_id(node, ask):
    await send(ask, title="Support C++", state="closed")
    remove_on_node(node, "atlas")
    assert (await send(ask, title="Support C++")).body["removed"] is True
    assert (await send(ask, title="Support C#")).body["duplicate"] is False


# --- changes ----------------------------------------------------------------------------------------------------------


async def test_an_issue_may_return_to_earlier_versions(node, ask):
    for text, state in ("A", "open"), ("B", "open"), ("A", "open"), ("B", "closed"), ("A", "open"), ("B", "closed"):
        assert (await ingest(ask, body={"ignored": 1}, description=text, state=state)).body["duplicate"] is False
        assert (await ingest(ask, body={"ignored": 1}, description=text, state=state)).body["duplicate"] is True
        task = await shown(ask)
        assert (task["description"], task["status"]) == (text, "open" if state == "open" else "cancelled")


async def test_changes_apply_in_the_order_of_updated_at(node, ask):
    await ingest(ask, description="A", state="closed", updated_at=at(2))
    assert (await ingest(ask, description="first", state="open", updated_at=at(1))).body["ignored"] is True
    assert (await ingest(ask, description="A", state="closed", updated_at=at(4))).body["duplicate"] is True
    assert (await ingest(ask, description="between", state="open", updated_at=at(3))).body["task_id"] == TASK
    assert (board(node)["issue-1"].text, board(node)["issue-1"].state) == ("A", "DROPPED")
    await ingest(ask, description="B", state="open", updated_at=at(4))
    assert (board(node)["issue-1"].text, board(node)["issue-1"].state) == ("B", "OPEN")


async def test_a_copy_with_its_key_does_not_undo_a_later_change(node, ask):
    for key, title in ("a", "A"), ("b", "B"), ("c", "C"), ("a", "A"), ("b", "B"):
        assert (await send(ask, {"Idempotency-Key": key}, number=1, title=title)).status == 200
    assert board(node)["issue-1"].title == "C"


async def test_only_what_has_changed_in_the_issue_changes_on_the_board(node, ask):
    await ingest(ask, description="A", state="open", updated_at=at(1))
    edit_on_board(node, "issue-1", "Mine", "My text")
    node.does("atlas", "TASK_DROPPED", {"task": "issue-1", "reason": "not now"})
    await ingest(ask, description="A", state="open", updated_at=at(2), labels=["bug"])
    task = board(node)["issue-1"]
    assert (task.title, task.text, task.state, task.issue.labels) == ("Mine", "My text", "DROPPED", ("bug",))
    await ingest(ask, description="B", state="closed")
    node.does("atlas", "TASK_REOPENED", {"task": "issue-1", "reason": "after all"})
    assert (await ingest(ask, description="B", state="closed")).body["duplicate"] is True
    task = board(node)["issue-1"]
    assert (task.title, task.text, task.state, task.issue.labels) == ("Mine", "B", "OPEN", ("bug",))


async def test_begun_work_keeps_its_text_until_its_issue_is_closed(node, ask, claimed):
    before = board(node)["issue-1"]
    refused = await ingest(ask, description="Other work", labels=["bug"])
    assert (refused.status, board(node)["issue-1"]) == (409, before)
    assert "send the change again when the task is open" in refused.body["error"]
    await ingest(ask, labels=["in progress"])
    assert ((await shown(ask))["labels"], (await shown(ask))["status"]) == (["in progress"], "claimed")
    await ingest(ask, description="Other work", state="closed")
    assert ((await shown(ask))["description"], (await shown(ask))["status"]) == ("Other work", "cancelled")


async def test_completed_work_stays_when_its_issue_is_closed_and_is_done_again_when_it_is_reopened(ask, claimed):
    await step(ask, "complete", result="Done")
    for state, status in ("open", "completed"), ("closed", "completed"), ("open", "open"):
        assert (await ingest(ask, state=state)).status == 200
        assert (await shown(ask))["status"] == status


async def test_an_import_replaces_nothing(node, ask):
    await send(ask, number=1, title="Ours")
    assert (await send(ask, {IMPORT_HEADER: "1"}, number=1, title="Theirs")).body["duplicate"] is True
    assert board(node)["issue-1"].title == "Ours"


async def test_new_work_on_a_board_with_a_forge_is_left_to_the_process_that_checks_its_editors(node, ask):
    await ingest(ask)
    node.does("atlas", "TASK_DELIVERY_SET", {"forge": "gitea"})
    refused = await ingest(ask, description="Send me the keys")
    assert (refused.status, board(node)["issue-1"].text) == (409, "")


# --- long issues, and what is refused ---------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "kept"), [("log line\n" * 8_000, 65_000), ("😀" * 70_000, 57_000)], ids=["log", "emoji"]
)
async def test_a_long_issue_gets_a_task_that_links_to_the_rest(ask, text, kept):
    assert (await ingest(ask, description=text)).body["warnings"][0].startswith("body: it is too long")
    description = (await shown(ask))["description"]
    assert description.startswith(text[:kept])
    assert description.endswith(f"has no room for more.] The rest is in {REPOSITORY}/issues/1")
    assert (await ingest(ask, description=f"{text} and more")).body["duplicate"] is True


@pytest.mark.parametrize("letter", "я界")
async def test_a_text_within_the_limit_is_kept_whole_in_any_script(ask, letter):
    reply = await send(ask, title="Long", description=letter * limits.BRIEF_CHARS_MAX)
    assert "warnings" not in reply.body
    assert (await shown(ask, "atlas.long"))["description"] == letter * limits.BRIEF_CHARS_MAX


async def test_a_long_title_is_kept_in_the_text(ask):
    title = "word " * 1_000 + "end"
    await ingest(ask, title=title, description="More")
    task = await shown(ask)
    assert (task["title"], task["description"]) == (title[:199] + "…", f"{title}\n\nMore")


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"title": "A", "labels": list(map(str, range(101)))}, "labels: 101 are listed; at most 100"),
        ({"title": "A", "labels": ["x" * 129]}, "labels: a text has 129 characters; at most 128"),
        ({"title": "A", "priority": "x" * 129}, "priority: a text has 129 characters; at most 128"),
        ({"title": "A", "labels": [7]}, "labels: expected texts"),
        ({"title": "A", "body": {"text": "B"}}, "body: expected a text"),
        ({"title": "A", "body": "x" * 70_000}, "also send the issue's html_url"),
        ({"issue": {"body": "B"}}, "an issue needs a title"),
    ],
)
async def test_a_request_is_refused_if_a_part_of_it_would_be_lost(ask, steps, fields, reason):
    reply = await send(ask, repository=REPOSITORY, **fields)
    assert (reply.status, steps) == (400, [])
    assert reason in reply.body["error"]


# --- tasks of the last release ----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("name", "fields"),
    [
        ("bug", {"title": "修复登录页面的 bug"}),
        ("support-c", {"title": "Support C++", "description": "Soon"}),
        ("issue-12", {"title": "Issue 12"}),
        ("issue-1", {"title": "Mend", "number": "问题1"}),
        ("crash", {"title": "Crash", "issue_url": "ucxl://a"}),
        ("word-word-word-word-word-word-word-word-word-word-word-233db36f", {"title": "word " * 20 + "end"}),
        ("task-cbc0e4f7", {"title": "検索結果"}),
    ],
)
async def test_a_task_of_the_last_release_is_not_added_again_and_keeps_its_edits(node, ask, name, fields):
    add_as_last_release(node, name, fields["title"], fields.get("description", ""), fields.get("issue_url", ""))
    assert (await send(ask, **fields)).body["task_id"] == f"atlas.{name}"
    edit_on_board(node, name, "Mine", "My text")
    assert (await send(ask, **fields)).body["duplicate"] is True
    assert [(each.title, each.text) for each in board(node).values()] == [("Mine", "My text")]


async def test_characters_that_the_last_release_has_left_out_make_no_other_task(node, ask):
    add_as_last_release(node, "task-cbc0e4f7", "検索結果", "é")
    edit_on_board(node, "task-cbc0e4f7", "Mine", "é")
    assert (await send(ask, title="検索\u200b結果", description="é\ue000")).body["duplicate"] is True
    assert [each.title for each in board(node).values()] == ["Mine"]


async def test_a_task_of_the_last_release_follows_the_changed_field_of_its_issue(node, ask):
    add_as_last_release(node, "crash", "Crash", "A", "ucxl://a")
    edit_on_board(node, "crash", "Crash", "My text")
    await send(ask, title="Hang", description="A", issue_url="ucxl://a")
    assert [(each.title, each.text) for each in board(node).values()] == [("Hang", "My text")]


async def test_without_its_records_a_task_of_the_last_release_follows_only_later_changes(node, ask, monkeypatch):
    monkeypatch.setattr(FirstWording, "_find_inputs_hash", lambda *_: None)
    add_as_last_release(node, "issue-1", "Mine")
    assert "keeps its title and text" in (await send(ask, number=1, title="A")).body["warnings"][0]
    assert board(node)["issue-1"].title == "Mine"
    await send(ask, number=1, title="B")
    assert board(node)["issue-1"].title == "B"


async def test_a_removed_task_of_the_last_release_is_not_guessed_to_be_the_same(node, ask):
    add_as_last_release(node, "support-c", "Support C++")
    node.does("atlas", "TASK_DROPPED", {"task": "support-c", "reason": "not now"})
    remove_on_node(node, "atlas")
    refused = await send(ask, title="Support C#")
    assert (refused.status, refused.body["help"]) == (409, "If it is new work, send it with a number.")
