"""A board that is read by its changes is the same as one that is read whole, and costs only what has changed."""

import asyncio
import copy
import json
import random
from itertools import combinations
from urllib.parse import urlsplit

import msgspec
import pytest

from chaos.workload.steer import drive
from cluster.agents.policy.scheduling import scheduler
from cluster.node import boards
from swoosh.client import Board, Client, Key, Rejected, Unavailable, board_view
from swoosh.client.board_view import BoardCache
from swoosh.client.task_index import TaskGroup, find_changed_tasks, get_task_index
from swoosh.client.tasks import BoardSnapshot
from swoosh.outcome import Accepted
from swoosh.state import BoardTask, MergeQueue, TaskState
from tests.helpers.agents.worker_world import PROJECT, World, sdk
from tests.helpers.node.terminal import listening
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode

WORK = "1" * 40


class Node(World):
    """Notes what it answers."""

    def __init__(self):
        super().__init__()
        self.busy = False
        self.answers = []
        drive(self.solo, lambda regions: regions.lifecycle.phase == "PROJECT_LIFECYCLE")

    def answer(self, method, url, body):
        path = urlsplit(url).path
        status, document = super().answer(method, url, body)
        self.answers.append((path, document))
        return status, document

    def does(self, transition, signer="op", **inputs):
        return isinstance(self.solo.propose(transition, inputs, signer=signer), Accepted)

    def add(self, *names, **more):
        return self.does("TASKS_ADDED", tasks=[{"id": name, "title": name, **more} for name in names])

    def whole(self):
        region = self.regions.tasks
        tasks = dict(sorted(region.entries.entries(), key=lambda item: item[1].number))
        return BoardSnapshot(region.rules, tasks), region.queue or MergeQueue()

    def random_step(self, chance):
        tasks = self.whole()[0].tasks
        name = chance.choice(list(tasks) or ["none"])
        if not tasks or chance.random() < 0.1:
            self.add(f"t{len(tasks)}", after=chance.sample(list(tasks), min(len(tasks), chance.randrange(3))))
        elif chance.random() < 0.1:
            self.does("TASK_DROPPED", task=name, reason="not needed")
        elif chance.random() < 0.05:
            self.does("CHECK_STARTED", purpose="target", tasks=[], timeout_ms=chance.randrange(1_000, 9_000))
        else:
            self._move(name, tasks, chance)

    def _move(self, name, tasks, chance):
        match tasks[name].state, chance.random() < 0.6:
            case "OPEN", _:
                self.does("TASK_CLAIMED", "alice", task=name, agent="ada", lease_ms=60_000)
            case "CLAIMED", True:
                self.does("TASK_DONE", "alice", task=name, commit=WORK)
            case "CLAIMED", False:
                needs = [chance.choice(list(tasks))]
                self.does("TASK_RETURNED", "alice", task=name, reason="later", outcome="blocked", needs=needs)
            case "DONE", _:
                self.does("TASK_JUDGED", "bob", task=name, commit=WORK, verdict="approve", reason="")
            case "ACCEPTED", True:
                self.does("TASK_REOPENED", task=name, reason="it conflicts", commit=WORK, conflict=True, files=["x"])
            case "ACCEPTED", False:
                self.does("TASK_MERGED", task=name, commit=WORK, merged="2" * 40)
            case _:
                self.does("TASK_REOPENED", task=name, reason="once more")


def assert_same(read, whole):
    """The board is the same, and its index says what a look at every task says."""
    board = read[0]
    tasks = whole[0].tasks
    assert read == whole and list(board.tasks) == list(tasks)
    ready = [name for name, task in tasks.items() if task.state == "OPEN" and not task.waits_for(tasks)]
    unfinished = [name for name, task in tasks.items() if not task.is_finished]
    assert (board.ready, board.unfinished, board.totals.finished) == (ready, unfinished, len(tasks) - len(unfinished))
    assert board.active == [name for name in unfinished if tasks[name].state != "OPEN"]
    assert list(get_task_index(board.tasks).get_task_names(TaskGroup.WAITING)) == [
        name for name in ready if tasks[name].wait
    ]
    assert list(get_task_index(board.tasks).get_task_names(TaskGroup.CONFLICTED)) == [
        name for name in unfinished if tasks[name].conflicts
    ]
    for states in (*zip(TaskState), ("MERGED", "OPEN", "DONE")):
        names = [name for name, task in tasks.items() if task.state in states]
        assert (board.in_state(*states), board.count_in(*states)) == (names, len(names))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
