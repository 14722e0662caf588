"""Selects the records that `swoosh log` prints, by time, signer and transition."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any

from cluster.cli.common.formatting import shorten_principal
from cluster.cli.common.messages import print_message
from cluster.cli.common.queries import fetch_record
from cluster.runtime.time_text import ParsedTime
from swoosh.client import Client

_SCANNED_RECORDS_MAX = 500


@dataclass(frozen=True, slots=True)
class LogFilter:
    """Holds the command's filters. A record must pass each that is given, and match any of its values."""

    since: ParsedTime | None
    until: ParsedTime | None
    signers: Sequence[str]
    transitions: Sequence[str]

    def is_past_end(self, record: Mapping[str, Any]) -> bool:
        """Return whether this record and all later ones are too new."""
        return self.until is not None and record["timestamp"] > self.until.end_us

    def is_before_start(self, record: Mapping[str, Any]) -> bool:
        """Return whether this record and all earlier ones are too old."""
        return self.since is not None and record["timestamp"] < self.since.unix_us

    def selects(self, record: Mapping[str, Any], names: Mapping[str, str]) -> bool:
        """Return whether to print the record. ``names`` maps principals to their names."""
        if self.is_before_start(record) or self.is_past_end(record):
            return False
        name = record["transition_name"]
        if self.transitions and not any(fnmatchcase(name, each.upper()) for each in self.transitions):
            return False
        principals = filter(None, (record["signer"], record.get("on_behalf_of")))
        return not self.signers or any(_list_spellings(each, names).intersection(self.signers) for each in principals)

    def warn_of_unknown_signers(self, names: Mapping[str, str]) -> None:
        """Say which of the signers are not registered, so that a typing mistake does not look like an alibi."""
        known = {spelling for each in names for spelling in _list_spellings(each, names)}
        for signer in self.signers:
            if signer not in known:
                print_message(f"No registered key is named {signer}; `swoosh identity list` shows them.")

    def warn_of_unknown_transitions(self) -> None:
        """Say which of the names and patterns match no transition of this release."""
        from cluster.config import packaged_chart  # it takes long to load
        from swoosh.restore import RESTORED_RECORD_NAME

        known = [RESTORED_RECORD_NAME, *(each.name for each in packaged_chart().iter_transitions())]
        for pattern in self.transitions:
            if not any(fnmatchcase(name, pattern.upper()) for name in known):
                print_message(f"No transition is named {pattern}; `swoosh transitions` lists them.")

    async def skip_old_records(self, client: Client, project: str, start: int) -> int:
        """Return a sequence number from ``start`` on, before which all records are too old. It reads only a few."""
        step = _SCANNED_RECORDS_MAX
        while self.since is not None and step >= _SCANNED_RECORDS_MAX:
            record = await fetch_record(client, project, start + step)
            if record is not None and self.is_before_start(record):
                start = record["seq"]
                step *= 2
            else:
                step //= 4
        return start


def _list_spellings(principal: str, names: Mapping[str, str]) -> set[str]:
    return {principal, shorten_principal(principal), names.get(principal) or principal}
