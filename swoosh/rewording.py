"""Rewords the reasons of released guards for people.

Those reasons are hashed or compared by callers, so the log and the JSON responses keep them as they were released.
"""

REJECT_ADVICE = "to have its work changed, use `swoosh task reject`"
"""Is the advice for somebody who tries to stop or edit a task that is in review."""
_SHOWN_BY_RELEASED_PHRASE = {
    "no assets that could be ill": "no assets to check",
    "an effect receiver provides assets here": "this cluster has a provisioner for assets",
    " has been handed in;": " is already submitted;",
    "only a node hands in": "only a node submits",
    "this was the last try of": "this was the last attempt at",
    " is already in force": " is already active",
    " is in force": " is active",
    " is DONE; its work follows its present text, so stop or reject it first": f" is in review; {REJECT_ADVICE}",
    " is DONE; its text can change only while it is open": f" is in review; {REJECT_ADVICE}",
    " is DONE; only an open or claimed task can be stopped": f" is in review; {REJECT_ADVICE}",
    " is CLAIMED; its text can change only while it is open": " is CLAIMED; use `swoosh task stop` before you edit it",
    " is DONE by ": " was submitted by ",
    " is DONE": " is in review",
}
"""The phrases are replaced in this order, so a phrase must come before any shorter one that it contains."""


def reword_reason(reason: str) -> str:
    """Return a guard's reason in the words of the manual."""
    for released, shown in _SHOWN_BY_RELEASED_PHRASE.items():
        reason = reason.replace(released, shown)
    return reason
