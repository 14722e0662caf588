"""Notifications: what they say, and that each event is sent once. tests/system/page/test_server.py sends real ones."""

import asyncio
from contextlib import asynccontextmanager
from functools import partial

import pytest

from cluster.agents.notifications import sending, sent
from cluster.agents.notifications.notifier import BOARD_POLL_SECONDS, END_SECONDS, Notifier
from cluster.agents.page.address import load_or_create_token
from cluster.agents.policy.reports.notifications import (
    EVENTS_PER_SLICE,
    NotificationEvent,
    NotificationTone,
    build_notification_message,
    collect_notification_events,
    prepend_run_ended_event,
    prepend_run_failed_event,
    sanitize_for_chat,
)
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.local_cluster.home import ClusterMembershipFile, RepositoryHome
from cluster.runtime.clock import ManualClock
from cluster.runtime.together import cancel_and_wait
from swoosh.client import Key, Unavailable
from swoosh.client.tasks import BoardSnapshot, FullBoardSnapshot
from swoosh.state import BoardTask, MergeQueue, ProjectUsage, TaskRules, Wait

PAGE = "http://127.0.0.1:17000/"
PHONE = "ntfy://phone/hunter2hunter2"
CHAT = "json://chat/"


def question(text="Which format?", since_ms=1):
    return BoardTask("Write the parser", state="STUCK", since_ms=since_ms, wait=Wait("question", text))


class Scene:
    """A board, services that take messages, and the time."""

    def __init__(self, folder):
        self.home = RepositoryHome(folder, folder / "swoosh")
        self.clock = ManualClock()
        self.home.store_cluster_membership(ClusterMembershipFile(("http://solo",), "atlas"), Key.generate())
        self.tasks = {}
        self.said = []
        self.got = {PHONE: [], CHAT: []}
        self.failing = set()
        self.gates = {}
        self.is_away = False

    async def read(self):
        if self.is_away:
            raise Unavailable("no node")
        return BoardViewInputs(
            "atlas", FullBoardSnapshot(BoardSnapshot(TaskRules(), dict(self.tasks)), MergeQueue(), ProjectUsage()), 0
        )

    async def send(self, url, message, clock):
        if url in self.gates:
            await self.gates[url].wait()
        if url in self.failing:
            raise sending.NotificationSendFailed("it is down")
        self.got[url].append(message)

    @asynccontextmanager
    async def running(self, *urls):
        notifier = Notifier(urls, self.home, self.read, PAGE, self.clock, self.said.append, self.send)
        running = asyncio.ensure_future(notifier.run())
        yield notifier
        await cancel_and_wait([running])

    async def wait(self, seconds=2 * BOARD_POLL_SECONDS):
        for _ in range(int(seconds) + 1):
            for _ in range(10):
                await asyncio.sleep(0)
            self.clock.advance(1)

    def titles(self, url=PHONE):
        return [each.title for each in self.got[url]]


@pytest.fixture
def scene(tmp_path):
    return Scene(tmp_path)


async def test_an_event_is_sent_once_also_across_a_restart_and_an_outage(scene):
    scene.tasks["parser"] = question()
    async with scene.running(PHONE, PHONE):
        await scene.wait()
        scene.is_away = True
        await scene.wait()
        scene.is_away = False
        await scene.wait()
    (message,) = scene.got[PHONE]
    assert message.title == "atlas: Question (parser)"
    assert message.body == f"Write the parser. The agent asks: Which format?\n{PAGE}#/atlas/tasks/parser"
    async with scene.running(CHAT, PHONE):
        await scene.wait()
        assert len(scene.got[PHONE]) == len(scene.got[CHAT]) == 1
        scene.tasks["parser"] = question("And the encoding?", since_ms=2)
        await scene.wait()
        scene.tasks["parser"] = BoardTask("Write the parser", state="MERGED", since_ms=3)
        await scene.wait()
    assert scene.titles() == ["atlas: Question (parser)"] * 2 + ["atlas: All done"]
    assert "hunter2" not in "".join(f"{each}{each.read_text()}" for each in (scene.home.folder / "notified").iterdir())


@pytest.mark.slow
async def test_many_events_become_one_message(scene):
    scene.tasks = {f"task-{number}": question("long " * 200) for number in range(sent.PAST_EVENTS_KEPT + 50)}
    for _ in range(2):
        async with scene.running(PHONE):
            await scene.wait(BOARD_POLL_SECONDS + 1)
    (message,) = scene.got[PHONE]
    assert message.title == "atlas: 1,050 things need you"
    assert message.body.endswith(f"… and 1,042 more.\n{PAGE}#/atlas") and len(message.body) < 2_000


