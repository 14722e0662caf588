"""Registers every guard, effect and input that a statechart names. Import it before you look one up in the catalog.

The package ``regions`` does not do that itself, because clients import single constants from it, and need no rules.
"""

# ruff: noqa: F401

import swoosh.gate_conditions
import swoosh.regions.backups
import swoosh.regions.board.adding
import swoosh.regions.board.attempts
import swoosh.regions.board.brief_steering
import swoosh.regions.board.briefs
import swoosh.regions.board.checks
import swoosh.regions.board.claims
import swoosh.regions.board.councils
import swoosh.regions.board.editing
import swoosh.regions.board.following
import swoosh.regions.board.forge_events
import swoosh.regions.board.holding
import swoosh.regions.board.issue_changes
import swoosh.regions.board.leases
import swoosh.regions.board.merge_warnings
import swoosh.regions.board.merges
import swoosh.regions.board.messages
import swoosh.regions.board.pools
import swoosh.regions.board.pull_requests
import swoosh.regions.board.pushes
import swoosh.regions.board.questions
import swoosh.regions.board.removal
import swoosh.regions.board.repository
import swoosh.regions.board.retries
import swoosh.regions.board.returns
import swoosh.regions.board.runners
import swoosh.regions.board.seen
import swoosh.regions.board.settings
import swoosh.regions.board.stopping
import swoosh.regions.board.submissions
import swoosh.regions.board.target
import swoosh.regions.board.usage
import swoosh.regions.board.verdicts
import swoosh.regions.boot
import swoosh.regions.control
import swoosh.regions.council
import swoosh.regions.cycles
import swoosh.regions.environment
import swoosh.regions.execution
import swoosh.regions.ingestion
import swoosh.regions.invitations
import swoosh.regions.license
import swoosh.regions.lifecycle
import swoosh.regions.member_submissions
import swoosh.regions.members
import swoosh.regions.policy
import swoosh.regions.registry
import swoosh.regions.results
import swoosh.regions.retention
import swoosh.regions.retired
