"""Implements templates, which say which fields of a record a sink gets, and under which names.

A template is a table ``{name at the sink: source}``. A dot in a name creates a nested object. A source is a field of
the record, ``delivery`` or one of its fields, ``record`` for the whole record, or a fixed text after ``=``. An empty
table sends the whole record, with ``delivery`` beside its fields. A source that does not exist is refused when the node
starts, so that the mistake is noticed before anything reaches the sink.
"""

from collections.abc import Collection, Mapping
from typing import Any

from swoosh import canonical

DELIVERY_FIELDS = ("seq", "timestamp", "links", "redacted")
"""Names the metadata that is sent to a sink beside each record: the record's sequence number in its project, the
leader's timestamp (µs since 1970), links to related records, and the paths of the redacted texts.
"""


class RecordTemplate:
    """Maps the fields of a record to the JSON object that a sink gets.

    The constructor raises ``ValueError`` if the mapping names a source that does not exist, or puts two values in one
    place.
    """

    def __init__(self, fields: Mapping[str, str], record_fields: Collection[str]) -> None:
        """Validate the mapping ``fields`` against ``record_fields``, the names of the fields that a record has."""
        sources = {"record", "delivery", *record_fields, *(f"delivery.{name}" for name in DELIVERY_FIELDS)}
        for name, source in fields.items():
            if not all(name.split(".")):
                raise ValueError(f"{name!r} has an empty part")
            if not source.startswith("=") and source not in sources:
                raise ValueError(f"{name} = {source!r} is not a member; known: {', '.join(sorted(sources))}, or =text")
            if any(other.startswith(f"{name}.") for other in fields):
                raise ValueError(f"{name} is both a value and an object")
        self._fields = dict(fields)

    def render_record(self, record: Mapping[str, Any], delivery: Mapping[str, Any]) -> bytes:
        """Render a record for the sink as one JSON object, with its keys sorted and without a line feed."""
        sources = {**record, "record": record, "delivery": delivery}
        sources.update({f"delivery.{name}": delivery[name] for name in DELIVERY_FIELDS})
        if not self._fields:
            return canonical.encode({**record, "delivery": delivery})
        rendered: dict[str, Any] = {}
        for name, source in self._fields.items():
            *parents, last = name.split(".")
            place = rendered
            for parent in parents:
                place = place.setdefault(parent, {})
            place[last] = source[1:] if source.startswith("=") else sources[source]
        return canonical.encode(rendered)
