"""Names the roles that matter in receipts, both for the commands that certify keys and for the audit."""

ADMIN = "admin"
OPERATOR = "operator"
AGENT = "agent"
MERGING_ROLES = ("proposer:execution", "proposer:*", OPERATOR)
"""The statechart lets a key report a merge if the key has one of these roles."""
RECEIPT_ROLES = (ADMIN, AGENT, *MERGING_ROLES)
"""These are the roles of a key that matter when a receipt is verified."""
