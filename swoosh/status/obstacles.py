"""Says what stops a project's runners or its helper, in the words that the issue, the page and the commands all show.

It is derived from the committed state and the time, and no statechart rule reads it.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from swoosh.state import MergeQueue, ProjectRegions, Runner, Runners
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem
from swoosh.status.wait_reasons import ResponsibleParty, WaitReason


def list_obstacles(queue: MergeQueue, now_ms: int) -> list[Problem]:
    """List what stops the project's work. A runner's own report comes first, since warnings mostly follow from it."""
    if of_runners := list_runner_obstacles(queue, now_ms):
        return of_runners
    problems = map(Problem.from_warning, queue.warnings or ())
    return [each for each in problems if each.traits.stops_all_work and not each.is_in_grace_period(now_ms)]


def describe_obstacle(problem: Problem) -> str:
    """Say in whole sentences what has happened, on which runner, and what to do."""
    text = f"On {problem.runner}: {problem.text}" if problem.runner else problem.text
    return " ".join(_to_sentence(each) for each in (text, problem.advice) if each)


def list_runner_obstacles(queue: MergeQueue, now_ms: int) -> list[Problem]:
    """List the problems of the active runner, or say why none is active."""
    if not (runners := queue.runners):
        return []
    if active := runners.find_active(now_ms):
        return _list_reported_problems(active)
    if not runners.machines:
        text = "No runner has started yet. On its machine, type the command that `swoosh invite` has printed."
        return [Problem(ProblemCode.NO_RUNNER, text)]
    present = _list_present_runners(runners, now_ms)
    if any(each.ready for each in present):  # it is about to take over
        return []
    last = max(runners.machines.values(), key=lambda each: each.until_ms)
    text = f"All runners are gone. The last was {last.name}; start it again on its machine."
    gone = Problem(ProblemCode.RUNNERS_GONE, text, command=last.start_command or None, since_ms=last.until_ms)
    problems = [problem for each in present or [last] for problem in _list_reported_problems(each)]
    return problems if present else [gone, *problems]


def list_standby_problems(queue: MergeQueue, now_ms: int) -> list[Problem]:
    """List what would keep the runners that stand by from taking over."""
    if not queue.runners or not (active := queue.runners.find_active(now_ms)):
        return []
    others = (each for each in _list_present_runners(queue.runners, now_ms) if each is not active)
    return [problem for each in others for problem in _list_reported_problems(each)]


def remove_misleading_remedies(waits: Iterable[WaitReason], queue: MergeQueue, now_ms: int) -> list[WaitReason]:
    """Remove the advice to start a helper or an agent, where a runner does that or the cause is known to be another.

    Also mark the helper's part as the runner's.
    """
    if queue.runners:
        waits = (replace(each, on_runner=True) if each.who is ResponsibleParty.HELPER else each for each in waits)
    parties = {ResponsibleParty.HELPER} if queue.runners or list_obstacles(queue, now_ms) else set()
    steps = set[str]()
    if list_runner_obstacles(queue, now_ms):
        parties |= {ResponsibleParty.AGENTS, ResponsibleParty.MEMBERS}
        steps.add("COUNCIL_ROLE_CLAIMED")
    return [replace(each, remedies=()) if each.who in parties or each.step in steps else each for each in waits]


def find_end_of_runner_service(regions: ProjectRegions) -> int | None:
    """Return the time from which no runner works for the project, unless one reports again.

    Return None if none is expected to, because none has ever started, or the project is paused or closed.
    """
    runners = (regions.tasks.queue or MergeQueue()).runners
    is_resting = regions.tasks.rules.paused or regions.pause.phase == "PAUSED"
    if not (runners and runners.machines) or is_resting or regions.lifecycle.phase == "TERMINATED":
        return None
    active = runners.machines.get(runners.active)
    return active.until_ms if active and active.ready else 0


def _list_present_runners(runners: Runners, now_ms: int) -> list[Runner]:
    return [each for each in runners.machines.values() if each.until_ms > now_ms]


def _list_reported_problems(runner: Runner) -> list[Problem]:
    return [Problem.from_runner_report(runner.name, each) for each in runner.problems]


def _to_sentence(text: str) -> str:
    text = " ".join(text.split())
    return text[:1].upper() + text[1:] + ("" if text.endswith((".", "?", "!")) else ".")
