"""Fixtures of the tests on stores, here and in tests/integrity."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster.runtime import exits
from cluster.storage.kv import KeyValue, MemoryKeyValue, RocksKeyValue


@pytest.fixture(autouse=True)
def stops_are_raised() -> Iterator[None]:
    """A node that would stop raises `exits.FatalExit`."""
    with exits.raise_instead_of_exiting():
        yield


@pytest.fixture(params=["rocksdb", "twin"])
def kv(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[KeyValue]:
    """An empty store: the real one, and the one in memory."""
    made: KeyValue = RocksKeyValue.create(tmp_path / "store") if request.param == "rocksdb" else MemoryKeyValue()
    yield made
    made.close()
