"""Loads the statecharts that are packaged with this build."""

from importlib.resources import files
from pathlib import Path

from swoosh.chart import Chart, load_chart


def packaged_chart() -> Chart:
    """Load the current statechart of this build, together with all released statecharts.

    The current statechart is in the package, or at the top of the repository when SWOOSH runs from its source tree.

    Raises:
        ChartError: a file is not a valid chart.
        OSError: a file is missing, so the installation is broken.
    """
    package = files("swoosh")
    own = package / "statechart.yaml"
    source = Path(__file__).parents[2] / "statechart.yaml"
    chart = load_chart((own if own.is_file() else source).read_text("utf-8"))
    released = (load_chart(file.read_text("utf-8")) for file in (package / "charts").iterdir())
    others = sorted((each for each in released if each.hash != chart.hash), key=lambda each: int(each.version))
    return chart._replace(others=tuple(reversed(others)))
