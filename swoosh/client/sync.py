"""Provides the client for programs without asyncio.

    with SyncClient(["http://127.0.0.1:8101"], key=Key.load(path)) as client:
    outcome = client.propose("PROJECT_CREATED", inputs={"brief": "Map the sky"}, project="atlas")

One thread runs an event loop for ``Client``, and each method waits for its result from there. So any thread may call
it, even one that already runs a loop, as in a notebook. A forked process gets a thread of its own.
"""

import asyncio
import functools
import os
import selectors
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Sequence
from concurrent import futures
from contextlib import suppress
from types import TracebackType
from typing import Any, Concatenate, Self
from weakref import WeakSet

from swoosh.client.answers import ClientError
from swoosh.client.client import Client
from swoosh.client.transport import objects_inherited_from_parent

_END_OF_ITERATION: Any = object()
THREAD_CHECK_INTERVAL_SECONDS = 1.0
"""Sets how often a blocking call checks whether the event loop's thread is still alive."""


def _make_blocking_method[**P, T](
    method: Callable[Concatenate[Client, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[SyncClient, P], T]:
    @functools.wraps(method)
    def call(self: SyncClient, /, *arguments: P.args, **options: P.kwargs) -> T:
        return self.wait(method(self.client, *arguments, **options))

    return call


def _make_blocking_iterator[**P, T](
    method: Callable[Concatenate[Client, P], AsyncIterator[T]],
) -> Callable[Concatenate[SyncClient, P], Iterator[T]]:
    @functools.wraps(method)
    def call(self: SyncClient, /, *arguments: P.args, **options: P.kwargs) -> Iterator[T]:
        found: Any = method(self.client, *arguments, **options)

        async def following() -> T:
            item: T = await anext(found, _END_OF_ITERATION)
            return item

        try:
            while (item := self.wait(following())) is not _END_OF_ITERATION:
                yield item
        finally:
            # Closing the client ended this too, and after an interruption it is ending already.
            with suppress(ClientError, RuntimeError):
                self.wait(found.aclose())

    return call


class SyncClient:
    """Wraps ``Client`` with blocking methods, and takes the same arguments."""

    def __init__(self, endpoints: Sequence[str], **options: Any) -> None:
        self.client = Client(endpoints, **options)
        self._start_loop_thread()
        _open_clients.add(self)

    def _start_loop_thread(self) -> None:
        # Unlike epoll, poll has nothing in the kernel that a forked process would share.
        selector = getattr(selectors, "PollSelector", selectors.DefaultSelector)()
        self._loop = asyncio.SelectorEventLoop(selector)
        self._thread = threading.Thread(target=self._loop.run_forever, name="swoosh-client", daemon=True)
        self._thread.start()

    def _restart_after_fork(self) -> None:
        """Start a new event loop and thread in a forked process, because a fork copies no threads."""
        objects_inherited_from_parent.append(self._loop)
        self._start_loop_thread()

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
        self.wait(self._cancel_tasks_and_close())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    async def _cancel_tasks_and_close(self) -> None:
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()
        await asyncio.get_running_loop().shutdown_asyncgens()
        await self.client.close()

    def wait[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run ``work``, a coroutine of the async client, on the client's event loop, and block until it returns its
        result. An interruption such as Ctrl-C cancels the coroutine.
        """
        if self._loop.is_closed():
            work.close()
            raise ClientError("the client is closed; make a new one")
        future = asyncio.run_coroutine_threadsafe(work, self._loop)
        try:
            while not futures.wait([future], THREAD_CHECK_INTERVAL_SECONDS).done:
                if not self._thread.is_alive():
                    raise futures.CancelledError
            return future.result()
        except futures.CancelledError:
            raise ClientError("the client was closed before the response arrived") from None
        except BaseException:
            future.cancel()
            raise

    @property
    def principal(self) -> str:
        """Return the principal of the signing key."""
        return self.client.principal

    def new_key(self, project: str, transition: str, window_id: str = "") -> str:
        """Generate an idempotency key, as ``Client.new_key`` does."""
        return self.client.new_key(project, transition, window_id)

    def sign_statement(self, statement: bytes) -> str:
        """Sign a statement for a receipt, as ``Client.sign_statement`` does."""
        return self.client.sign_statement(statement)

    propose = _make_blocking_method(Client.propose)
    batch = _make_blocking_method(Client.batch)
    fact = _make_blocking_method(Client.fact)
    state = _make_blocking_method(Client.state)
    ready = _make_blocking_method(Client.ready)
    announce = _make_blocking_method(Client.announce)
    message = _make_blocking_method(Client.message)
    order = _make_blocking_method(Client.order)
    signed_order = _make_blocking_method(Client.signed_order)
    windows = _make_blocking_method(Client.windows)
    recorded = _make_blocking_method(Client.recorded)
    health = _make_blocking_method(Client.health)
    wal = _make_blocking_iterator(Client.wal)
    watch = _make_blocking_iterator(Client.watch)

    def get(self, path: str, **query: str) -> Any:
        """Read the JSON of any route, as ``Client.get`` does."""
        return self.wait(self.client.get(path, **query))


_open_clients: WeakSet[SyncClient] = WeakSet()


def _restart_clients_after_fork() -> None:
    for each in tuple(_open_clients):
        each._restart_after_fork()


os.register_at_fork(after_in_child=_restart_clients_after_fork)
