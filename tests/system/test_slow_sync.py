"""The event loop runs and serves reads while the disk syncs.

No test on virtual time can show this: an extension may keep the interpreter's lock while it waits.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.helpers.needs import needs

SLOW = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <unistd.h>
int fsync(int fd) { usleep(200000); return ((int (*)(int))dlsym(RTLD_NEXT, "fsync"))(fd); }
int fdatasync(int fd) { usleep(200000); return ((int (*)(int))dlsym(RTLD_NEXT, "fdatasync"))(fd); }
"""
"""A library that holds up each sync."""
PROGRAM = """
import asyncio, sys
from pathlib import Path
from cluster.storage.kv import KeyValueBatch, ColumnFamily, RocksKeyValue
from cluster.storage.syncer import ThreadSyncer

async def main():
    kv, syncer = RocksKeyValue.create(Path(sys.argv[1])), ThreadSyncer()
    batch, turns, told = KeyValueBatch(), 0, asyncio.Event()
    batch.put(ColumnFamily.LOG, b"key", b"value")
    assert not syncer.start_write(lambda: kv.write(batch, sync=True), told.set), "nothing was synced"
    while not told.is_set():
        await asyncio.sleep(0.01)
        kv.get(ColumnFamily.META, b"key")
        turns += 1
    print(turns)
    syncer.close()
    kv.close()

asyncio.run(main())
"""


@pytest.mark.extended
@needs("gcc")
def test_the_event_loop_runs_and_serves_reads_during_a_sync(tmp_path: Path) -> None:
    library = tmp_path / "slow.so"
    subprocess.run(["gcc", "-shared", "-fPIC", "-xc", "-", "-o", library, "-ldl"], input=SLOW, text=True, check=True)
    command = [sys.executable, "-c", PROGRAM, str(tmp_path / "store")]
    variables = {"LD_PRELOAD": str(library)}
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, check=False, timeout=100)
    assert done.returncode == 0, done.stderr
    assert int(done.stdout) >= 3, "it stood still"
