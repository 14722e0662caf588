"""`swoosh up --notify`: tells the user by chat, mail or phone when something needs them, and when all is done."""
