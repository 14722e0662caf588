"""The statecharts of earlier releases."""

from cluster.config import packaged_chart


def released_chart(version):
    """The released statechart of this version."""
    return next(chart for chart in packaged_chart().others if chart.version == str(version))
