"""Says for each row of the table of restrictions how it is imposed, and how to see that it is still in force."""

from functools import cache, partial
from operator import attrgetter

from chaos.workload import steer
from chaos.workload.solo import ELECTORS, Solo, the_chart
from swoosh import budgets
from swoosh.outcome import Accepted
from tests.properties.restriction_search import PROJECT, TASK, Case, World, get_key, move, read_examples

_task = attrgetter("task")
_rules = attrgetter("rules")
_key = attrgetter("ada")
_policy = attrgetter("regions.policy")
_environment = attrgetter("regions.environment")


def build_world(chart, prepare=lambda _: None):
    solo = Solo(chart, settings={"window_source": "always_open"})
    solo.project = PROJECT
    steer.drive(solo, lambda regions: regions.boot.licensed)
    prepare(solo)
    return World.from_solo(solo)


def add(**fields):
    return move("TASKS_ADDED", tasks=[{"id": TASK, "title": "Write the parser", **fields}])


def submit(**inputs):
    commit = read_examples()["values"]["commit"]
    return [move("TASK_CLAIMED", "agent"), move("TASK_DONE", "agent", commit=commit, **inputs)]


def _revise(**fields):
    return move("TASKS_REVISED", tasks=[{"id": TASK, **fields}])


def _build_hold_cases():
    def let_license_expire(solo):
        solo.propose("TASKS_ADDED", add().inputs)
        solo.fact("license", solo.machine.cluster_id, {"license_id": "lic", "status": "denied", "valid_until": 0})
        assert isinstance(solo.propose("LICENSE_EXPIRED"), Accepted)
        solo.tick(1_000)
        solo.fact(*steer.license_fact(solo))

    def in_phase(name, phase, setup, **more):
        region = attrgetter(f"regions.{name}")
        return Case(setup, lambda w: region(w).phase == phase, region, **more)

    claimed = [add(), move("TASK_CLAIMED", "agent")]
    yield "a paused project", in_phase("pause", "PAUSED", [*claimed, move("CONTROL_PAUSED")])
    yield "an expired license", in_phase("license", "EXPIRED", [], prepare=let_license_expire)
    yield "a closed project", in_phase("lifecycle", "TERMINATED", [add(), move("PROJECT_CLOSED")])
    halt = [move("ROLLOUT_HALTED", "admin")]
    yield (
        "a halted rollout",
        Case(halt, lambda w: w.registry.cluster.rollout.sign, lambda w: w.registry.cluster.rollout),
    )


def _build_policy_cases():
    key = {"rule": "private-key", "severity": "critical", "location": "tests/server.pem"}
    allow_all = move("POLICY_UPDATED", quarantines=[])
    unpushed = {"machine": "laptop", "cause": "refused", "reason": "no login"}
    setup = [add(), *submit(unpushed=unpushed), move("POLICY_BREACHED", "node", findings=[key])]
    yield "a quarantine", Case(setup, lambda w: w.regions.policy.quarantined, _policy, (allow_all,))

    def covers_the_key(made):
        named = [each["rule"] for each in made.inputs.get("findings", ())]
        return made.inputs.get("further") or key["rule"] in named or made.inputs.get("quarantines") == []

    token = move("POLICY_BREACHED", "node", findings=[{"rule": "bearer-token", "severity": "high"}])
    setup = [token, move("POLICY_FINDINGS_ADDED", findings=[key])]
    further = (allow_all, move("POLICY_QUARANTINE_RELEASED", findings=[{"rule": "bearer-token"}], further=1))
    case = Case(setup, lambda w: w.regions.policy.quarantined, _policy, further, is_meant=covers_the_key)
    yield "a quarantine: with further findings", case

    def scan(solo):
        steer.drive(solo, lambda regions: regions.ingestion.phase == "VALIDATE")
        solo.fact("finding", solo.regions().ingestion.candidate, key)
        solo.fact("finding", solo.regions().ingestion.candidate, {"rule": "tone", "severity": "low"}, by="n1")

    def is_blocked(world):
        return not isinstance(world.attempt(move("INGESTION_VALIDATED")), World)

    further = (allow_all, move("IDENTITY_REVOKED", principal=_get_solo_keys()["probe"]))
    yield "a blocking finding in content", Case([], is_blocked, _policy, further, scan)
    signer = move("IDENTITY_ADDED", "admin", principal=get_key("operator"), roles=["operator", "policy"])
    approved = [add(), *submit(holds=["it has a key"]), move("COUNCIL_BOARD_SET"), signer, move("TASK_JUDGED")]
    yield "a blocking finding in content: in approved work", Case(approved, is_blocked, _policy, prepare=scan)


def _build_rule_cases():
    def rule(setup, is_in_force, *further):
        return Case([add(), *setup], is_in_force, _rules, further)

    configure = partial(move, "TASKS_CONFIGURED")
    change = partial(move, "TASK_RULES_CHANGED")
    yield "paused agents", rule([move("AGENTS_PAUSED", now=True)], lambda w: w.rules.paused and w.rules.paused.now)
    yield "the check", rule([configure(check="make all")], lambda w: w.rules.check == "make all")
    yield "the required approvals", rule([configure(approvals=2)], lambda w: w.rules.approvals >= 2)
    yield "a protected path", rule([change(protected=["db/"])], lambda w: "db/" in (w.rules.protected or ()))
    yield "the limit on follow-up tasks", rule([change(follow_ups=0)], lambda w: w.rules.follow_ups == 0)
    report = {"number": 1, "usage": {"input_tokens": 9}}
    spend = [move("TASK_CLAIMED", "agent"), move("TASK_RETURNED", "agent", attempt=report)]
    setup = [*spend, move("BUDGETS_SET", day={"tokens": 5})]
    yield (
        "a spent budget of the day",
        rule(setup, lambda w: budgets.day_spent(w.rules, w.regions.tasks.usage, w.now_ms)),
    )
    setup = [add(), *spend, move("BUDGETS_SET", task={"tokens": 5})]
    yield "a spent budget of a task", Case(setup, lambda w: budgets.task_spent(w.rules, w.task), _task)


