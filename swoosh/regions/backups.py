"""Records the last finished backup, and the last failed one, in ``@cluster``.

A node cannot know whether what it sent was stored and passed its check, so the program that saved it says so.
"""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, effect, inputs
from swoosh.inputs import Inputs
from swoosh.state import FailedBackup, FinishedBackup

BACKUP_FINISHED = "BACKUP_FINISHED"
BACKUP_FAILED = "BACKUP_FAILED"
FAILURE_REASON_CHARS_MAX = 500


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


@inputs
class BackupFailure(Inputs, frozen=True):
    """Says why a backup has failed."""

    reason: Annotated[str, Meta(min_length=1, max_length=FAILURE_REASON_CHARS_MAX)]
    """The error, as free text."""


@effect
def record_failed_backup(c: Context[BackupFailure]) -> Mapping[str, Any]:
    """Record the failure with the present time."""
    failure = FailedBackup(c.registry.cluster_id, c.inputs.reason, c.now_ms)
    return {"settings": replace(c.registry.cluster.settings, failed_backup=failure)}
