"""Lists all fixed limits in one place.

Changing a limit that the reducer uses requires a new chart version, because replicas of different builds must agree.
Numbers that an operator may change at run time are settings (settings.py).
"""

# Signed JSON (RFC 8785 without floats).
INTEGER_MAX = 2**53 - 1  # the largest integer
INTEGER_DIGITS_MAX = 17  # characters in an integer, including its sign
DEPTH_MAX = 32  # levels of nested objects and arrays
MEMBERS_MAX = 1_000  # fields and list items in a proposal

# Size of requests.
HEADER_BYTES_MAX = 32 * 1024  # one header of a request, such as the cookies of a single sign-on
BODY_BYTES_MAX = 256 * 1024  # the body of a request
WHOOSH_BODY_BYTES_MAX = 1024 * 1024  # the body on a route of WHOOSH; 65,536 characters fit even as JSON's escapes
BATCH_BODY_BYTES_MAX = 4 * 1024 * 1024  # the body of a request with several proposals

# Entries of the replicated log.
ENTRY_PROPOSALS_MAX = 512  # proposals in one entry, and so in one signed batch
ENTRY_BYTES_MAX = 480 * 1024  # one entry, and so one signed batch; fits in the 512 KiB that PySyncObj sends at once

# Checkpoints.
CHECKPOINT_EVERY = 1_000  # log entries between two comparisons of the nodes' states; must be equal on all nodes

# Fields of a proposal.
IDEM_KEY_CHARS_MAX = 200
PROJECT_ID_CHARS_MAX = 64
WINDOW_ID_CHARS_MAX = 128
SIGNER_CHARS_MAX = 200
NAME_CHARS_MAX = 128
TEXT_CHARS_MAX = 4_096  # a short text, such as a task's title or a reason
BRIEF_CHARS_MAX = 65_536  # a design brief, or a task's text
ADDRESS_CHARS_MAX = 512
REPORT_BYTES_MAX = 448 * 1024  # a result or a reason with its artifacts, as UTF-8 JSON; it fits into one log entry
ARTIFACTS_MAX = 100  # artifacts of one result
EVIDENCE_MAX = 64  # addresses in a proposal's evidence
COUNT_MAX = 2**31 - 1  # counts of beats, units or elections; small enough to add to a time or a beat index
DURATION_MS_MAX = 366 * 24 * 3600 * 1000  # 366 days
HLC_COUNTER_MAX = 2**31 - 1
HLC_MS_MAX = 253_402_300_799_999  # 9999-12-31T23:59:59.999Z, the last time that RFC 3339 can express

