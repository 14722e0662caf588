"""Provides randomness. No other module of the node draws random numbers, tokens or ids.

All other code receives an `Entropy`, so that a seed replays a simulated run exactly. Random values must never decide
what the replicated machine does. They only spread timers, name requests and make nonces, which are then recorded.
"""

import random
import secrets
import uuid
from typing import Protocol


class Entropy(Protocol):
    """Provides random numbers, tokens and ids."""

    def random(self) -> float:
        """Return a random float in [0, 1)."""
        ...

    def generate_token_bytes(self, n: int) -> bytes:
        """Return `n` unpredictable bytes."""
        ...

    def generate_uuid(self) -> str:
        """Return a random UUID (RFC 9562, version 4) in its 36-character form."""
        ...


class SystemEntropy:
    """Draws random values from the operating system's generator."""

    def __init__(self) -> None:
        self._random = random.SystemRandom()

    def random(self) -> float:
        return self._random.random()

    def generate_token_bytes(self, n: int) -> bytes:
        return secrets.token_bytes(n)

    def generate_uuid(self) -> str:
        return str(uuid.uuid4())


class SeededEntropy:
    """Draws random values from a seed, so the same seed gives the same values. It is for tests and the simulator
    only.
    """

    def __init__(self, seed: int | str) -> None:
        self._random = random.Random(seed)

    def random(self) -> float:
        return self._random.random()

    def generate_token_bytes(self, n: int) -> bytes:
        return self._random.randbytes(n)

    def generate_uuid(self) -> str:
        return str(uuid.UUID(bytes=self.generate_token_bytes(16), version=4))
