"""Sends a message to an apprise URL. A URL holds secrets, so no error and no log line repeats it."""

import json
import re
from collections.abc import Mapping, Sequence
from importlib.util import find_spec
from urllib.parse import unquote

from cluster.agents.policy.reports.notifications import NotificationMessage
from cluster.agents.policy.scrubbing import SecretScrubber
from cluster.common.text import to_short_line
from cluster.runtime.children import ChildProcess, StdioTarget, build_python_command
from cluster.runtime.clock import Clock, run_with_timeout

SEND_TIMEOUT_SECONDS = 60.0


class NotificationSendFailed(Exception):
    """The message was not delivered, or its outcome is unknown. The error message gives the reason."""


async def check_notification_urls(urls: Sequence[str], clock: Clock) -> None:
    """Check that apprise is installed and understands the URLs. Send nothing.

    Raises:
        ValueError: The check failed. The message says what to do.
    """
    if find_spec("apprise") is None:
        raise ValueError(
            "--notify needs the extra swoosh[notify]; in a clone, run: uv tool install --python 3.14 '.[notify]'"
        )
    try:
        await _run_apprise_process({"check": urls}, clock)
    except NotificationSendFailed as error:
        raise ValueError(
            f"--notify: {error}. Write one such as ntfys://ntfy.sh/TOPIC; docs/agents.md#notifications has more forms"
        ) from None


async def send_notification(url: str, message: NotificationMessage, clock: Clock) -> None:
    """Send one message to the URL.

    Raises:
        NotificationSendFailed: The message was not delivered.
    """
    try:
        await _run_apprise_process(
            {"url": url, "title": message.title, "body": message.body, "kind": message.tone}, clock
        )
    except NotificationSendFailed as error:
        parts = re.split(r"[/:@?&=]", url)
        raise NotificationSendFailed(
            to_short_line(SecretScrubber([url, *parts, *map(unquote, parts)]).redact_secrets(str(error)))
        ) from None


async def _run_apprise_process(request: Mapping[str, object], clock: Clock) -> None:
    child = ChildProcess(
        build_python_command(f"{__package__}.apprise_process"), stdin=StdioTarget.PIPE, stdout=StdioTarget.PIPE
    )
    try:
        async with child.run_during_block() as process:
            output, _ = await run_with_timeout(
                clock, SEND_TIMEOUT_SECONDS, process.communicate(json.dumps(request).encode())
            )
    except OSError as error:  # a TimeoutError is one too
        raise NotificationSendFailed(str(error)) from None
    if process.returncode:
        raise NotificationSendFailed(
            output.decode(errors="replace").strip() or f"apprise ended with code {process.returncode}"
        )
