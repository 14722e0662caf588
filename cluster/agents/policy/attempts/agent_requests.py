"""Prepares a running agent's question or permission request for the task board.

It also chooses the answer if no person can be asked.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from cluster.common import text
from swoosh import limits
from swoosh.regions.board.questions import CHOICES_MAX
from swoosh.state import AgentInputRequest, Choice, RequestKind

_HIDDEN_BY_POLICY_TEXT = "The cluster's policy forbids showing this here. The transcript has it."
_UNATTENDED_ANSWER_TEXT = "Nobody can answer now. Decide by yourself."
_QUESTION_DETAIL_CHARS_MAX = 1_000


def iter_redacted_request_versions(request: AgentInputRequest) -> Iterator[AgentInputRequest]:
    """Yield versions of an agent's request, each with less of the agent's own text than the one before.

    If the nodes' policy refuses one version, the next can be tried. The choices keep their order in every version.
    """
    choices = tuple(
        Choice(
            _clean_choice_text(each.id) or str(place), _clean_choice_text(each.label) or f"Choice {place}", each.allows
        )
        for place, each in enumerate(request.choices[:CHOICES_MAX], 1)
    )
    asked = text.sanitize_text_beginning(request.text, limits.TEXT_CHARS_MAX) or "The agent waits for you."
    cleaned = replace(request, text=asked, detail=_truncate_request_detail(request.detail), choices=choices)
    yield cleaned
    if cleaned.detail:
        yield replace(cleaned, detail=_HIDDEN_BY_POLICY_TEXT)
    yield replace(cleaned, text=_HIDDEN_BY_POLICY_TEXT, detail="")
    numbered = tuple(
        Choice(str(place), _format_generic_choice_label(request, place), each.allows)
        for place, each in enumerate(choices, 1)
    )
    yield replace(cleaned, text=_HIDDEN_BY_POLICY_TEXT, detail="", choices=numbered)


def map_answer_to_original_choice(request: AgentInputRequest, shown: AgentInputRequest, answer: str) -> str:
    """Convert a person's ``answer`` to the choice id that the agent used in its original ``request``.

    ``shown`` is the redacted request that the person saw. If the answer is not a choice id of ``shown``, return it
    unchanged.
    """
    ids = {each.id: own.id for each, own in zip(shown.choices, request.choices, strict=False)}
    return ids.get(answer, answer)


def choose_unattended_answer(request: AgentInputRequest) -> str:
    """Choose the answer to a request that cannot reach a person. The answer never grants a permission."""
    refusals = (each.id for each in request.choices if request.kind == RequestKind.PERMISSION and not each.allows)
    return next(refusals, _UNATTENDED_ANSWER_TEXT)


def format_unanswered_request(request: AgentInputRequest) -> str:
    """Format an agent's request as a question for a person.

    The attempt ends with this question if nobody has answered the request in time.
    """
    choices = f"Its choices were: {', '.join(each.label for each in request.choices)}." if request.choices else ""
    if request.kind == RequestKind.PERMISSION:
        choices = "Nobody answered in time. Say how to go on; if the next attempt needs this permission, it asks again."
    return text.to_one_line(
        f"{request.text} {text.to_short_line(request.detail, _QUESTION_DETAIL_CHARS_MAX)} {choices}"
    )


def _clean_choice_text(words: str) -> str:
    return text.to_short_line(text.sanitize_text(words), limits.NAME_CHARS_MAX)


def _truncate_request_detail(detail: str) -> str:
    """Sanitize the detail text of an agent's request, and truncate it to the board's limit.

    Append a note if text was cut off, because a person who allows a command must know that they have not seen the whole
    command.
    """
    cleaned = text.sanitize_text(detail)
    note = "\n[The rest is cut off. The transcript has it.]"
    fits = len(cleaned) <= limits.TEXT_CHARS_MAX
    return cleaned if fits else cleaned[: limits.TEXT_CHARS_MAX - len(note)] + note


def _format_generic_choice_label(request: AgentInputRequest, place: int) -> str:
    if request.kind != RequestKind.PERMISSION:
        return f"Choice {place}"
    return f"Choice {place}: {'allow' if request.choices[place - 1].allows else 'refuse'}"