# Collections of a project.
SOURCES_MAX = 256  # sources of the content
VERSIONS_KEPT = 32  # versions of the content
VALIDATIONS_MAX = 128  # results in one validation of the content
ROLES_MAX = 64  # roles of a council
ELECTORS_MAX = 64
TOOLS_MAX = 64
ASSETS_MAX = 1_000
TASKS_MAX = 10_000  # tasks of a plan, and unfinished tasks of a project's board
PLANNED_TASKS_MAX = 256  # tasks of the board in one plan of a council
FINDINGS_MAX = 64  # policy findings in one quarantine
FURTHER_FINDINGS_MAX = 1_024  # policy findings that ingestion adds to a quarantine
RELEASED_FINDINGS_KEPT = 8_192  # policy findings that a person has released
RELEASES_KEPT = 256  # policy findings that a policy allows; until statechart 7, also those that were released
REMOVALS_KEPT = 64  # removals of agents from a council's roles
POLICY_RULES_MAX = 256
REJECTIONS_KEPT = 16  # reasons for rejections, per task
ATTEMPTS_KEPT = 16  # per task
ANSWERS_KEPT = 16  # per task
MESSAGES_KEPT = 16  # per task
VERDICTS_KEPT = 6  # past verdicts per task
TASK_FINDINGS_MAX = 32  # findings about one submission
FINDING_SUBJECTS_MAX = 8  # tests, files or commands that a finding names
FINDING_SUBJECT_CHARS_MAX = 300
TASK_RUNS_MAX = 16  # results of testing one submission
COMMENTS_MAX = 50  # line comments in one review
REPLIES_MAX = 128  # an agent's replies to remarks at a pull request, per submission
REVIEW_ROUNDS_MAX = 10  # reviews at a pull request that agents act on, before a person is asked
SUBJECT_CHARS_MAX = 200  # an agent's subject for its work
FORGE_EVENTS_KEPT = 200  # handled comments, reviews and checks at a forge, per task
DAYS_KEPT = 31  # days with usage figures
DEPENDENCIES_MAX = 800  # per task, so that a task still fits into one proposal
STACK_MAX = 32  # unmerged pull requests on top of which a task begins; the merge of each rebuilds its request
LABELS_MAX = 8  # per task
ISSUE_LABELS_MAX = 100  # labels that a task keeps of its issue
FILE_HINTS_MAX = 32  # per task
PROPOSED_TASKS_MAX = 50  # tasks in the plan for a goal
CRITERIA_MAX = 50  # criteria of a council's brief
CRITERION_CHARS_MAX = 600  # the text of a criterion, and its quotation
CRITERION_EVIDENCE_CHARS_MAX = 1_000  # a verifier's evidence for one criterion
VERIFIER_NOTES_MAX = 8  # texts that a verifier has written for the user
VERIFIER_DENIALS_MAX = 100  # commands that a verifier was denied
REPAIR_PLANS_MAX = 3  # further plans for one revision of a brief, before a person is asked
POOLS_KEPT = 64  # pools of agents
RUNNERS_KEPT = 16  # runners of a project
RUNNER_PROBLEMS_MAX = 8  # problems that one runner reports
PROTECTED_PATHS_MAX = 64
CACHES_MAX = 16
MERGE_BATCH_MAX = 64  # tasks that are checked together
CHECKS_KEPT = 48  # checks in the merge queue
TASK_CHECKS_KEPT = 3  # checks per task
CONFLICTS_KEPT = 16  # conflicting files or tasks, per task
WARNINGS_KEPT = 24  # warnings of mergers
TARGET_COMMITS_KEPT = 16
LOCATIONS_MAX = 200  # merges whose new commits one transition records
SUBMISSIONS_KEPT = 64
MEMBER_SUBMISSIONS_MAX = 128  # results of a council's members that wait for REVERB
HISTORY_KEPT = 64  # finished cycles of a council

# Retention.
RETENTION_MS_MIN = 1_000  # the shortest period, with the override
RETENTION_MS_USUAL_MIN = 24 * 3600 * 1000  # the shortest period without the override
RETENTION_MS_MAX = 36_600 * 24 * 3600 * 1000  # a hundred years
TIME_GAPS_MAX = 32  # gaps in the log's time that are kept apart
REMOVED_RECORDS_MAX = 256  # records that one step removes
REMOVED_TASKS_MAX = 100  # finished tasks that one step removes

# Identities, facts and other data that all projects share.
IDENTITY_ROLES_MAX = 32
IDENTITY_PROJECTS_MAX = 256
CLUSTER_SIZES = (1, 3, 5)  # an even number of members would tolerate no more failures than the odd one below it
IDENTITIES_MAX = 100_000
INVITATION_MS_MAX = 30 * 24 * 3600 * 1000  # an invitation is valid for at most 30 days
INVITED_NAME_CHARS_MAX = 40
INVITED_AGENTS_MAX = 500  # agents that one invited key may ever register
HORIZONS_MAX = 10_000  # projects whose oldest idempotency keys an admin has pruned
STOP_SIGNS_MAX = 32  # limits in a rollout plan
FACTS_MAX = 20_000
ISSUE_FACTS_MAX = 10_000  # in addition to FACTS_MAX
REQUEST_HASHES_KEPT = 16  # webhooks per issue, and idempotency keys per agent
AGENT_CAPABILITIES_MAX = 64
AGENT_ADDRESSES_MAX = 16
