"""These values say what a council's design brief asks for, and how much of it a member has found to be met."""

from __future__ import annotations

from enum import StrEnum

from msgspec import UNSET, UnsetType

from swoosh.state.base import StateValue


class Criterion(StateValue, frozen=True):
    """Describes one thing that can be observed once the brief is met.

    ``quote`` is the passage of the brief that it comes from, and ``tasks`` were planned for it. A task that a person
    has taken out of the plan is listed, but is not on the board.
    """

    id: str
    text: str
    quote: str
    tasks: tuple[str, ...] = ()

    @property
    def wording(self) -> tuple[str, str, str]:
        """Return the parts of the criterion that a person accepts, and that no agent may change afterwards."""
        return self.id, self.text, self.quote


class CriterionVerdict(StrEnum):
    """Lists the answers that a verifier can give for a criterion."""

    MET = "met"
    UNMET = "unmet"
    CANNOT_TELL = "cannot_tell"


class VerdictBasis(StrEnum):
    """Says what a verdict rests on, as far as the verifier's transcript shows."""

    TRIED = "tried"
    READ = "read"
    NOTHING = "nothing"
    PERSON = "person"
    """A person has overruled the verifier."""


class CriterionResult(StateValue, frozen=True):
    """Holds a ``CriterionVerdict`` on the criterion ``id``. ``evidence`` says what the verifier has run or read."""

    id: str
    verdict: str
    evidence: str
    basis: str | UnsetType = UNSET
    """Holds a ``VerdictBasis``. It is absent if the verifier has left no transcript of its tool calls."""
    source: str | UnsetType = UNSET
    """Names the command or file in the transcript on which the verdict rests."""


class Verification(StateValue, frozen=True):
    """Holds an agent's judgement of ``commit`` against one revision of a brief.

    ``missed`` are the further criteria that it proposes, until the next plan is accepted.
    """

    commit: str
    revision: int
    agent: str
    results: tuple[CriterionResult, ...]
    missed: tuple[Criterion, ...] = ()
    notes: tuple[str, ...] | UnsetType = UNSET
    """Holds what the verifier has told the user at the end of each of its runs."""
    denied: tuple[str, ...] | UnsetType = UNSET
    """Lists the commands and other tool calls that the verifier was not allowed."""


class ProposedCriteria(StateValue, frozen=True):
    """Holds what the planner's ``attempt`` proposes besides new tasks: all criteria, and the tasks to ``drop``."""

    attempt: int
    criteria: tuple[Criterion, ...]
    drop: tuple[str, ...] = ()


class Brief(StateValue, frozen=True):
    """Marks a goal as a council's design brief. The goal's title and text are its newest revision.

    Attributes:
        file: names the file that it was read from, if any.
        is_checklist: says that it lists its own tasks. It is then only read, and neither planned nor verified.
        accepted_revision: is the revision whose plan was accepted last, or 0 before the first plan.
        accepted_text: is the title and text of that revision, while there is a newer one.
        criteria: are those of the accepted plan.
        verification_task: is the id of the task that verifies the brief, once a plan has named criteria.
        failed_verifications: counts the verifications of the accepted revision that have asked for another plan.
    """

    file: str | None = None
    is_checklist: bool = False
    revision: int = 1
    accepted_revision: int = 0
    accepted_text: str | None = None
    criteria: tuple[Criterion, ...] = ()
    proposed: ProposedCriteria | None = None
    verification_task: str | None = None
    verification: Verification | None = None
    failed_verifications: int = 0

    @property
    def is_accepted(self) -> bool:
        """Return whether a plan for the newest revision was accepted."""
        return self.accepted_revision == self.revision

    @property
    def results(self) -> dict[str, CriterionResult]:
        """Return the results of the latest verification, by the ids of their criteria."""
        return {each.id: each for each in self.verification.results} if self.verification else {}

    @property
    def unmet(self) -> list[str]:
        """Return the ids of the criteria that the latest verification has found unmet."""
        return [name for name, each in self.results.items() if each.verdict == CriterionVerdict.UNMET]
