"""Draws random numbers that depend on a key, and not on how many numbers were drawn before.

With an ordinary stream of random numbers, removing one step from a plan would change all later draws. Here every draw
has a key (the n-th message on a link, the n-th request of a client), so the rest of a smaller plan runs as before.
"""

from collections.abc import Sequence
from hashlib import blake2b


class KeyedRandom:
    """Draws the random numbers of one run. The arguments ``what`` of each method form the key of a draw."""

    def __init__(self, seed: int) -> None:
        self._seed = seed

    def draw_fraction(self, *what: object) -> float:
        """Return a float in [0, 1). The same key always gives the same float."""
        drawn = blake2b(f"{self._seed}/{'/'.join(map(str, what))}".encode(), digest_size=6).digest()
        return int.from_bytes(drawn) / (1 << 48)

    def draw_between(self, low: float, high: float, *what: object) -> float:
        """Return a float from `low` to `high`."""
        return low + (high - low) * self.draw_fraction(*what)

    def pick_one[T](self, among: Sequence[T], *what: object) -> T:
        """Return one of the items in `among`."""
        return among[int(self.draw_fraction(*what) * len(among))]
