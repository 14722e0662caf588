"""These values say what a council's design brief asks for, and how much of it a member has found to be met."""

from enum import StrEnum

from msgspec import UNSET, UnsetType

from swoosh.state.base import StateValue


class Criterion(StateValue, frozen=True):
    """Describes one thing that can be observed once the brief is met."""

    id: str
    """The criterion's id within its brief, in the form of a task id. The results of BRIEF_VERIFIED name it."""
    text: str
    """What can be observed."""
    quote: str
    """The passage of the brief that the criterion comes from."""
    tasks: tuple[str, ...] = ()
    """The ids of the tasks that were planned for it. A task that a person has taken out of the plan is listed, but is
    not on the board."""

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
    """Holds a verifier's verdict on one criterion."""

    id: str
    """The id of the criterion."""
    verdict: str
    """``met``, ``unmet`` or ``cannot_tell``. Only ``unmet`` asks for another plan."""
    evidence: str
    """What the verifier has run or read, as free text."""
    basis: str | UnsetType = UNSET
    """Holds a ``VerdictBasis``. It is absent if the verifier has left no transcript of its tool calls."""
    source: str | UnsetType = UNSET
    """Names the command or file in the transcript on which the verdict rests."""


class Verification(StateValue, frozen=True):
    """Holds an agent's judgement of a commit against one revision of a brief."""

    commit: str
    """The full hash of the commit that was verified."""
    revision: int
    """The revision of the brief against which it was verified."""
    agent: str
    """The name that the verifying agent gave itself."""
    results: tuple[CriterionResult, ...]
    """One result for each criterion. It is removed when an accepted plan rewords or removes the criterion."""
    missed: tuple[Criterion, ...] = ()
    """The further criteria that the verifier proposes, until the next plan is accepted."""
    notes: tuple[str, ...] | UnsetType = UNSET
    """Holds what the verifier has told the user at the end of each of its runs."""
    denied: tuple[str, ...] | UnsetType = UNSET
    """Lists the commands and other tool calls that the verifier was not allowed."""


class ProposedCriteria(StateValue, frozen=True):
    """Holds what the plan for a brief proposes besides new tasks."""

    attempt: int
    """The number of the planner's attempt that has proposed this."""
    criteria: tuple[Criterion, ...]
    """All criteria of the brief, including unchanged ones."""
    drop: tuple[str, ...] = ()
    """The ids of earlier tasks that are dropped when the plan is accepted, unless they have begun."""


class Brief(StateValue, frozen=True):
    """Marks a goal as a council's design brief. The goal's title and text are its newest revision."""

    file: str | None = None
    """The path of the file that the brief was read from, or null."""
    is_checklist: bool = False
    """True if the brief lists its own tasks. It is then only read, and neither planned nor verified."""
    revision: int = 1
    """The newest revision, from 1, which BRIEF_REVISED increases. Send it as ``revision`` in BRIEF_PLANNED and
    BRIEF_VERIFIED."""
    accepted_revision: int = 0
    """The revision whose plan was accepted last, or 0 before the first plan."""
    accepted_text: str | None = None
    """The title, a line feed and the text of the accepted revision, while there is a newer one. Otherwise null."""
    criteria: tuple[Criterion, ...] = ()
    """The criteria of the accepted plan. BRIEF_VERIFIED needs one result for each."""
    proposed: ProposedCriteria | None = None
    """What the latest BRIEF_PLANNED has proposed. Null before that, and once a plan is accepted."""
    verification_task: str | None = None
    """The id of the task that verifies the brief. Null until an accepted plan has named criteria."""
    verification: Verification | None = None
    """The latest verification of the accepted revision, from BRIEF_VERIFIED, or null."""
    failed_verifications: int = 0
    """How many verifications of the accepted revision have asked for another plan."""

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
