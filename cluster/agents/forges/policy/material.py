"""Holds everything that an agent gets from a forge as one list of parts.

An attempt's permissions, the prompt's list of omissions and the notices at the forge are all derived from that list.
Something that is withheld is a part too, without text. trust.py makes the parts for texts.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import Enum, auto

from cluster.agents.forges.policy.attachments import DownloadFailure

GAP_NOTE = "[SWOOSH has left out a passage here that it could not pass on.]"
MISSING_END_NOTE = "[The text ends here for you. SWOOSH has left out the rest, which it could not pass on.]"
SHORTENED_NOTE = (
    "[SWOOSH has shortened this text here. If you do not have all of it elsewhere, say so in your summary.]"
)
"""These three notes stand in a text itself, so they also reach an agent whose process cannot read the forge."""
_OUTSIDE_LABEL = ", who has no write access, wrote"
"""The board stores only text, so these words are what marks an outsider's text there. Never reword them."""
_PLACE_WORDS = 6
_PLACE_CHARS = 60
_LISTED_GAPS_MAX = 5


class PartKind(Enum):
    """Lists the ways by which something from a forge reaches an agent."""

    ISSUE = auto()
    EDIT = auto()
    COMMENT = auto()
    QUOTATION = auto()
    REVIEW = auto()
    THREAD = auto()
    ATTACHMENT = auto()
    MESSAGE = auto()
    """This is a message, an answer or feedback that the board has stored."""


class TextTrust(Enum):
    """Says whether a part reaches agents, and why."""

    COLLABORATORS = auto()
    """Only collaborators have written and edited it."""
    PASSED_ON = auto()
    """A collaborator has passed an outsider's text on."""
    NOT_PASSED_ON = auto()
    EDITED_AFTERWARDS = auto()
    ONLY_HIDDEN = auto()


class OmissionCause(Enum):
    """Says why agents do not get something."""

    HIDDEN_TEXT = auto()
    GAP = auto()
    MISSING_END = auto()
    TOO_LONG = auto()
    NOT_PASSED_ON = auto()
    CHANGED_AFTERWARDS = auto()
    ONLY_HIDDEN = auto()
    ONLY_QUOTED = auto()
    OTHER_REPOSITORY = auto()
    LINKED_INDIRECTLY = auto()
    LINKED_BY_OUTSIDER = auto()
    CONFIDENTIAL = auto()
    NO_ISSUE = auto()
    TOO_MANY_ISSUES = auto()
    NOT_IN_STORAGE = auto()
    NOT_A_PICTURE = auto()
    TOO_MANY_FILES = auto()
    HAS_SECRET = auto()


CAUSES_BY_TRUST = {
    TextTrust.NOT_PASSED_ON: OmissionCause.NOT_PASSED_ON,
    TextTrust.EDITED_AFTERWARDS: OmissionCause.CHANGED_AFTERWARDS,
    TextTrust.ONLY_HIDDEN: OmissionCause.ONLY_HIDDEN,
}


@dataclass(frozen=True, slots=True)
class Omission:
    """Names something that agents do not get, such as ``#12`` or an address.

    For a gap in a text, or its missing end, ``after`` has the words before that place.
    """

    subject: str
    cause: OmissionCause | DownloadFailure
    after: str | None = None

    @property
    def place(self) -> str:
        """This says where in its text a gap or an early end is."""
        return f'after the words "{self.after}"' if self.after else "at its start"


@dataclass(frozen=True, slots=True)
class Part:
    """Holds one text or file in the form for agents. They may get it only if it ``is_allowed``.

    Attributes:
        name: This names the part within a sentence.
        omissions: These say what was left out of an allowed part, or why the whole part is withheld.
        quotations: A collaborator's text has these words of outsiders. Each is a part of its own.
        is_task_text: The agent has this part as its task.
    """

    kind: PartKind
    name: str
    author: str
    trust: TextTrust
    text: str = ""
    title: str = ""
    omissions: tuple[Omission, ...] = ()
    quotations: tuple[Part, ...] = ()
    is_task_text: bool = False

    @classmethod
    def withhold(cls, kind: PartKind, omission: Omission, author: str = "somebody") -> Part:
        """Make the part for something of which agents get nothing."""
        return cls(kind, omission.subject, author, TextTrust.NOT_PASSED_ON, omissions=(omission,))

    @property
    def is_allowed(self) -> bool:
        """Return whether agents may get the part."""
        return self.trust in (TextTrust.COLLABORATORS, TextTrust.PASSED_ON)

    @property
    def is_outside(self) -> bool:
        """Return whether an outsider may have written the part itself. Its quotations have their own trust."""
        return self.trust is not TextTrust.COLLABORATORS


@dataclass(frozen=True, slots=True)
class Material:
    """Holds a list of parts, and derives from it what agents may do, and what they lack."""

    parts: tuple[Part, ...] = ()

    @classmethod
    def collect(cls, *groups: Iterable[Part]) -> Material:
        """Make one list of the parts in ``groups``, in which each text is followed by its quotations."""
        parts = (each for group in groups for part in group for each in (part, *part.quotations))
        return cls(tuple(dict.fromkeys(parts)))

    @property
    def outside_parts(self) -> list[Part]:
        """These are the parts that agents get from outsiders."""
        return [each for each in self.parts if each.is_allowed and each.is_outside]

    @property
    def limits_permissions(self) -> bool:
        """Return whether an agent that gets this material has only the permissions for an outsider's task."""
        return bool(self.outside_parts)

    @property
    def omissions(self) -> list[Omission]:
        """This is all that was left out."""
        return list(dict.fromkeys(each for part in self.parts for each in part.omissions))

    def list_omissions(self, *causes: OmissionCause) -> list[Omission]:
        """List what was left out for one of these ``causes``."""
        return [each for each in self.omissions if each.cause in causes]


def label_outside_text(author: str) -> str:
    """Return the line that must stand above an outsider's words in any text for the board."""
    return f"{author}{_OUTSIDE_LABEL}:"


def has_outside_text(stored: str) -> bool:
    """Return whether a text on the board has an outsider's words. Forging the label only lowers permissions."""
    return _OUTSIDE_LABEL in stored


def shorten_with_note(text: str, chars: int) -> str:
    """Return ``text`` in at most ``chars`` characters. If it had to be cut, it says so at its end."""
    if len(text) <= chars:
        return text
    return f"{text[: max(chars - len(SHORTENED_NOTE) - 2, 0)]}…\n{SHORTENED_NOTE}"


def remove_gap_notes(text: str) -> str:
    """Return a text without the notes about what could not be passed on."""
    return text.replace(GAP_NOTE, "").replace(MISSING_END_NOTE, "").strip()


def list_gaps(name: str, text: str) -> Iterator[Omission]:
    """Yield an omission for the first gaps in the ``text`` of the part ``name``, and for its missing end."""
    for note, cause in (GAP_NOTE, OmissionCause.GAP), (MISSING_END_NOTE, OmissionCause.MISSING_END):
        for found in list(re.finditer(re.escape(note), text))[:_LISTED_GAPS_MAX]:
            words = re.findall(r"\w+", remove_gap_notes(text[: found.start()]))
            yield Omission(name, cause, " ".join(words[-_PLACE_WORDS:])[-_PLACE_CHARS:] or None)
