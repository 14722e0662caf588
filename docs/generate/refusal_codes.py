"""Generates the reference of refusal codes, from their HTTP statuses and the advice that nodes send with them."""

from cluster.http.responses import STATUS
from docs.generate.markdown import anchor, escape_plain_text, render_page
from swoosh.outcome import ADVICE, Code

RUNBOOKS = {
    Code.NO_LEADER: "No leader",
    Code.NO_QUORUM: "No leader",
    Code.OUTCOME_UNKNOWN: "No leader",
    Code.STALE_READ: "No leader",
    Code.COLD: "A node is behind",
    Code.INTERNAL: "A node does not start",
    Code.CLOCK: "A clock is wrong",
    Code.HALTED: "Nodes disagree",
    Code.DISK_SLOW: "A disk is slow or full",
    Code.DISK_LOW: "A disk is slow or full",
    Code.HLC_SKEW: "A clock is wrong",
    Code.QUARANTINED: "A project is quarantined",
    Code.NOT_LICENSED: "The license",
    Code.PAUSED: "The license",
}
"""Maps each code that an operator must act on to its heading in docs/troubleshooting.md."""


def render_codes_page() -> str:
    """List every code with its status and what to do."""
    return render_page(
        "# Refusal codes\n",
        "Every error response from a node has a `code`. This page lists each code with its HTTP status and what to",
        "do about it, which the response also says in `help`. A link leads to the steps for an operator.\n",
        "A 4xx status means that this attempt was refused. A 503 means that the node could not decide it. If the",
        "response has `admitted: false`, the proposal was not applied and never will be. Otherwise it may still be",
        "applied. After `OUTCOME_UNKNOWN`, and whenever you are in doubt, retry with the same `idem_key`: a proposal",
        "is applied at most once.\n",
        "## Retryable: the same proposal may succeed later\n",
        *(_render_advice(code) for code in Code if ADVICE[code].retryable),
        "\n## Not retryable\n",
        *(_render_advice(code) for code in Code if not ADVICE[code].retryable),
    )


def _render_advice(code: Code) -> str:
    """Say what a caller should do, and link to the remedy for operators."""
    runbook = f" [{RUNBOOKS[code]}](../troubleshooting.md#{anchor(RUNBOOKS[code])})" if code in RUNBOOKS else ""
    return f"- `{code.value}` ({int(STATUS[code])}): {escape_plain_text(ADVICE[code].do)}{runbook}"
