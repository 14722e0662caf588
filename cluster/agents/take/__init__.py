"""Implements `swoosh take`, which puts merged work onto the user's branch as the user's own commits.

taker.py is the driver, and only destination.py changes the user's branch and checkout. untaken.py and outstanding.py
find the work that the user has not taken yet, also for the report and the page.
"""
