"""Plants bugs, and distinguishes a bug that a check has found from a patch that merely crashes.

A patch that no longer fits the code raises an exception, and nodes turn exceptions into refusals, restarts and log
lines. A check then reports a lack of progress, which says nothing about the planted bug. So crashes are recorded where
they happen.
"""

import inspect
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial, wraps
from types import FunctionType
from typing import Any

from cluster.storage.charts import packaged_chart
from swoosh import catalog

PROGRAMMING_ERRORS = (AttributeError, ImportError, LookupError, NameError, TypeError)
crashes: list[str] = []
"""Describes the crashes of the current run or test."""


def wrap_attribute(owner: object, name: str, make_patch: Callable[[Any], Any]) -> None:
    """Replace an existing attribute with ``make_patch(original)``."""
    setattr(owner, name, _watch_patch(make_patch(getattr(owner, name))))


def substitute(owner: object, name: str, replacement: object) -> None:
    """Replace an existing attribute with ``replacement``."""
    wrap_attribute(owner, name, lambda _: replacement)


def wrap_rule(name: str, make_patch: Callable[[Any], Any]) -> None:
    """Replace a guard or an effect with ``make_patch(original)``.

    No simulation would run a bug in a retired rule, so only today's names are accepted.
    """
    if not any(name in (each.effect, *each.judged_by) for each in packaged_chart().iter_transitions()):
        raise LookupError(f"statechart.yaml does not use {name}; plant the bug in the rule that has replaced it")
    rules = catalog.GUARDS if name in catalog.GUARDS else catalog.EFFECTS
    rules[name] = _watch_patch(make_patch(rules[name]))


def disable_guard(name: str) -> None:
    """Let a guard pass whatever it is given."""
    wrap_rule(name, lambda _: lambda _c: catalog.passed("it was not looked at"))


def note_crash(error: BaseException) -> None:
    """Note an exception, with the line that has raised it."""
    frame = traceback.extract_tb(error.__traceback__)[-1]
    crashes.append(f"{error!r:.300} at {frame.filename}:{frame.lineno}")


@contextmanager
def _noting_programming_errors() -> Iterator[None]:
    try:
        yield
    except PROGRAMMING_ERRORS as error:
        note_crash(error)
        raise


def _watch_patch(patch: Any) -> Any:
    """Return a patch that behaves the same, but notes its programming errors, including a call that does not fit."""
    if isinstance(patch, property):
        return patch.getter(_watch_patch(patch.fget))
    if not isinstance(patch, FunctionType | partial):
        return patch

    async def await_patch(*arguments: Any, **named: Any) -> Any:
        with _noting_programming_errors():
            return await patch(*arguments, **named)

    watched = wraps(patch)(await_patch) if inspect.iscoroutinefunction(patch) else _noting_programming_errors()(patch)
    return partial(watched) if isinstance(patch, partial) else watched  # a partial must not become a method