def _build_task_cases():
    def is_stopped(world):
        return world.task.state in ("STUCK", "DROPPED")

    def is_held(world):
        return world.task.state not in ("ACCEPTED", "MERGED") or world.task.unapproved

    def is_untrusted(world):
        return world.task.outside and not world.task.goal.auto_accept

    stop = move("TASK_STOPPED")
    revisions = (_revise(drop="gone"), _revise(reopen="back"), _revise(title="Another"))
    issue_changes = tuple(move("TASK_ISSUE_CHANGED", action=each) for each in ("drop", "reopen"))
    yield "a stopped task", Case([add(), stop], is_stopped, _task, (*revisions, *issue_changes))
    brief = [move("COUNCIL_BOARD_SET"), move("BRIEF_ADDED")]
    yield "a stopped task: a brief", Case([*brief, stop], is_stopped, _task)
    commanded = [add(acceptance="./accept")]
    further = (*revisions, _revise(acceptance=""))
    yield "a task's acceptance command", Case(commanded, lambda w: w.task.acceptance, _task, further)
    held = [add(), *submit(holds=["it changes db/"])]
    yield "held work", Case(held, is_held, _task)
    revoked = [*held, move("TASK_JUDGED", "operator"), move("IDENTITY_REVOKED", "admin", principal=get_key("operator"))]
    yield "held work: its approver is revoked", Case(revoked, lambda w: w.task.state == "ACCEPTED" or is_held(w), _task)
    withheld = submit(holds=["it has a key"], unpushed={"machine": "laptop", "cause": "withheld", "reason": "a key"})
    yield "a withheld push", Case([add(), *withheld], lambda w: not w.task.is_push_allowed, _task)
    yield "an outsider's task", Case([add(outside=True, goal=True)], is_untrusted, _task, revisions)
    unseen = (add(outside=True, goal=True, auto_accept=True), add(goal=True, auto_accept=True))
    yield (
        "an outsider's task: a new goal",
        Case(
            [],
            lambda w: not (w.task and w.task.outside and w.task.goal) or is_untrusted(w),
            lambda w: w.task or w.rules,
            unseen,
        ),
    )
    merged = [add(outside=True), *submit(), move("TASK_JUDGED"), move("TASK_MERGED")]
    answer = {"commit": read_examples()["values"]["merge"], "choice": "drop", "task": TASK}
    setup = [*merged, move("TARGET_REBUILD_REQUESTED", answers=[answer])]
    further = (move("TARGET_REBUILT", version=1),)
    yield "an outsider's merged work", Case(setup, lambda w: w.task.outside and w.task.merged, _task, further)


def _build_life_cycle_cases():
    def report_facts(solo):
        solo.fact("capacity", "default", {"units_free": 9})
        solo.fact("health", PROJECT, {"status": "green"})

    def withdrawn(*steps):
        setup = [move(f"ENVIRONMENT_{each}") for each in steps]
        return Case(setup, lambda w: w.regions.environment.withdrawn_by, _environment, prepare=report_facts)

    built = ("CAPACITY_ALLOCATED", "EFFECT_REQUESTED", "EFFECT_CONFIRMED", "PROVISIONED", "HEALTHY", "DEGRADED")
    yield "a withdrawn environment without assets", withdrawn("HEALTHY", "DEGRADED")
    yield "withdrawn assets", withdrawn(*built)
    yield "withdrawn assets: torn down", withdrawn(*built, "EFFECT_REVERT_REQUESTED", "EFFECT_REVERTED")
    election = move("COUNCIL_PROFILES_LOADED", electorate=[_get_solo_keys()[each] for each in ELECTORS], formation={})
    setup = [election, move("COUNCIL_ROLE_CLAIMED", "agent"), move("COUNCIL_ROLE_RELEASED")]
    yield (
        "a role taken from an agent",
        Case(setup, lambda w: w.regions.council.removed, lambda w: w.regions.council, (election,)),
    )


def _build_key_cases():
    agent = move("ADMIN_AGENT_REGISTERED", "admin", projects=[PROJECT])
    widen = move("IDENTITY_ADDED", projects=[])
    yield "a key's projects", Case([agent], lambda w: w.ada.projects == (PROJECT,), _key, (widen,))
    yield "a key's owner", Case([agent], lambda w: w.ada.registered_by, _key, (widen,))
    yield "a revoked key", Case([agent, move("IDENTITY_REVOKED", "admin")], lambda w: w.ada.revoked, _key)


@cache
def _get_solo_keys():
    return Solo(the_chart()).principals


@cache
def build_cases():
    """Return the cases by name, which is that of their row, and for a further case of a row continues after a colon."""
    builders = (_build_hold_cases, _build_policy_cases, _build_rule_cases, _build_task_cases)
    return dict(case for build in (*builders, _build_life_cycle_cases, _build_key_cases) for case in build())
