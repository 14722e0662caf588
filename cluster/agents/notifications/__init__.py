"""Tells the user by chat, mail or phone when something needs them, and when all is done: `swoosh up --notify`."""
