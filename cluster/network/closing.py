"""Closes a listening port without losing track of a connection."""

import asyncio


async def close_port(server: asyncio.Server) -> None:
    """Accept no more connections. On return, each one that was accepted has reached its protocol.

    asyncio accepts a connection in one turn of the loop, and makes its transport in the next. If `Server.close` runs
    between the two, the connection belongs to nobody, and stays open until the garbage collector finds it.
    """
    loop, closed = asyncio.get_running_loop(), asyncio.Event()
    for listening in server.sockets or ():
        loop.remove_reader(listening.fileno())
    loop.call_soon(server.close)
    loop.call_soon(closed.set)
    await closed.wait()
