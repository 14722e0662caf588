"""Selects the attachments that agents get with the texts of a discussion.

Pictures are passed on with their text. Any other file is passed on only if a collaborator has linked or attached it.
Only files in the forge's own storage are ever downloaded. discussion_files.py checks them afterwards.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from cluster.agents.forges.policy.attachments import ListedFile, StoredFile, locate_attachment
from cluster.agents.forges.policy.material import Omission, OmissionCause, Part, PartKind, TextTrust
from cluster.agents.issues.policy.issue_thread import IssueThread, PassedText, is_in_earlier_second
from swoosh.state import ForgeKind

_PICTURE_SUFFIXES = (".png", ".jpg", ".jpeg", ".gif", ".webp")
_FILE_ADDRESS_PATTERN = re.compile(
    r"attachments/|uploads/|\.(?:png|jpe?g|gif|webp|svg|log|txt|csv|json|pdf|zip|gz|tgz|patch|diff|mp4|mov)(?:\?|$)",
    re.IGNORECASE,
)
"""Matches an address that probably leads to a file, and not to a web page."""


@dataclass(frozen=True, slots=True)
class WantedFile:
    """Describes an attachment that is passed on, which appears as ``address`` in ``text``.

    Unless a collaborator has linked it, it is passed on only if it turns out to be a picture.
    """

    file: StoredFile
    address: str
    text: PassedText
    is_outside: bool
    is_linked_by_collaborator: bool

    @property
    def part(self) -> Part:
        """This is the file's part, once it is downloaded."""
        trust = TextTrust.PASSED_ON if self.is_outside else TextTrust.COLLABORATORS
        is_task_text = self.text.part.is_task_text and self.text.is_outside
        name = f"an attachment of {self.text.name}"
        return Part(PartKind.ATTACHMENT, name, self.text.by, trust, is_task_text=is_task_text)

    def predict_part(self) -> Part:
        """Return the file's part as far as its name shows whether agents get it."""
        name = self.file.name
        may_be_picture = not name or name.lower().endswith(_PICTURE_SUFFIXES)
        if may_be_picture or self.is_linked_by_collaborator:
            return self.part
        return Part.withhold(PartKind.ATTACHMENT, Omission(self.address, OmissionCause.NOT_A_PICTURE))


@dataclass(frozen=True, slots=True)
class FileSelector:
    """Selects among the attachments of ``threads``, which are issues of the repository at ``url``."""

    kind: ForgeKind
    url: str
    threads: Sequence[IssueThread]

    def select(self, texts: Sequence[PassedText]) -> tuple[list[WantedFile], list[Omission]]:
        """Return the files of ``texts`` that are passed on, and those that are left out.

        Each file is passed on once. Those that a collaborator has linked come first, since only so many are downloaded.
        """
        wanted: dict[str, WantedFile] = {}
        omissions: list[Omission] = []
        for text in texts:
            for decision in (*self._decide_files_in(text), *self._decide_files_below(text)):
                if isinstance(decision, Omission):
                    omissions.append(decision)
                elif _should_replace(wanted.get(decision.file.id), decision):
                    wanted[decision.file.id] = decision

        def is_passed_on_elsewhere(omission: Omission) -> bool:
            file = locate_attachment(self.kind, self.url, omission.subject)
            return file is not None and file.id in wanted

        linked = [file for file in wanted.values() if file.is_linked_by_collaborator]
        others = [file for file in wanted.values() if not file.is_linked_by_collaborator]
        return linked + others, [omission for omission in omissions if not is_passed_on_elsewhere(omission)]

    def _decide_files_in(self, text: PassedText) -> Iterator[WantedFile | Omission]:
        """Decide about the pictures that the text shows, and the files that it links."""
        references = text.references
        addresses = dict.fromkeys((*references.pictures, *references.links, *references.quoted_links))
        for address in addresses:
            is_picture = address in references.pictures
            is_linked_by_collaborator = address in references.links and not text.is_outside
            file = locate_attachment(self.kind, self.url, address)
            if file is None:
                if is_picture or _FILE_ADDRESS_PATTERN.search(address):
                    yield Omission(address, OmissionCause.NOT_IN_STORAGE)
            elif is_picture or is_linked_by_collaborator:
                yield WantedFile(file, address, text, self._is_outside(file, text), is_linked_by_collaborator)
            elif text.is_outside:
                yield Omission(address, OmissionCause.NOT_A_PICTURE)
            else:
                yield Omission(address, OmissionCause.ONLY_QUOTED)

    def _decide_files_below(self, text: PassedText) -> Iterator[WantedFile | Omission]:
        """Decide about the files that are attached to the text, and that the forge lists below it."""
        thread = next(thread for thread in self.threads if thread.issue.number == text.number)
        for listed in thread.files:
            file = listed.file
            if listed.comment != text.comment:
                continue
            if file.id in text.source:  # the forge shows it only where the text has it, which may be hidden
                continue
            address = f"/attachments/{file.id}"
            if _was_attached_in_time(listed, text):
                is_outside = self._is_outside(file, text)
                yield WantedFile(file, address, text, is_outside, is_linked_by_collaborator=not text.is_outside)
            else:
                yield Omission(address, OmissionCause.CHANGED_AFTERWARDS)

    def _is_outside(self, file: StoredFile, text: PassedText) -> bool:
        return text.is_outside or any(thread.is_file_from_outsider(file, text.at_ms) for thread in self.threads)


def _should_replace(earlier: WantedFile | None, later: WantedFile) -> bool:
    """Return whether a later mention of a file counts instead. The first link by a collaborator counts, if any."""
    return earlier is None or (later.is_linked_by_collaborator and not earlier.is_linked_by_collaborator)


def _was_attached_in_time(listed: ListedFile, text: PassedText) -> bool:
    """Return False if an outsider may have attached the file after a collaborator has passed the text on."""
    if text.passed_on_ms is None:  # it is a collaborator's text
        return True
    came_with_text = listed.at_ms <= text.at_ms
    return came_with_text or is_in_earlier_second(listed.at_ms, text.passed_on_ms)
