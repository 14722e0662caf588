"""Empties a state machine's cache of projects."""


def evict_all(machine):
    """Evict every project that may leave. Return the number of loads so far."""
    machine.cache.evict_unused()
    machine.cache.evict_unused()
    return machine.cache.loads
