"""Generates the reference of facts, from the structs in swoosh/facts.py."""

from docs.generate.fields import format_description, render_fields
from docs.generate.markdown import render_page
from docs.generate.schemas import build_schemas, to_pascal_case
from swoosh import facts


def render_facts_page() -> str:
    """List every kind of fact and its body."""
    parts = [
        "# Facts\n",
        "A *fact* is a signed observation of the outside world, such as the state of a license or the health of a",
        "tool. The guards that decide on a proposal never call an outside system. They read only facts from the log,",
        "so every node reaches the same decision. The leader reports most facts itself, from the",
        "[integrations](../deploy.md#outside-systems) that you configure. This page is for people who report facts",
        "from a program of their own.\n",
        "Send a fact to `POST /admin/facts`, or use [the SDK](../clients.md#report-facts). It must be signed by a key",
        "with the role `provider:<kind>` or `provider:*`. The cluster keeps only the newest fact for each kind and",
        "*subject*, the thing that the fact is about. The [settings](settings.md) say how old a fact of each kind",
        "may be when it arrives. If no rule would read its subject, the response has a `warning`.\n",
        "Times are in milliseconds since 1970 UTC. A range in brackets limits the length of a text or a list, or the",
        "value of a number. The first section describes the envelope, and the others describe its `body` for each",
        "`kind`.\n",
        "## The envelope\n",
        *render_fields(build_schemas()["Fact"]),
        "",
    ]
    for kind in facts.ALL_KINDS:
        body = build_schemas()[f"{to_pascal_case(kind)}FactBody"]
        parts += [f"## `{kind}`\n", format_description(body) + "\n", *render_fields(body), ""]
    return render_page(*parts)
