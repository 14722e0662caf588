"""A program that loads SWOOSH once, and forks a `swoosh` command for each request. forked_commands.py is its client.

A request is a JSON object, with four descriptors: the three standard streams, and a pipe. That pipe gets a line with
the process id, and later one with the exit code.
"""

import gc
import json
import os
import runpy
import signal
import socket
import sys
from contextlib import suppress
from importlib import import_module

PRELOADED_COMMANDS = (
    *("operations.serve", "operations.init", "operations.inspect", "projects.propose"),
    *("agents.up", "agents.helper", "agents.agent", "agents.task", "agents.tasks", "agents.report"),
)


def preload():
    gc.disable()
    for name in PRELOADED_COMMANDS:
        import_module(f"cluster.cli.{name}")
    import_module("cluster.cli.plugins").import_plugin_modules()
    import_module("cluster.config").packaged_chart()
    gc.freeze()
    gc.enable()


def serve(requests):
    """Return only in a child, with its request and descriptors."""
    pipes = {}

    def report_exits(*_):
        with suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                with suppress(BrokenPipeError), open(pipes.pop(ended[0]), "w") as pipe:
                    print(os.waitstatus_to_exitcode(ended[1]), file=pipe)

    signal.signal(signal.SIGCHLD, report_exits)
    while True:
        request, descriptors, *_ = socket.recv_fds(requests, 1 << 20, 4)
        if not request:
            sys.exit()
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGCHLD})
        if pid := os.fork():
            pipes[pid] = descriptors.pop()
        else:
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGCHLD})
        for descriptor in descriptors if pid else pipes.values():
            os.close(descriptor)
        if not pid:
            return json.loads(request), descriptors


def become_command(request, descriptors):
    *streams, pipe = descriptors
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    if request["has_own_session"]:
        os.setsid()
    else:
        os.setpgid(0, 0)
    with open(pipe, "w") as file:
        print(os.getpid(), file=file)
    os.chdir(request["folder"])
    os.environ.clear()
    os.environ.update(request["environment"])
    sys.orig_argv, sys.argv = request["words"], request["words"][4:]  # a node restarts itself with the former
    runpy.run_module("cluster", run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    preload()
    with socket.socket(fileno=int(sys.argv[1])) as connection:
        accepted = serve(connection)
    become_command(*accepted)
