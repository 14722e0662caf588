"""Holds everything from which the steps and writes for one issue are decided."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from cluster.agents.councils.policy.briefs import list_brief_work
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.issues.policy.steps import IssueStep
from cluster.agents.policy.views.needs import NeedForPerson
from swoosh.client.tasks import BoardSnapshot
from swoosh.hashing import compute_hex_digest
from swoosh.state import BoardTask


@dataclass(frozen=True, slots=True)
class RefusedIssueStep:
    """Holds a step that the cluster does not accept, and the reason."""

    step: IssueStep
    why: str


@dataclass(frozen=True, slots=True)
class ProjectFacts:
    """Describes the project that follows the issues.

    Attributes:
        may_judge: The driver's key may pass on verdicts on plans and criteria.
        first_text: A webhook has created the project for one brief, with this text. It is None for other projects.
        runner_accounts: These are the users whose tokens the project's runners have.
        obstacles: These needs have lasted.
        recent_obstacles: These topics were seen a short while ago. It is None while the driver is too young to know.
    """

    name: str
    may_judge: bool
    first_text: str | None = None
    created_hlc: str = ""
    has_runners: bool = False
    runner_accounts: frozenset[str] = frozenset()
    obstacles: Sequence[NeedForPerson] = ()
    recent_obstacles: frozenset[str] | None = None

    @property
    def unique_name(self) -> str:
        """This is its name in Markdown, with a hash that tells it from a project of that name in another cluster."""
        return f"`{self.name}` ({compute_hex_digest('project', self.created_hlc.encode())[:6]})"

    @property
    def page_advice(self) -> str:
        """This is the end of a sentence that sends people to the project's page."""
        return f"on the page that `swoosh open --project {self.name}` opens, with an operator's key"


@dataclass(frozen=True)
class IssueFacts:
    """Describes one issue and the board at one moment.

    Attributes:
        view: It is None if the issue was deleted or moved.
        name: This is the id of the issue's newest brief. Without one, it is the id that its task has or would get.
        is_being_edited: The issue's text has changed so recently that further saves may follow.
        other_checkboxes: These checkboxes of its brief are no tasks.
    """

    view: IssueView | None
    name: str
    board: BoardSnapshot
    project: ProjectFacts
    refusals: Sequence[RefusedIssueStep] = ()
    is_pull_merged: bool = False
    is_being_edited: bool = False
    is_checklist_complete: bool = False
    other_checkboxes: Sequence[str] = ()

    @property
    def task(self) -> BoardTask | None:
        """This is the issue's task or brief, if the board has it."""
        return self.board.tasks.get(self.name)

    @property
    def is_brief(self) -> bool:
        """Return whether the issue is a brief. Its labels decide that only until it is on the board."""
        if self.task:
            return bool(self.task.brief)
        return self.project.first_text is not None or bool(self.view and self.view.is_read_as_brief)

    @cached_property
    def work(self) -> dict[str, BoardTask]:
        """These are all tasks that the issue has led to, each after its dependencies."""
        if not self.task:
            return {}
        names = list_brief_work(self.name, self.board.tasks) if self.is_brief else [self.name]
        return {each: self.board.tasks[each] for each in names}

    @property
    def is_closed_brief(self) -> bool:
        """Return whether the issue is a brief that is closed or gone, and has no unfinished work."""
        is_open = self.view is not None and self.view.issue.is_open
        return self.is_brief and not is_open and all(each.is_finished for each in self.work.values())

    def find_refusal(self, step: object) -> str | None:
        """Return why the cluster has refused this step, if it has."""
        return next((each.why for each in self.refusals if each.step == step), None)
