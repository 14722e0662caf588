"""Provides metrics and log lines.

Telemetry only observes. It must not change what the node does, and no secret may pass through it.
"""
