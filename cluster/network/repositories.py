"""Validates the addresses of git repositories, and normalizes them so that two addresses of one repository compare
equal.
"""

from collections.abc import Iterable, Iterator
from functools import lru_cache
from pathlib import Path
from urllib.parse import urlsplit

from swoosh.limits import ADDRESS_CHARS_MAX
from swoosh.state import RepositoryIdentity

ALLOWED_GIT_SCHEMES = ("file", "git", "http", "https", "ssh")
_COMMIT_DIGITS_MAX = 64


def parse_repository_address(text: str) -> str:
    """Convert a user's input to a repository address. A URL stays as it is, and a local path becomes a ``file://`` URL.

    Raises:
        ValueError: The input cannot be used, and the message says why. A URL with a password or token is refused, since
            it would stay in the log forever.
    """
    local = "://" not in text and ":" not in text.partition("/")[0]
    repository = Path(text).resolve().as_uri() if local else text
    longest = ADDRESS_CHARS_MAX - len("git+@") - _COMMIT_DIGITS_MAX
    if not text or text.startswith("-") or not (repository.isascii() and repository.isprintable()):
        raise ValueError(f"not a repository: {text[:80]!r}")
    if " " in repository or len(repository) > longest:
        raise ValueError(f"a repository is named without spaces by at most {longest} characters")
    if "://" not in repository and "::" in repository:
        raise ValueError(f"{repository.partition('::')[0]}:: is not offered; git's remote helpers run programs")
    if "://" in repository:
        parts = urlsplit(repository)
        if parts.scheme not in ALLOWED_GIT_SCHEMES:
            raise ValueError(f"{parts.scheme}:// is not offered; there are {', '.join(ALLOWED_GIT_SCHEMES)}")
        if parts.password is not None or (parts.username is not None and parts.scheme.startswith("http")):
            raise ValueError("the URL carries credentials, which would be logged; give them to a git credential helper")
    return repository


@lru_cache(maxsize=4_096)
def normalize_repository_address(address: str) -> str:
    """Reduce a repository's address to its host and path, which are the same over HTTPS and SSH, and with or
    without ``.git``.
    """
    try:
        parts = urlsplit(address if "://" in address else f"ssh://{address.replace(':', '/', 1)}")
        host = parts.hostname
        path = parts.path.strip("/").removesuffix(".git")
    except ValueError:
        return address
    return f"{host}/{path}".lower() if host and path else address


def qualify_repository_id(repository: RepositoryIdentity) -> str:
    """Return a repository's id together with its forge's host, since forges use the same ids."""
    return f"{normalize_repository_address(repository.address).partition('/')[0]} {repository.id}"


def is_same_repository(one: str, other: str) -> bool:
    """Return whether two addresses name the same repository. Either may be just ``OWNER/NAME``, without a host."""
    shorter, longer = sorted(map(normalize_repository_address, (one, other)), key=len)
    return bool(shorter) and shorter in (longer, longer.partition("/")[2])


class RepositoryLookup[T]:
    """Finds the items whose address names a given repository, without comparing it with every address."""

    def __init__(self, items: Iterable[tuple[str, T]]) -> None:
        self._by_name: dict[str, list[tuple[str, T]]] = {}
        for address, item in items:
            self.add(address, item)

    def add(self, address: str, item: T) -> None:
        """Add an item after all others."""
        if address:
            self._by_name.setdefault(_get_repository_name(address), []).append((address, item))

    def find(self, address: str) -> Iterator[T]:
        """Yield the items for which ``is_same_repository`` holds, in their given order."""
        named = self._by_name.get(_get_repository_name(address), ())
        return (item for other, item in named if is_same_repository(other, address))


def _get_repository_name(address: str) -> str:
    return normalize_repository_address(address).rpartition("/")[2]
