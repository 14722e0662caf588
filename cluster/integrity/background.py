"""Checks snapshots in a separate process at low priority (`python -m cluster.integrity.background`).

A running node checks the state in each new snapshot. The nodes also take turns in replaying the log from the previous
snapshot. A node stops if its replay gives other bytes than it has stored, because its state is then not a valid copy.
"""

import argparse
import os
import sys
from asyncio.subprocess import Process
from contextlib import ExitStack
from pathlib import Path

import msgspec
import structlog

from cluster.integrity.keep_history import update_history
from cluster.integrity.verify import (
    IntegrityReport,
    verify_by_replay,
    verify_checkpoint_against_manifest,
    verify_snapshot_project_hashes,
)
from cluster.runtime import exits
from cluster.runtime.children import ChildProcess, ProcessGroupMode, StdioTarget, build_python_command
from cluster.runtime.exits import ExitCode
from cluster.runtime.system import exit_when_parent_dies
from cluster.storage.charts import packaged_chart
from cluster.storage.history import DEFAULT_HISTORY_LIMITS, HistoryLimits
from cluster.storage.kv import KeyValue, StoreMissing
from cluster.storage.snapshot_digests import SnapshotDamaged, check_digests, is_not_table
from cluster.storage.snapshot_install import wrap_in_thread
from cluster.storage.snapshots import open_snapshot_store, remove_snapshot_copies
from swoosh import snapshot
from swoosh.errors import CorruptDataError
from swoosh.snapshot import SnapshotManifest

CHECK_MODULE_NAME = "cluster.integrity.background"

_log = structlog.get_logger(__name__)


async def check_snapshot_in_background(
    base: Path | None,
    target: Path,
    replayed: bool,
    history: Path | None = None,
    limits: HistoryLimits = DEFAULT_HISTORY_LIMITS,
) -> str | None:
    """Check the snapshot at ``target`` in another process.

    With ``replayed``, also replay the log and compare the result with ``target``. The replay starts from the snapshot
    at ``base``, or from the genesis. Return the check's report if the two differ, and otherwise None. The log entries
    between the two snapshots are added to the directory ``history``.

    Raise `SnapshotDamaged` if a file has changed since the snapshot was taken. Any other damage has come from the
    store, and stops the node with the exit code DAMAGED. If the check could not run, log a warning and return None.
    """
    options = ["--history", str(history.absolute()), *map(str, limits)] if history is not None and limits.size else []
    options += [] if base is None else ["--base", str(base.absolute())]
    options += ["--replay"] if replayed else []
    code, out, err = await _run_in_child_process(
        target, "cluster.runtime.idle", CHECK_MODULE_NAME, str(target.absolute()), *options
    )
    details: dict[str, object] = {"target": str(target), "base": str(base), "report": out}
    if code != 0:
        await wrap_in_thread(check_digests)(target)
    if code == ExitCode.DIVERGED:
        return out
    if code == ExitCode.DAMAGED:
        exits.exit_fatally(ExitCode.DAMAGED, "a snapshot does not verify", **details, stderr=err)
    if code != 0 or msgspec.json.decode(out, type=IntegrityReport).unchecked:
        _log.warning("no determinism check", exit=code, **details, stderr=err)
    elif replayed:
        _log.info("replayed", **details)
    else:
        _log.info("snapshot checked", **details)
    if code == 0 and err:
        _log.warning("what was proposed is not kept", reason=err)
    return None


async def verify_checkpoint_in_background(target: Path, manifest: SnapshotManifest) -> str | None:
    """Check in another process that the store checkpoint at ``target`` holds the state that ``manifest`` describes.

    Return None if it does, and otherwise a description of the problem. A check that could not run counts as failed.
    """
    described = snapshot.encode(manifest).decode()
    code, out, err = await _run_in_child_process(
        target, CHECK_MODULE_NAME, str(target.absolute()), "--manifest", described
    )
    return None if code == 0 else f"exit {code}: {out} {err}"


