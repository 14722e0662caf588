"""Builds the responses of the page server. An error is ``{"error": SENTENCE, "code": CODE}``, as on a node."""

from http import HTTPStatus

import msgspec
from aiohttp import web


class PageError(Exception):
    """Makes a handler respond with an error. The sentence says what happened and what to do next.

    The ``code`` is for programs. By default it is the name of the status, such as NOT_FOUND.
    """

    def __init__(self, status: HTTPStatus, sentence: str, code: str | None = None) -> None:
        super().__init__(sentence)
        self.status = status
        self.code = code or status.name

    def to_response(self) -> web.Response:
        """Convert the error to a JSON response."""
        return build_json_response({"error": str(self), "code": self.code}, self.status)


def build_json_response(value: object, status: HTTPStatus = HTTPStatus.OK) -> web.Response:
    """Build a JSON response from any value that msgspec can encode."""
    return web.Response(body=msgspec.json.encode(value), status=status, content_type="application/json")


def require_query_parameter(request: web.Request, name: str) -> str:
    """Return the value of a required query parameter.

    Raises:
        PageError: the parameter is missing or empty.
    """
    if value := request.query.get(name):
        return value
    raise PageError(HTTPStatus.BAD_REQUEST, f"The request lacks the parameter {name}.")


def format_as_sentence(message: str) -> str:
    """Give a message that was written for a terminal a capital letter and a full stop."""
    begins_with_word = message.partition(" ")[0].isalpha()  # and not with a path or the name of a field
    start = message[:1].upper() if begins_with_word else message[:1]
    return start + message[1:] + ("" if message.endswith(".") else ".")
