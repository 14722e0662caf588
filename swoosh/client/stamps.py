"""Generates the SDK's time stamps, which are hybrid logical clock (HLC) values.

Each stamp is later than the previous stamp, and later than every HLC in the cluster's responses. If the local clock is
ahead of the cluster's clock, the cluster refuses the stamps. The refusal then gives the right time, because each HTTP
response has a ``Date`` header. The time in that header is up to a second old, which does no harm.
"""

from email.utils import parsedate_to_datetime

from swoosh import hlc
from swoosh.client.transport import ClientClock, HttpReply
from swoosh.errors import Malformed
from swoosh.hlc import HLC
from swoosh.outcome import Code

_CLOCK_REFUSAL_CODES = frozenset({Code.HLC_SKEW, Code.FACT_REFUSED})


class HlcGenerator:
    """Generates the HLC time stamps of one caller."""

    def __init__(self, clock: ClientClock) -> None:
        self._clock = clock
        self._ahead_ms = 0
        """How far the clock is ahead of the cluster's, as far as a refusal has shown it."""
        self._last = self._heard = hlc.ZERO_HLC

    def now_ms(self) -> int:
        """Return the estimated time of the cluster, in milliseconds since 1970."""
        return self._clock.wall_us() // 1000 - self._ahead_ms

    def next_hlc(self) -> HLC:
        """Generate a new HLC time stamp."""
        self._last = hlc.compute_next_hlc(self.now_ms(), self._last, self._heard)
        return self._last

    def observe_hlc(self, text: str) -> None:
        """Make all later time stamps greater than the HLC ``text``, which comes from a response of the cluster.

        Ignore text that is not an HLC.
        """
        try:
            self._heard = max(self._heard, HLC.parse(text))
        except Malformed:
            return

    def correct_clock_offset(self, code: object, reply: HttpReply, *, again: bool) -> bool:
        """Adopt the server's time from the Date header of ``reply`` if the refusal ``code`` is about a time.

        Return whether a correction was made.

        ``again`` is true if the clock was already corrected during the same call. Since that correction did not help,
        the generator then returns to the local clock.
        """
        if code not in _CLOCK_REFUSAL_CODES:
            return False
        known = self._ahead_ms
        self._ahead_ms = 0
        self._last = hlc.ZERO_HLC
        if again or (now_ms := parse_date_header_ms(reply)) is None:
            return False
        self._ahead_ms = self.now_ms() - now_ms
        return (known, self._ahead_ms) != (0, 0)


def parse_date_header_ms(reply: HttpReply) -> int | None:
    """Return the time in the response's Date header (RFC 9110 §6.6.1) in milliseconds, or None if it is missing or
    invalid.
    """
    try:
        return int(parsedate_to_datetime(reply.headers["date"]).timestamp() * 1000)
    except KeyError, ValueError, TypeError:
        return None