async def test_the_view_equals_a_whole_read_after_any_steps_gaps_and_restarts(seed, monkeypatch):
    monkeypatch.setattr(boards, "BOARD_VERSIONS_MAX", 3)
    node = Node()
    chance = random.Random(seed)
    earlier = []
    backup = None
    readers = [Board(sdk(node, "op"), PROJECT) for _ in range(3)]
    for step in range(120):
        for _ in range(chance.randrange(5)):
            node.random_step(chance)
        if chance.random() < 0.05:
            node.versions = boards.BoardVersionCache()
        if step == 70:
            backup = node.solo.fork()
        elif step == 100:
            node.solo = backup
        reader = chance.choice(readers)
        whole = node.whole()
        earlier.append((await reader.read_with_queue(), whole))
        assert_same(*earlier[-1])
        part = await reader.excerpt(chance.choice([*whole[0].tasks, "nothing"]), each=chance.randrange(2))
        assert (part.queue, scheduler.count_finished_tasks(part.board)) == (
            whole[1],
            scheduler.count_finished_tasks(whole[0]),
        )
        for name in part.shown:
            assert part.board.tasks[name].waits_for(part.board.tasks) == whole[0].tasks[name].waits_for(whole[0].tasks)
            assert scheduler.find_task_to_redo_first(part.board, name) == scheduler.find_task_to_redo_first(
                whole[0], name
            )
    for read, whole in earlier:
        assert_same(read, whole)
    for ((before, _), _), ((after, _), _) in combinations(earlier[::4], 2):
        different = {name: task for name, task in after.tasks.items() if before.tasks.get(name) != task}
        assert find_changed_tasks(before.tasks, after.tasks) == different
    assert {document.get("whole") for path, document in node.answers if path == "/board"} == {True, False}
    assert any(task.conflicts for _, (board, _) in earlier for task in board.tasks.values())


async def test_tasks_that_are_gone_leave_the_view():
    node = Node()
    board = Board(sdk(node, "op"), PROJECT)
    node.add("a")
    backup = node.solo.fork()
    node.add("b", after=["a"])
    await board.read()
    node.solo = backup
    node.add("c")
    assert_same(await board.read_with_queue(), node.whole())
    assert node.answers[-1][1]["tasks"]["b"] is None


async def test_a_read_fetches_and_examines_only_what_has_changed(monkeypatch):
    node = Node()
    node.add(*(f"t{number}" for number in range(100)))
    board = Board(sdk(node, "op"), PROJECT)
    await board.read()
    assert node.does("TASK_CLAIMED", "alice", task="t7", agent="ada", lease_ms=60_000)
    seen = await board.read()
    assert list(node.answers[-1][1]["tasks"]) == ["t7"] and "queue" not in node.answers[-1][1]
    assert node.does("CHECK_STARTED", purpose="target", tasks=[], timeout_ms=1_000)
    assert (await board.read_with_queue())[1].running and not node.answers[-1][1]["tasks"]

    examined = set()
    monkeypatch.setattr(BoardTask, "is_finished", property(lambda task: examined.add(task.title)))
    assert node.does("TASK_RENEWED", "alice", task="t7", lease_ms=60_000, note="at work")
    examined.clear()
    before = seen
    seen = await board.read()
    assert get_task_index(seen.tasks).list_changed_since(get_task_index(before.tasks)) == ["t7"]
    assert len(scheduler.list_claimable_tasks(seen)) == 99 and not scheduler.is_automatic_work_exhausted(seen)
    assert examined == {"t7"}


async def test_a_caller_may_change_what_it_has_read():
    node = Node()
    node.add("a", "b")
    board = Board(sdk(node, "op"), PROJECT)
    for change in (lambda tasks: tasks.pop("a"), lambda tasks: tasks.update(a=BoardTask("", state="DONE"))):
        seen = await board.read()
        assert copy.deepcopy(seen).ready == ["a", "b"] == list(json.loads(msgspec.json.encode(seen.tasks)))
        change(seen.tasks)
        assert seen.ready == seen.in_state("OPEN") == ["b"]
    assert_same(await board.read_with_queue(), node.whole())


