"""Sends a message to an apprise URL. A URL holds secrets, so no error and no log line repeats it."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from importlib.util import find_spec
from urllib.parse import unquote

from cluster.agents.policy.reports.notifications import Message
from cluster.agents.policy.scrubbing import Scrubber
from cluster.agents.policy.text import short_line
from cluster.runtime.children import ChildProcess, Stream, python_command
from cluster.runtime.clock import Clock, within

SEND_SECONDS = 60.0


class SendFailed(Exception):
    """The message has not arrived, or that is not known. The text says why."""


async def check_urls(urls: Sequence[str], clock: Clock) -> None:
    """Check that apprise is installed and understands the URLs. Nothing is sent.

    Raises:
        ValueError: saying what to do.
    """
    if find_spec("apprise") is None:
        raise ValueError("--notify needs the extra swoosh[notify]; in a clone, run: uv tool install '.[notify]'")
    try:
        await _run({"check": urls}, clock)
    except SendFailed as error:
        raise ValueError(
            f"--notify: {error}. Write one such as ntfys://ntfy.sh/TOPIC; docs/notifications.md has more forms"
        ) from None


async def send(url: str, message: Message, clock: Clock) -> None:
    """Send one message.

    Raises:
        SendFailed: it has not arrived.
    """
    try:
        await _run({"url": url, "title": message.title, "body": message.body, "kind": message.tone}, clock)
    except SendFailed as error:
        parts = re.split(r"[/:@?&=]", url)
        raise SendFailed(short_line(Scrubber([url, *parts, *map(unquote, parts)]).scrub(str(error)))) from None


async def _run(request: Mapping[str, object], clock: Clock) -> None:
    child = ChildProcess(python_command(f"{__package__}.apprise_process"), stdin=Stream.PIPE, stdout=Stream.PIPE)
    try:
        async with child.running() as process:
            said, _ = await within(clock, SEND_SECONDS, process.communicate(json.dumps(request).encode()))
    except OSError as error:  # a TimeoutError is one too
        raise SendFailed(str(error)) from None
    if process.returncode:
        raise SendFailed(said.decode(errors="replace").strip() or f"apprise ended with code {process.returncode}")
