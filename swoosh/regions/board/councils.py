"""Says who may claim and judge tasks on a board that a council works on. On any other board, these guards pass.

Only claims depend on the cycle. Heartbeats, results, questions and verdicts are taken in any phase and window.
"""

from msgspec import UNSET, UnsetType

from swoosh.board_council import BoardCouncil, ClaimObstacle
from swoosh.catalog import Context, Verdict, guard, passed, refused
from swoosh.council_description import build_board_council, list_certified_members
from swoosh.guards import signed_by_operator
from swoosh.hlc import duration_text
from swoosh.inputs import HasTask
from swoosh.regions.board.tasks import refuse_unknown_task

_NO_COUNCIL_REASON = "no council works on the board"


@guard
def council_allows_claim(c: Context[HasTask]) -> Verdict:
    """Reads the council, its plan and the window; refuses a claim without a seat, the task's role, a place in the
    locked plan, the phase WORK and its window. The brief's owner may claim a goal in any phase."""
    council = build_board_council(c.regions, c.registry, c.now_ms)
    if council is None:
        return passed(_NO_COUNCIL_REASON)
    name, seat = c.inputs.task, council.find_member_seat(c.principal)
    task = c.regions.tasks.entries.get(name)
    if task is None:
        return refuse_unknown_task(name)
    if seat is None:
        return refused("only members of the project's council claim tasks; take a seat with `swoosh agent --role ROLE`")
    if seat not in council.list_members_eligible_to_claim(task):
        return refused(
            f"task {name} is for the role {' and '.join(council.list_required_roles(task))}, and you are {seat.role}"
        )
    if obstacle := council.find_claim_obstacle(name, task):
        return refused(_explain_claim_obstacle(obstacle, name, council))
    return passed(f"{seat.agent} is seated as {seat.role}, and may claim task {name} in cycle {council.cycle}")


def _explain_claim_obstacle(obstacle: ClaimObstacle, name: str, council: BoardCouncil) -> str:
    match obstacle:
        case ClaimObstacle.RECOVERY:
            return "the council has lost its quorum; wait until a majority of its members is present"
        case ClaimObstacle.REJECTED:
            return f"task {name} was rejected in this cycle; wait for the next plan"
        case ClaimObstacle.PHASE:
            return f"the cycle is in {council.phase}, and tasks are claimed in WORK; wait for the next plan"
        case ClaimObstacle.PINS:
            return "the members, content or environment have changed since the plan was locked; wait for the next plan"
        case ClaimObstacle.WINDOW:
            wait_ms = council.openings["work"].opens_in_ms
            return "the work window is closed" + (f"; it opens in {duration_text(wait_ms)}" if wait_ms else "")
        case _:
            return f"task {name} is in no locked plan; wait for the next one"


@guard
def judge_seated(c: Context[object]) -> Verdict:
    """Reads the council; refuses a verdict from an agent without a seat. An operator needs none."""
    if not c.regions.council.board:
        return passed(_NO_COUNCIL_REASON)
    if signed_by_operator(c):
        return passed("an operator judges")
    if role := find_signer_council_role(c):
        return passed(f"{c.principal} is seated as {role}")
    return refused("only members of the project's council judge tasks; take a seat with `swoosh agent --role ROLE`")


@guard
def board_without_council(c: Context[object]) -> Verdict:
    """Reads the council; refuses if it works on the board."""
    if c.regions.council.board:
        return refused("a council works on this board, and takes results only from the member who has the task")
    return passed(_NO_COUNCIL_REASON)


def find_signer_council_role(c: Context[object]) -> str | UnsetType:
    """Return the signer's role in the council that works on the task board.

    Return UNSET if there is no such council, or if the signer is not a member.
    """
    members = list_certified_members(c.regions.council) if c.regions.council.board else ()
    return next((member.role for member in members if member.principal == c.principal), UNSET)
