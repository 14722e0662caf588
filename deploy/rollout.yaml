# A rollout plan: when each part of WHOOSH may be switched to SWOOSH, and what halts the rollout (docs/whoosh.md).
# An admin signs and activates it with: swoosh rollout resume rollout.yaml --key admin.pem

number: 1               # to resume a halted rollout, sign a plan with a higher number
clean_seconds: 604800   # a part needs 7 days without a difference or gap, all after the plan was signed
events: 1000            # and at least this many compared events
period_seconds: 300     # the period for error rate and latency; two periods without data halt the rollout

# The rollout halts when one of these measurements exceeds its limit.
stop:
  difference: {source: differing_parts, limit: 0}      # parts that have differed since the plan was signed
  error rate: {source: failed_percent, limit: 1}       # percentage of 5xx responses in the last period
  latency: {source: p99_ms, limit: 1000}               # 99th percentile of the last period
  quarantine: {source: quarantined_projects, limit: 0} # projects quarantined during the rollout
