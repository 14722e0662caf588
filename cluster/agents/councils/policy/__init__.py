"""Decides which seat an agent claims, and what a council's project does next."""
