"""The page server of `swoosh up`: the page that nodes serve, plus what needs the repository or the user's key."""
