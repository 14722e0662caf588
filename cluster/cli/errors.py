"""Ends a command with one sentence and an exit code, instead of a traceback, when an expected error occurs."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager
from typing import Any, TypeVar

import click

from cluster.cli.messages import fail
from cluster.runtime import exits
from swoosh.client import ClientError, Rejected, Unavailable
from swoosh.errors import Corrupt, Malformed
from swoosh.outcome import Code

UNKNOWN_EXIT = 75  # EX_TEMPFAIL of sysexits(3): nothing is wrong, ask again

T = TypeVar("T")


def run(work: Coroutine[Any, Any, T]) -> T:
    """Run a command's work. Expected errors end it with one sentence instead of a traceback; exit 75 means "outcome
    unknown".
    """
    try:
        return asyncio.run(work)
    except Unavailable as error:
        fail(str(error), UNKNOWN_EXIT)
    except Rejected as error:
        help_ = (
            ". Give a token that the node knows with --token-file or SWOOSH_TOKEN; "
            "agents use that of `swoosh up --join URL --token-file FILE`"
        )
        fail(f"{error}{help_ if error.code == Code.UNSIGNED else ''}")
    except (ClientError, Malformed) as error:
        fail(str(error))
    except KeyboardInterrupt:
        raise click.exceptions.Exit(130) from None


@contextmanager
def in_one_line() -> Iterator[None]:
    """End the command with one sentence if something stored cannot be read or written."""
    try:
        with exits.raised():
            yield
    except (OSError, Corrupt, Malformed) as error:
        fail(str(error))
    except exits.Stopped as stop:
        facts = "; ".join(f"{name}: {fact}" for name, fact in stop.facts.items())
        fail(f"{stop.reason}{f' ({facts})' if facts else ''}")
