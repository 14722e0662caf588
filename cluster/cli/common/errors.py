"""Ends a command with one sentence and an exit code, instead of a traceback, when an expected error occurs."""

import asyncio
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager
from typing import Any

import click

from cluster.cli.common.messages import exit_with_error
from cluster.runtime import exits
from swoosh.client import ClientError, Rejected, Unavailable
from swoosh.client.board_view import share_board_copies
from swoosh.errors import CorruptDataError, Malformed
from swoosh.outcome import Code

UNKNOWN_OUTCOME_EXIT_CODE = 75  # EX_TEMPFAIL of sysexits(3): nothing is wrong, ask again


def run_async_command[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a command's coroutine ``work``, and return its result.

    On an expected error, exit with a one-sentence message instead of a traceback. If the cluster is unavailable, exit
    with code 75, which means that the request's outcome is unknown.
    """
    try:
        with share_board_copies():
            return asyncio.run(work)
    except Unavailable as error:
        exit_with_error(str(error), UNKNOWN_OUTCOME_EXIT_CODE)
    except Rejected as error:
        help_ = (
            ". Name a registered key with --key, or give a valid token with --token-file or SWOOSH_TOKEN, "
            "which is then used in place of the key"
        )
        exit_with_error(f"{error}{help_ if error.code == Code.UNSIGNED else ''}")
    except (ClientError, Malformed) as error:
        exit_with_error(str(error))
    except KeyboardInterrupt:
        raise click.exceptions.Exit(130) from None


@contextmanager
def exit_on_storage_error() -> Iterator[None]:
    """End the command with one sentence if stored data cannot be read or written."""
    try:
        with exits.raise_instead_of_exiting():
            yield
    except (OSError, CorruptDataError, Malformed) as error:
        exit_with_error(str(error))
    except exits.FatalExit as stop:
        facts = "; ".join(f"{name}: {fact}" for name, fact in stop.facts.items())
        exit_with_error(f"{stop.reason}{f' ({facts})' if facts else ''}")
