"""The measurements of ``make bench NAME=agents``. Each takes its sizes as arguments, and an empty folder.

Each raises ``ExpectationFailed`` if SWOOSH stops merging, or merges the wrong work: a figure of such a run would
mislead.
"""

import asyncio
import random
import shlex
import statistics
import time
from collections.abc import Awaitable, Callable, Collection, Sequence
from pathlib import Path

import msgspec

from chaos.bench.agents_project import BATCHED, CHANGELOG, Project, RunCounter, task
from chaos.live.tools import git
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from swoosh.state import TaskState

WRITE = 'echo "$SWOOSH_TASK_ID" > "$SWOOSH_TASK_ID"'
"""The work of a script agent: one new file, which conflicts with nothing."""
_TASKS_FOR_EACH_AGENT = 20
"""More than an agent can do during a measurement of throughput."""


# --- runs of the check and of agents ----------------------------------------------------------------------------------


async def check_runs(folder: Path, tasks: int, bad: Collection[int], swoosh: Sequence[str] = BATCHED) -> int:
    """How often the check runs for tasks that are accepted together. Those at the places ``bad`` break it."""
    files = {f"t{place}": f"t{place}.{'bad' if place in bad else 'good'}" for place in range(tasks)}
    with Project(folder, swoosh) as project:
        collecting = project.up(approvals=1)
        await project.submit(files)
        collecting.stop()
        project.up(f"{project.checks.command}; ! ls *.bad", approvals=0)  # accepts them all before it merges
        await project.until_none_is(TaskState.DONE, TaskState.ACCEPTED)
        found = set(git(project.top, "ls-tree", "--name-only", DEFAULT_TARGET_BRANCH).decode().split()) - {CHANGELOG}
        if wrong := found ^ {file for file in files.values() if file.endswith(".good")}:
            raise project.trouble(f"the target should have the good files only, but differs in {sorted(wrong)}")
        return project.checks.count


class Conflicts(msgspec.Struct, frozen=True):
    """What it took to merge tasks that all change one file."""

    stuck: int
    agent_runs: int


async def changelog_conflicts(folder: Path, tasks: int, agents: int, work_seconds: float) -> Conflicts:
    """Each task adds a line to the changelog. The agents resolve any conflict that they are given."""
    resolve = f'grep -Ev "^([<=>|]{{7}}|$SWOOSH_TASK_ID$)" {CHANGELOG} > resolved; mv resolved {CHANGELOG}'
    with Project(folder) as project:
        project.up()
        await project.add([task(f"t{number}") for number in range(tasks)])
        work = f'{project.runs.command}; sleep {work_seconds}; {resolve}; echo "$SWOOSH_TASK_ID" >> {CHANGELOG}'
        project.agents(agents, f"{work}; {WRITE}")
        await project.until_none_is(TaskState.OPEN, TaskState.CLAIMED, TaskState.DONE, TaskState.ACCEPTED)
        async with project.board() as board:
            merged = (await board.read()).in_state(TaskState.MERGED)
        lines = git(project.top, "show", f"{DEFAULT_TARGET_BRANCH}:{CHANGELOG}").decode().splitlines()[1:]
        if sorted(lines) != sorted(merged):
            raise project.trouble(f"the changelog should have one line for each of {merged}, but has {lines}")
        return Conflicts(stuck=tasks - len(merged), agent_runs=project.runs.count)


# --- processor time ---------------------------------------------------------------------------------------------------


class Costs(msgspec.Struct, frozen=True):
    """Processor seconds for one merged task in each round, in a small setting and in a large one."""

    small: list[float]
    large: list[float]

    @property
    def ratios(self) -> list[float]:
        """Return, for each round, how many times the large setting costs as much."""
        return [large / small for small, large in zip(self.small, self.large, strict=True)]

    @property
    def ratio(self) -> float:
        """Return the median of the rounds."""
        return statistics.median(self.ratios)


async def cost_of_plan(folder: Path, tasks: int) -> float:
    """Processor seconds of `swoosh up` and its node for a plan with one chain of tasks, beyond an empty start."""
    with Project(folder / "empty") as project:
        project.up()
        empty = project.cpu_seconds()
    with Project(folder / "chain") as project:
        items = (f"- [ ] Write part {number} {{#t{number} after=t{number - 1}}}\n" for number in range(1, tasks))
        (project.top / "PLAN.md").write_text("".join(["- [ ] Begin {#t0}\n", *items]))
        project.up("", 0, "--tasks", "PLAN.md")
        used = project.cpu_seconds()
        async with project.board() as board:
            seen = await board.read()
        if len(seen.tasks) != tasks or seen.ready != ["t0"]:
            raise project.trouble(f"the board should have a chain of {tasks} tasks, but {len(seen.ready)} can begin")
        return used - empty


