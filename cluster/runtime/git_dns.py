"""Lets git reach a remote over HTTP while DNS is down, and names DNS where git fails for lack of it.

Each git command is a new process, so only this process can remember an address. SSH and Git LFS cannot be given one.
"""

import re
from contextlib import suppress
from urllib.parse import urlsplit

from swoosh.client import dns

_DEFAULT_PORT_BY_SCHEME = {"http": 80, "https": 443}
_FAILED_LOOKUP_PATTERN = re.compile(
    r"^(?!remote:).*(?:Could not resolve (?:host|proxy):|Could not resolve hostname|unable to look up|dial tcp: lookup)"
    r" ([\w.-]+)",
    re.ASCII | re.MULTILINE,
)
"""Matches the messages of curl, SSH, git's own protocol and Git LFS."""


async def build_git_address_options(url: str) -> tuple[str, ...]:
    """Return the options that give git the last known addresses of the host in ``url``. Git before 2.37 ignores them.

    Return none if no address is known at once. Git then looks the name up itself, or leaves that to its proxy.
    """
    with suppress(OSError, ValueError):
        parts = urlsplit(url)
        if parts.scheme in _DEFAULT_PORT_BY_SCHEME and (host := parts.hostname) and ":" not in host:
            port = parts.port or _DEFAULT_PORT_BY_SCHEME[parts.scheme]
            found = await dns.resolve_host(host, dns.FRESH_ANSWER_SECONDS)
            if usable := [f"[{ip}]" if ":" in ip else ip for ip in found if ip != host and "%" not in ip]:
                return "-c", f"http.curloptResolve={host}:{port}:{','.join(usable)}"
    return ()


def find_git_lookup_problem(stderr: str) -> str | None:
    """Return a message about the failed DNS lookup that git's ``stderr`` reports, or None if it reports none."""
    failed = _FAILED_LOOKUP_PATTERN.search(stderr)
    return dns.describe_lookup_error(failed[1], OSError("git found no address")) if failed else None
