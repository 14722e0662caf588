"""Lists the generated files, and writes them."""

import sys

from cluster.cli.develop.graphviz import GraphvizError, convert_dot_to_svg
from cluster.config import packaged_chart
from docs.generate.commands import render_commands_page
from docs.generate.configuration import render_configuration_page
from docs.generate.ecosystems import render_ecosystems_page
from docs.generate.facts import render_facts_page
from docs.generate.fields import render_types_page
from docs.generate.findings import render_findings_page
from docs.generate.limits import render_limits_page
from docs.generate.llms import render_llms_txt
from docs.generate.metrics import render_metrics_page
from docs.generate.openapi import parse_openapi, render_openapi_json, render_openapi_yaml
from docs.generate.paths import DOCS
from docs.generate.refusal_codes import render_codes_page
from docs.generate.routes import render_routes_page
from docs.generate.settings import render_settings_page
from docs.generate.statechart import render_statechart_page
from swoosh.drawing import render_dot

PICTURE_SOURCE = "reference/statechart.dot"
PICTURE = "reference/statechart.svg"


def render_files() -> dict[str, str]:
    """Return the text of every generated file, by its path relative to docs/.

    The picture is left out, because each release of Graphviz draws it differently. Tests compare its source instead.
    """
    description = render_openapi_yaml()
    chart = packaged_chart()
    api = parse_openapi(description)
    return {
        "../cluster/http/openapi.json": render_openapi_json(api),
        "../llms.txt": render_llms_txt(),
        "openapi.yaml": description,
        "reference/commands.md": render_commands_page(),
        "reference/configuration.md": render_configuration_page(),
        "reference/ecosystems.md": render_ecosystems_page(),
        "reference/facts.md": render_facts_page(),
        "reference/findings.md": render_findings_page(),
        "reference/limits.md": render_limits_page(),
        "reference/metrics.md": render_metrics_page(chart),
        "reference/refusal-codes.md": render_codes_page(),
        "reference/routes.md": render_routes_page(api),
        "reference/settings.md": render_settings_page(),
        "reference/statechart.md": render_statechart_page(chart),
        "reference/types.md": render_types_page(),
        PICTURE_SOURCE: render_dot(chart),
    }


def write_files() -> None:
    """Write all generated files. If the picture cannot be drawn, exit without writing any."""
    files = render_files()
    try:
        files[PICTURE] = convert_dot_to_svg(files[PICTURE_SOURCE])
    except GraphvizError as error:
        sys.exit(f"Nothing was written, because the picture of the statechart cannot be drawn: {error}")
    for name, text in files.items():
        (DOCS / name).write_text(text, encoding="utf-8")
