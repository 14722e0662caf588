"""A council on the board on a single machine, whose cycle is driven by the real policy."""

from chaos.workload.solo import ELECTORS, Solo, the_chart
from chaos.workload.steer import drive
from cluster.agents.councils.policy.cycle import Propose, RunSetupTrial, decide_cycle_step
from cluster.agents.policy.scheduling.routing import PresentWorkerPools, build_local_worker_pool
from cluster.agents.policy.scheduling.scheduler import AvailableWork
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.common.slices import run_without_pauses
from cluster.node.boards import IndexedBoardCache
from swoosh.council_description import build_board_council
from swoosh.hashing import compute_hex_digest
from swoosh.outcome import Accepted
from swoosh.status.project_status import compute_project_status

SEATS = {"lead": "alice", "build": "bob", "test": "carol"}
DAY_MS = 86_400_000


def commit_of(name):
    return compute_hex_digest("commit", name.encode())[:40]


class SoloCouncil:
    """The members in ``seats`` have claimed their roles. They are elected if they fill all ``roles``."""

    def __init__(self, seats=SEATS, roles=None, optional=(), windows="always_open", formed=True):
        self.solo = solo = Solo(the_chart(), settings={"window_source": windows})
        solo.project = "atlas"
        drive(solo, lambda regions: regions.boot.phase == "LICENSED")
        solo.propose(
            "INGESTION_SOURCES_RESOLVED", {"sources": [f"git+https://git.example/atlas@{commit_of('ingested')}"]}
        )
        drive(solo, lambda regions: regions.ingestion.phase == "READY")
        self.does("op", "COUNCIL_BOARD_SET")
        electorate = [solo.principals[name] for name in ELECTORS]
        election = {"roles": list(roles or seats), "electorate": electorate, "threshold": 2}
        formation = {"formation": {"optional_roles": list(optional)}} if formed else {}
        self.does("pam", "COUNCIL_PROFILES_LOADED", **election, **formation)
        for role, name in seats.items():
            self.announce(name)
            self.does(name, "COUNCIL_ROLE_CLAIMED", role=role, agent=name)
        if set(roles or ()) <= set(seats):
            self.elect()

    # --- reading ------------------------------------------------------------------------------------------------------

    @property
    def regions(self):
        return self.solo.regions()

    @property
    def council(self):
        return build_board_council(self.regions, self.solo.machine.registry, self.solo.now_ms)

    @property
    def snapshot(self):
        return run_without_pauses(
            IndexedBoardCache().build_snapshot_in_steps(self.solo.machine.project("atlas"), self.council)
        )

    @property
    def board(self):
        return self.snapshot.board

    @property
    def source(self):
        return BoardViewInputs("atlas", self.snapshot, self.solo.now_ms)

    @property
    def offers(self):
        snapshot = self.snapshot
        return AvailableWork(snapshot.board, PresentWorkerPools.from_announced_pools(snapshot.pools, self.solo.now_ms))

    @property
    def waits(self):
        solo = self.solo
        return compute_project_status(solo.chart, "atlas", self.regions, solo.machine.registry, solo.now_ms).waiting_for

    def claimable_by(self, name):
        return list(self.offers.iter_tasks_for_pool(build_local_worker_pool(()), principal=self.solo.principals[name]))

    def reviewable_by(self, name):
        return self.offers.list_reviewable_tasks(self.solo.principals[name])

    # --- steps --------------------------------------------------------------------------------------------------------

    def does(self, signer, transition, /, **inputs):
        outcome = self.solo.propose(transition, inputs, signer=signer)
        assert isinstance(outcome, Accepted), outcome

    def elect(self):
        self.does("pam", "COUNCIL_QUORUM_CERT", **self.solo.ballots(ELECTORS[:2]), threshold=2)

    def set_roles(self, name, roles):
        self.does("root", "IDENTITY_ADDED", name=name, principal=self.solo.principals[name], roles=roles)

    def announce(self, name, lease_ms=DAY_MS, **more):
        self.does(name, "AGENTS_PRESENT", kind="sh", role="work", lease_ms=lease_ms, **more)

    def add(self, name, role=None, **more):
        labels = {"labels": [f"role:{role}"]} if role else {}
        self.does("op", "TASKS_ADDED", tasks=[{"id": name, "title": f"Do {name}", **labels, **more}])

    def claim(self, member, name):
        self.does(member, "TASK_CLAIMED", task=name, agent=member, lease_ms=DAY_MS)

    def submit(self, member, name, **more):
        if self.regions.tasks.entries[name].state == "OPEN":
            self.claim(member, name)
        self.does(member, "TASK_DONE", task=name, commit=commit_of(name), **more)

    def judge(self, member, name, verdict="approve"):
        self.does(member, "TASK_JUDGED", task=name, commit=commit_of(name), verdict=verdict, reason="it was read")

    def merge(self, name):
        self.does("pam", "TASK_MERGED", task=name, commit=commit_of(name), merged=commit_of(f"merge of {name}"))

    def decide(self, is_content_current=True):
        return decide_cycle_step(self.snapshot, is_content_current=is_content_current)

    def advance(self):
        """Take the steps that the policy asks for, which the guards must accept. Return their names."""
        taken = []
        while isinstance(due := self.decide(), Propose | RunSetupTrial):
            if isinstance(due, RunSetupTrial):
                due = Propose("ENVIRONMENT_TRIAL_RECORDED", {"setup": due.setup, "passed": True})
            outcome = self.solo.propose(due.transition, due.inputs, signer="pam", window=due.window_id)
            assert isinstance(outcome, Accepted), outcome
            taken.append(due.transition)
            assert len(taken) < 20, f"the cycle does not come to rest: {taken}"
        return taken


def story_with(*tasks, **options):
    """Return a story in whose first cycle these tasks are planned. Each is an id, or an id and a role."""
    story = SoloCouncil(**options)
    for each in tasks:
        story.add(*each.split())
    story.advance()
    return story
