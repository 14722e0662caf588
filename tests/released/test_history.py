"""The history that a release kept still shows the states that it led to."""

import tarfile
from pathlib import Path

import pytest

from cluster.config import packaged_chart
from cluster.integrity import earlier_state
from cluster.integrity.earlier_state import PastStateQuery, ReconstructedState
from cluster.storage.history import LogMark
from swoosh import state
from tests.helpers.common.archives import unpack
from tests.integrity.earlier_states import Node

SAMPLE = Path(__file__).with_name("history-1.tar.xz")
CLUSTER_ID = "swoosh-a262caed6fa69d7a55eced3fe2c77792"
HASHES = {
    6: "sha256-aa319ea544764284804d022f08ee21502b56fa4e9dac28791d82d1d62f16ef74",
    30: "sha256-d9ee4532c866b94a7b3be5b23ff2afbb15a5baa227cfb7bb9f70aa7629bf6939",
}


@pytest.mark.parametrize("entry", HASHES)
def test_a_kept_history_leads_to_the_same_states(tmp_path: Path, entry: int) -> None:
    with tarfile.open(SAMPLE) as archive:
        unpack(archive, tmp_path)
    question = PastStateQuery(str(tmp_path / "history"), CLUSTER_ID, "apollo", LogMark(entry, 1 << 60))
    found = earlier_state.reconstruct_past_state(question, Node([]), packaged_chart())
    assert isinstance(found, ReconstructedState), found
    assert state.decode_head_row(found.rows[0][1] or b"").state_hash == HASHES[entry]
