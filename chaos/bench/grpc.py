"""A small gRPC client for unary calls, with as much of HTTP/2 and Protocol Buffers as etcd's calls need.

A library would take more processor time from the measured servers than connection.py does, and so lower their rate.
"""

import asyncio
from collections import defaultdict
from enum import IntEnum
from http import HTTPStatus
from typing import Any

from chaos.bench.connection import Answer, Connection

_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_END_STREAM = _ACK = 1
_END_HEADERS = 4
_FRAME_HEAD_BYTES = 9
_MESSAGE_HEAD_BYTES = 5
_FRAME_BYTES_MAX = 16_384
_INITIAL_WINDOW_SETTING = 4
_DEFAULT_WINDOW = 65_535
_RECEIVE_WINDOW = 1 << 30
_HPACK_STATIC_ENTRIES = 61


class _Frame(IntEnum):
    DATA = 0
    HEADERS = 1
    RST_STREAM = 3
    SETTINGS = 4
    PING = 6
    WINDOW_UPDATE = 8


class GrpcConnection(Connection):
    """Makes one call at a time on a connection without TLS. It can receive a gigabyte in all."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._stream = -1
        self._unsent = b""
        self._message = b""
        self._initial_window = self._stream_window = self._connection_window = _DEFAULT_WINDOW
        self._indexed_headers: list[tuple[str, str]] = []
        settings = _INITIAL_WINDOW_SETTING.to_bytes(2) + _RECEIVE_WINDOW.to_bytes(4)
        window = _encode_frame(_Frame.WINDOW_UPDATE, 0, 0, _RECEIVE_WINDOW.to_bytes(4))
        self._transport.write(_PREFACE + _encode_frame(_Frame.SETTINGS, 0, 0, settings) + window)

    async def ask(self, method: str, path: str, body: bytes = b"", *, headers: str = "") -> Answer:
        """Send the message ``body``. The status is 503 if the call fails, which it does without a message."""
        if self._transport.is_closing():
            raise ConnectionResetError(f"{self._address} closed the connection")
        self._stream = self._stream + 2
        self._stream_window = self._initial_window
        self._unsent = len(body).to_bytes(_MESSAGE_HEAD_BYTES) + body
        self._message = b""
        self._answer = asyncio.get_running_loop().create_future()
        fields = {":method": method, ":scheme": "http", ":path": path, ":authority": self._address}
        fields |= {"content-type": "application/grpc", "te": "trailers"}
        block = b"".join(map(self._encode_header, fields.items()))
        self._transport.write(_encode_frame(_Frame.HEADERS, _END_HEADERS, self._stream, block) + self._take_data())
        return await self._answer

    def _encode_header(self, header: tuple[str, str]) -> bytes:
        """Encode a header in full the first time, and then as its index, as other clients do (RFC 7541)."""
        if header in self._indexed_headers:
            return bytes([0x80 | _HPACK_STATIC_ENTRIES + 1 + self._indexed_headers.index(header)])
        self._indexed_headers.insert(0, header)
        return b"\x40" + b"".join(bytes([len(text)]) + text.encode() for text in header)

    def _take_data(self) -> bytes:
        """Return frames with as much of the unsent message as flow control allows."""
        frames = b""
        while (size := min(len(self._unsent), _FRAME_BYTES_MAX, self._stream_window, self._connection_window)) > 0:
            piece = self._unsent[:size]
            self._unsent = self._unsent[size:]
            self._stream_window -= size
            self._connection_window -= size
            frames += _encode_frame(_Frame.DATA, 0 if self._unsent else _END_STREAM, self._stream, piece)
        return frames

    def data_received(self, data: bytes) -> None:
        data = self._received + data
        replies = b""
        while len(data) >= (end := _FRAME_HEAD_BYTES + int.from_bytes(data[:3])):
            replies += self._handle_frame(data[3], data[4], int.from_bytes(data[5:9]), data[_FRAME_HEAD_BYTES:end])
            data = data[end:]
        self._received = data
        self._transport.write(replies + self._take_data())

    def _handle_frame(self, kind: int, flags: int, stream: int, payload: bytes) -> bytes:
        """Process a frame, and return the bytes that acknowledge it, if it needs any."""
        if stream not in (0, self._stream):
            return b""
        match kind:
            case _Frame.DATA:
                self._message += payload
            case _Frame.WINDOW_UPDATE if stream:
                self._stream_window += int.from_bytes(payload)
            case _Frame.WINDOW_UPDATE:
                self._connection_window += int.from_bytes(payload)
            case _Frame.PING if not flags & _ACK:
                return _encode_frame(_Frame.PING, _ACK, 0, payload)
            case _Frame.SETTINGS if not flags & _ACK:
                settings = {int.from_bytes(payload[at : at + 2]): at + 2 for at in range(0, len(payload), 6)}
                if at := settings.get(_INITIAL_WINDOW_SETTING):
                    window = int.from_bytes(payload[at : at + 4])
                    self._stream_window += window - self._initial_window
                    self._initial_window = window
                return _encode_frame(_Frame.SETTINGS, _ACK, 0, b"")
        has_ended = kind == _Frame.RST_STREAM or (kind == _Frame.HEADERS and flags & _END_STREAM)
        if has_ended and not self._answer.done():
            status = HTTPStatus.OK if self._message else HTTPStatus.SERVICE_UNAVAILABLE
            self._answer.set_result(Answer(status, self._message[_MESSAGE_HEAD_BYTES:]))
        return b""


def _encode_frame(kind: _Frame, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


def encode_field(number: int, value: int | bytes) -> bytes:
    """Encode a field of a Protocol Buffers message. A message is the concatenation of its fields."""
    if isinstance(value, int):
        return _encode_varint(number << 3) + _encode_varint(value)
    return _encode_varint(number << 3 | 2) + _encode_varint(len(value)) + value


def decode_fields(message: bytes) -> defaultdict[int, list[Any]]:
    """Decode a message whose fields are integers or bytes. Return the values by field number."""
    fields = defaultdict[int, list[Any]](list)
    at = 0
    while at < len(message):
        tag, at = _decode_varint(message, at)
        value, at = _decode_varint(message, at)
        if tag & 7:
            fields[tag >> 3].append(message[at : at + value])
            at += value
        else:
            fields[tag >> 3].append(value)
    return fields


def _encode_varint(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + _encode_varint(value >> 7)


def _decode_varint(data: bytes, at: int) -> tuple[int, int]:
    value = shift = 0
    while data[at] & 0x80:
        value = value | (data[at] & 0x7F) << shift
        shift = shift + 7
        at = at + 1
    return value | data[at] << shift, at + 1
