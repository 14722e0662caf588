"""Checks a downloaded attachment, removes its secrets, and gives it a safe name. Nothing is unpacked."""

import codecs
import re
from collections.abc import Collection
from dataclasses import dataclass

from cluster.agents.forges.policy.attachments import DownloadedFile
from cluster.agents.forges.policy.material import OmissionCause
from cluster.agents.issues.policy.wanted_files import WantedFile
from cluster.agents.policy.scrubbing import redact_known_secrets
from cluster.common.text import get_secret_scanner

FILES_MAX = 20
FILE_BYTES_MAX = 10 << 20
_NAME_CHARS_MAX = 80
_PICTURE_PATTERNS_BY_SUFFIX = {
    ".png": rb"\x89PNG\r\n\x1a\n",
    ".jpg": rb"\xff\xd8\xff",
    ".gif": rb"GIF8[79]a",
    ".webp": rb"(?s)RIFF....WEBP",
}
"""SVG is missing, because its source can have text that is not displayed."""
_PRINTABLE_RUN_PATTERN = re.compile(rb"[\t\n\r -~]{16,}")


@dataclass(frozen=True, slots=True)
class CheckedFile:
    """Holds an attachment as agents get it."""

    name: str
    content: bytes
    had_secret: bool = False


def redact_secrets(text: str, known: Collection[str]) -> str:
    """Replace the ``known`` secrets, and those that the scanner finds. Change nothing else."""
    return get_secret_scanner().redact_text(redact_known_secrets(text, known))


def check_attachment(
    wanted: WantedFile, download: DownloadedFile, secrets: Collection[str]
) -> CheckedFile | OmissionCause:
    """Return the file for agents, or why they do not get it."""
    content = download.content
    suffix = next((each for each, start in _PICTURE_PATTERNS_BY_SUFFIX.items() if re.match(start, content)), None)
    is_binary = b"\0" in content and not content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    if not wanted.is_linked_by_collaborator and not (suffix and is_binary):
        return OmissionCause.NOT_A_PICTURE
    name = _choose_name(download.name if wanted.is_linked_by_collaborator else None, suffix, secrets)
    if is_binary:
        readable = b"\n".join(_PRINTABLE_RUN_PATTERN.findall(content)).decode()
        has_secret = redact_secrets(readable, secrets) != readable
        return OmissionCause.HAS_SECRET if has_secret else CheckedFile(name, content)
    encoding = "utf-16" if b"\0" in content else "latin-1"  # the latter keeps every byte of UTF-8 too
    text = content.decode(encoding, errors="replace")
    redacted = redact_secrets(text, secrets)
    if redacted == text:
        return CheckedFile(name, content)
    return CheckedFile(name, redacted.encode(encoding), had_secret=True)


def _choose_name(given: str | None, picture_suffix: str | None, secrets: Collection[str]) -> str:
    """Return a plain name. Agents recognize a picture by its suffix, which GitHub's addresses lack."""
    name = redact_secrets(given or ("picture" if picture_suffix else "attachment"), secrets)
    name = re.sub(r"[^A-Za-z0-9._-]+", "_", name)[-_NAME_CHARS_MAX:]
    return name + picture_suffix if picture_suffix and not name.lower().endswith(picture_suffix) else name
