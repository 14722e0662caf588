"""Passes one message to the apprise library. Run it as ``python -m cluster.agents.notifications.apprise_process``.

It runs as a separate process, which can be killed, because apprise blocks for minutes if a server hangs. It reads JSON
from standard input, since a notification URL holds secrets and every user can read a command line. On failure, it
prints the reason as one line on standard output.
"""

import json
import logging
import os
import re
import ssl
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import apprise
import certifi
import urllib3.util.ssl_

from swoosh.client import tls

_FAILED_LOOKUP_PATTERN = re.compile(
    r"Socket Exception.*(?:NameResolutionError|failure in name resolution|service not known|servname provided)"
)
"""Matches apprise's debug message about a failed DNS lookup. Its warning speaks only of a connection error."""


def find_url_error(urls: list[str]) -> str | None:
    """Return an error message for the first URL that apprise cannot use, or None. The message does not contain the
    URL.
    """
    wrong = [number for number, url in enumerate(urls, start=1) if apprise.Apprise.instantiate(url) is None]
    return f"apprise cannot use URL number {wrong[0]}" if wrong else None


def send_with_apprise(url: str, title: str, body: str, kind: str) -> str | None:
    """Send a plain text message. Return the reason for a failure, or None on success."""
    service = apprise.Apprise.instantiate(url)
    assert service is not None, "it was checked at the start"
    logger = logging.getLogger("apprise")
    logger.setLevel(logging.DEBUG)
    logger.propagate = False  # debug messages may hold secrets
    result = apprise.Apprise(service).notify(
        body, title, apprise.NotifyType(kind), body_format=apprise.NotifyFormat.TEXT, log_level=logging.DEBUG
    )
    if result:
        return None
    logs = list(result.logs())
    if any(_FAILED_LOOKUP_PATTERN.match(each.message) for each in logs):
        return "the DNS lookup of its server failed; check the name and the name servers"
    if refusal := next((each.message for each in logs if "CERTIFICATE_VERIFY_FAILED" in each.message), None):
        return f"its server's certificate is not trusted; {_suggest_certificate_fix(refusal)}"
    warnings = (each.message for each in logs if each.level in ("WARNING", "ERROR", "CRITICAL"))
    return next(warnings, "it gave no reason")


def _suggest_certificate_fix(message: str) -> str:
    """Say what to do about a refused certificate. Apprise passes on only the text of OpenSSL's error."""
    if "has expired" in message or "is not yet valid" in message:
        return tls.VALIDITY_ADVICE
    if "mismatch" in message:
        return tls.NAME_ADVICE
    return tls.suggest_naming_authority()


@contextmanager
def _trust_own_authorities() -> Iterator[None]:
    """Trust the authorities in SSL_CERT_FILE beside the usual ones. By itself, apprise ignores that variable."""
    if not (own := os.environ.get(tls.AUTHORITIES_VARIABLE)):
        yield
        return
    usual = os.environ.get("REQUESTS_CA_BUNDLE") or os.environ.get("CURL_CA_BUNDLE") or certifi.where()
    with tempfile.NamedTemporaryFile(buffering=0) as bundle:
        with suppress(OSError):  # a message that needs the file names it when it fails
            bundle.write(Path(usual).read_bytes() + b"\n" + Path(own).read_bytes())
            os.environ["REQUESTS_CA_BUNDLE"] = bundle.name
        yield


if __name__ == "__main__":
    request = json.load(sys.stdin)
    tls.relax_contexts_of(urllib3.util.ssl_)
    tls.relax_contexts_of(ssl)  # for mail and other protocols than HTTP
    with _trust_own_authorities():
        failure = find_url_error(request["check"]) if "check" in request else send_with_apprise(**request)
    if failure:
        print(failure)
        sys.exit(1)
