"""Notices an outdated copy of a cluster's directory before it is applied.

Each state that is prepared gets a revision, which the directory remembers and ``apply`` records at the platform. If
the platform has a revision that the directory does not remember, another copy has changed the cluster. Applying this
one would undo that change, and might open reads or bring back old members. No node is asked, so this also works while
the cluster is down.

Beside the revision, the platform gets a mark with the release of the workstation, such as `needs-swoosh-0.14.0-r7`. A
release before 0.14.0 takes the mark for a revision that it does not remember, and so refuses too.
"""

import re
from collections.abc import Iterable
from shlex import quote

import msgspec

from cluster.common.versions import parse_version
from cluster.config import Misconfigured
from cluster.directory.files import write_files
from cluster.directory.platform_directory import OUTDATED_ADVICE, PlatformDirectory
from cluster.runtime.paths import exists
from cluster.runtime.version import VERSION
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.hashing import compute_hex_digest

REVISIONS_FILE = "revisions.json"
_CLUSTER_ID_CHARS = len("swoosh-") + 8
_REVISION_PATTERN = re.compile(r"(?P<cluster>swoosh-[0-9a-f]+)-r\d+-[0-9a-f]+")
_MARK_PATTERN = re.compile(r"needs-swoosh-(?P<version>.+)-r\d+")


class _Revision(msgspec.Struct, frozen=True, omit_defaults=True):
    id: str
    content: str | None = None
    """Is the digest of the files, which is unknown for a revision of another copy."""


def record_revision(directory: PlatformDirectory, content: str) -> str:
    """Return the revision of the files with the digest ``content``. Add one if they have changed since the last."""
    history = _read_history(directory)
    if not history or history[-1].content != content:
        digest = compute_hex_digest("revision", msgspec.json.encode([history, content]))
        name = f"{directory.cluster_id[:_CLUSTER_ID_CHARS]}-r{len(history) + 1}-{digest[:10]}"
        history.append(_Revision(name, content))
        _write_history(directory, history)
    return history[-1].id


def allow_overwriting(directory: PlatformDirectory, revision: str) -> None:
    """Let ``directory`` be applied over a ``revision`` of another copy."""
    _write_history(directory, [*_read_history(directory), _Revision(revision)])


def build_release_mark(revision: str) -> str:
    """Return the mark that this release records beside ``revision``."""
    return f"needs-swoosh-{VERSION}-{revision.split('-')[-2]}"


def allow_older_workstation(directory: PlatformDirectory) -> None:
    """Let an older release apply ``directory`` over the revisions that exist now, but over no later one."""
    history = _read_history(directory)
    marks = (_Revision(build_release_mark(each.id)) for each in history if each.content)
    _write_history(directory, [*history, *(mark for mark in marks if mark not in history)])


def check_applied_revisions(directory: PlatformDirectory, applied: Iterable[str]) -> None:
    """Raise Misconfigured unless all ``applied`` revisions were prepared in ``directory``, and by no newer release."""
    path = directory.path.absolute()
    for revision in sorted(set(applied) - {each.id for each in _read_history(directory)}):
        if mark := _MARK_PATTERN.fullmatch(revision):
            if () < parse_version(VERSION) < parse_version(mark["version"]):
                raise Misconfigured(describe_older_workstation(mark["version"], VERSION, quote(str(path))))
            continue
        parts = _REVISION_PATTERN.fullmatch(revision)
        if parts and not directory.cluster_id.startswith(parts["cluster"]):
            cause = (
                f"the platform runs the cluster {parts['cluster']}…, but {path} describes {directory.cluster_id}. "
                f"That is another cluster, and this one needs its own name or place in {directory.settings_path}; "
                "or it was restored after this copy was made"
            )
        else:
            cause = (
                f"{path} is outdated: the revision {revision} was applied from another copy. This one would undo "
                "that change of settings, secrets or members"
            )
        raise Misconfigured(
            f"{cause}. Nothing was applied. {OUTDATED_ADVICE}. If that is lost, check {directory.config_path}, run "
            f"`swoosh prepare {quote(str(path))} --overwrite {quote(revision)}`, and apply again"
        )


def describe_older_workstation(needed: str, installed: str, path: str) -> str:
    """Say that the ``installed`` release must not apply the directory ``path``."""
    return (
        f"this cluster needs SWOOSH {needed} or newer on the workstation, but this is {installed}. Nothing was "
        f"applied. Install the newer release. If you mean to go back, first run this with {needed}: "
        f"swoosh prepare {path} --allow-downgrade"
    )


def _read_history(directory: PlatformDirectory) -> list[_Revision]:
    path = directory.path / REVISIONS_FILE
    try:
        return msgspec.json.decode(path.read_bytes(), type=list[_Revision]) if exists(path) else []
    except DECODE_OR_DEPTH_ERRORS as error:
        raise Misconfigured(f"{path} is damaged ({error}); delete it, and apply again") from None


def _write_history(directory: PlatformDirectory, history: list[_Revision]) -> None:
    write_files(directory.path, {REVISIONS_FILE: msgspec.json.format(msgspec.json.encode(history))})
