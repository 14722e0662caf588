"""Lets a council of coding agents work on the board: its members' seats, and the steps of its project's life."""
