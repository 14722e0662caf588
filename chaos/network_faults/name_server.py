"""Serves IPv4 addresses over DNS (RFC 1035), and fails on demand."""

import socket
import threading
from collections.abc import Mapping
from enum import IntEnum

_HEADER_BYTES = 12
_TYPE_A = b"\0\1"
_ADDRESS_RECORD = bytes.fromhex("c00c 0001 0001 00000005 0004")
"""Begins an answer: the question's name, type A, class IN, five seconds to live, and four bytes of address."""


class DnsError(IntEnum):
    """Lists response codes of DNS."""

    SERVER_FAILURE = 2
    NO_SUCH_NAME = 3


class NameServer:
    """Answers from ``records``, which may change, until the process ends. Ignores a name whose record is None."""

    def __init__(self, address: str, records: Mapping[str, str | DnsError | None]) -> None:
        self.is_silent = False
        self._records = records
        self._socket = socket.socket(type=socket.SOCK_DGRAM)
        self._socket.bind((address, 53))
        threading.Thread(target=self._answer_queries, daemon=True).start()

    def _answer_queries(self) -> None:
        while True:
            query, asker = self._socket.recvfrom(1024)
            labels = []
            end = _HEADER_BYTES
            while length := query[end]:
                labels.append(query[end + 1 : end + 1 + length].decode())
                end += 1 + length
            record = self._records.get(".".join(labels), DnsError.NO_SUCH_NAME)
            if self.is_silent or record is None:
                continue
            code = 0
            answer = b""
            if isinstance(record, DnsError):
                code = record
            elif query[end + 1 : end + 3] == _TYPE_A:
                answer = _ADDRESS_RECORD + socket.inet_aton(record)
            header = query[:2] + bytes([0x81, 0x80 | code, 0, 1, 0, bool(answer), 0, 0, 0, 0])
            self._socket.sendto(header + query[_HEADER_BYTES : end + 5] + answer, asker)