async def test_a_new_event_pushes_no_present_one_out_of_the_record(scene, monkeypatch):
    monkeypatch.setattr(sent, "PAST_EVENTS_KEPT", 1)
    scene.tasks = {"parser": question(), "lexer": question()}
    async with scene.running(PHONE):
        await scene.wait()
        scene.tasks["docs"] = question()
        await scene.wait(10)
    assert scene.titles() == ["atlas: 2 things need you", "atlas: Question (docs)"]


async def test_a_failure_is_a_notice_until_a_message_arrives(scene):
    scene.tasks, scene.failing = {"parser": question()}, {PHONE}
    async with scene.running(CHAT, PHONE) as notifier:
        await scene.wait()
        assert [each.about for each in notifier.list_failure_notices()] == ["URL number 2"]
        scene.failing = set()
        await scene.wait(20)
        assert notifier.list_failure_notices() == []


def test_wording_many_events_pauses_for_the_event_loop():
    tasks = {f"task-{number}": question() for number in range(2 * EVENTS_PER_SLICE)}
    source = BoardViewInputs(
        "atlas", FullBoardSnapshot(BoardSnapshot(TaskRules(), tasks), MergeQueue(), ProjectUsage()), 0
    )
    assert len(list(collect_notification_events(source))) == 2


async def test_a_failed_message_is_made_anew_and_holds_up_no_other_destination(scene):
    scene.tasks, scene.failing = {"parser": question(), "docs": question()}, {PHONE}
    async with scene.running(PHONE, CHAT):
        await scene.wait(20)
        assert scene.said == ["A notification to URL number 1 has failed, and is tried again: it is down"]
        scene.tasks["parser"] = BoardTask("Write the parser")
        scene.failing = set()
        await scene.wait(40)
    assert scene.titles() == ["atlas: Question (docs)"]
    assert scene.titles(CHAT) == ["atlas: 2 things need you"]


async def test_the_end_waits_for_a_message_that_is_under_way_and_does_not_repeat_it(scene):
    scene.tasks, scene.gates = {"parser": question()}, {PHONE: asyncio.Event(), CHAT: asyncio.Event()}
    async with scene.running(PHONE, CHAT) as notifier:
        await scene.wait()
    scene.tasks["docs"] = question()
    finishing = asyncio.ensure_future(notifier.send_final_message(partial(prepend_run_ended_event, now_ms=5)))
    await scene.wait()
    scene.gates[PHONE].set()
    await scene.wait(END_SECONDS)
    await finishing
    assert scene.titles() == ["atlas: Question (parser)", "atlas: Ended, and 1 more"]
    assert "(docs)" in scene.got[PHONE][1].body and PAGE not in scene.got[PHONE][1].body
    assert scene.said == ["The last notification has not reached URL number 2."]


async def test_the_same_failure_is_told_once_a_day_even_without_a_cluster(scene):
    scene.is_away = True
    for day in ("2026-01-01", "2026-01-01", "2026-01-02"):
        async with scene.running(PHONE) as notifier:
            await notifier.send_final_message(partial(prepend_run_failed_event, error="node-1 ended", day=day))
    assert [(each.title, each.tone) for each in scene.got[PHONE]] == [("atlas: Failed", NotificationTone.FAILURE)] * 2


async def test_a_record_that_cannot_be_stored_repeats_nothing_in_this_run(scene):
    scene.tasks["parser"] = question()
    async with scene.running(PHONE):
        (scene.home.folder / "notified").touch()
        await scene.wait(10)
    assert len(scene.got[PHONE]) == 1 and "could not be recorded" in scene.said[0]


async def test_the_token_of_the_page_is_not_sent(scene):
    scene.tasks["parser"] = question(f"May I use {load_or_create_token(scene.home)}?")
    async with scene.running(PHONE):
        await scene.wait()
    assert "May I use ［REDACTED］?" in scene.got[PHONE][0].body


def test_text_from_agents_is_no_mention_markup_or_link():
    text = "@everyone <!channel> [a](https://example.org) `b` *c* _d_ ~e~ ||f||\n# g \x1b[31m"
    body = build_notification_message("atlas", [NotificationEvent("key", "Question", text)], None, str).body
    assert not set(body) & set("@<>[]`*_~|\n\x1b") and "://" not in body
    assert sanitize_for_chat("see my_file.py") == "see my_file.py"
    assert not sanitize_for_chat("/kick ada").startswith("/")


async def test_a_missing_library_is_explained(monkeypatch):
    monkeypatch.setattr(sending, "find_spec", lambda name: None)
    with pytest.raises(ValueError, match=r"swoosh\[notify\]"):
        await sending.check_notification_urls([PHONE], ManualClock())
