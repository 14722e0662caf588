"""Runs many plans in parallel processes. Each process has a fixed seed for hashing strings."""

import multiprocessing
import os
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor, as_completed
from itertools import islice
from typing import Any

from chaos.simulation.plan import Plan
from chaos.simulation.run import Result
from cluster.runtime.system import exit_when_parent_dies

SEEDS_PER_PROCESS = 50


def run_in_parallel(
    run: Callable[[Plan], Result],
    plans: Iterable[Plan],
    jobs: int,
    *,
    hash_seed: str = "0",
    prepare: tuple[Callable[..., None], Any] | None = None,
) -> Iterator[Result]:
    """Yield the result of each plan as soon as it is ready. The processes get ``hash_seed`` as PYTHONHASHSEED.

    ``prepare`` is a function and its argument. Each process calls that function once, before it runs any plan.
    """
    os.environ["PYTHONHASHSEED"] = hash_seed
    waiting = iter(plans)
    # Fresh processes from time to time: what a run leaves in caches adds up. The executor's own way of replacing
    # workers (max_tasks_per_child) can hang when the last ones end together (CPython issue 115634).
    while chunk := list(islice(waiting, jobs * SEEDS_PER_PROCESS)):
        yield from _run_chunk(run, chunk, jobs, prepare or (_prepare_nothing, None))


def _run_chunk(
    run: Callable[[Plan], Result], plans: list[Plan], jobs: int, prepare: tuple[Callable[..., None], Any]
) -> Iterator[Result]:
    pool = ProcessPoolExecutor(
        jobs, mp_context=multiprocessing.get_context("spawn"), initializer=_initialize_worker, initargs=prepare
    )
    try:
        for future in as_completed([pool.submit(run, plan) for plan in plans]):
            yield future.result()
    finally:
        pool.shutdown(cancel_futures=True)


def _initialize_worker(prepare: Callable[..., None], argument: Any) -> None:
    exit_when_parent_dies()  # else the workers go on with their seeds after this process is killed
    prepare(argument)


def _prepare_nothing(_: None) -> None: ...
