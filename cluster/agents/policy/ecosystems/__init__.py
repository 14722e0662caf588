"""What SWOOSH knows about package managers and build tools: one table, and the decisions that follow from it."""
