"""The adapter for any agent that speaks the Agent Client Protocol. Import it late: its SDK takes a second to load."""
