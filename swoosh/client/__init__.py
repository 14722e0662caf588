"""The SDK: sends proposals to a SWOOSH cluster and returns their outcomes.

    async with Client(["http://127.0.0.1:8101", "http://127.0.0.1:8102"], key=Key.load(path)) as client:
        outcome = await client.propose("INGESTION_SOURCES_RESOLVED", inputs={"sources": ["https://…"]})

A proposal has three outcomes: ``Accepted``, ``Refused``, and ``Unknown``, which means that time ran out before the
cluster gave an answer. Unknown is not a failure: proposing again with the same ``idem_key`` is always safe.

This package does not run the statechart. It imports only values, the encoder, signing and the clock value, and asks the
cluster for everything else.
"""

from swoosh.client.answers import (
    Accepted,
    ClientError,
    FactAccepted,
    Invalid,
    Opening,
    Outcome,
    Refused,
    Rejected,
    State,
    Unavailable,
    Unknown,
    Windows,
)
from swoosh.client.client import Client, Draft, Event
from swoosh.client.retry import Policy
from swoosh.client.signing import Key
from swoosh.client.sync import SyncClient
from swoosh.client.tasks import Board, Ending, Report
from swoosh.state import Usage
from swoosh.subjects import mark_rules, mark_task

__all__ = [
    "Accepted",
    "Board",
    "Client",
    "ClientError",
    "Draft",
    "Ending",
    "Event",
    "FactAccepted",
    "Invalid",
    "Key",
    "Opening",
    "Outcome",
    "Policy",
    "Refused",
    "Rejected",
    "Report",
    "State",
    "SyncClient",
    "Unavailable",
    "Unknown",
    "Usage",
    "Windows",
    "mark_rules",
    "mark_task",
]
