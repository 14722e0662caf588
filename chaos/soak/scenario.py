"""A soak from start to verdict: a plan without an end, its visitors, and what the nodes used.

The run proves something only if every fault of the deck happened, and it was not thinner than a plan of minutes may be.
"""

from __future__ import annotations

import asyncio
import random
import time
from contextlib import suppress
from math import ceil
from pathlib import Path

from chaos.checker.recording import Journal
from chaos.live import report, usage
from chaos.live.nemesis import Nemesis
from chaos.live.plan import Do, Plan, Step, To
from chaos.live.programs import Unfit, unpacked
from chaos.live.result import Result
from chaos.live.run import conduct as carry_out_plan
from chaos.output import Ending
from chaos.soak import picture, promises
from chaos.soak.acts import OPERATORS, RELEASED, beside, carry_out, steps
from chaos.soak.progress import CALM, LOG, Progress, read
from chaos.soak.visitors import CONFIGURATION, visit

NAME = "soak"
ROUND_MINUTES = 40
"""In so long, every fault happens once."""
REST_SECONDS_MIN = 5.0
PAIR_SHARE = 0.3
DISK_MB_AN_HOUR = 4096
CALM_SECONDS, PATIENCE_SECONDS = 10.0, 600.0
WHY = "Whatever breaks, one after the other or together: no accepted step is lost, and nothing grows."


async def conduct(hours: float, seed: int, directory: Path, *, proxies: bool, calm: bool = False) -> Ending:
    """Let everything happen for so many hours, and judge it. If it is to be ``calm``, nothing breaks."""
    found = () if calm else tuple(steps())
    disk_mb = DISK_MB_AN_HOUR * ceil(hours)
    plan = Plan(name=NAME, why=WHY, steps=found, callers=8, crowd=1, pause=0.1, disk_mb=disk_mb)
    progress, released = Progress(hours, directory / LOG), None
    with suppress(Unfit):
        released = await asyncio.to_thread(unpacked, RELEASED, directory / RELEASED)

    async def drive(nemesis: Nemesis, journal: Journal) -> None:
        nemesis.teller, nemesis.cluster.patience = progress, PATIENCE_SECONDS
        nemesis.cluster.configure(CONFIGURATION)
        others = [asyncio.create_task(progress.follow(nemesis, journal))]
        try:
            await asyncio.sleep(CALM_SECONDS)
            await carry_out(nemesis, Step(do=Do.STOP, to=To.IN_TURN, times=len(nemesis.cluster.nodes), hold=0.0), None)
            others.append(asyncio.create_task(visit(nemesis.cluster, journal)))
            others.append(asyncio.create_task(usage.sample(nemesis.cluster, directory)))
            if calm:
                progress.begin(CALM)
                await asyncio.sleep(hours * 3600)
            else:
                await _deal(nemesis, plan, random.Random(seed), hours, progress)
        finally:
            for other in others:
                other.cancel()
                with suppress(asyncio.CancelledError):
                    await other

    command = f"make soak HOURS={hours:g} {'CALM=1' if calm else f'SEED={seed}'}"
    return tell(
        await carry_out_plan(
            plan, directory, seed=seed, proxies=proxies, drive=drive, command=command, version=released
        ),
        directory,
    )


def tell(result: Result, directory: Path, *, again: bool = False) -> Ending:
    """Judge also what only a soak promises, and tell the result, perhaps once more."""
    uses = usage.read(directory)
    result.wrong += [*promises.broken(result.steps, result.faults, result.started, result.ended), *usage.growth(uses)]
    missing = {step.do for step in result.plan.steps} - {fault.do for fault in result.faults}
    result.thin += [f"{each} never happened" for each in sorted(missing)]
    more = picture.uses(result, uses) + picture.log(result, read(directory / LOG))
    return report.tell(result, more, again=directory if again else None)


def rounds(hours: float) -> int:
    """How often every fault happens in a run of so many hours."""
    return max(1, int(hours * 60 // ROUND_MINUTES))


async def _deal(nemesis: Nemesis, plan: Plan, chance: random.Random, hours: float, progress: Progress) -> None:
    """Deal faults and operators' work evenly over the time, in whole rounds."""
    began, total = time.monotonic(), rounds(hours)
    for number in range(total):
        cards: list[Step | str] = [*plan.steps, *OPERATORS]
        chance.shuffle(cards)
        for place, card in enumerate(cards):
            if isinstance(card, str):
                progress.begin(f"operators {card}")
                try:
                    await OPERATORS[card](nemesis)
                except Unfit as reason:
                    nemesis.skip(card, reason)
            else:
                other = beside(card, chance) if chance.random() < PAIR_SHARE else None
                progress.begin(" during ".join(f"{step.do} ({step.to})" for step in (card, other) if step))
                await carry_out(nemesis, card, other)
            progress.begin(CALM)
            due = began + hours * 3600 * (number + (place + 1) / len(cards)) / total
            await asyncio.sleep(max(REST_SECONDS_MIN, due - time.monotonic()))
