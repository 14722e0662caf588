"""A node shows no earlier state from before its removed records, or from before an erasure."""

import pytest

from cluster.integrity.earlier_state import StateNotKept
from cluster.node.look_back import LATEST_LOG_POSITION, PastState, PastStateReader
from cluster.runtime.clock import SystemClock
from cluster.storage.history import History, LogMark
from tests.helpers.node.stored_solo import StoredSolo
from tests.integrity.earlier_states import ask


class Looking(StoredSolo):
    """A node whose history has every entry. It computes earlier states in this process."""

    def __init__(self, directory):
        self.fed = []
        super().__init__()
        self.fed.clear()
        History(directory).start_part(self.store)
        self.look_back = PastStateReader(History(directory), self.genesis, self.store, None, SystemClock())
        self.look_back._run_child_process = self._ask
        self.project = "atlas"

    def feed(self, index, term, data):
        self.fed.append((index, term, data))
        return super().feed(index, term, data)

    async def _ask(self, question):
        return ask(question, self.fed, self.store.ledger)

    async def see(self, index, since=None):
        start = None if since is None else LogMark(since, LATEST_LOG_POSITION)
        return await self.look_back.read_past_state(
            "atlas", LogMark(index, LATEST_LOG_POSITION), 1e12, since=start, steps_max=100
        )


@pytest.fixture
def solo(tmp_path):
    return Looking(tmp_path)


async def test_the_oldest_state_is_the_one_after_the_last_removed_record(solo):
    solo.set_period()
    created = solo.must("PROJECT_CREATED", {"brief": "b"})
    paused = solo.must("CONTROL_PAUSED", {"reason": "audit"})
    assert isinstance(await solo.see(created.index), PastState)
    newest = solo.remove(2).index
    assert solo.look_back.find_oldest_state_index("atlas") == paused.index
    assert (await solo.see(paused.index)).project.state_hash == paused.state_post_hash
    assert [step.seq for step in (await solo.see(newest, since=paused.index)).steps] == [3]
    gone = StateNotKept("records 1 to 2 of atlas were removed")
    assert await solo.see(created.index) == await solo.see(newest, since=created.index) == gone


async def test_nothing_from_before_an_erasure_is_shown_while_the_history_still_has_it(solo):
    solo.must("PROJECT_CREATED", {"brief": "hunter2"})
    closed = solo.must("PROJECT_CLOSED", {"reason": "done"})
    erased = solo.must("PROJECT_ERASED")
    gone = StateNotKept(f"entry {erased.index} has erased a project, and with it all earlier states")
    assert await solo.see(closed.index) == await solo.see(erased.index, since=closed.index) == gone
    assert solo.look_back.find_oldest_state_index("atlas") == erased.index
    assert (await solo.see(erased.index)).project.state_hash == erased.state_post_hash