async def cost_by_board(folder: Path, small: int, large: int, rounds: int, merges: int) -> Costs:
    """One agent works on a board with ``small`` open tasks, and one on a board with ``large`` ones.

    In each round a new agent starts. Its start and its first task are not counted.
    """

    async def cost(project: Project) -> float:
        agent = project.agents(1, WRITE)
        first = await project.until_merged(project.merged() + 2)  # one may be left from the round before
        before = project.cpu_seconds()
        last = await project.until_merged(first + merges)
        used = project.cpu_seconds() - before
        agent.stop()
        await project.until_none_is(TaskState.ACCEPTED)
        return used / (last - first)

    with Project(folder / "small") as one, Project(folder / "large") as other:
        for project, size in ((one, small), (other, large)):
            project.up()
            await project.add([task(f"t{number}") for number in range(size)])
        return await _in_turns(cost, one, other, rounds)


async def cost_by_agents(folder: Path, few: int, many: int, rounds: int, tasks: int, *, chained: bool) -> Costs:
    """A pool of ``few`` agents and one of ``many`` each get so many tasks in each round.

    If the tasks are ``chained``, each waits for the one before, so all agents but one are idle.
    """

    async def cost(project: Project, count: int = tasks) -> float:
        first = project.merged()
        before = project.cpu_seconds()
        names = [f"t{first + number}" for number in range(count)]
        await project.add([task(name, *(names[:at][-1:] if chained else ())) for at, name in enumerate(names)])
        await project.until_merged(first + count)
        await project.until_none_is(TaskState.ACCEPTED)  # reporting a merge is part of its cost
        return (project.cpu_seconds() - before) / count

    with Project(folder / "few") as one, Project(folder / "many") as other:
        for project, agents in ((one, few), (other, many)):
            project.up()
            project.agents(agents, WRITE)
            await cost(project, 1)  # after this, all agents have started
        return await _in_turns(cost, one, other, rounds)


async def _in_turns(cost: Callable[[Project], Awaitable[float]], small: Project, large: Project, rounds: int) -> Costs:
    """Measure both in each round, so that a machine whose speed changes affects them alike."""
    pairs = [(await cost(small), await cost(large)) for _ in range(rounds)]
    return Costs(small=[each[0] for each in pairs], large=[each[1] for each in pairs])


# --- throughput -------------------------------------------------------------------------------------------------------


class Pace(msgspec.Struct, frozen=True):
    """How long an agent works on a task, how long the check takes, and for at least how long merges are counted."""

    work_seconds: float
    check_seconds: float
    seconds: float


class Throughput(msgspec.Struct, frozen=True):
    """What happened between two moves of the target. ``cores`` is how many SWOOSH has kept busy."""

    merged: int
    check_runs: int
    seconds: float
    cores: float

    @property
    def an_hour(self) -> float:
        """Tasks merged an hour."""
        return self.merged / self.seconds * 3600


async def throughput(folder: Path, agents: int, pace: Pace, swoosh: Sequence[str]) -> Throughput:
    """Agents work on good tasks without end. Counts from the first move of the target to the first after the time.

    Agent n of N takes only n/N of the time for its first task. So submissions come evenly from the start, as they do
    after hours of real work, and not in waves.
    """
    with Project(folder, swoosh) as project:
        project.up(f"sleep {pace.check_seconds}; {project.checks.command}")
        await project.add([task(f"t{number}") for number in range(agents * _TASKS_FOR_EACH_AGENT)])
        began = f'{shlex.quote(str(folder))}/"$SWOOSH_AGENT"'
        ms = round(pace.work_seconds * 1000)
        choose = f"ms={ms}; [ -e {began} ] || {{ : > {began}; ms=$((ms * ${{SWOOSH_AGENT##*-}} / {agents})); }}"
        project.agents(agents, f'{choose}; sleep "$ms"e-3 && {WRITE}')
        first = await project.until_merged(1)
        start = time.monotonic()
        checks = project.checks.count
        cpu = project.cpu_seconds()
        await asyncio.sleep(pace.seconds)
        last = await project.until_merged(project.merged() + 1)
        seconds = time.monotonic() - start
        return Throughput(last - first, project.checks.count - checks, seconds, (project.cpu_seconds() - cpu) / seconds)


