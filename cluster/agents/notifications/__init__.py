"""Notifies the user by chat, mail or phone when something needs their attention, and when all work is done: `swoosh
up --notify`.
"""
