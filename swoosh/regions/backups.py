"""Records the last finished backup in ``@cluster``.

A node cannot know whether what it sent was stored and passed its check, so the program that saved it says so.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, effect, inputs
from swoosh.inputs import Inputs
from swoosh.state import FinishedBackup

BACKUP_FINISHED = "BACKUP_FINISHED"


@inputs
class BackupReport(Inputs, frozen=True):
    """Names a backup that is stored and verified."""

    index: Annotated[int, Meta(ge=0, le=limits.INTEGER_MAX)]
    """The log index of the backup's state, as ``swoosh snapshot inspect`` shows it."""


@effect
def record_backup(c: Context[BackupReport]) -> Mapping[str, Any]:
    """Record the backup with the present time."""
    backup = FinishedBackup(c.registry.cluster_id, c.inputs.index, c.now_ms)
    return {"settings": replace(c.registry.cluster.settings, last_backup=backup)}
