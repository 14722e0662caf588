"""Derives the ids of projects and the hashes of artifacts from the names that WHOOSH's callers and forges send.

The results are stored, so a name must lead to the same id in every release.
"""

import unicodedata

from cluster.common.received_text import ZERO_WIDTH_JOINERS
from swoosh import limits, proposal
from swoosh.errors import Malformed
from swoosh.hashing import compute_hex_digest, digest, normalise

PROJECT_ID_HASH_DIGITS = 8


def is_project_of_issue(project: str, repository: str, repository_id: str | None, number: int | str) -> bool:
    """Return whether ``project`` was made for a Design Brief issue, when its repository was at this address."""
    path = "/".join(repository.lower().removesuffix(".git").replace(":", "/").split("/")[-2:])
    return project in (derive_issue_project_id(path, number, each) for each in (None, repository_id))


def derive_issue_project_id(repository: str, number: int | str, repository_id: str | None = None) -> str:
    """Derive the id of the project for a Design Brief issue in ``repository``, which is ``owner/name`` in lower case.

    If the owner's name has a dot, another repository could have the same id, so a hash is appended.
    Give the ``repository_id`` if an earlier repository of the same name has taken the usual id.
    """
    if repository_id:
        return derive_project_id(f"{repository}-{number} {repository_id}")
    has_dot = "." in repository.partition("/")[0] and "/" in repository
    return derive_project_id(f"{repository if has_dot else repository.replace('/', '.')}-{number}")


def derive_project_id(value: str) -> str:
    """Derive a valid project id from a council id, a repository or a name.

    If characters had to be replaced, a hash of the name is appended, so that two names never lead to the same project.

    Raises:
        Malformed: the text is empty.
    """
    value = strip_unprinted_characters(unicodedata.normalize("NFC", value))
    plain = value.strip().lower()
    try:
        if plain == value.strip() and plain != proposal.CLUSTER:
            return proposal.project_id(plain)
    except Malformed:
        pass
    if not plain:
        raise Malformed("the request names no project")
    slug = "".join(each if each.isascii() and (each.isalnum() or each in "._-") else "-" for each in plain)
    tag = compute_hex_digest("legacy", value.encode())[:PROJECT_ID_HASH_DIGITS]
    head = slug.strip("-._")[: limits.PROJECT_ID_CHARS_MAX - PROJECT_ID_HASH_DIGITS - 1] or "project"
    return proposal.project_id(f"{head}-{tag}")


def strip_unprinted_characters(value: str, keep: str = "") -> str:
    """Remove invisible, private and unassigned characters, except ``keep``. Texts keep them, but ids never had them."""
    if value.isascii():
        return value
    return "".join(each for each in value if each in keep or unicodedata.category(each) not in ("Cf", "Co", "Cn"))


def strip_zero_width_joiners(value: str) -> str:
    """Remove zero-width joiners from ``value``, which is a name from which an id is derived.

    Other stored texts keep their joiners, but ids have always been derived without them.
    """
    return value.translate(dict.fromkeys(map(ord, ZERO_WIDTH_JOINERS)))


def derive_artifact_hash(reference: str) -> str:
    """Return the hash under which a submitted artifact is stored.

    The result is ``reference`` itself if that is already a hash, and otherwise the hash of ``reference``.
    """
    try:
        return normalise(reference, "artifact")
    except Malformed:
        return digest("legacy-artifact", reference)
