"""Runs Graphviz to turn DOT text into SVG. Only drawings of the statechart need Graphviz; a node works without it."""

import subprocess

from cluster.runtime.children import ChildProcess, ProcessGroupMode, StdioTarget

GRAPHVIZ_TIMEOUT_SECONDS = 60.0


class GraphvizError(Exception):
    """Signals that the program ``dot`` is missing or has failed. The message says what to do."""


def convert_dot_to_svg(dot: str) -> str:
    """Convert DOT text to SVG.

    Raises:
        GraphvizError: ``dot`` is not on the PATH, or failed.
    """
    child = ChildProcess(
        ("dot", "-Tsvg"),
        stdin=StdioTarget.PIPE,
        stdout=StdioTarget.PIPE,
        stderr=StdioTarget.PIPE,
        group=ProcessGroupMode.INHERITED,
    )
    try:
        done = child.run_blocking(dot.encode(), seconds=GRAPHVIZ_TIMEOUT_SECONDS)
    except FileNotFoundError:
        raise GraphvizError("Graphviz is not installed (Debian: apt install graphviz)") from None
    except subprocess.TimeoutExpired:
        raise GraphvizError(f"dot took longer than {GRAPHVIZ_TIMEOUT_SECONDS:g} s") from None
    if done.returncode:
        raise GraphvizError(f"dot refused the drawing: {done.stderr.decode(errors='replace').strip()}")
    return done.stdout.decode()
