"""What a verdict rests on, from the events of the verifier's run."""

from types import SimpleNamespace

import pytest

from cluster.agents.adapters.events import CommandDenied, ToolCall, ToolResult
from cluster.agents.adapters.tool_calls import ToolCallCollector
from cluster.agents.policy.plans.quotations import list_unquoted_passages
from cluster.agents.policy.plans.verdict_basis import VerifierTranscript
from cluster.agents.policy.status.briefs import BriefStage, BriefStatus, format_brief_status

URL = "http://127.0.0.1:28001"
COMMANDS = (
    "PORT=28001 npm start > log 2>&1 &",
    f"sleep 2; curl -si '{URL}/orders?page=2&size=5' | head -5",
    f"""curl -s -X POST \\\n  -d '{{"name": "a; b"}}' {URL}/items""",
    f'for id in 1 2; do echo "$id: $(curl -s {URL}/users/$id)"; done',
    "cd api && timeout 60 .venv/bin/python3 -m pytest -q tests/test_tax.py",
    "# it's a probe\npython - <<'END'\nimport shop\nEND",
    "printf 'a\\n' | ./notes add",
    "node probe.js",
    "sed -n 1,80p src/tax.py; cat Makefile; git show HEAD:notes/api.md",
    f"echo curl {URL}/echoed; echo ./invented",
    f"cat > result.json <<END\ncurl {URL}/written\nEND\npython -m json.tool result.json",
)
EVENTS = (
    *(ToolCall("Bash", each, "same") for each in COMMANDS),
    *(ToolCall("Read", "/shop/src/orders.py", "a"), ToolResult("a")),
    *(ToolCall("Grep", "voucher", "b"), ToolResult("b", "src/voucher.py:3:def voucher")),
    *(ToolCall("Bash", "./notes add ''", "c"), ToolResult("c", "it is empty", failed=True, exit_code=2)),
    *(ToolCall("Bash", "psql -c select", "d"), ToolResult("d", failed=True), CommandDenied("d", "psql -c select")),
    *(ToolCall("Read", "gone.py", "e"), ToolResult("e", failed=True)),
    *(ToolCall("shell", "http :28001", "f"), ToolResult("f", failed=True, exit_code=127)),
    *(ToolCall("WebFetch", f"{URL}/fetched", "g"), CommandDenied("g")),
    ToolCall("Bash", "git grep -n -A 2 items README.md; grep -e --all HELP; ls orders refunds", "j"),
    ToolCall("Write", "scratch.py", "h"),
    ToolCall("browser_navigate", f"{URL}/cart", "i"),
)


def basis_of(*sources, evidence=""):
    calls = ToolCallCollector(has_closed_network=False)
    for each in EVENTS:
        calls.record_event(each)
    assert (calls.denied_commands, calls.denied_tools) == (["psql -c select"], [f"WebFetch {URL}/fetched"])
    found = VerifierTranscript([*calls.list_tool_uses()], "result.json").find_basis(sources, evidence)
    return found and found.basis


@pytest.mark.parametrize(
    "source",
    [
        *COMMANDS[:8],
        *("curl /orders?page=2", "curl localhost:28001/orders", "curl -X POST … /items", "`npm start`", "probe.js"),
        *("pytest tests/test_tax.py", "python -m pytest", "./notes add ''", f"{URL}/cart", "python - <<'END' ..."),
        f"""curl {URL}/items -X POST -d '{{"name": "a; b"}}' (twice)""",
        f"curl -s {URL}/users/2",
    ],
)
def test_a_command_counts_also_if_it_is_shortened(source):
    assert basis_of(source) == "tried"


@pytest.mark.parametrize(
    "source", ["src/orders.py:12", "tax.py", "Makefile", "notes/api.md", "src/voucher.py", COMMANDS[8]]
)
def test_a_file_is_only_read(source):
    assert basis_of(source) == "read"


@pytest.mark.parametrize(
    "source",
    [
        *(
            "",
            "curl",
            "curl /refunds | head -5",
            "curl -X DELETE /items",
            "curl /echoed",
            "curl /written",
            "./invented",
        ),
        *("psql -c select", "gone.py", "http :28001", f"{URL}/fetched", "scratch.py", "result.json", "sleep 2", "'"),
        *COMMANDS[-2:],
    ],
)
def test_what_was_invented_denied_or_only_written_does_not_count(source):
    assert basis_of(source, evidence="Started the server, and curl showed three orders.") is None


def test_a_route_is_not_taken_for_a_folder_or_a_search_pattern_of_its_name():
    assert basis_of(f"curl {URL}/items") == basis_of(f"curl {URL}/orders") == "tried"
    assert basis_of(f"curl {URL}/refunds") is None
    assert basis_of(evidence="GET /api/items works.") is None
    assert basis_of("README.md") == basis_of("HELP") == "read"


def test_the_evidence_may_name_it_instead():
    assert basis_of(evidence="I ran node probe.js, and read src/tax.py.") == "tried"
    assert basis_of(evidence="In src/tax.py, `POST /items` and `npm` look right.") == "read"


def test_the_unquoted_passages_of_a_long_brief_do_not_flood_the_report():
    goal = SimpleNamespace(title="Shop", text="It lists. " + "".join(f"It keeps rule {n}. " for n in range(25)) * 2)
    status = BriefStatus(
        task="shop",
        title="Shop",
        revision=1,
        stage=next(iter(BriefStage)),
        headline="Not verified yet",
        notes=(),
        commit=None,
        is_unmet=False,
        criteria=(),
        unquoted=list_unquoted_passages(goal, [SimpleNamespace(quote="It lists.")]),
    )
    assert [*format_brief_status(status)][-2:] == ["  > It keeps rule 19.", "  The page shows 5 more."]
