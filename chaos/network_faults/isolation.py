"""Runs a function in a process that has its own network, its own name servers, and no route out.

That process also has its own mounts and process ids, so the kernel removes everything that it leaves behind.
"""

import asyncio
import pickle
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, cast

from chaos.live.tools import require
from cluster.chaos.programs import ExpectationFailed, UnsupportedOnMachine
from cluster.runtime.children import PACKAGE_ROOT

RESOLVER_FILE = Path("/run/netns/resolv.conf")
"""This file is mounted over /etc/resolv.conf in the isolated process."""
_SET_UP = f"""set -e
mkdir -p /run/netns
mount -t tmpfs tmpfs /run/netns
touch {RESOLVER_FILE}
mount --bind {RESOLVER_FILE} /etc/resolv.conf
echo 'hosts: files dns' > /run/netns/nsswitch.conf
mount --bind /run/netns/nsswitch.conf /etc/nsswitch.conf
ip link set lo up
"$@"
"""
_ISOLATED = ("unshare", "--net", "--pid", "--mount-proc", "--kill-child", "sh", "-c", _SET_UP, "sh")


async def run_isolated[T](function: Callable[[], Coroutine[Any, Any, T]]) -> T:
    """Return what ``function`` returns, or raise what it raises. All three must be picklable.

    Raises:
        UnsupportedOnMachine: This user cannot create namespaces.
    """
    for program in ("unshare", "ip", "haproxy"):
        require(program)
    if (trial := subprocess.run([*_ISOLATED, "true"], capture_output=True, text=True, check=False)).returncode:
        raise UnsupportedOnMachine(f"network namespaces need root: {trial.stderr.strip()}")
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "call")
        file.write_bytes(pickle.dumps(function))
        with subprocess.Popen([*_ISOLATED, sys.executable, "-m", __name__, file], cwd=PACKAGE_ROOT) as child:
            try:
                if code := await asyncio.to_thread(child.wait):
                    raise ExpectationFailed(f"the isolated process exited with {code}; see its output above")
            finally:
                child.kill()
        outcome = pickle.loads(file.read_bytes())
    if isinstance(outcome, Exception):
        raise outcome
    return cast("T", outcome)


def _replace_call_with_outcome(file: Path) -> None:
    try:
        outcome = asyncio.run(pickle.loads(file.read_bytes())())
    except (ExpectationFailed, UnsupportedOnMachine, AssertionError) as error:
        error.add_note("".join(traceback.format_tb(error.__traceback__)))
        outcome = error
    file.write_bytes(pickle.dumps(outcome))


if __name__ == "__main__":
    _replace_call_with_outcome(Path(sys.argv[1]))