async def _run_in_child_process(target: Path, module: str, *arguments: str) -> tuple[int, str, str]:
    """Run the Python ``module`` with ``arguments`` in another process, to check the snapshot at ``target``.

    Return the process's exit code, its output and the end of its error output. The exit code is 1 if the process cannot
    be started.
    """
    command = build_python_command(module, *arguments, "--parent", str(os.getpid()))
    child = ChildProcess(command, stdout=StdioTarget.PIPE, stderr=StdioTarget.PIPE, group=ProcessGroupMode.INHERITED)
    process: Process | None = None
    try:
        async with child.run_during_block() as process:
            out, err = await process.communicate()
            return await process.wait(), out.decode().strip(), err.decode()[-2000:]
    except OSError as error:
        return 1, "", str(error)
    finally:
        if process and process.returncode:
            remove_snapshot_copies(target.parent, process.pid)


def main(arguments: list[str]) -> int:
    """Run the checks on a snapshot and print the report as one JSON line. See ``--help``.

    Return the exit code: 0 on success, DIVERGED if replaying the log gives other bytes than are stored, or DAMAGED if
    the snapshot itself does not verify.
    """
    parser = argparse.ArgumentParser(
        prog="python -m cluster.integrity.background", description="Check the state in a snapshot."
    )
    parser.add_argument("target", type=Path, help="the snapshot to verify")
    parser.add_argument("--replay", action="store_true", help="see whether the log leads to it, too")
    parser.add_argument("--base", type=Path, help="an earlier snapshot to begin at; without it, the genesis")
    parser.add_argument("--manifest", help="check every row, and whether the state is the one described here")
    parser.add_argument(
        "--history",
        nargs=1 + len(HistoryLimits._fields),
        help="where to keep the entries, and the limits",
    )
    parser.add_argument("--parent", type=int, default=os.getppid(), help="the id of the process that wants the report")
    parsed = parser.parse_args(arguments)
    exit_when_parent_dies()
    if os.getppid() != parsed.parent:  # at idle priority, the imports above take seconds
        sys.exit("the node that asked for this check has ended")
    with ExitStack() as stack:
        target = stack.enter_context(open_snapshot_store(parsed.target, is_not_table))
        base: KeyValue | None = None
        report: IntegrityReport | None = None
        unchecked: tuple[str, ...] = ()
        try:
            with exits.raise_instead_of_exiting():
                if parsed.base is not None:
                    base = stack.enter_context(open_snapshot_store(parsed.base, is_not_table))
                report = verify_by_replay(target, packaged_chart(), base) if parsed.replay else None
        except (OSError, StoreMissing, SnapshotDamaged, exits.FatalExit) as error:
            if isinstance(error, exits.FatalExit) and f"{parsed.base}." not in str(error.facts):  # the copy of the base
                exits.exit_fatally(error.code, error.reason, **error.facts)
            base = None
            unchecked = (f"replay: the snapshot before cannot be read: {error}",)
        if parsed.manifest is not None:
            report = verify_checkpoint_against_manifest(
                target, packaged_chart(), snapshot.decode_manifest(parsed.manifest.encode())
            )
        elif report is None:
            report = verify_snapshot_project_hashes(target, packaged_chart())
        if parsed.history is not None and not report.findings:
            _update_history_from_arguments(parsed.history, target, base)
    report = msgspec.structs.replace(report, unchecked=report.unchecked + unchecked)
    sys.stdout.write(msgspec.json.encode(report).decode() + "\n")
    if any(finding.check == "replay" for finding in report.findings):
        return ExitCode.DIVERGED
    return ExitCode.DAMAGED if report.findings else 0


def _update_history_from_arguments(history: list[str], target: KeyValue, base: KeyValue | None) -> None:
    directory, *limits = history
    try:
        update_history(Path(directory), HistoryLimits(*map(int, limits)), target, base)
    except (OSError, CorruptDataError) as error:
        sys.stderr.write(str(error))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
