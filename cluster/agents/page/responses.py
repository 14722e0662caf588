"""The responses of the page server. An error is ``{"error": SENTENCE, "code": CODE}``, as on a node."""

from __future__ import annotations

from http import HTTPStatus

import msgspec
from aiohttp import web


class PageError(Exception):
    """Raised by a handler to answer with an error. The sentence says what happened and what to do next.

    The ``code`` is for programs. By default it is the name of the status, such as NOT_FOUND.
    """

    def __init__(self, status: HTTPStatus, sentence: str, code: str | None = None) -> None:
        super().__init__(sentence)
        self.status, self.code = status, code or status.name

    def response(self) -> web.Response:
        """The error as it is sent."""
        return json_response({"error": str(self), "code": self.code}, self.status)


def json_response(value: object, status: HTTPStatus = HTTPStatus.OK) -> web.Response:
    """A response with anything that msgspec can encode."""
    return web.Response(body=msgspec.json.encode(value), status=status, content_type="application/json")


def parameter(request: web.Request, name: str) -> str:
    """A query parameter that must be given.

    Raises:
        PageError: it is missing or empty.
    """
    if value := request.query.get(name):
        return value
    raise PageError(HTTPStatus.BAD_REQUEST, f"The request lacks the parameter {name}.")


def as_sentence(message: str) -> str:
    """A message that was written for a terminal, with a capital letter and a full stop."""
    begins_with_word = message.partition(" ")[0].isalpha()  # and not with a path or the name of a field
    start = message[:1].upper() if begins_with_word else message[:1]
    return start + message[1:] + ("" if message.endswith(".") else ".")
