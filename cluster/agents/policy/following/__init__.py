"""How the target follows the user's branch: which work it has, which of that they have taken, and what to do."""
