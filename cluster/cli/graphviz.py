"""Runs Graphviz to turn DOT text into SVG. Only drawings need it; a node works without it."""

from __future__ import annotations

import subprocess

from cluster.runtime.children import ChildProcess, ProcessGroup, Stream

DRAW_SECONDS = 60.0


class NoGraphviz(Exception):
    """``dot`` is missing or failed. The text says what to do."""


def svg(dot: str) -> str:
    """Convert DOT text to SVG.

    Raises:
        NoGraphviz: ``dot`` is not on the PATH, or failed.
    """
    child = ChildProcess(
        ("dot", "-Tsvg"), stdin=Stream.PIPE, stdout=Stream.PIPE, stderr=Stream.PIPE, group=ProcessGroup.INHERITED
    )
    try:
        done = child.run_blocking(dot.encode(), seconds=DRAW_SECONDS)
    except FileNotFoundError:
        raise NoGraphviz("Graphviz is not installed (Debian: apt install graphviz)") from None
    except subprocess.TimeoutExpired:
        raise NoGraphviz(f"dot took longer than {DRAW_SECONDS:g} s") from None
    if done.returncode:
        raise NoGraphviz(f"dot refused the drawing: {done.stderr.decode(errors='replace').strip()}")
    return done.stdout.decode()
