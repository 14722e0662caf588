"""What differs between systems works on Linux, and with everything hidden that macOS lacks."""

import errno
import os
import resource
import socket
import subprocess
import sys
from functools import partial

import pytest

from cluster.network.ports import is_port_in_use
from cluster.runtime import durable, system
from cluster.runtime.clock import SystemClock
from cluster.runtime.process import lower_thread_priority, raise_open_file_limit
from cluster.storage.kv import ColumnFamily, KeyValueBatch, RocksKeyValue
from tests.helpers.standins import macos


@pytest.fixture
def as_macos(monkeypatch):
    return partial(macos.pretend, partial(monkeypatch.setattr, raising=False), monkeypatch.delattr)


@pytest.fixture(params=["native", "macos"])
def each_system(request, as_macos):
    if request.param == "macos":
        as_macos()


def failing(number):
    def fail(_):
        raise OSError(number, os.strerror(number))

    return fail


def test_the_limit_of_a_container_bounds_the_available_memory(tmp_path, monkeypatch):
    files = {
        "self/cgroup": "0::/box/inner\n",
        "box/inner/memory.max": "max\n",
        "box/memory.max": "1000\n",
        "box/memory.current": "900\n",
        "box/memory.stat": "anon 600\ninactive_file 200\nactive_file 100\n",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    monkeypatch.setattr(system, "_PROC", tmp_path)
    monkeypatch.setattr(system, "_CGROUPS", tmp_path)
    assert system.measure_available_memory() == 400


def test_the_memory_of_a_command_includes_children_in_other_sessions(each_system):
    child = "import os; os.setsid(); held = b'x' * (40 << 20); print(flush=True); os.read(0, 1)"
    words = ["sh", "-c", '"$@"; true', "sh", sys.executable, "-Sc", child]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as shell:
        shell.stdout.readline()
        found = system.measure_process_tree_memory([shell.pid])[shell.pid]
    assert 40 << 20 < found.now <= found.peak < 80 << 20
    assert system.measure_process_tree_memory([shell.pid]) == {shell.pid: (0, 0)}


def test_time_memory_and_priorities_are_there(each_system):
    assert 0 < SystemClock().uptime_us() <= SystemClock().uptime_us()
    assert system.measure_available_memory() > 1 << 20
    lower_thread_priority("no thread has this name")


def test_a_process_is_found_with_its_folder_session_and_variable(each_system, tmp_path):
    options = {"cwd": tmp_path, "env": {"MARK": "a=b"}, "start_new_session": True}
    with subprocess.Popen(["/bin/sh", "-c", "echo; read x"], stdin=-1, stdout=-1, **options) as child:
        child.stdout.readline()
        assert (child.pid, child.pid, str(tmp_path.resolve())) in list(system.list_processes())
        assert (
            system.read_process_env_variable(child.pid, "MARK"),
            system.read_process_env_variable(child.pid, "OTHER"),
        ) == ("a=b", None)
    assert system.read_process_env_variable(child.pid, "MARK") is None


def test_a_port_is_taken_by_a_listener_only(each_system):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        assert is_port_in_use(listener.getsockname())
    assert not is_port_in_use(("127.0.0.1", 0))


def test_on_macos_files_and_the_store_reach_the_drive(as_macos, tmp_path):
    synced = []
    as_macos(lambda descriptor: synced.append(os.fstat(descriptor).st_ino))
    with durable.replace_file_atomically(tmp_path / "file") as draft:
        draft.write_text("x")
    assert synced == [(tmp_path / "file").stat().st_ino, tmp_path.stat().st_ino]

    store = RocksKeyValue.create(tmp_path / "store")
    batch = KeyValueBatch()
    batch.put(ColumnFamily.META, b"key", b"value")
    synced.clear()
    store.write(batch, sync=False)
    assert not synced
    store.write(batch, sync=True)
    store.close()
    assert synced[0] == (tmp_path / "store").stat().st_ino


def test_a_volume_without_full_sync_gets_fsync_and_is_named(as_macos, monkeypatch, tmp_path):
    synced = []
    as_macos(failing(errno.ENOTSUP))
    monkeypatch.setattr(os, "fsync", synced.append)
    system.sync_to_disk(7)
    assert synced == [7] and not system.can_sync_durably(tmp_path)


def test_a_failed_full_sync_is_an_error(as_macos, tmp_path):
    as_macos(failing(errno.EIO))
    for call in (partial(durable.sync_directory, tmp_path), partial(system.flush_drive_cache, tmp_path)):
        with pytest.raises(OSError, match="Input/output"):
            call()


def test_the_limit_of_files_rises_as_far_as_the_kernel_lets_it(monkeypatch):
    limits = [(256, resource.RLIM_INFINITY)]

    def set_limit(_, wanted):
        if wanted[0] > 10_240:
            raise ValueError("current limit exceeds maximum limit")
        limits.append(wanted)

    monkeypatch.setattr(resource, "getrlimit", lambda _: limits[-1])
    monkeypatch.setattr(resource, "setrlimit", set_limit)
    assert raise_open_file_limit(4_096) and limits[-1][0] == 8_192
    assert not raise_open_file_limit(20_000)


def test_on_macos_a_helper_process_ends_when_its_node_is_killed(tmp_path):
    helper = "import time, cluster.runtime.system as s; s.exit_when_parent_dies()"
    helper += "; print(s.IS_LINUX, flush=True); time.sleep(600)"
    node = f"import subprocess, sys; subprocess.run([sys.executable, '-c', {helper!r}])"
    with subprocess.Popen(
        [sys.executable, "-c", node], stdout=-1, env=os.environ | macos.variables(tmp_path)
    ) as parent:
        assert parent.stdout.readline() == b"False\n"
        parent.kill()
        assert parent.stdout.read() == b""  # the helper holds the other end while it runs
