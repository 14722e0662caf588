"""Lists what has happened in a chaos run, in order, with one line for each thing, so that `grep` can follow a task."""

import json
from collections.abc import Iterator, Mapping
from urllib.parse import urlsplit

from cluster.chaos.checker.agreement import NodeDump
from cluster.chaos.messages import HttpExchange, MessageFault
from cluster.chaos.result import ChaosResult, list_whoosh_records
from swoosh.client.transport import format_server_address
from swoosh.text import replace_unprintable
from swoosh.wal import WalRecord

_HEADING = """\
Times are seconds since the run began. Records and events are dated by the nodes' clocks.
FAULT: the run causes or repairs a fault.  EVENT: the cluster reports something.  PAUSE: the longest without a write.
REQUEST: a write of WHOOSH's callers, or any request that has failed or that the run has disturbed, as [in brackets].
RECORD: the cluster applies a step of WHOOSH's callers.
"""


def format_timeline(result: ChaosResult, dumps: Mapping[str, NodeDump]) -> Iterator[str]:
    """Yield the lines of the timeline."""
    entries = [(each.start, _describe_exchange(each)) for each in result.exchanges]
    for fault in result.faults:
        name = f"{fault.do} of {', '.join(fault.nodes)}"
        entries += [(fault.start, f"FAULT    {name} begins"), (fault.end, f"FAULT    {name} is repaired")]
    if pause := result.longest_pause:
        entries += [(pause.start, "PAUSE    begins"), (pause.end, "PAUSE    ends")]
    for event in result.events:
        entries.append((event.at_ms / 1000 + result.clock_offset, f"EVENT    {event.node or 'cluster'}: {event.text}"))
    for record in list_whoosh_records(dumps):
        entries.append((record.timestamp / 1_000_000 + result.clock_offset, _describe_record(record)))
    yield _HEADING
    for at, text in sorted(entries, key=lambda entry: entry[0]):
        yield f"{at - result.started:8.3f}  {replace_unprintable(' '.join(text.splitlines()))}"


def _describe_exchange(exchange: HttpExchange) -> str:
    fault = "" if exchange.fault is MessageFault.NONE else f"[{exchange.fault}]"
    key = f"key={exchange.key}" if exchange.key else ""
    server = format_server_address(exchange.url)
    if exchange.status is None:
        outcome = "no response"
    else:
        outcome = f"{exchange.status} from {exchange.node or f'{server}, which is no node,'}"
    request = " ".join(filter(None, (fault, _describe_request(exchange), key)))
    return f"REQUEST  {request} -> {outcome} after {exchange.end - exchange.start:.3f} s {exchange.response}"


def _describe_request(exchange: HttpExchange) -> str:
    """Describe a request. A webhook is named after its issue's task, as the verdict and the records name it."""
    url = urlsplit(exchange.url)
    if not url.path.endswith("/webhooks/gitea"):
        return f"{exchange.method} {url.path} {exchange.body}".rstrip()
    event = json.loads(exchange.body)
    issue = event["issue"]
    task = f"{event['repository']['name']}.issue-{issue['number']}"
    return f"webhook for {task}: {event['action']} with {issue['body']!r} at {issue['updated_at']}"


def _describe_record(record: WalRecord) -> str:
    task = (record.logged_inputs or {}).get("task")
    subject = f"{record.project}.{task}" if task else record.project
    return f"RECORD   {subject} {record.transition_name} for {record.on_behalf_of}, seq {record.seq}"