async def test_a_node_of_an_earlier_release_gives_the_same_answers():
    node = Node()
    node.add("a", "b", "c", "d")
    for name in "ab":
        node.solo.tick(5)
        assert node.does("TASK_DROPPED", task=name, reason="not needed")
    board = Board(sdk(node, "op"), PROJECT)
    part = await board.excerpt("d", "nothing", each=1)
    assert (part.shown, list(part.board.tasks), part.board.count_in("DROPPED")) == (
        ["d", "c", "b"],
        ["b", "c", "d"],
        2,
    )


class Slow:
    """A client whose reads are answered when the test says so."""

    def __init__(self, node):
        self._client = sdk(node, "op")
        self.requests = asyncio.Queue()

    async def _read_and_observe_hlc(self, *arguments):
        answer = await self._client._read_and_observe_hlc(*arguments)
        sent = asyncio.get_running_loop().create_future()
        self.requests.put_nowait(sent)
        await sent
        return answer


async def test_readers_share_a_request_but_none_that_began_before_they_asked():
    node = Node()
    client = Slow(node)
    view = BoardCache()

    def read():
        return asyncio.ensure_future(Board(client, PROJECT, view).read())

    first = read()
    request = await client.requests.get()
    node.add("a")
    cancelled, *later = [read() for _ in range(4)]
    request.set_result(None)
    assert not (await first).tasks
    await client.requests.get()
    cancelled.cancel()
    (await client.requests.get()).set_result(None)
    assert [each.ready for each in await asyncio.gather(*later)] == [["a"]] * 3 and client.requests.empty()

    failing = [read() for _ in range(4)]
    for _ in range(2):
        (await client.requests.get()).set_exception(Unavailable("no answer"))
    assert {type(each) for each in await asyncio.gather(*failing, return_exceptions=True)} == {Unavailable}


async def test_requests_that_come_while_a_node_lists_a_large_board_get_all_of_it(monkeypatch):
    monkeypatch.setattr(boards, "TASKS_PER_SLICE", 1)
    node = UnreplicatedNode()
    node.begins("default")
    async with listening(node) as url, Client([url], key=Key(KEYS["operator"].private)) as client:
        board = Board(client, "default")
        await board.add([{"id": f"t{number}", "title": "Do it"} for number in range(100)])
        parts = await asyncio.gather(*(board.excerpt(each=2) for _ in range(4)))
        assert [(part.shown, part.board.count_in("OPEN")) for part in parts] == [(["t0", "t1"], 100)] * 4


async def test_a_node_knows_versions_that_it_has_not_served():
    """So behind a load balancer, each node sends the whole board once at most."""
    node = UnreplicatedNode()
    node.begins("default")
    async with (
        listening(node) as one,
        listening(node) as other,
        Client([one], key=Key(KEYS["operator"].private)) as first,
        Client([other]) as second,
    ):
        version = ""
        answers = []
        for number, client in enumerate((first, second) * 3):
            await Board(first, "default").add([{"id": f"t{number}", "title": "Do it"}])
            answers.append(await client.get("/board", project="default", since=version))
            version = answers[-1]["version"]
        assert [each["whole"] for each in answers] == [True, True, False, False, False, False]
        assert [list(each["tasks"]) for each in answers[2:]] == [["t2"], ["t3"], ["t4"], ["t5"]]
        assert (await Board(second, "default").excerpt("t4", each=1)).shown == ["t4", "t0"]
        for read in (Board(second, "nowhere").read, Board(second, "nowhere").excerpt):
            with pytest.raises(Rejected, match="UNKNOWN_PROJECT"):
                await read()


async def test_boards_with_different_keys_share_one_copy_until_the_last_is_gone():
    node = Node()
    node.add("lexer")
    async with sdk(node, "alice") as alice, sdk(node, "bob") as bob:
        with board_view.share_board_copies():
            readers = [Board(alice, PROJECT), Board(bob, PROJECT)]
            first = await readers[0].read()
            node.add("parser")
            second = await readers[1].read()
            assert first.tasks["lexer"] is second.tasks["lexer"]
            assert (await readers[0].read()).tasks["parser"] is second.tasks["parser"]
            readers.clear()
            await Board(alice, PROJECT).read()
    assert [body["whole"] for path, body in node.answers if path == "/board"] == [True, False, False, True]
