"""Reads the environment variables that do not correspond to keys of `swoosh.toml`.

These variables configure a single node that has no configuration file, fault injection, and child processes.
"""

import fnmatch
import os
import signal
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from cluster.config.node import NodeConfig, load_config
from cluster.config.reader import CLOCK_OFFSET_FILE_VARIABLE, FAILPOINT_VARIABLE, V1_VARIABLE_KEYS
from cluster.config.values import Address, Misconfigured, is_listen_address, parse_address
from cluster.runtime import exits
from cluster.runtime.clock import Clock, ShiftedClock, SystemClock

_INSECURE_SIGNERS_VARIABLE = "SWOOSH_INSECURE_SIGNERS"


class SingleNodeOptions(NamedTuple):
    """Holds the options of a one-node cluster, which come from the environment variables of v1.0.0 if no configuration
    file is given.

    ``insecure`` makes a new cluster accept unsigned proposals. It has an effect only at the first start, when the
    cluster is created.
    """

    listen: Address
    data: Path
    snapshots: Path
    insecure: bool


def read_single_node_options(variables: Mapping[str, str] = os.environ) -> SingleNodeOptions:
    """Read SWOOSH_LISTEN_ADDR, SWOOSH_WAL_DIR and SWOOSH_SNAPSHOT_DIR, and make the paths absolute.

    Raises:
        Misconfigured: One of the variables is missing or invalid.
    """
    missing = [name for name in V1_VARIABLE_KEYS if not variables.get(name)]
    if missing:
        raise Misconfigured(
            f"{', '.join(missing)} not set: give --config FILE, or set all of {', '.join(V1_VARIABLE_KEYS)} "
            "for a single node (development)"
        )
    listen, data, snapshots = (variables[name] for name in V1_VARIABLE_KEYS)
    if not is_listen_address(listen):
        raise Misconfigured(f"SWOOSH_LISTEN_ADDR: expected host:port or :port, got {listen[:80]!r}")
    insecure = variables.get(_INSECURE_SIGNERS_VARIABLE, "") or "0"
    if insecure not in ("0", "1"):
        raise Misconfigured(f"{_INSECURE_SIGNERS_VARIABLE}: expected 1 or 0, got {insecure[:80]!r}")
    return SingleNodeOptions(parse_address(listen), Path(data).absolute(), Path(snapshots).absolute(), insecure == "1")


def load_single_node_config(
    path: Path, asked: SingleNodeOptions, variables: Mapping[str, str] = os.environ
) -> NodeConfig:
    """Load the configuration of a one-node cluster from the file ``path``.

    The node's data is stored in the same directory as that file, which is below SWOOSH_WAL_DIR. By default, anybody
    may read from this node, as the guide of v1.0.0 does.

    Raises:
        Misconfigured: The configuration is invalid, as for ``load_config``.
    """
    others = {name: value for name, value in variables.items() if name != _INSECURE_SIGNERS_VARIABLE}
    others |= {"SWOOSH_WAL_DIR": str(path.parent), "SWOOSH_SNAPSHOT_DIR": str(asked.snapshots)}
    found = load_config(path, others)
    return load_config(path, others | {"SWOOSH_HTTP_READERS": "anybody"}) if found.has_default_readers else found


def enable_failpoint_from_environment(variables: Mapping[str, str] = os.environ) -> None:
    """Arm the failpoint that the variable SWOOSH_FAILPOINT names, for crash tests.

    The value ``name:nth`` kills the process when it reaches the failpoint ``name`` for the nth time.

    Raises:
        Misconfigured: The variable has another form.
    """
    text = variables.get(FAILPOINT_VARIABLE, "")
    if not text:
        return
    name, _, nth = text.rpartition(":")
    if not name or not nth.isdecimal() or int(nth) < 1:
        raise Misconfigured(f"{FAILPOINT_VARIABLE}: expected name:nth with nth from 1, got {text[:80]!r}")
    exits.arm_failpoint(name, int(nth), lambda: os.kill(os.getpid(), signal.SIGKILL))


def create_system_clock(variables: Mapping[str, str] = os.environ) -> Clock:
    """Return the machine's clock. If SWOOSH_CLOCK_OFFSET_FILE is set, shift the clock by the milliseconds in that file.

    The file is read again at every reading of the clock, so a test can move the clock of a running node. While the file
    cannot be read, the offset is zero.
    """
    name = variables.get(CLOCK_OFFSET_FILE_VARIABLE, "")
    return ShiftedClock(lambda: _read_clock_offset_us(Path(name))) if name else SystemClock()


def _read_clock_offset_us(path: Path) -> int:
    try:
        return int(path.read_text(encoding="ascii")) * 1_000
    except OSError, ValueError:
        return 0


def select_environment_variables(*names: str) -> dict[str, str]:
    """Return the value of each environment variable that matches one of ``names``, for passing to a child process."""
    return {name: os.environ[name] for pattern in names for name in fnmatch.filter(os.environ, pattern)}
