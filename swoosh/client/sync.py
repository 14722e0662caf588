"""The client for programs without asyncio.

    with SyncClient(["http://127.0.0.1:8101"], key=Key.load(path)) as client:
        outcome = client.propose("PROJECT_CREATED", inputs={"brief": "Map the sky"}, project="atlas")

One thread runs an event loop for ``Client``, and each method waits for its result there. So any thread may call it,
also one in which a loop runs already, as in a notebook. A forked process gets a thread of its own.
"""

from __future__ import annotations

import asyncio
import functools
import os
import selectors
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Sequence
from concurrent import futures
from contextlib import suppress
from types import TracebackType
from typing import Any, Concatenate, ParamSpec, Self, TypeVar
from weakref import WeakSet

from swoosh.client.answers import ClientError
from swoosh.client.client import Client
from swoosh.client.transport import left_to_parent

P = ParamSpec("P")
T = TypeVar("T")
_END: Any = object()
LOOK_SECONDS = 1.0
"""How often a call that waits looks whether its thread still runs."""


def _waits(method: Callable[Concatenate[Client, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate[SyncClient, P], T]:
    @functools.wraps(method)
    def call(self: SyncClient, /, *arguments: P.args, **options: P.kwargs) -> T:
        return self.wait(method(self.client, *arguments, **options))

    return call


def _iterates(
    method: Callable[Concatenate[Client, P], AsyncIterator[T]],
) -> Callable[Concatenate[SyncClient, P], Iterator[T]]:
    @functools.wraps(method)
    def call(self: SyncClient, /, *arguments: P.args, **options: P.kwargs) -> Iterator[T]:
        found: Any = method(self.client, *arguments, **options)

        async def following() -> T:
            return await anext(found, _END)

        try:
            while (item := self.wait(following())) is not _END:
                yield item
        finally:
            # Closing the client ended this too, and after an interruption it is ending already.
            with suppress(ClientError, RuntimeError):
                self.wait(found.aclose())

    return call


class SyncClient:
    """``Client`` with methods that wait. Takes the same arguments."""

    def __init__(self, endpoints: Sequence[str], **options: Any) -> None:
        self.client = Client(endpoints, **options)
        self._start()
        _open_clients.add(self)

    def _start(self) -> None:
        # Unlike epoll, poll has nothing in the kernel that a forked process would share.
        selector = getattr(selectors, "PollSelector", selectors.DefaultSelector)()
        self._loop = asyncio.SelectorEventLoop(selector)
        self._thread = threading.Thread(target=self._loop.run_forever, name="swoosh-client", daemon=True)
        self._thread.start()

    def _start_in_child(self) -> None:
        """A fork copies no threads."""
        left_to_parent.append(self._loop)
        self._start()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Release the connections and end the thread. Calls that still wait in other threads raise ClientError."""
        if self._loop.is_closed():
            return
        _open_clients.discard(self)
        self.wait(self._close())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    async def _close(self) -> None:
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()
        await asyncio.get_running_loop().shutdown_asyncgens()
        await self.client.close()

    def wait(self, work: Coroutine[Any, Any, T]) -> T:
        """The result of a coroutine of ``client``. An interruption cancels it."""
        if self._loop.is_closed():
            work.close()
            raise ClientError("the client is closed; make a new one")
        future = asyncio.run_coroutine_threadsafe(work, self._loop)
        try:
            while not futures.wait([future], LOOK_SECONDS).done:
                if not self._thread.is_alive():
                    raise futures.CancelledError
            return future.result()
        except futures.CancelledError:
            raise ClientError("the client was closed before the answer came") from None
        except BaseException:
            future.cancel()
            raise

    @property
    def principal(self) -> str:
        """The principal that signs."""
        return self.client.principal

    def new_key(self, project: str, transition: str, window_id: str = "") -> str:
        """As ``Client.new_key``."""
        return self.client.new_key(project, transition, window_id)

    def sign_statement(self, statement: bytes) -> str:
        """As ``Client.sign_statement``."""
        return self.client.sign_statement(statement)

    propose = _waits(Client.propose)
    batch = _waits(Client.batch)
    fact = _waits(Client.fact)
    state = _waits(Client.state)
    ready = _waits(Client.ready)
    announce = _waits(Client.announce)
    message = _waits(Client.message)
    order = _waits(Client.order)
    signed_order = _waits(Client.signed_order)
    windows = _waits(Client.windows)
    recorded = _waits(Client.recorded)
    health = _waits(Client.health)
    wal = _iterates(Client.wal)
    watch = _iterates(Client.watch)

    def get(self, path: str, **query: str) -> Any:
        """As ``Client.get``."""
        return self.wait(self.client.get(path, **query))


_open_clients: WeakSet[SyncClient] = WeakSet()


def _start_all_in_child() -> None:
    for each in tuple(_open_clients):
        each._start_in_child()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_start_all_in_child)
