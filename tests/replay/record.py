"""Freezes the chart when it is released: `make golden`. Never do that to mend a test.

The chart goes to swoosh/charts, from which later builds take it, and a log that it judged goes to a folder beside this
file. Entries go to entries.jsonl as {index, term, data} with the entry's bytes in hex, what they must come to in
wal.jsonl and expected.json.

A project goes around twice under the tide, another is quarantined, paused and closed, and a third has a board. Commands
and refusals lie between them. At the end, the third loses its old records and tasks, and the closed one is erased.
"""

import json
import shutil
import sys
from pathlib import Path

from msgspec.structs import asdict

from chaos.workload.solo import CHART, Solo, the_chart
from chaos.workload.steer import drive
from swoosh import wal
from swoosh.settings import DAY_MS
from swoosh.state import RemovedRecords
from tests.replay import rules

VERSION = Path(__file__).with_name(f"v{the_chart().version}")


def story() -> Solo:
    """What is recorded."""
    solo = Solo(the_chart())
    solo.project = "atlas"
    drive(solo, lambda r: len(r.execution.history) == 2)
    solo.project = "lyra"
    drive(solo, lambda r: r.boot.phase == "LICENSED", seats=1)
    solo.propose("CONTROL_PAUSED", {"reason": "audit"})
    solo.propose("INGESTION_SOURCES_RESOLVED", {"sources": ["ucxl://a"]})
    solo.propose("SETTING_SET", {"name": "redactions", "value": ["justification"]})
    solo.propose("CONTROL_RESUMED", {"reason": "audit done"}, evidence=["ucxl://audit"])
    findings = [{"rule": "secret", "severity": "quarantine", "location": "inputs.brief"}]
    solo.propose("POLICY_BREACHED", {"rationale": "a key", "findings": findings})
    solo.apply()
    solo.propose("PROJECT_CLOSED", {"reason": "enough"}, key="goal:1:close:1")
    solo.propose("PROJECT_CLOSED", {"reason": "enough"}, key="goal:1:close:1")
    solo.project = "vega"
    drive(solo, lambda r: r.boot.phase == "LICENSED", seats=1)
    solo.propose("TASKS_ADDED", {"tasks": [{"id": "parser", "title": "Write it"}]}, signer="alice")
    solo.propose("TASK_CLAIMED", {"task": "parser", "agent": "ada", "lease_ms": 60_000}, signer="alice")
    solo.propose("TASK_CLAIMED", {"task": "parser", "agent": "bo", "lease_ms": 60_000}, signer="bob")
    solo.propose("TASK_DONE", {"task": "parser", "commit": "1" * 40}, signer="alice")
    solo.propose("TASK_JUDGED", {"task": "parser", "commit": "1" * 40, "verdict": "approve"}, signer="bob")
    solo.propose("TASK_MERGED", {"task": "parser", "commit": "1" * 40, "merged": "2" * 40})
    solo.propose("CLUSTER_RETENTION_SET", {"period_ms": DAY_MS})
    solo.tick(DAY_MS)
    head = solo.machine.project("vega")
    last = wal.decode_wal_record(solo.source.records["vega"][-1])
    assert head is not None
    hashes = (head.wal_head, head.dr_head, head.state_hash, head.ledger_digest)
    solo.propose(
        "RECORDS_REMOVED", asdict(RemovedRecords(last.seq, last.index, last.timestamp // 1000, last.hlc, *hashes))
    )
    solo.propose("TASKS_REMOVED", {"tasks": ["parser"]})
    solo.propose("PROJECT_ERASED", project="lyra")
    solo.feed(solo.machine.position.index + 1, 1, b"bytes of nobody")
    return solo


def main() -> None:
    """Write the recording, with the rules that the chart names."""
    solo = story()
    expected = VERSION / "expected.json"
    if expected.exists() and json.loads(expected.read_text(encoding="utf-8"))["chart_hash"] != solo.chart.hash:
        sys.exit(f"chart {solo.chart.version} is released and was another one: give statechart.yaml a new version")
    VERSION.mkdir(exist_ok=True)
    lines = [json.dumps({"index": index, "term": term, "data": data.hex()}) for index, term, data in solo.log]
    (VERSION / "entries.jsonl").write_text("\n".join(lines) + "\n", encoding="utf-8")
    (VERSION / "wal.jsonl").write_bytes(exported(solo))
    shutil.copyfile(CHART, CHART.parent / "swoosh" / "charts" / f"{solo.chart.version}.yaml")
    comes_to = {
        "chart_hash": solo.chart.hash,
        "cluster_hash": solo.machine.cluster_hash,
        "heads": {name: solo.head(name) for name in solo.machine.project_ids()},
    }
    expected.write_text(json.dumps(comes_to, indent=2) + "\n", encoding="utf-8")
    rules.main()


def exported(solo: Solo) -> bytes:
    """Every WAL record: projects sorted, each in its order, one canonical line per record."""
    records = solo.source.records
    return b"".join(data + b"\n" for name in sorted(records) for data in records[name])


if __name__ == "__main__":
    main()
