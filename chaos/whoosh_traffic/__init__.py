"""``make whoosh-traffic``: a forge and many agents use WHOOSH's routes through HAProxy, while leaders are killed.

The callers (issues.py, api.py, callers.py) follow only WHOOSH's published API and SWOOSH's manual. They must import
nothing of SWOOSH or of its other simulated callers, so that they do not share those programs' assumptions.
"""
