"""A program that hands one message to the apprise library: ``python -m cluster.agents.notifications.apprise_process``.

It is a process of its own because apprise blocks, for minutes if a server hangs, and a process can be killed. It reads
JSON from standard input, since a URL holds secrets and every user can read a command line. It fails with one line on
standard output that says why.
"""

from __future__ import annotations

import json
import logging
import sys

import apprise


def check(urls: list[str]) -> str | None:
    """Which URL apprise cannot use, if any. The URL itself is not repeated."""
    wrong = [number for number, url in enumerate(urls, start=1) if apprise.Apprise.instantiate(url) is None]
    return f"apprise cannot use URL number {wrong[0]}" if wrong else None


def send(url: str, title: str, body: str, kind: str) -> str | None:
    """Send plain text. Returns why that has failed, if it has."""
    service = apprise.Apprise.instantiate(url)
    assert service is not None, "it was checked at the start"
    result = apprise.Apprise(service).notify(
        body, title, apprise.NotifyType(kind), body_format=apprise.NotifyFormat.TEXT, log_level=logging.WARNING
    )
    return None if result else next((each.message for each in result.logs()), "it gave no reason")


if __name__ == "__main__":
    request = json.load(sys.stdin)
    if failure := check(request["check"]) if "check" in request else send(**request):
        print(failure)
        sys.exit(1)
