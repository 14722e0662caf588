"""A stored board opens in this build: it verifies, replays, has the tasks that its node answered, and goes on."""

import json
import tarfile
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner

from chaos.live import LiveCluster, find_free_base_port
from cluster.cli import main
from cluster.config import packaged_chart
from cluster.integrity import stored
from cluster.storage.store import Store
from swoosh import Machine
from swoosh.client import Accepted, Board, Client, Ending, Key, Refused, Report
from swoosh.state import BoardTask, Check, MergeQueue, TaskState, as_project
from tests.helpers.common.archives import unpack
from tests.helpers.node.terminal import typed
from tests.released.samples import move, opened, restore

HERE = Path(__file__).parent
SAMPLES = sorted(path.stem for path in HERE.glob("board-*.json"))
WORK = "1" * 40
ADVICE = "if its statechart is not released yet and has changed, make the sample anew, as board_maker.py says"


def unpack_version(sample, folder):
    """The cluster of a sample, and what its node answered."""
    with tarfile.open(HERE / f"{sample}.tar.xz") as archive:
        unpack(archive, folder)
    return folder / "cluster", json.loads((HERE / f"{sample}.json").read_text())


def assert_verifies(node):
    done = CliRunner().invoke(main, ["verify", str(node), "--replay"])
    assert done.exit_code == 0, f"{done.output}{ADVICE}"


def assert_has_board(node, answered):
    with opened(node) as kv:
        project = Machine(
            packaged_chart(), stored.open_store_for_check(kv, packaged_chart()).cluster_id, Store(kv)
        ).project("atlas")
        assert project.state_hash == answered["state_hash"]
        board = as_project(project.regions).tasks
        assert json.loads(msgspec.json.encode(dict(board.entries))) == answered["tasks"]["Entries"]
        assert json.loads(msgspec.json.encode(board.rules)) == answered["tasks"]["Rules"]
        assert json.loads(msgspec.json.encode(board.queue or None)) == answered["tasks"].get("Queue")


@pytest.mark.parametrize("sample", SAMPLES)
def test_a_stored_board_has_its_tasks(sample, tmp_path):
    home, answered = unpack_version(sample, tmp_path)
    assert_verifies(home / "node-1")
    assert_has_board(home / "node-1", answered)
    assert all(answered["tasks"]["Entries"][state.lower()]["State"] == state for state in TaskState)


@pytest.mark.parametrize("sample", SAMPLES)
def test_a_stored_board_can_be_restored(sample, tmp_path):
    home, answered = unpack_version(sample, tmp_path)
    assert_has_board(restore(tmp_path / "restored", "--from-store", home / "node-1"), answered)


def test_the_newest_sample_has_a_value_for_every_member_of_the_board():
    def members(value):
        inner = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
        named = {name for name, each in value.items() if each} if isinstance(value, dict) else set()
        return named.union(*map(members, inner))

    found = members(json.loads((HERE / f"{SAMPLES[-1]}.json").read_text())["tasks"])
    added = {info.encode_name for info in msgspec.structs.fields(BoardTask) if info.default is msgspec.UNSET}
    of_the_queue = {info.encode_name for kind in (MergeQueue, Check) for info in msgspec.structs.fields(kind)}
    added.remove("Removed")  # retention_maker.py makes that sample
    added -= {"SubmittedAs", "AcceptedCommit", "Unapproved"}  # council_maker.py makes that sample
    added -= {"Subject", "Replies", "ReviewRounds", "Returned", "Resubmitted"}  # and that one
    added -= {"RejectedResults", "ResultReport", "ReasonReport", "Ingested"}  # and that one
    of_the_queue.remove("Runners")  # and that one
    assert added | of_the_queue | {"Setup", "Protected", "Caches"} <= found, "add it in board_maker.py"


@pytest.mark.system
async def test_a_board_of_format_2_is_upgraded_and_goes_on(tmp_path):
    home, _ = unpack_version("board-2", tmp_path)
    move(home, find_free_base_port(1))
    cluster = LiveCluster(home)
    key = home / "keys" / "person.pem"
    try:
        cluster.start()
        await cluster.wait_until_ready()
        async with Client(cluster.endpoints, key=Key.load(key)) as client:
            board = Board(client, "atlas")
            assert isinstance(await board.claim("open", agent="ada", seconds=600), Accepted)
            question = ("open", Ending("question", "Which one?"), Report(1))
            assert isinstance(await board.end_attempt(*question), Refused), "the old statechart is still in force"

            activated = await typed("upgrade", "activate", "--wait", "--key", key, "--endpoint", cluster.endpoints[0])
            assert activated.exit_code == 0, activated.output
            steps = [
                await board.target_moved("swoosh/merged", WORK, previous=""),
                await board.end_attempt(*question),
                await board.answer("open", "The first."),
                await board.judge("done", WORK, "reject", "no test"),
                await board.reopen("accepted", "it conflicts", commit=WORK, conflict=True),
                await board.reopen("stuck", "try it again"),
                await board.change_rules(setup="npm ci"),
            ]
            assert all(isinstance(step, Accepted) for step in steps), steps
            tasks = (await board.read()).tasks
        assert cluster.stop("node-1") == 0
    finally:
        cluster.close()
    failures = {name: task.failures for name, task in tasks.items() if task.state == "OPEN" and name != "claimed"}
    assert failures == {"open": 0, "done": 0, "accepted": 0, "stuck": 0}, "an operator's rejection costs no try"
    assert tasks["open"].answers[0].answer == "The first." and tasks["merged"].state == "MERGED"
    assert_verifies(home / "node-1")
