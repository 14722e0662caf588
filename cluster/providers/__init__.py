"""Providers observe outside systems and record what they find as signed facts.

They run only on the leader, and never block a request.
"""