# --- councils ---------------------------------------------------------------------------------------------------------


class Duration(msgspec.Struct, frozen=True):
    """How long a run took from the start of `swoosh up` to its end, and how often an agent ran."""

    seconds: float
    agent_runs: int


async def duration(folder: Path, tasks: int, work_seconds: float, review_seconds: float, *options: str) -> Duration:
    """Run `swoosh up` with these options until it has merged so many tasks, which are the same in every run.

    A task has up to two dependencies, and a log-normal length around ``work_seconds``. Every fifth is rejected once,
    and its second attempt takes half as long.
    """
    with Project(folder) as project:
        draw = random.Random(0)
        plan = []
        script = folder / "script"
        script.mkdir()
        for n in range(tasks):
            after = ",".join(f"t{each}" for each in draw.sample(range(n), min(n, draw.choice((0, 1, 1, 2)))))
            plan.append(f"- [ ] Write part {n} {{#t{n}{f' after={after}' if after else ''}}}\n")
            seconds = work_seconds * draw.lognormvariate(0, 0.7)
            (script / f"t{n}").write_text(f"{seconds:.1f}")
            if n % 5 == 2:
                (script / f"t{n}.again").write_text(f"{seconds / 2:.1f}")
        (project.top / "PLAN.md").write_text("".join(plan))
        length = f'{shlex.quote(str(script))}/"$SWOOSH_TASK_ID"'
        work = f'sleep "$(cat {length})"; echo "$SWOOSH_TASK_ID" >> "$SWOOSH_TASK_ID"'
        verdict = f"if mv {length}.again {length} 2> /dev/null; then echo REJECT: add a line; else echo APPROVE; fi"
        review = f"sleep {review_seconds}; {verdict}"
        project.install_agent(f'{project.runs.command}; if [ "$SWOOSH_ROLE" = work ]; then {work}; else {review}; fi')
        began = time.monotonic()
        up = project.up("", 1, "--tasks", "PLAN.md", "--agent", "claude", "--sandbox", "off", "--until-done", *options)
        await project.until_merged(tasks)
        if await asyncio.to_thread(up.wait):
            raise project.trouble("`swoosh up` has not finished all tasks")
        return Duration(time.monotonic() - began, project.runs.count)


# --- tests before the review ------------------------------------------------------------------------------------------


class Night(msgspec.Struct, frozen=True):
    """What it took to merge all tasks. ``testing_seconds`` is the time of the runs that their submissions record."""

    wasted_reviews: int
    queue_checks: int
    all_checks: int
    seconds: float
    testing_seconds: float


async def night(folder: Path, tasks: int, bad: Collection[int], agents: int, pace: Pace, evidence: str) -> Night:
    """Each task adds code and a test. The first work on those at the places ``bad`` fails, and reviewers miss that.

    An agent takes between a half and one and a half of the usual time, so that submissions do not come in waves.
    """
    names = [f"{'bad' if place in bad else 'good'}-{place}" for place in range(tasks)]
    tests = 'for test in test_*; do [ ! -e "$test" ] || grep -q right "${test#test_}" || exit 1; done'
    work = (
        f'n=$SWOOSH_TASK_ID; sleep "$(((50 + ${{n#*-}} * 37 % 100) * {round(pace.work_seconds * 10)}))"e-3; '
        'if [ "${n%-*}" = bad ] && [ ! -e "$n.sh" ]; then echo wrong; else echo right; fi > new; '
        'mv new "$n.sh"; echo "$n" > "test_$n.sh"'
    )
    with Project(folder) as project:
        in_queue = RunCounter(folder / "queue")
        wasted = RunCounter(folder / "wasted")
        count = f"{project.checks.command}; case ${{PWD##*/}} in check.*) {in_queue.command};; esac"
        project.up(f"{count}; sleep {pace.check_seconds}; {tests}", 1)
        await project.add([task(name) for name in names])
        began = time.monotonic()
        at_start = (in_queue.count, project.checks.count)
        project.agents(max(1, agents // 4), f"({tests}) || {wasted.command}; echo APPROVE", "--review")
        project.agents(agents, work, "--evidence", evidence)
        await project.until_merged(tasks)
        seconds = time.monotonic() - began
        async with project.board() as board:
            runs = [run for each in (await board.read()).tasks.values() for run in each.runs or ()]
        checks = in_queue.count - at_start[0], project.checks.count - at_start[1]
        return Night(wasted.count, *checks, seconds, sum(run.duration_ms for run in runs) / 1000)
