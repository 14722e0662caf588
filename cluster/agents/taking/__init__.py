"""`swoosh take`: puts merged work onto the user's branch, as commits of their own."""
