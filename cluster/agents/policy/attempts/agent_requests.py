"""How a running agent's request goes on the board, and what the agent hears if nobody can be asked."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from cluster.agents.policy import text
from swoosh import limits
from swoosh.regions.board.questions import CHOICES_MAX
from swoosh.state import AgentRequest, Choice, RequestKind

_HIDDEN = "The policy of the nodes forbids to show this here. The transcript has it."
_NOBODY = "Nobody can answer now. Decide by yourself."
_DETAIL_CHARS = 1_000


def wordings(request: AgentRequest) -> Iterator[AgentRequest]:
    """The request as the board may take it, each time with less of the agent's own text. Choices keep their order."""
    choices = tuple(
        Choice(_word(each.id) or str(place), _word(each.label) or f"Choice {place}", each.allows)
        for place, each in enumerate(request.choices[:CHOICES_MAX], 1)
    )
    asked = text.head(request.text, limits.TEXT_CHARS_MAX) or "The agent waits for you."
    cleaned = replace(request, text=asked, detail=_detail(request.detail), choices=choices)
    yield cleaned
    if cleaned.detail:
        yield replace(cleaned, detail=_HIDDEN)
    yield replace(cleaned, text=_HIDDEN, detail="")
    numbered = tuple(Choice(str(place), _label(request, place), each.allows) for place, each in enumerate(choices, 1))
    yield replace(cleaned, text=_HIDDEN, detail="", choices=numbered)


def answer_for(request: AgentRequest, shown: AgentRequest, answer: str) -> str:
    """What to tell the agent when a person has given this answer to its request, which was ``shown`` like that."""
    ids = {each.id: own.id for each, own in zip(shown.choices, request.choices, strict=False)}
    return ids.get(answer, answer)


def unattended_answer(request: AgentRequest) -> str:
    """The answer to a request that cannot reach a person. It grants no permission."""
    refusals = (each.id for each in request.choices if request.kind == RequestKind.PERMISSION and not each.allows)
    return next(refusals, _NOBODY)


def as_question(request: AgentRequest) -> str:
    """The question with which an attempt ends if nobody has answered its request in time."""
    choices = f"Its choices were: {', '.join(each.label for each in request.choices)}." if request.choices else ""
    if request.kind == RequestKind.PERMISSION:
        choices = "Nobody answered in time. Say how to go on; if the next attempt needs this permission, it asks again."
    return text.one_line(f"{request.text} {text.short_line(request.detail, _DETAIL_CHARS)} {choices}")


def _word(words: str) -> str:
    return text.short_line(text.clean(words), limits.NAME_CHARS_MAX)


def _detail(detail: str) -> str:
    """A person who allows a command must know if they have not seen all of it."""
    cleaned, note = text.clean(detail), "\n[The rest is cut off. The transcript has it.]"
    fits = len(cleaned) <= limits.TEXT_CHARS_MAX
    return cleaned if fits else cleaned[: limits.TEXT_CHARS_MAX - len(note)] + note


def _label(request: AgentRequest, place: int) -> str:
    if request.kind != RequestKind.PERMISSION:
        return f"Choice {place}"
    return f"Choice {place}: {'allow' if request.choices[place - 1].allows else 'refuse'}"
