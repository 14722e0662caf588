"""Writes everything that is known about a chaos run into one ZIP file, and reads that file to judge the run again.

The file is meant to be sent to others. So no request's headers are in it, and its texts pass the scanner for secrets.
"""

import re
import zipfile
import zlib
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

import msgspec

from cluster.chaos.checker.history import HistoryEvent
from cluster.chaos.faults import RunAborted
from cluster.chaos.plan import format_chaos_plan
from cluster.chaos.report import format_terminal_summary, render_html_report
from cluster.chaos.result import ChaosRun, judge_chaos_run
from cluster.chaos.run import RunObservations
from cluster.chaos.timeline import format_timeline
from cluster.runtime.durable import replace_file_atomically
from cluster.shhh.process_scanner import PROCESS_SCANNER
from swoosh.errors import DECODE_OR_DEPTH_ERRORS

RUN_NAME = "run.json"
HISTORY_NAME = "history.jsonl"
RECORDS_FOLDER = "records"
REDACTED = "[REDACTED]"
JUDGED_BYTES_MAX = 256 << 20
"""Limits the unpacked size of the files that are judged, since all of them are in memory at once."""
_ENCRYPTED_FLAG = 1
_URL_PASSWORD = re.compile(r"(?<=://)[^/\s@]+(?=@)")


def write_run_file(path: Path, observed: RunObservations, logs: Mapping[str, str], secrets: Collection[str]) -> None:
    """Write a run, and the ``logs`` of its nodes. None of the ``secrets`` gets into the file."""

    def redact(text: str) -> str:
        for secret in secrets:
            text = text.replace(secret, REDACTED)
        return PROCESS_SCANNER.scanner.redact_text(_URL_PASSWORD.sub(REDACTED, text))

    def redact_texts(value: Any) -> Any:
        if isinstance(value, dict):
            return {name: redact_texts(each) for name, each in value.items()}
        if isinstance(value, list | tuple):
            return [redact_texts(each) for each in value]
        return redact(value) if isinstance(value, str) else value

    run = msgspec.convert(redact_texts(msgspec.to_builtins(observed.run)), ChaosRun)
    result = judge_chaos_run(run, observed.history, observed.dumps)
    files: dict[str, str | bytes] = {
        "verdict.txt": "\n".join([*format_terminal_summary(result), ""]),
        "timeline.txt": "\n".join([*format_timeline(result, observed.dumps), ""]),
        "report.html": render_html_report(result),
        "plan.yaml": format_chaos_plan(run.plan),
        RUN_NAME: msgspec.json.format(msgspec.json.encode(run)),
        HISTORY_NAME: msgspec.json.Encoder().encode_lines(observed.history),
    }
    for node, dump in observed.dumps.items():
        files |= {f"{RECORDS_FOLDER}/{node}/{project}.jsonl": records for project, records in dump.items()}
    for node, log in logs.items():
        files[f"logs/{node}.log"] = "".join(map(redact, log.splitlines(keepends=True)))
    with replace_file_atomically(path) as draft, zipfile.ZipFile(draft, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in files.items():
            archive.writestr(name, content)


def read_run_file(path: Path) -> RunObservations:
    """Read what is needed to judge a run.

    Raises:
        RunAborted: The file is damaged, or is not the file of a run.
    """
    try:
        with zipfile.ZipFile(path) as archive:
            _check_members(archive)
            run = msgspec.json.decode(_read_member(archive, RUN_NAME), type=ChaosRun)
            history = msgspec.json.Decoder(HistoryEvent).decode_lines(_read_member(archive, HISTORY_NAME))
            dumps: dict[str, dict[str, bytes]] = {}
            for name in archive.namelist():
                match name.split("/"):
                    case [folder, node, file] if folder == RECORDS_FOLDER and file:
                        dumps.setdefault(node, {})[file.removesuffix(".jsonl")] = _read_member(archive, name)
    except (zipfile.BadZipFile, zlib.error, EOFError, KeyError, NotImplementedError, *DECODE_OR_DEPTH_ERRORS) as error:
        raise RunAborted(
            f"{path} cannot be read ({error}); give the ZIP file of a run, to the release that has written it"
        ) from None
    return RunObservations(run, history, dict(dumps))


def _check_members(archive: zipfile.ZipFile) -> None:
    judged = [
        each
        for each in archive.infolist()
        if each.filename in (RUN_NAME, HISTORY_NAME) or each.filename.startswith(f"{RECORDS_FOLDER}/")
    ]
    if any(each.flag_bits & _ENCRYPTED_FLAG for each in judged):
        raise RunAborted(f"{archive.filename} is encrypted; unpack it, and pack its files again without a password")
    if any(each.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED) for each in judged):
        raise RunAborted(f"{archive.filename} has an unusual compression; unpack it, and pack its files with `zip`")
    if sum(each.file_size for each in judged) > JUDGED_BYTES_MAX:
        raise RunAborted(
            f"{archive.filename} has more than {JUDGED_BYTES_MAX >> 20} MiB to judge, which is the limit; "
            "read its verdict.txt, or repeat the run with fewer faults or callers"
        )


def _read_member(archive: zipfile.ZipFile, name: str) -> bytes:
    """Unpack no more than the size that the archive has stated."""
    with archive.open(name) as member:
        return member.read(archive.getinfo(name).file_size + 1)
